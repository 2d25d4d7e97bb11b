//go:build linux

package netlab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// inNamespace runs fn on a new thread in a network namespace. Sockets that fn creates stay in that namespace.
func inNamespace(netns string, fn func() error) error {
	if netns == "" {
		return fn()
	}
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread exits instead of being reused
		if err := enterNamespace(netns); err != nil {
			done <- err
			return
		}
		done <- fn()
	}()
	return <-done
}

// enterNamespace moves the current thread into a network namespace.
func enterNamespace(netns string) error {
	ns, err := os.Open(filepath.Join(netnsDir, netns))
	if err != nil {
		return err
	}
	defer ns.Close()
	if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter namespace %s: %w", netns, err)
	}
	return nil
}

// netnsDir is where ip(8) stores named namespaces.
const netnsDir = "/run/netns"

// removeStaleLabs removes the namespaces and processes that killed test runs have left behind.
func removeStaleLabs(t testing.TB) {
	entries, err := os.ReadDir(netnsDir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	for _, e := range entries {
		suffix, isLab := strings.CutPrefix(e.Name(), labPrefix)
		pidText, _, _ := strings.Cut(suffix, "-")
		pid, err := strconv.Atoi(pidText)
		if !isLab || err != nil {
			continue
		}
		ownerExited := errors.Is(unix.Kill(pid, 0), unix.ESRCH)
		if ownerExited {
			t.Logf("removing stale namespace %s", e.Name())
			removeNamespace(t, e.Name())
		}
	}
}

// removeNamespace kills the processes in a namespace and deletes it. It tolerates a concurrent removal.
func removeNamespace(t testing.TB, netns string) {
	gone := func() bool {
		_, err := os.Stat(filepath.Join(netnsDir, netns))
		return errors.Is(err, os.ErrNotExist)
	}
	if gone() {
		return
	}

	out, err := ip("netns", "pids", netns)
	for field := range strings.FieldsSeq(out) {
		if pid, err := strconv.Atoi(field); err == nil && pid != os.Getpid() {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}
	if err == nil {
		_, err = ip("netns", "delete", netns)
	}
	if err != nil && !gone() {
		t.Error(err)
	}
}

// ip runs ip(8) and returns its output.
func ip(args ...string) (string, error) {
	out, err := exec.Command("ip", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return string(out), nil
}
