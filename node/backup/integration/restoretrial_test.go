package integration

import (
	"crypto/aes"
	"crypto/cipher"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"
	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/storage/blockstore"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/replicas"
)

func testRestore(t *testing.T, o restore.Options) (api.Exported, error) {
	o.JournalFromBackup = false
	_, read, err := node.RunRestoreTest(t.Context(), filepath.Join(t.TempDir(), "test"), o)
	return read, err
}

// withWrongLastKey returns a valid manifest in which one bit of the last chunk's key is flipped, as by faulty memory.
func withWrongLastKey(t *testing.T, manifest blocks.Block, key [32]byte) blocks.Block {
	encoder := must.Value[cbor.EncMode](t)(cbor.CanonicalEncOptions().EncMode())
	encode := func(v any) []byte { return must.Value[[]byte](t)(encoder.Marshal(v)) }
	gcm := must.Value[cipher.AEAD](t)(cipher.NewGCM(must.Value[cipher.Block](t)(aes.NewCipher(key[:]))))
	nonce := make([]byte, gcm.NonceSize())

	var outer, inner map[string]any
	must.OK(t, cbor.Unmarshal(manifest.RawData(), &outer))
	sealed := outer["x"].([]byte)
	outer["x"] = []byte{}
	must.OK(t, cbor.Unmarshal(must.Value[[]byte](t)(gcm.Open(nil, nonce, sealed, encode(outer))), &inner))
	keys := inner["k"].([]byte)
	keys[len(keys)-1] ^= 1
	outer["x"] = gcm.Seal(nil, nonce, encode(inner), encode(outer))
	root := must.Value[cid.Cid](t)(manifest.Cid().Prefix().Sum(encode(outer)))
	return must.Value[*blocks.BasicBlock](t)(blocks.NewBlockWithCid(encode(outer), root))
}

func TestRestoreTestDecryptsEveryChunk(t *testing.T) {
	t.Parallel()
	b := newLargeBackup(t, func(b *largeBackup, ann nodetest.Employee, file string) {
		n, ctx := b.Node, t.Context()
		good := nodetest.ReadLedger(t, n, func(tx *replication.Tx) (filerecords.Version, error) {
			_, v, err := filerecords.NewestIncludingTrash(tx, authz.FileID(file))
			return v, err
		})
		key := must.Value[[32]byte](t)(good.RootKey(n.Cluster.Keys))
		bad := withWrongLastKey(t, must.Value[blocks.Block](t)(n.Blobs.Store.Block(ctx, good.Root)), key)
		batch := n.Blobs.Store.NewBatch(blockstore.Kept)
		must.OK(t, batch.Add(ctx, bad))
		must.OK(t, batch.Commit(ctx))

		sealed := blockstore.SealedContent{Root: bad.Cid(), Key: key, Size: good.Size}
		content := must.Value[filerecords.Content](t)(filerecords.NewContent(n.Cluster.Keys, sealed, ""))
		id, sent := filerecords.NewFileID(), authz.SentMessage{Account: ann.ID, Created: good.Created}
		must.OK(t, n.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
			if _, err := filerecords.Attach(tx, id, sent, "bad.bin", content); err != nil {
				return err
			}
			return replicas.Adopt(tx, replicas.Node{}, bad.Cid(), false)
		}))
	})
	_, err := testRestore(t, b.options)
	if err == nil || !strings.Contains(err.Error(), "bad.bin") || strings.Contains(err.Error(), "large.bin") {
		t.Errorf("got %v, want an error that names only bad.bin", err)
	}
}

func TestRestoreTestReadsEachBlockOnce(t *testing.T) {
	t.Parallel()
	b := newLargeBackup(t, func(b *largeBackup, ann nodetest.Employee, file string) {
		b.Backup() // the shared chunks thus precede both of their remaining manifests
		ann.Save("", "second.bin", b.content+"2")
		ann.Save("", "third.bin", b.content+"3")
		ann.DeleteAndPurge(file)
	})
	must.Value[restore.Result](t)(node.Restore(t.Context(), b.Config(), b.options))
	want := b.reads.Swap(0)
	read := must.Value[api.Exported](t)(testRestore(t, b.options))
	nodetest.WantEqual(t, "files", read.Files, 2)
	if got := b.reads.Load(); got < want || got > want+want/4 { // it reads the block locations again, but no shared chunk
		t.Errorf("got %d reads, want about %d", got, want)
	}
}

func TestRestoreTestReadsTheJournal(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	f.Backup()
	keys := must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), f.Node.Admin())).Keys
	f.Node.Close()
	target := backupformat.Folder(f.BackupFS, "/backup")
	stored := must.Value[*backupformat.Journal](t)(target.Journal(must.Value[backupformat.Keys](t)(backupformat.DecodeKeys(keys))))
	must.OK(t, stored.Write(stored.Last()+1, stored.Last()+1, func(w io.Writer) error {
		_, err := io.WriteString(w, "a line that is no segment\n")
		return err
	}))
	_, err := testRestore(t, restore.Options{FS: f.BackupFS, From: "/backup", Keys: keys})
	if err == nil || !strings.Contains(err.Error(), "revocation journal") {
		t.Errorf("got %v, want an error about the journal", err)
	}
}
