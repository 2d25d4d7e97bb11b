//go:build long

package upgrade

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/valise-mail/valise/internal/base/release"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// goldenArchives returns the archives in a folder of testdata/golden.
func goldenArchives(t *testing.T, folder string) []string {
	t.Helper()
	archives, err := filepath.Glob(proctest.Testdata(filepath.Join("golden", folder, "*.tar.gz")))
	if err != nil || len(archives) == 0 {
		t.Fatalf("no golden archives: %v", err)
	}
	return archives
}

// archiveToWrite returns the name of the tested release's archive in a folder of VALISE_WRITE_GOLDEN, or "" if that is not set.
func archiveToWrite(folder string) string {
	dir := os.Getenv("VALISE_WRITE_GOLDEN")
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, folder, cmp.Or(os.Getenv("VALISE_TEST_RELEASE"), release.Version)+".tar.gz")
}

// pack writes dir to a .tar.gz archive, without the killed node's admin socket.
func pack(archive, dir string) error {
	if err := os.Remove(filepath.Join(dir, "node", "admin.sock")); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}

	out, err := os.Create(archive)
	if err != nil {
		return err
	}
	defer out.Close()
	gzipWriter, err := gzip.NewWriterLevel(out, gzip.BestCompression)
	if err != nil {
		return err
	}
	tarWriter := tar.NewWriter(gzipWriter)
	if err := tarWriter.AddFS(os.DirFS(dir)); err != nil {
		return err
	}
	if err := tarWriter.Close(); err != nil {
		return err
	}
	return gzipWriter.Close()
}
