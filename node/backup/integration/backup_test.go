package integration

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/ledger/schema"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// A deletion receipt lists exactly the backups that may contain the file.
func TestDeletionReceiptListsBackups(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	noon := time.Date(2026, 11, 2, 12, 0, 0, 0, time.UTC)
	deletion := filerecords.Deletion{File: authz.FileID("f1"), Created: noon.Add(-time.Hour), At: noon}
	key := append(filerecords.DeletionPrefix(), deletion.File...)
	update := func(fn func(tx *replication.Tx)) {
		t.Helper()
		nodetest.WriteLedger(t, n, func(tx *replication.Tx) error {
			fn(tx)
			return nil
		})
	}

	// Write a placeholder for the deletion, and note its index in the ledger's Raft log.
	update(func(tx *replication.Tx) { tx.Put(key, []byte{1}) })
	deletionIndex := nodetest.ReadLedger(t, n, func(tx *replication.Tx) (uint64, error) { return tx.ChangeIndex(key), nil })

	// Backups are ordered against the deletion by ledger index. Those from before a restore have no index, so their
	// time counts.
	const minute = time.Minute
	cases := map[string]struct {
		state  backup.State
		listed bool
	}{
		"taken before":                           {backup.State{At: noon.Add(-minute), Index: deletionIndex - 1}, true},
		"taken before, by a clock that is ahead": {backup.State{At: noon.Add(minute), Index: deletionIndex - 1}, true},
		"taken after":                            {backup.State{At: noon.Add(minute), Index: deletionIndex}, false},
		"taken after, by a clock that is behind": {backup.State{At: noon.Add(-minute), Index: deletionIndex + 9}, false},
		"still retained": {
			backup.State{At: noon.Add(-minute), Index: deletionIndex - 1, Until: noon.Add(48 * time.Hour)},
			true,
		},
		"retention has expired": {
			backup.State{At: noon.Add(-minute), Index: deletionIndex - 1, Until: noon.Add(12 * time.Hour)},
			false,
		},
		"older than the file": {
			backup.State{At: noon.Add(-2 * time.Hour), Index: deletionIndex - 1},
			false,
		},
		"before a restore, before the deletion":      {backup.State{At: noon.Add(-minute)}, true},
		"before a restore, in the deletion's second": {backup.State{At: noon}, true},
		"before a restore, after the deletion":       {backup.State{At: noon.Add(minute)}, false},
	}

	want := map[string]bool{}
	update(func(tx *replication.Tx) {
		for name, c := range cases {
			records.Put(tx, backup.Key(name), backup.Record{States: []backup.State{c.state}})
			if c.listed {
				want[name] = true
			}
		}
	})

	got := map[string]bool{}
	err := n.Cluster.Ledger.View(func(tx *replication.Tx) error {
		listed, err := backup.MayContain(tx, deletion, noon.Add(24*time.Hour))
		for _, r := range listed {
			got[r.Backup] = true
		}
		return err
	})
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("%v (-want +got)\n%s", err, diff)
	}
}

// A ledger with many records, some of them large, is unchanged by a backup and a restore.
func TestRestoreCopiesLargeLedgerInBatches(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	n.AllowUndeclaredKeys = true
	want := map[string]string{}
	// Write six groups of 300 records. Record 200 of each is so large that it needs its own transaction.
	const largeRecord = 200
	for group := range 6 {
		keyOf := func(i int) string { return fmt.Sprintf("zz %d %03d", group, i) }
		put := func(tx *replication.Tx, key, value string) {
			want[key] = value
			tx.Put([]byte(key), []byte(value))
		}
		nodetest.WriteLedger(t, n, func(tx *replication.Tx) error {
			for i := range 300 {
				if i != largeRecord {
					put(tx, keyOf(i), strings.Repeat("x", 10*i))
				}
			}
			return nil
		})
		nodetest.WriteLedger(t, n, func(tx *replication.Tx) error {
			put(tx, keyOf(largeRecord), strings.Repeat("large", 190_000))
			return nil
		})
	}

	fs := vfs.NewMem()
	if _, err := n.Backup(t.Context(), backup.Options{FS: fs, Dir: "/backup"}); err != nil {
		t.Fatal(err)
	}
	keys, err := apitest.BackupKeys(t.Context(), n.Admin())
	if err != nil {
		t.Fatal(err)
	}

	c := nodetest.Config(t)
	c.TestHooks.FS = vfs.NewMem()
	if _, err := node.Restore(t.Context(), c, restore.Options{FS: fs, From: "/backup", Keys: keys.Keys, Lost: true}); err != nil {
		t.Fatal(err)
	}
	restored, err := nodetest.Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	nodetest.CloseAtEnd(t, restored)
	restored.AllowUndeclaredKeys = true

	got := map[string]string{}
	err = restored.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for k, v := range tx.Scan([]byte("zz"), replication.PrefixEnd([]byte("zz"))) {
			got[string(k)] = string(v)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if !maps.Equal(want, got) {
		t.Errorf("restored %d of %d records, or their values differ", len(got), len(want))
	}
}

// The status warns when the exported keys can no longer decrypt new backups.
func TestStatusWarnsOfOutdatedBackupKeys(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	a, ctx := n.Admin(), t.Context()
	wantWarning := func(when string, want bool) {
		t.Helper()
		warnings := strings.Join(must.Value[api.Status](t)(a.Status(ctx)).Warnings, "\n")
		if got := strings.Contains(warnings, "valise backup keys"); got != want {
			t.Errorf("%s: warns about the keys = %v, want %v:\n%s", when, got, want, warnings)
		}
	}

	must.Value[api.KeysRotated](t)(a.RotateKeys(ctx))
	wantWarning("rotated before any export", false)
	nodetest.ExportKeysWithoutIdentity(t, n)
	wantWarning("exported by an earlier release", false)
	must.Value[api.KeysRotated](t)(a.RotateKeys(ctx))
	wantWarning("rotated after the export", true)
	must.Value[api.KeysResponse](t)(apitest.BackupKeys(ctx, a))
	wantWarning("exported again", false)
	must.Value[api.KeysRotated](t)(a.RotateKeys(ctx))
	wantWarning("rotated after an export with an identity", false)
}

// Logins are valid only in the cluster that created them, so backups exclude them.
func TestBackupsExcludeLogins(t *testing.T) {
	t.Parallel()
	// The keys are raw ledger keys, whose first two bytes give the record type. The value says whether backups exclude
	// it.
	tests := map[string]bool{
		"al" + strings.Repeat("x", 32): true,  // login
		"aialice":                      true,  // index of logins by account
		"avalice":                      true,  // invitation
		"awalice":                      false, // password
		"ac":                           false, // passkey
		"ap":                           false, // app password
		"aaalice":                      false, // account
		"nk":                           true,  // cluster secret
		"nt":                           true,  // join ticket
		"no":                           false, // organisation
	}
	for key, want := range tests {
		if got := schema.TreatmentOf([]byte(key)) == schema.Omitted; got != want {
			t.Errorf("%q is excluded: got %v, want %v", key, got, want)
		}
	}
}
