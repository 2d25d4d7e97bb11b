package clustertest

import (
	"bytes"
	"context"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/testnet"
)

// BackupDir is the folder that Backup writes and StartRestored reads.
const BackupDir = "/backup"

// Backup writes a backup to fs through node i.
func Backup(t *testing.T, ctx context.Context, cluster *testnet.Cluster, i int, fs vfs.FS) api.BackupDone {
	t.Helper()
	done, err := cluster.Node(i).Backup(ctx, backup.Options{FS: fs, Dir: BackupDir, CARSize: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	return done
}

// BackupKeys returns the organisation's keys, after a round trip through the encrypted key file.
func BackupKeys(t *testing.T, ctx context.Context, cluster *testnet.Cluster) []byte {
	t.Helper()
	response, err := apitest.BackupKeys(ctx, cluster.Node(0).Admin())
	if err != nil {
		t.Fatal(err)
	}
	const keyDerivationCost = 4 // low, for speed
	sealed, err := backup.SealKeys(response.Keys, "correct horse", keyDerivationCost)
	if err != nil {
		t.Fatal(err)
	}

	for _, secret := range [][]byte{response.Keys, response.Keys[len(response.Keys)-20:]} {
		if bytes.Contains(sealed, secret) {
			t.Error("the keys file holds secrets in the clear")
		}
	}
	if _, err := backup.UnsealKeys(sealed, "another"); err == nil || errhint.Of(err) == "" {
		t.Errorf("another passphrase: got %v, want an error with a hint", err)
	}

	keys, err := backup.UnsealKeys(sealed, "correct horse")
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// StartRestored starts a cluster from a backup. It sets FS, From and Keys in o.
func StartRestored(
	t *testing.T, fs vfs.FS, keys []byte, o restore.Options, sites ...string,
) (*testnet.Cluster, context.Context, restore.Result) {
	t.Helper()
	var restored restore.Result
	o.FS = fs
	o.From = BackupDir
	o.Keys = keys

	cluster, ctx := Start(t, testnet.Config{
		Sites:  sites,
		Adjust: TwoReplicas,
		// Found initialises the first node's data directory.
		Found: func(ctx context.Context, c node.Config) (err error) {
			restored, err = node.Restore(ctx, c, o)
			return err
		},
	})
	return cluster, ctx, restored
}

// Journal returns the cluster's revocation journal.
func Journal(t *testing.T, ctx context.Context, cluster *testnet.Cluster) []byte {
	t.Helper()
	var buf bytes.Buffer
	if err := cluster.Node(0).Admin().Revocations(ctx, &buf); err != nil {
		t.Fatal(err)
	}
	return buf.Bytes()
}

// VerifyBackup reads a whole backup and returns an error for each damaged part, with its file and offset.
func VerifyBackup(
	ctx context.Context, fs vfs.FS, dir string,
) (h backupformat.Header, blocksRead int, damaged []error, err error) {
	target := backupformat.Folder(fs, dir)
	defer target.Close()
	return backup.Verify(ctx, target, backupformat.Selector{})
}
