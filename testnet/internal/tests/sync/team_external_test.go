//go:build external

package sync

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/testnet/internal/apptest"
)

func TestMountShowsAndEnforcesReadOnlyAccess(t *testing.T) {
	m := startTeam(t)
	mnt := newMountClient(t, m.bob.drive, "Own", t.TempDir()).start()
	mnt.save("echo 3 >c")
	m.letBob("read")
	mnt.waitForOutput("stat -c %a . ../Team ../Team/d/b | xargs", "755 555 444")
	refused := func() {
		for _, script := range []string{"echo 4 >a", "touch new", "mkdir new", "mv d e", "rm d/b", "chmod +x a", "mv ../Own/c .", "mv a .."} {
			if out := mnt.sh("cd ../Team; (" + script + ") 2>&1 || true"); !strings.Contains(out, "Permission denied") {
				t.Errorf("%s: got %q, want a refusal", script, out)
			}
		}
	}
	refused()
	mnt.whileStopped(mnt.Disconnect)
	mnt.waitForOutput("stat -c %a ../Team", "555")
	refused()

	mnt.Restore()
	m.letBob("write")
	mnt.waitForOutput("echo 4 >../Team/a", "")
	m.ann.waitForFiles("Team/ Team/a=4 Team/d/ Team/d/b=2")
}

func TestMountHasNoTrashOfItsOwn(t *testing.T) {
	mnt := startOneClient(t, newMountClient)
	for _, trash := range []string{"../.Trash-1000/files", "../.Trash/1000/files"} {
		mnt.save("echo 1 >a")
		id := mnt.entry("a").ID
		mnt.save("mkdir -p " + trash + " && mv a " + trash + " || rm a")
		if entry, err := mnt.drive.Stat(t.Context(), id, ""); entry.Deleted == nil {
			t.Errorf("%s: got %+v and %v, want a file in the drive's trash", trash, entry, err)
		}
	}
}

func TestSecondLibreOfficeUserIsWarned(t *testing.T) {
	m := startTeam(t)
	m.ann.save(`printf %s '{\rtf1 first}' >Team/plan.rtf`)
	mnt := newMountClient(t, m.bob.drive, "Team", t.TempDir()).start()
	mnt.waitInSync()
	annsOffice, bobsOffice := apptest.StartLibreOffice(t), apptest.StartLibreOffice(t)

	annsOffice("open file://"+m.ann.dir+"/Team/plan.rtf", "first")
	mnt.waitForOpen("plan.rtf", "ann@example.org")
	bobsOffice("open file://"+mnt.dir+"/plan.rtf", "first")
	mnt.waitForMessage("Team/plan.rtf is also in use by ann@example.org")
	m.ann.waitForOpen("Team/plan.rtf", "bob@example.org")

	// It is only a warning. An old lock still protects a document that is open.
	m.ann.sh("touch -d '2 days ago' Team/.~lock*")
	bobsOffice("save second", "done")
	m.ann.waitForMessage("is open in a program on this computer")
	bobsOffice("close", "done")
	annsOffice("close", "done")
	mnt.waitForOpen("plan.rtf", "")
	m.ann.waitForOpen("Team/plan.rtf", "")
	m.ann.waitForOutput("grep -c second Team/plan.rtf", "1")
}
