package sync

import (
	"net/http"
	"os"
	"testing"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
)

func TestFilesOfAViewerAreReadOnly(t *testing.T) {
	m := startTeam(t)
	m.bob.save("echo 3 >own")
	m.letBob("read")
	m.bob.waitForWritable("Team/a", false)
	m.bob.waitForWritable("Team/d/b", false)
	m.ann.save("echo 4 >Team/a; echo 5 >Team/c")
	m.bob.waitForFiles("Team/ Team/a=4 Team/c=5 Team/d/ Team/d/b=2 own=3")
	m.bob.waitForWritable("Team/c", false)
	m.bob.waitInSync()

	// The end of a lock does not make a file writable, and neither does stopping the client.
	m.ann.lockByHand("Team/a")
	m.bob.waitFor("the lock", func() bool { return len(m.bob.status().Locked) == 1 })
	m.bob.whileStopped(func() {
		if m.bob.isWritable("Team/a") || m.bob.isWritable("Team/c") || !m.bob.isWritable("own") {
			t.Error(m.bob.sh("ls -lR"))
		}
		setBobsRight(t, m.ann.drive, m.nest("Team/d", false), "write")
	})
	m.bob.waitForWritable("Team/d/b", true)
	m.ann.move("Team/c", "Team/d/c")
	m.bob.waitForWritable("Team/d/c", true)

	// A lock outlasts the change of the right.
	m.ann.save("echo 6 >Team/e")
	m.bob.waitFor("the new file", func() bool { return m.bob.files()["Team/e"] != "" && !m.bob.isWritable("Team/e") })
	m.letBob("write")
	m.bob.waitForWritable("Team/e", true)
	m.bob.waitForWritable("Team/a", false)
	must.OK(t, m.ann.drive.Unlock(t.Context(), m.ann.entry("Team/a").ID, api.LockRequest{}))
	m.bob.waitForWritable("Team/a", true)

	// He may edit one file of the folder.
	request := driveapi.Request{Method: http.MethodPost, Path: "files/" + m.ann.entry("Team/e").ID + "/members"}
	editor := api.FileMembersChange{Members: []api.FolderMember{{Address: "bob@example.org", Permission: "write"}}}
	must.OK(t, m.ann.drive.Call(t.Context(), request, editor, &struct{}{}))
	m.letBob("read")
	m.bob.waitForWritable("Team/a", false)
	m.bob.waitInSync()
	if !m.bob.isWritable("Team/e") {
		t.Error("a file that Bob may edit is read-only")
	}

	m.bob.stop(os.Interrupt)
	must.OK(t, foldersync.Unsync(t.Context(), m.bob.dir))
	if !m.bob.isWritable("Team/a") {
		t.Error("a file is still read-only after the end of syncing")
	}
}
