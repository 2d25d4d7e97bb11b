package proctest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/testnet"
)

// Fixture describes a golden archive that one version of Valise wrote and all later ones must open. The archive holds
// the data directory of a killed node, a backup, its keys, the revocation journal, and this value as heirloom.json.
type Fixture struct {
	// Program is the version of Valise that wrote the archive.
	Program  string
	Address  string
	Password string // app password
	NextHop  string // the mailbox's outgoing mail server; it requires the password that the node stores encrypted
	Files    []FixtureFile
	Refused  []string // links that must be denied

	// Drive maps each path in the drive to the SHA-256 of its content. It is empty for versions without folders.
	Drive map[string]string
	Trash []string // names of the entries in the trash

	// Colleague is the address of a viewer of a shared folder with a restricted subfolder. It is empty before 0.5.0.
	Colleague string
}

// A FixtureFile is a link in a Fixture, with the checksums of what it must serve.
type FixtureFile struct {
	Link   string
	SHA256 string
	Sent   string // SHA-256 of the version that was sent, if the file has changed since
}

// StartFixture Unpacks a golden archive into the cluster's log folder, and starts its node with the current binary.
func StartFixture(t *testing.T, ctx context.Context, archive string) (c *Cluster, fixture Fixture) {
	dir := t.TempDir()
	must.OK(t, Unpack(archive, dir))
	manifest, err := os.ReadFile(filepath.Join(dir, "heirloom.json"))
	must.OK(t, err)
	must.OK(t, json.Unmarshal(manifest, &fixture))
	t.Logf("fixture written by valise %s", fixture.Program)

	c = &Cluster{Cluster: &testnet.Cluster{}, LogDir: dir, Binary: Binary(t)}
	dataDir := filepath.Join(dir, "node")
	changePorts(t, filepath.Join(dataDir, node.ConfigName), FreePorts(t))
	c.Register(t, "node", &Daemon{Dir: dataDir, Binary: c.Binary})
	c.StartNode(t, 0)
	c.WaitReady(t, ctx)
	return c, fixture
}

// configPort matches the address of a listener in a node's configuration file.
var configPort = regexp.MustCompile(`(?m)^(smtp|files|app|metrics|libp2p|ledger) = (['"])127\.0\.0\.1:\d+['"]`)

// changePorts changes a stored node's configuration to the six ports that start at base.
func changePorts(t *testing.T, config string, base int) {
	t.Helper()
	data, err := os.ReadFile(config)
	if err != nil {
		t.Fatal(err)
	}

	n := 0
	data = configPort.ReplaceAllFunc(data, func(line []byte) []byte {
		key, _, _ := bytes.Cut(line, []byte(" "))
		n++
		return fmt.Appendf(nil, "%s = '127.0.0.1:%d'", key, base+n-1)
	})
	if n != 6 {
		t.Fatalf("%d ports in the stored config, want 6:\n%s", n, data)
	}

	if err := os.WriteFile(config, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// Unpack extracts a .tar.gz archive into dir.
func Unpack(archive, dir string) error {
	in, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer in.Close()
	z, err := gzip.NewReader(in)
	if err != nil {
		return err
	}

	r := tar.NewReader(z)
	for {
		h, err := r.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}

		name := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			if err := os.MkdirAll(name, h.FileInfo().Mode().Perm()); err != nil {
				return err
			}
			continue
		}
		data, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		if err := os.WriteFile(name, data, h.FileInfo().Mode().Perm()); err != nil {
			return err
		}
	}
}
