package raftstore

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestDatabaseCanBeClosedBesideAReader(t *testing.T) {
	for range 20 {
		db := must.Value[*pebble.DB](t)(pebble.Open("log", &pebble.Options{FS: vfs.NewMem()}))
		s := must.Value[*LogStore](t)(NewLogStore(db, nil))
		must.OK(t, s.StoreLog(&raft.Log{Index: 1, Data: make([]byte, 1<<20)}))
		must.OK(t, db.Flush())

		results := make(chan error, 2)
		go func() {
			err := s.Read(1, new(raft.Log))
			results <- err
			for err == nil {
				err = s.Read(1, new(raft.Log))
			}
			results <- err
		}()
		must.OK(t, <-results)
		s.StopReads()
		must.OK(t, db.Close())
		if err := <-results; !errors.Is(err, raft.ErrLogNotFound) {
			t.Fatalf("read after closing: %v", err)
		}
	}
}
