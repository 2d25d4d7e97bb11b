package proctest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// LatestRelease is the commit of the newest release.
const LatestRelease = "65eb3bff3"

// Binary returns the path of the valise binary built from this source. All tests share it, because linking is slow.
// VALISE_TEST_BINARY selects another binary, and VALISE_TEST_RELEASE a released commit, for example
// to see whether a release has a fault.
func Binary(t testing.TB) string {
	t.Helper()
	if file := os.Getenv("VALISE_TEST_BINARY"); file != "" {
		return file
	}
	if commit := os.Getenv("VALISE_TEST_RELEASE"); commit != "" {
		return BinaryOf(t, commit)
	}
	return mustBuild(t, currentBinary)
}

func mustBuild(t testing.TB, build func() (string, error)) string {
	t.Helper()
	file, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return file
}

var currentBinary = sync.OnceValues(func() (string, error) { return build(SourceRoot(), "valise-tested") })

// BinaryOf returns the path of the valise binary built from a released commit.
func BinaryOf(t testing.TB, commit string) string {
	t.Helper()
	return mustBuild(t, func() (string, error) { return buildRelease(commit) })
}

func buildRelease(commit string) (string, error) {
	source, err := Output(exec.Command("sh", filepath.Join(SourceRoot(), "scripts", "released.sh"), commit))
	if err != nil {
		return "", err
	}
	return build(strings.TrimSpace(source), "valise-"+commit)
}

// build compiles the binary from a source tree into the repository's bin directory, unless it is up to date.
func build(source, name string) (string, error) {
	file := filepath.Join(SourceRoot(), "bin", name)
	unlock, err := lock(file + ".lock") // a binary cannot be started while another test is writing it
	if err != nil {
		return "", err
	}
	defer unlock()

	const loopbackS3Only = "-X github.com/valise-mail/valise/internal/netio/objectstore.builtForTests=true"
	cmd := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-w "+loopbackS3Only, "-o", file, "./cmd/valise")
	cmd.Dir = source
	_, err = Output(cmd)
	return file, err
}

// lock waits for an exclusive lock on a file, which it creates.
func lock(name string) (unlock func() error, err error) {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(name, os.O_RDONLY|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		f.Close()
		return nil, err
	}
	return f.Close, nil
}

// SourceRoot returns the root of the repository, which it finds by searching upwards from the working directory.
func SourceRoot() string {
	dir, err := os.Getwd()
	if err != nil {
		panic(err)
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	panic("the test does not run inside the repository")
}

// Testdata returns the path of a file in testnet/testdata.
func Testdata(name string) string {
	return filepath.Join(SourceRoot(), "testnet", "testdata", name)
}
