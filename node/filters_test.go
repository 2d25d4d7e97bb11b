package node

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/base/errhint"
)

// A stale socket is replaced, but a socket in use or a regular file is not.
func TestFilterSocket(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := Filter{Listen: "unix:" + filepath.Join(dir, "out")}
	path := filepath.Join(dir, "out")
	stale, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.listen(&Config{}); err == nil || !strings.Contains(err.Error(), "in use") || errhint.Of(err) == "" {
		t.Errorf("socket in use: %v", err)
	}

	stale.(*net.UnixListener).SetUnlinkOnClose(false)
	stale.Close()
	l, err := f.listen(&Config{})
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o660 {
		t.Errorf("the socket is %v, %v; want mode 0660", info, err)
	}
	l.Close()

	if err := os.WriteFile(path, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := f.listen(&Config{}); err == nil || errhint.Of(err) == "" {
		t.Errorf("regular file at the path: %v", err)
	}
	if data, _ := os.ReadFile(path); string(data) != "precious" {
		t.Error("the file is gone")
	}
}

// An invalid client-ca is reported at start-up, not when the first MTA connects.
func TestFilterClientCA(t *testing.T) {
	t.Parallel()
	c := &Config{Dir: t.TempDir()}
	c.Mail.Filters = []Filter{{NextHop: "mail.example.org:10026", Peers: []string{"192.0.2.25/32"}, ClientCA: "ca.pem"}}
	// The file is missing in the first round, and holds no certificate in the second.
	for _, want := range []string{"no such file", "has no certificate"} {
		if _, err := c.filters()[0].Port(nil); err == nil || !strings.Contains(err.Error(), want) || errhint.Of(err) == "" {
			t.Errorf("got %v, want %q", err, want)
		}
		if err := os.WriteFile(filepath.Join(c.Dir, "ca.pem"), []byte("nothing"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
