package replication

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
)

// newSecret returns a value that compression leaves unchanged.
func newSecret() string {
	secret := make([]byte, 60)
	rand.Read(secret)
	return string(secret)
}

// filesWith lists the files of a replica that contain a value.
func (tc *testCluster) filesWith(i int, value string) (found []string) {
	tc.noError(filepath.WalkDir(tc.members[i].conf.Dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if bytes.Contains(data, []byte(value)) {
			found = append(found, path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}))
	return found
}

// deleteKey deletes a key, adds one more entry, and returns the index of the deletion.
func (tc *testCluster) deleteKey(i int, key string) uint64 {
	db := tc.members[i].db
	tc.noError(db.Update(tc.ctx(), func(tx *Tx) error {
		tx.Delete([]byte(key))
		return nil
	}))
	index := db.machine.applied.Load()
	tc.put(i, "after "+key, "1")
	return index
}

func (tc *testCluster) purge(i int, through uint64) {
	tc.waitFor("the purge", func() bool {
		db := tc.members[i].db
		if db.machine.applied.Load() <= through {
			return false
		}
		err := db.Purge(tc.ctx(), through)
		if !errors.Is(err, ErrPurgeBusy) {
			tc.noError(err)
		}
		return err == nil
	})
}

// flush moves the recent writes of both databases to tables, and their WAL files to Pebble's recycler.
func (tc *testCluster) flush(i int) {
	db := tc.members[i].db
	st := must(db.states.acquire())
	defer db.states.release(st)
	tc.noError(pebbleutil.Unwrap(st.pdb).Flush())
	tc.noError(pebbleutil.Unwrap(db.logDB).Flush())
}

func TestPurgeRemovesDeletedValuesFromEveryFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		padding := string(make([]byte, 100_000))
		for flushes := range 4 { // the value is in the current WAL file, in an obsolete one, or in the tail of a recycled one
			key, secret := fmt.Sprint("key", flushes), newSecret()
			tc.put(0, "padding", padding)
			tc.put(0, key, secret)
			tc.put(0, "kept "+key, key)
			for range flushes {
				tc.flush(0)
			}
			index := tc.deleteKey(0, key)
			if len(tc.filesWith(0, secret)) == 0 {
				t.Fatalf("%d flushes: the search does not find the value before the purge", flushes)
			}
			tc.purge(0, index)
			if files := tc.filesWith(0, secret); len(files) > 0 {
				t.Errorf("%d flushes: the value is still in %q", flushes, files)
			}
		}

		tc.stop(0)
		tc.start(0)
		tc.put(0, "restarted", "1")
		for flushes := range 4 {
			key := fmt.Sprint("key", flushes)
			if got, _ := get(tc.members[0].db, "kept "+key); got != key {
				t.Errorf("kept %s = %q after a restart", key, got)
			}
		}
	})
}

// A snapshot makes Pebble write a value and its tombstone to one table of the last level, which no compaction would pick.
func TestPurgeWaitsForOlderReaders(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db, secret := tc.members[0].db, newSecret()
		tc.put(0, "key", secret)
		var index uint64
		tc.noError(db.View(func(tx *Tx) error {
			index = tc.deleteKey(0, "key")
			st := must(db.states.acquire())
			defer db.states.release(st)
			tc.noError(pebbleutil.Unwrap(st.pdb).Compact(t.Context(), []byte{0}, []byte{0xff}, false))
			if err := db.Purge(tc.ctx(), index); !errors.Is(err, ErrPurgeBusy) {
				t.Errorf("purge during a read: %v, want ErrPurgeBusy", err)
			}
			if got, _ := tx.Get([]byte("key")); string(got) != secret {
				t.Error("the reader has lost the value")
			}
			return nil
		}))
		tc.purge(0, index)
		if files := tc.filesWith(0, secret); len(files) > 0 {
			t.Errorf("the value is still in %q", files)
		}
	})
}

func TestOfflineServerCatchesUpAfterPurge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "berlin", "berlin")
		leader, offline, secret := tc.leader(), tc.follower(), newSecret()
		tc.put(offline, "key", secret)
		tc.stop(offline)
		index := tc.deleteKey(leader, "key")
		for i := range tc.members {
			if i != offline {
				tc.purge(i, index)
			}
		}

		tc.start(offline)
		tc.put(offline, "back", "1")
		tc.purge(offline, index)
		for i := range tc.members {
			if files := tc.filesWith(i, secret); len(files) > 0 {
				t.Errorf("the value is still in %q", files)
			}
		}
		if _, ok := get(tc.members[offline].db, "after key"); !ok {
			t.Error("the server lacks a change that it missed")
		}
	})
}

// A purge removes files that Pebble knows about, so a crash at any step must leave a ledger that opens whole.
func TestCrashDuringAPurgeLosesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var isPurging bool
		var images []*vfs.MemFS
		mem := crashableDisk(t)
		tc := newBubbleCluster(t, func(_ int, c *Config) {
			c.Dir = "/data/ledger"
			c.FS = &failingFS{FS: mem, hook: func() {
				mu.Lock()
				defer mu.Unlock()
				if isPurging { // alternately a power cut and a killed process
					images = append(images, mem.CrashClone(vfs.CrashCloneCfg{
						UnsyncedDataPercent: 100 * (len(images) % 2), RNG: mathrand.New(mathrand.NewPCG(1, 1))}))
				}
			}}
		}, "berlin")
		setPurging := func(on bool) {
			mu.Lock()
			defer mu.Unlock()
			isPurging = on
		}
		tc.put(0, "in a table", "1")
		tc.put(0, "key", newSecret())
		tc.flush(0)
		tc.put(0, "in the log", "2")
		index := tc.deleteKey(0, "key")
		want := dump(tc.members[0].db)
		setPurging(true)
		tc.purge(0, index)
		setPurging(false)
		tc.stop(0)

		if len(images) < 10 {
			t.Fatalf("only %d steps were seen", len(images))
		}
		conf := tc.members[0].conf
		for step, image := range images {
			conf.FS = image
			reopened, err := Open(t.Context(), conf)
			if err != nil {
				t.Fatalf("step %d: %v", step, err)
			}
			tc.noError(reopened.ReadIndex(tc.ctx()))
			if got := dump(reopened); !maps.Equal(got, want) {
				t.Errorf("step %d: got %v, want %v", step, got, want)
			}
			tc.noError(reopened.Close())
		}
	})
}
