//go:build external

package daemon

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/netio/freeport"
	"github.com/valise-mail/valise/internal/testutil/must"
)

// Timeout is how long a program may take to start or to exit.
const Timeout = 30 * time.Second

// Program returns the path of a program. If it is not installed, tests fail and benchmarks are skipped.
func Program(t testing.TB, debianPackage, program string) string {
	t.Helper()
	for _, name := range []string{program, "/usr/sbin/" + program} { // /usr/sbin may be missing from PATH
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	if _, benchmark := t.(*testing.B); benchmark {
		t.Skipf("%s is not installed: apt-get install %s", program, debianPackage)
	}
	t.Fatalf("%s is not installed: apt-get install %s", program, debianPackage)
	return ""
}

// TempDir returns a world-readable temporary directory, because mail servers drop their privileges.
func TempDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "valise-mail-") // short enough for Unix socket paths
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, os.RemoveAll(dir)) })
	must.OK(t, os.Chmod(dir, 0o755))
	return dir
}

// FreeAddr returns a free host:port on a random loopback address. Outgoing connections use 127.0.0.1, so they cannot
// take the port in the meantime.
func FreeAddr(t testing.TB) string {
	t.Helper()
	addr, err := freeport.Addr(freeport.LoopbackIP())
	must.OK(t, err)
	return addr
}

// Serve runs a program in the foreground until the test ends, and returns when it accepts connections at all addrs.
func Serve(t testing.TB, addrs []string, program string, args ...string) (pid int) {
	t.Helper()
	cmd := exec.Command(program, args...)
	if _, benchmark := t.(*testing.B); !benchmark || os.Getenv("VALISE_TEST_LOG") != "" {
		cmd.Stdout = t.Output()
		cmd.Stderr = t.Output()
	}
	cmd.WaitDelay = time.Second // its children may keep the output open
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM}
	started, exited := make(chan error), make(chan error, 1)
	go func() {
		// The signal is sent when the starting thread ends. A goroutine that enters a network namespace ends its thread.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			exited <- cmd.Wait()
		}
	}()
	must.OK(t, <-started)

	// When the test ends, stop the program and its process group.
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have ended by itself
		select {
		case <-exited:
		case <-time.After(Timeout):
			if filepath.Base(program) != "rspamd" { // it sometimes takes longer if it has only just started
				t.Errorf("%s did not exit", program)
			}
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			<-exited
		}
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // children that are left
	})

	// Poll each address until it accepts a connection.
	deadline := time.Now().Add(Timeout)
	for _, addr := range addrs {
		for {
			conn, err := net.DialTimeout("tcp", addr, time.Second)
			if err == nil {
				conn.Close()
				break
			}
			select {
			case err := <-exited:
				exited <- err // put it back for the cleanup
				t.Fatalf("%s ended: %v", program, err)
			case <-time.After(20 * time.Millisecond):
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s does not answer at %s: %v", program, addr, err)
			}
		}
	}
	return cmd.Process.Pid
}
