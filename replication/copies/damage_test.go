package copies

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/ipfs/go-cid"
)

func TestDamagedRootRecordFormat(t *testing.T) {
	t.Parallel()
	root := testRoot(1)
	rec := &rootRecord{Partition: 7, Damaged: [][]byte{[]byte("node-one")}}
	rec.miss("node-one")
	tx := memTx{make(map[string][]byte)}
	if err := putRecord(tx, root, rec); err != nil {
		t.Fatal(err)
	}
	tx.Put(lostKey(root), present)
	data, _ := tx.Get(rootKey(root))
	golden(t, "damaged.v1", slices.Concat(data, lostKey(root)))

	if err := found(tx, "node-one", root); err != nil {
		t.Fatal(err)
	}
	rec, err := getRecord(tx, root)
	if _, marked := tx.Get(lostKey(root)); err != nil || marked || rec.damagedAt("node-one") {
		t.Errorf("after the repair: %+v, marked as lost: %t, %v", rec, marked, err)
	}
}

// A node that has just started has no member list. Its assessment must fail, and not find that it holds nothing.
func TestDamageReportNeedsTheStoreInTheMemberList(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, "a").start().peers[0]
	unlisted := c.self()
	unlisted.Store[0]++
	all := func(_ context.Context, roots []cid.Cid) ([]cid.Cid, error) { return roots, nil }
	if _, err := c.ReportDamage(t.Context(), unlisted, all); !errors.Is(err, ErrUnlistedStore) {
		t.Errorf("got %v", err)
	}
}
