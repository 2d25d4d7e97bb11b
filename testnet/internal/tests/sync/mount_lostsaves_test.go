//go:build external

package sync

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
)

// The kernel trusts a name for a second after it has looked it up.
func TestMountSavesUnderANameThatWasJustRenamed(t *testing.T) {
	mnt := startOneClient(t, newMountClient)
	for i, test := range []struct{ before, want string }{
		{"rm new", "old=2"},
		{"true", "new=1 old=2"},
		{"exec 3<new; rm new", "old=2"},
	} {
		dir := fmt.Sprint(i)
		mnt.apply(fmt.Sprintf("mkdir %s; put %[1]s/old 1", dir))
		mnt.waitInSync()
		mnt.sh("cat " + dir + "/old")
		mnt.move(dir+"/old", dir+"/new")
		mnt.sh("cd " + dir + "; until test -e new; do :; done; " + test.before + "; echo 2 >old")
		mnt.waitInSync()
		if got := outline(filesIn(os.DirFS(filepath.Join(mnt.dir, dir)))); got != test.want {
			t.Errorf("after %q: got %q, want %q", test.before, got, test.want)
		}
	}
}

// The mount stalls between finding a file and opening it, while the sync engine replaces and removes it.
func TestMountKeepsASaveThatStalls(t *testing.T) {
	mnt := startOneClient(t, newMountClient)
	mnt.put("a", "old")
	mnt.waitForOutput("cat a", "old")

	pid := fmt.Sprint(mnt.cmd.Process.Pid)
	args := []string{"-f", "-p", pid, "-e", "trace=openat", "-e", "inject=openat:delay_enter=60s", "-o", filepath.Join(t.TempDir(), "trace")}
	for fd := range 80 {
		args = append(args, "-P", fmt.Sprint("/proc/self/fd/", fd+3))
	}
	stall := exec.Command("strace", args...)
	must.OK(t, stall.Start())
	endStall := func() {
		_ = stall.Process.Kill() // the process continues
		_ = stall.Wait()
	}
	defer endStall()
	mnt.waitForOutput("grep -c 'TracerPid:.0' /proc/"+pid+"/task/*/status | grep -c ':1$'", "0")

	save := exec.Command("dd", "of="+filepath.Join(mnt.dir, "a"), "conv=notrunc,fsync")
	save.Stdin = strings.NewReader("my own\n")
	must.OK(t, save.Start())
	mnt.waitForOutput("grep -c O_WRONLY "+args[8], "1")
	mnt.put("a", "theirs")
	files := filepath.Join(mnt.store, "files")
	mnt.waitForOutput("stat -c %s "+files+"/Work/a; ls "+files+"/.valise/retired", "7")
	endStall()
	must.OK(t, save.Wait())

	mnt.waitInSync()
	if got := mnt.driveOutline(); !strings.Contains(got, "my own") {
		t.Errorf("the save has succeeded, but the drive has %q", got)
	}
}
