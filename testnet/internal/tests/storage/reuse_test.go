//go:build long

package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/format/delta"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// An editedFile is a large file in a cluster of its own, which a test changes with deltas.
type editedFile struct {
	t       *testing.T
	ctx     context.Context
	cluster *testnet.Cluster
	clients []*driveapi.Client
	entry   api.DriveEntry
	content []byte
}

func newEditedFile(t *testing.T, config testnet.Config, size int) *editedFile {
	f := &editedFile{t: t, content: clustertest.RandomBytes(size)}
	f.cluster, f.ctx = clustertest.Start(t, config)
	f.clients = clustertest.DriveClients(t, f.ctx, f.cluster, clustertest.AddUser(t, f.ctx, f.cluster, "ann@example.org"))
	f.entry = f.uploadAs("large")
	clustertest.WaitAllReplicas(t, f.ctx, f.cluster)
	return f
}

func (f *editedFile) uploadAs(name string) api.DriveEntry {
	entry, err := f.clients[0].Store(f.ctx, "", name, "", bytes.NewReader(f.content), 0)
	must.OK(f.t, err)
	return entry
}

// edit stores the file under name through a node, with the byte in its middle changed. header has names and values.
func (f *editedFile) edit(node int, name string, header ...string) error {
	middle := len(f.content) / 2
	changed := []byte{f.content[middle] + 1}
	source := fmt.Sprint("copy ", f.entry.ID, " ", f.entry.Version)
	request := driveapi.Request{
		Method: http.MethodPut,
		Path:   "drive",
		Query:  url.Values{"path": {name}},
		Header: map[string]string{"Content-Type": delta.MediaType},
		Body: strings.NewReader(
			fmt.Sprintf("%s 0 %d\ndata 1\n%s%s %d %d\n", source, middle, changed, source, middle+1, middle-1)),
	}
	if name == f.entry.Name {
		request.Header["If-Match"] = "*"
	}
	for pair := range slices.Chunk(header, 2) {
		request.Header[pair[0]] = pair[1]
	}
	err := f.clients[node].Call(f.ctx, request, nil, &f.entry)
	if err == nil {
		f.content[middle]++
	}
	return err
}

func (f *editedFile) checkReadable(node int) {
	f.t.Helper()
	var got bytes.Buffer
	must.OK(f.t, f.clients[node].Get(f.ctx, f.entry, &got))
	if !bytes.Equal(got.Bytes(), f.content) {
		f.t.Errorf("node %d serves other content", node)
	}
}

func TestDeltaReusesChunksBetweenNodes(t *testing.T) {
	t.Parallel()
	const size = 32 << 20
	config := testnet.Config{Sites: []string{"berlin", "paris", "rome"}, Wires: true, Adjust: clustertest.TwoReplicas}
	f := newEditedFile(t, config, size)
	for _, header := range [][]string{nil, {"Upload-Complete", "?1"}} {
		for node := range f.clients { // one of them does not hold the file
			before := f.cluster.Traffic()
			must.OK(t, f.edit(node, "large", header...))
			traffic := f.cluster.Traffic() - before
			t.Logf("node %d, header %q: %d KiB between nodes", node, header, traffic>>10)
			if traffic >= size {
				t.Error("the nodes exchanged as much as the whole file")
			}
		}
	}
	f.checkReadable(1)
	if full := f.uploadAs("full"); full.CID != f.entry.CID {
		t.Errorf("a full upload has the CID %s, but the delta gave %s", full.CID, f.entry.CID)
	}
}

func TestReusedChunksOutliveTheirFirstFileAndAPowerCut(t *testing.T) {
	t.Parallel()
	f := newEditedFile(t, testnet.Config{Sites: []string{"berlin", "paris"}}, 10<<20)
	first := f.entry
	manifest := clustertest.BlocksOf(t, f.cluster, first.CID)[:1]
	must.OK(t, f.edit(0, "second"))
	must.OK(t, errors.Join(f.cluster.Kill(0), f.cluster.Kill(1), f.cluster.Restart(f.ctx, 0), f.cluster.Restart(f.ctx, 1)))
	must.OK(t, f.cluster.WaitSettled(f.ctx))

	clustertest.DeleteFile(t, f.ctx, f.cluster.Host(0), "ann@example.org", first.ID)
	must.OK(t, f.cluster.Wait(f.ctx, "the first file to be erased", func() (bool, error) {
		return clustertest.CountOnDisk(t, f.cluster.Host(1), manifest) == 0, nil
	}))
	must.OK(t, f.cluster.Kill(0))
	f.checkReadable(1)
}

// A substitute lacks the unchanged chunks. It must get them before an upload is acknowledged, at the latest in a retry.
func TestDeltaMeetsTheWriteQuorumAfterAHolderFails(t *testing.T) {
	t.Parallel()
	f := newEditedFile(t, testnet.Config{Sites: []string{"berlin", "paris", "rome"}, Adjust: clustertest.TwoReplicas}, 10<<20)
	holder, substitute := 1, 2
	if len(clustertest.BlocksOn(t, f.cluster.Host(holder))) == 0 {
		holder, substitute = substitute, holder
	}
	must.OK(t, f.cluster.Kill(holder))
	must.OK(t, f.cluster.Wait(f.ctx, "a leader", func() (bool, error) {
		_, err := f.clients[0].BatchUpdate(f.ctx, api.DriveStep{Make: "folder"})
		return err == nil, nil
	}))

	err := f.edit(0, "large")
	if driveapi.Status(err) == http.StatusServiceUnavailable {
		err = f.edit(0, "large")
	}
	must.OK(t, err)
	blocks := clustertest.BlocksOf(t, f.cluster, f.entry.CID)
	if got := clustertest.CountOnDisk(t, f.cluster.Host(substitute), blocks); got != len(blocks) {
		t.Errorf("the second replica has %d of %d blocks", got, len(blocks))
	}
}

func TestDeltaAfterAKeyRotationEqualsAFullUpload(t *testing.T) {
	t.Parallel()
	f := newEditedFile(t, testnet.Config{Sites: []string{"berlin"}}, 8<<20)
	_, err := f.cluster.Node(0).Admin().RotateKeys(f.ctx)
	must.OK(t, err)
	must.OK(t, f.edit(0, "large"))
	f.checkReadable(0)
	if full := f.uploadAs("full"); full.CID != f.entry.CID {
		t.Errorf("a full upload has the CID %s, but the delta gave %s", full.CID, f.entry.CID)
	}
}

func TestDeltaCannotBypassChecks(t *testing.T) {
	t.Parallel()
	f := newEditedFile(t, testnet.Config{Sites: []string{"berlin"}}, 16<<20)
	expect := func(status int, header ...string) {
		t.Helper()
		if err := f.edit(0, "large", header...); driveapi.Status(err) != status {
			t.Errorf("header %q: got %v, want status %d", header, err, status)
		}
	}
	expect(http.StatusBadRequest, "Repr-Digest", "sha-256=:47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=:")
	expect(http.StatusUnprocessableEntity, "Upload-Complete", "?1", "Upload-Length", "6000000")

	setQuota := func(quota string) {
		_, err := f.cluster.Node(0).Admin().ChangeAccount(f.ctx, api.ChangeAccountRequest{Account: "ann@example.org", Quota: quota})
		must.OK(t, err)
	}
	setQuota("30MiB")
	expect(http.StatusInsufficientStorage)
	setQuota("none")

	thirdChunk := clustertest.BlocksOf(t, f.cluster, f.entry.CID)[3]
	flipBit(t, f.cluster.Host(0), thirdChunk)
	if f.edit(0, "large") == nil {
		t.Error("a version that links to a corrupt chunk was acknowledged")
	}
}
