package replication

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/replication/internal/raftstore"
)

// A replica consists of the Raft log and the state, the database to which entries are applied. An empty log is valid
// only if a snapshot covers the whole state.
func TestOpenWithEmptyLog(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		applied, snapshot uint64 // the indexes of the state and of the snapshot
		ahead             uint64 // the state's index when it received an older snapshot
		ok                bool   // Open succeeds
	}{
		"nothing yet":                        {applied: 0, snapshot: 0, ahead: 0, ok: true},
		"no snapshot":                        {applied: 9, snapshot: 0, ahead: 0, ok: false},
		"the snapshot has it":                {applied: 9, snapshot: 9, ahead: 0, ok: true},
		"more than the snapshot":             {applied: 9, snapshot: 8, ahead: 0, ok: false},
		"it was newer than the one received": {applied: 9, snapshot: 5, ahead: 9, ok: true},
	}
	for name, c := range tests {
		mem := crashableDisk(t)
		conf := testConfig(t, newTestNetwork(t, nil), "/data/ledger", "berlin")
		conf.FS = mem
		if err := Create(conf, false); err != nil {
			t.Fatal(err)
		}

		dir := &ledgerDir{fs: mem, dir: conf.Dir, fatal: raftstore.NewFailure(testLogger(t))}
		st := must(dir.openState(must(dir.currentStateName())))
		var err error
		if c.snapshot > 0 {
			err = markSnapshotAhead(st, &raft.SnapshotMeta{
				Index:         c.snapshot,
				Term:          1,
				Configuration: onlyVoter(conf.ID.String()),
			}, c.ahead)
		}
		err = errors.Join(err, st.pdb.Set(keyApplied, encodeApplied(c.applied, 1), pebble.Sync), st.pdb.Close())
		if err != nil {
			t.Fatal(err)
		}

		db, err := Open(t.Context(), conf)
		if c.ok && err != nil {
			t.Errorf("%s: got %v, want no error", name, err)
		}
		if !c.ok && !errors.Is(err, raftstore.ErrCorrupt) {
			t.Errorf("%s: got %v, want ErrCorrupt", name, err)
		}
		if err == nil {
			db.Close()
		}
	}
}

// A node that restarts alone after a crash must have its recent state.
func TestStateIsSyncedPromptly(t *testing.T) {
	t.Parallel()
	tc, mem := newCrashableNode(t, nil)
	tc.put(0, "revoked", "x")
	conf := tc.members[0].conf
	want := tc.members[0].db.machine.applied.Load()
	waitFor(t, "the state to reach the disk", func() bool {
		dir := &ledgerDir{fs: mem.CrashClone(vfs.CrashCloneCfg{}), dir: conf.Dir, fatal: raftstore.NewFailure(testLogger(t))}
		name, err := dir.currentStateName()
		tc.noError(err)
		st, err := dir.openState(name)
		tc.noError(err)
		defer st.pdb.Close()
		index, _, err := readApplied(pebbleutil.Unwrap(st.pdb))
		tc.noError(err)
		return index >= want
	})
}

// The simulated crash drops all unsynced data.
func TestCrashLosesNoAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	tc, mem := newCrashableNode(t, nil)
	want := make(map[string]string)
	for i := range 50 {
		key := fmt.Sprintf("k%02d", i)
		tc.put(0, key, "x")
		want[key] = "x"
		if i%10 == 0 {
			crashed := tc.members[0].conf
			crashed.FS = mem.CrashClone(vfs.CrashCloneCfg{})
			db, err := Open(t.Context(), crashed)
			tc.noError(err)
			tc.noError(db.ReadIndex(tc.ctx()))
			if diff := cmp.Diff(want, dump(db)); diff != "" {
				t.Fatalf("after %d: %s", i, diff)
			}
			tc.noError(db.Close())
		}
	}
}

func TestRestartReplaysNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		for i := range 100 {
			tc.put(0, fmt.Sprint("k", i), "x")
		}

		tc.stop(0)
		tc.start(0)
		db := tc.members[0].db
		if n := len(dump(db)); n != 100 {
			t.Errorf("%d keys before any entry was applied, want 100", n)
		}
		tc.noError(db.ReadIndex(tc.ctx()))
		// Allow for the few entries that the election adds.
		if n := db.Status().Entries; n > 5 {
			t.Errorf("%d entries were applied again", n)
		}
	})
}

// frequentSnapshots configures frequent snapshots with almost no trailing log.
func frequentSnapshots(c *Config) {
	c.SnapshotEvery = 20
	c.TrailingLogs = 1
	c.SnapshotInterval = 20 * time.Millisecond
}

// After snapshots have compacted the log, a crash still loses nothing.
func TestCrashAfterSnapshot(t *testing.T) {
	t.Parallel()
	tc, mem := newCrashableNode(t, frequentSnapshots)
	for i := range 100 {
		tc.put(0, fmt.Sprintf("k%03d", i), "x")
	}
	db := tc.members[0].db
	tc.waitFor("a snapshot and a short log", func() bool {
		tc.put(0, "more", "x")
		first, _ := db.log.FirstIndex()
		return first > 50
	})
	want := dump(db)

	crashed := tc.members[0].conf
	crashed.FS = mem.CrashClone(vfs.CrashCloneCfg{})
	reopened, err := Open(t.Context(), crashed)
	tc.noError(err)
	defer reopened.Close()
	tc.noError(reopened.ReadIndex(tc.ctx()))
	if diff := cmp.Diff(want, dump(reopened)); diff != "" {
		t.Error(diff)
	}
}

// A node that needs compacted entries receives a snapshot, switches its readers to it, and continues from there.
func TestSnapshotInstall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, func(_ int, c *Config) { frequentSnapshots(c) }, "berlin", "paris", "rome")
		tc.put(0, "gone", "x")
		follower := tc.follower()
		db := tc.members[follower].db
		tc.noError(db.ReadIndex(tc.ctx()))
		old, err := db.states.acquire() // as a long View would
		tc.noError(err)
		snap := pebbleutil.Unwrap(old.pdb).NewSnapshot()
		release := sync.OnceFunc(func() {
			tc.noError(snap.Close())
			db.states.release(old)
		})
		t.Cleanup(release) // or Close would wait for it

		// Partition the follower until the leader has compacted the entries that it needs.
		tc.isolate(follower)
		leaderIndex := tc.leader()
		tc.waitFor("another leader", func() bool { leaderIndex = tc.leader(); return leaderIndex != follower })
		tc.noError(tc.members[leaderIndex].db.Update(tc.ctx(), func(tx *Tx) error { tx.Delete([]byte("gone")); return nil }))
		last := db.raft.LastIndex()
		i := 0
		tc.waitFor("the log to be compacted", func() bool {
			tc.put(leaderIndex, fmt.Sprint("k", i), "x")
			i++
			first, _ := tc.members[leaderIndex].db.log.FirstIndex()
			return first > last+10
		})

		tc.reconnect(follower)
		tc.waitFor("the follower to install the snapshot", func() bool { return db.ReadIndex(tc.ctx()) == nil })
		if diff := cmp.Diff(dump(tc.members[leaderIndex].db), dump(db)); diff != "" {
			t.Error(diff)
		}
		if st, _ := db.states.acquire(); st == old {
			t.Error("no snapshot was installed")
		} else {
			db.states.release(st)
		}

		// The old state stays readable until its last reader is done, and is then removed.
		if index, _, err := readApplied(snap); err != nil || index == 0 {
			t.Errorf("old state: %d, %v", index, err)
		}
		release()
		tc.waitFor("the old state directory to be removed", func() bool {
			_, err := os.Stat(db.dir.path(old.name))
			return errors.Is(err, os.ErrNotExist)
		})

		// The installed state survives a restart.
		tc.put(follower, "after", "x")
		tc.stop(follower)
		tc.start(follower)
		tc.noError(tc.members[follower].db.ReadIndex(tc.ctx()))
		tc.noError(tc.members[leaderIndex].db.ReadIndex(tc.ctx()))
		if diff := cmp.Diff(dump(tc.members[leaderIndex].db), dump(tc.members[follower].db)); diff != "" {
			t.Error(diff)
		}
	})
}

// sendSnapshot writes a snapshot of from to the snapshot store of to and closes it, as Raft does. It omits Raft's last
// step, the call to Restore.
func sendSnapshot(t *testing.T, from, to *DB, meta *raft.SnapshotMeta) {
	t.Helper()
	st, err := from.states.acquire()
	if err != nil {
		t.Fatal(err)
	}
	defer from.states.release(st)
	sink, err := to.snapshots.Create(1, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := writeStream(sink, pebbleutil.Unwrap(st.pdb)); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
}

// A node crashes after it has stored a received snapshot, but before Raft has restored it. When it reopens, it has the
// snapshot's state, its outdated log is emptied, and new entries follow the snapshot.
func TestCrashBetweenSnapshotCloseAndRestore(t *testing.T) {
	t.Parallel()
	source := newTestCluster(t, nil, "berlin")
	for i := range 200 {
		source.put(0, fmt.Sprintf("s%03d", i), "x")
	}
	tc, mem := newCrashableNode(t, nil)
	tc.put(0, "old", "x")

	db, from := tc.members[0].db, source.members[0].db
	index := from.machine.applied.Load()
	term := from.machine.term.Load() + 5
	meta := &raft.SnapshotMeta{
		Index:              index,
		Term:               term,
		Configuration:      db.raft.GetConfiguration().Configuration(),
		ConfigurationIndex: 1,
	}
	sendSnapshot(t, from, db, meta)
	want := dump(from)

	crashed := tc.members[0].conf
	crashed.FS = mem.CrashClone(vfs.CrashCloneCfg{})
	reopened, err := Open(t.Context(), crashed)
	tc.noError(err)
	defer func() { reopened.Close() }()
	if diff := cmp.Diff(want, dump(reopened)); diff != "" {
		t.Error(diff)
	}
	if first, _ := reopened.log.FirstIndex(); first != 0 && first <= index {
		t.Errorf("the old log survives from %d on", first)
	}

	tc.noError(reopened.Update(tc.ctx(), func(tx *Tx) error { tx.Put([]byte("new"), nil); return nil }))
	if at := reopened.machine.applied.Load(); at <= index {
		t.Errorf("the log continues at %d, but the snapshot was at %d", at, index)
	}

	names, err := crashed.FS.List(crashed.Dir)
	tc.noError(err)
	states := 0
	for _, name := range names {
		if strings.HasPrefix(name, statePrefix) {
			states++
		}
	}
	if states != 1 {
		t.Errorf("got directories %v, want exactly one state", names)
	}
}

// The metadata of a sent snapshot describes the current state, even though Raft requested an older snapshot.
func TestSnapshotMetadataMatchesStream(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris")
		tc.put(0, "a", "1")
		db := tc.members[tc.leader()].db
		tc.noError(db.raft.Snapshot().Error())
		listed := must(db.snapshots.List())[0]
		for i := range 20 {
			tc.put(0, fmt.Sprint("later", i), "x")
		}
		tc.noError(db.ReadIndex(tc.ctx()))

		meta, r, err := db.snapshots.Open(listed.ID)
		tc.noError(err)
		defer r.Close()
		index, term, err := readStream(r, func(key, value []byte) error { return nil })
		tc.noError(err)
		if meta.Index != index || meta.Term != term || index < listed.Index+20 {
			t.Errorf("meta %d/%d, stream %d/%d, listed %d", meta.Index, meta.Term, index, term, listed.Index)
		}
		if diff := cmp.Diff(db.raft.GetConfiguration().Configuration(), meta.Configuration); diff != "" {
			t.Error(diff)
		}

		// A stream that does not match its metadata is rejected.
		st := must(db.states.acquire())
		defer db.states.release(st)
		sink := must(db.snapshots.Create(1, index+1000, term, meta.Configuration, 1, nil))
		tc.noError(writeStream(sink, pebbleutil.Unwrap(st.pdb)))
		if err := sink.Close(); !errors.Is(err, errStream) {
			t.Errorf("another index: got %v", err)
		}
	})
}

// A log is emptied unless it continues the snapshot's history without a gap. The snapshot is at index 10 in term 2.
func TestLogIsReconciledWithSnapshot(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		first, last uint64
		term        uint64
		wantEmpty   bool
	}{
		"ends before the snapshot":         {first: 1, last: 5, term: 1, wantEmpty: true},
		"same history":                     {first: 1, last: 20, term: 2, wantEmpty: false},
		"other history":                    {first: 1, last: 20, term: 1, wantEmpty: true},
		"continues behind it":              {first: 11, last: 20, term: 2, wantEmpty: false},
		"leaves a gap":                     {first: 12, last: 20, term: 2, wantEmpty: true},
		"nothing":                          {first: 0, last: 0, term: 0, wantEmpty: true},
		"ends at the snapshot, other term": {first: 1, last: 10, term: 1, wantEmpty: true},
	}
	for name, c := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mem := vfs.NewMem()
			dir := &ledgerDir{fs: mem, dir: "/l", fatal: raftstore.NewFailure(testLogger(t))}
			if err := dir.create("x", false); err != nil {
				t.Fatal(err)
			}
			pdb := pebbleutil.Unwrap(must(dir.openLog()))
			defer pdb.Close()
			s := must(raftstore.NewLogStore(pdb, dir.fatal))
			for i := c.first; i > 0 && i <= c.last; i++ {
				if err := s.StoreLog(&raft.Log{Index: i, Term: c.term}); err != nil {
					t.Fatal(err)
				}
			}

			if err := s.ReconcileWithSnapshot(10, 2); err != nil {
				t.Fatal(err)
			}
			if last, _ := s.LastIndex(); (last == 0) != c.wantEmpty {
				t.Errorf("last index %d, want empty %v", last, c.wantEmpty)
			}
			reopened := must(raftstore.NewLogStore(pdb, dir.fatal))
			if reopened.First != s.First || reopened.Last != s.Last {
				t.Errorf("reopened: %d-%d, want %d-%d", reopened.First, reopened.Last, s.First, s.Last)
			}
		})
	}
}

// A corrupt snapshot stream is rejected, and the file CURRENT still names the old state.
func TestCorruptSnapshotStreamIsRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		for i := range 50 {
			tc.put(0, fmt.Sprint("k", i), "value")
		}
		db := tc.members[0].db
		st, err := db.states.acquire()
		tc.noError(err)
		defer db.states.release(st)
		var whole strings.Builder
		tc.noError(writeStream(&whole, pebbleutil.Unwrap(st.pdb)))
		if size, err := streamSize(pebbleutil.Unwrap(st.pdb)); err != nil || size != int64(whole.Len()) {
			t.Errorf("streamSize says %d, %v; it is %d", size, err, whole.Len())
		}
		before, err := db.dir.currentStateName()
		tc.noError(err)

		good := whole.String()
		middle := len(good) / 2
		tests := map[string]string{
			"last byte missing":   good[:len(good)-1],
			"second half missing": good[:middle],
			"flipped bit":         good[:middle] + string(good[middle]^1) + good[middle+1:],
			"extra byte":          good + "x",
			"next version":        good[:len(streamMagic)] + "\x02" + good[len(streamMagic)+1:],
		}
		for name, data := range tests {
			sink := must(db.snapshots.Create(1, 1000, 9, raft.Configuration{}, 1, nil))
			_, err := io.Copy(sink, strings.NewReader(data))
			if err == nil {
				err = sink.Close()
			} else {
				sink.Cancel()
			}
			if err == nil {
				t.Errorf("%s: was accepted", name)
			}
		}

		if after, err := db.dir.currentStateName(); err != nil || after != before {
			t.Errorf("CURRENT went from %s to %s (%v)", before, after, err)
		}
		tc.put(0, "still writable", "x")
	})
}
