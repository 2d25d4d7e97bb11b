package replication

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/valise-mail/valise/replication/internal/raftnet"
	"github.com/valise-mail/valise/replication/internal/raftstore"
)

// newOffices returns a cluster in which only node 0 votes.
func newOffices(t *testing.T, edit func(int, *Config), branches ...string) *testCluster {
	tc := newTestCluster(t, edit, append([]string{"hq"}, branches...)...)
	tc.setPrimarySite("hq", 1)
	return tc
}

func (tc *testCluster) setPrimarySite(site string, voters int) {
	tc.primarySite = site
	for _, m := range tc.members {
		m.db.SetServers(tc.servers())
	}
	for _, m := range tc.members {
		tc.waitFor("the votes to move", func() bool { return countVoters(m.db.Status()) == voters })
	}
}

func (tc *testCluster) putMany(i int, prefix string, n int) {
	tc.Helper()
	for k := range n {
		tc.put(i, fmt.Sprint(prefix, k), "x")
	}
}

// expectLostHistory waits until node i stops, and checks that it stays stopped.
func (tc *testCluster) expectLostHistory(i int) {
	tc.Helper()
	select {
	case err := <-tc.members[i].db.Fatal():
		if !errors.Is(err, ErrLostHistory) {
			tc.Fatalf("node %d stopped with %v", i, err)
		}
	case <-tc.ctx().Done():
		tc.Fatalf("node %d did not stop", i)
	}
	tc.stop(i)
	if _, err := Open(tc.ctx(), tc.members[i].conf); !errors.Is(err, ErrLostHistory) {
		tc.Fatalf("reopen node %d: %v", i, err)
	}
}

// expectIntact checks that node i still serves the given data, and names the node that lost history.
func (tc *testCluster) expectIntact(i int, want map[string]string, rolledBack int) {
	tc.Helper()
	db := tc.members[i].db
	tc.noError(db.ctx.Err())
	tc.noError(db.CheckMissed(tc.ctx()))
	if got := dump(db); !maps.Equal(got, want) {
		tc.Errorf("node %d has %v, want %v", i, got, want)
	}
	if got := db.Status().Diverged; !got[tc.members[rolledBack].id()] {
		tc.Errorf("node %d reports %v as diverged", i, got)
	}
}

func TestRolledBackOnlyVoterStops(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		lost, rewritten int
		restart         bool // so that it is in a later term than the branch
	}{
		"at once":                        {lost: 3},
		"its log is shorter":             {lost: 3, rewritten: 1},
		"its log is longer":              {lost: 2, rewritten: 5},
		"in a later term":                {lost: 3, rewritten: 3, restart: true},
		"it has compacted its log":       {lost: 2, rewritten: 40},
		"the branch has compacted a log": {lost: 40, rewritten: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tc := newOffices(t, func(_ int, c *Config) { c.TrailingLogs = 20 }, "paris")
			restore := tc.checkpoint(0, func() { tc.putMany(1, "precious", c.lost) })
			tc.noError(tc.members[1].db.raft.Snapshot().Error())
			want := dump(tc.members[1].db)

			tc.setIsolated(0, c.rewritten > 0)
			restore()
			if c.restart {
				tc.leader()
				tc.stop(0)
				tc.start(0)
			}
			if c.rewritten > 0 {
				tc.putMany(0, "other", c.rewritten)
				tc.noError(tc.members[0].db.raft.Snapshot().Error())
			}
			tc.reconnect(0)
			tc.expectLostHistory(0)
			tc.expectIntact(1, want, 0)
			tc.stop(1)
			tc.start(1)
			tc.expectIntact(1, want, 0)
		})
	}
}

// One node is rolled back, and forms a majority with another that was offline.
func TestCommittedEntriesAreNeverDiscarded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "berlin", "berlin")
		tc.makeLeader(0)
		var want map[string]string
		restore := tc.checkpoint(1, func() {
			tc.noError(tc.members[1].db.ReadIndex(tc.ctx()))
			tc.stop(2)
			tc.putMany(0, "precious", 50)
			want = dump(tc.members[0].db)
			tc.stop(1)
			tc.stop(0)
		})
		restore()
		tc.start(2)
		tc.put(2, "later", "y")
		tc.noError(tc.members[1].db.ReadIndex(tc.ctx()))

		tc.start(0)
		tc.expectLostHistory(1)
		tc.expectLostHistory(2)
		tc.expectIntact(0, want, 1)

		// The stopped side has kept its data too, and the operator may prefer it.
		_, err := Recover(tc.members[2].conf)
		tc.noError(err)
		tc.start(2)
		tc.put(2, "after", "z")
		if _, ok := get(tc.members[2].db, "later"); !ok {
			t.Error("the stopped node has lost its own changes")
		}
	})
}

func TestUndoingTheRollbackReunitesTheNodes(t *testing.T) {
	t.Parallel()
	tc := newOffices(t, nil, "paris")
	rollBack := tc.checkpoint(0, func() { tc.putMany(1, "precious", 3) })
	tc.isolate(0)
	undo := tc.checkpoint(0, func() {})
	rollBack()
	tc.reconnect(0)
	tc.expectLostHistory(0)

	undo()
	tc.put(1, "after", "x")
	if got := tc.members[1].db.Status().Diverged; len(got) > 0 {
		t.Errorf("still diverged: %v", got)
	}
}

// The snapshot is from a time when the node was the only voter, so both sides have a quorum.
func TestRollbackToEarlierVotersStopsOnlyThatNode(t *testing.T) {
	t.Parallel()
	tc := newOffices(t, nil, "paris", "rome")
	restore := tc.checkpoint(0, func() {
		tc.setPrimarySite("", 3)
		tc.makeLeader(1)
		tc.put(1, "precious", "x")
	})
	tc.isolate(0)
	restore()
	tc.put(0, "other", "x")
	tc.reconnect(0)
	tc.expectLostHistory(0)
	tc.put(2, "after", "x")
}

// A machine that is resumed with its memory continues its term, on streams whose hellos showed no difference yet.
func TestReusedTermIsDetected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "hq")
		tc.put(0, "key", "x")
		db := tc.members[0].db
		var own raft.Log
		tc.noError(db.log.Read(db.machine.applied.Load(), &own))
		other := own
		other.AppendedAt = own.AppendedAt.Add(time.Nanosecond)

		for entry, want := range map[*raft.Log]bool{&own: false, &other: true} {
			resent := &raft.AppendEntriesRequest{Term: own.Term, Entries: []*raft.Log{entry}}
			next := &raft.AppendEntriesRequest{Term: own.Term, PrevLogEntry: own.Index, PrevLogTerm: own.Term}
			pull := pullRequest{index: own.Index, term: own.Term, fingerprint: raftstore.FingerprintOf(entry)}
			got := [...]bool{
				db.contradictsEntries(resent, 0),
				db.contradictsEntries(next, raftstore.FingerprintOf(entry)),
				db.serveEntries(pull.frame()[5:])[4] == raftnet.StatusRefused,
			}
			if got != [...]bool{want, want, want} {
				t.Errorf("resent, next and pulled entries are rejected: %v, want %v", got, want)
			}
		}
		if !db.contradictsHello(raftnet.History{Applied: own.Index + 9, Term: own.Term}) {
			t.Error("a leader may lack applied entries of its own term")
		}
		if db.contradictsHello(raftnet.History{Applied: own.Index + 9, Term: own.Term + 1}) {
			t.Error("a deposed leader counts as rolled back")
		}
	})
}

// The leader of three is resumed with its memory, and appends an entry before it notices that it has been deposed.
func TestStrayEntryStopsOnlyItsNode(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, nil, "berlin", "berlin", "berlin")
	tc.makeLeader(0)
	tc.put(2, "before", "x")
	tc.stop(2)
	tc.putMany(0, "precious", 5)
	_, err := reportOffline(tc.members[2].conf, func(db *DB) (recoveredRecord, error) {
		var stray raft.Log
		err := tc.members[0].db.log.Read(db.log.Last+1, &stray)
		stray.AppendedAt = time.Now()
		return recoveredRecord{}, errors.Join(err, db.log.StoreLog(&stray))
	})
	tc.noError(err)
	tc.start(2)
	tc.expectLostHistory(2)
	tc.put(1, "after", "x")
}

// A node that has lost history stops as soon as one peer tells it to, which may be before it has met the others.
func TestEveryIntactNodeLearnsWhichNodeStopped(t *testing.T) {
	t.Parallel()
	const hq, paris, rome = 0, 1, 2
	for name, c := range map[string]struct {
		isOffline, isBehind, hasNoticed bool
	}{
		"it could not reach that node":    {},
		"it had only seen the difference": {hasNoticed: true},
		"it was offline":                  {isOffline: true},
		"it lacked the changes too":       {isOffline: true, isBehind: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tc := newOffices(t, nil, "paris", "rome")
			restore := tc.checkpoint(hq, func() {
				tc.setPairBlocked(hq, paris, c.isBehind)
				tc.setPairBlocked(rome, paris, c.isBehind)
				tc.putMany(rome, "precious", 3)
			})
			want := dump(tc.members[rome].db)
			if !c.isBehind {
				tc.waitForSameState(paris, rome)
			}
			if c.isOffline {
				tc.stop(paris)
			} else { // the branches keep streams whose hellos precede the verdict
				tc.noError(tc.members[paris].db.AwaitApplied(tc.ctx(), tc.members[rome].id()))
				tc.noError(tc.members[rome].db.AwaitApplied(tc.ctx(), tc.members[paris].id()))
			}

			tc.isolate(hq)
			restore()
			tc.putMany(hq, "other", 5)
			if c.hasNoticed {
				hello := raftnet.Hello{History: &raftnet.History{Run: tc.members[hq].db.diverged.run}}
				hello.History.DivergedFrom = tc.members[paris].db.diverged.run
				if err := tc.members[paris].db.diverged.checkPeer(tc.members[hq].id(), hello); !errors.Is(err, raftnet.ErrDiverged) {
					t.Fatalf("got %v, want ErrDiverged", err)
				}
			}
			tc.setPairBlocked(hq, rome, false)
			tc.expectLostHistory(hq)

			tc.setPairBlocked(rome, paris, false)
			if c.isOffline {
				tc.start(paris)
			}
			tc.waitForVerdict(paris, hq)
			tc.expectIntact(paris, want, hq)
			tc.stop(rome)
			tc.stop(paris)
			tc.start(paris)
			tc.expectIntact(paris, want, hq)
		})
	}
}

// waitForVerdict waits until node i reports that another node has lost history.
func (tc *testCluster) waitForVerdict(i, rolledBack int) {
	tc.Helper()
	tc.waitFor("the verdict to spread", func() bool { return tc.members[i].db.Status().Diverged[tc.members[rolledBack].id()] })
}

// The operator is told to recover a node that reports a verdict, so that node must have the lost changes.
func TestVerdictIsNotAdoptedWithoutTheChanges(t *testing.T) {
	t.Parallel()
	tc := newOffices(t, nil, "paris")
	tc.put(1, "key", "x")
	db, hq := tc.members[1].db, tc.members[0].id()
	tc.stop(0)
	index := db.lastChange()
	own := uint32(db.appliedFingerprint(index))
	for _, c := range []struct {
		name     string
		verdicts raftnet.Verdicts
		want     bool
	}{
		{"a later change", raftnet.Verdicts{LastChange: index + 100, Fingerprint: own}, false},
		{"another change", raftnet.Verdicts{LastChange: index, Fingerprint: own + 1}, false},
		{"an unknown change", raftnet.Verdicts{LastChange: index + 100}, false},
		{"the same change", raftnet.Verdicts{LastChange: index, Fingerprint: own}, true},
	} {
		c.verdicts.Runs = map[string]uint64{hq.String(): 7}
		db.diverged.adoptVerdicts(&raftnet.History{Verdicts: &c.verdicts})
		if got := db.Status().Diverged[hq]; got != c.want {
			t.Errorf("the sender has %s: the verdict is adopted: %v, want %v", c.name, got, c.want)
		}
	}
}

// Rome cannot reach the head office, so it keeps passing on a verdict that no longer holds.
func TestOutdatedVerdictDoesNotSeparateReunitedNodes(t *testing.T) {
	t.Parallel()
	const hq, paris, rome = 0, 1, 2
	tc := newOffices(t, nil, "paris", "rome")
	rollBack := tc.checkpoint(hq, func() { tc.putMany(rome, "precious", 3) })
	tc.waitForSameState(paris, rome)
	tc.isolate(hq)
	undo := tc.checkpoint(hq, func() {})
	rollBack()
	tc.setPairBlocked(hq, rome, false)
	tc.expectLostHistory(hq)
	tc.waitForVerdict(paris, hq)

	tc.setPairBlocked(hq, rome, true)
	tc.setPairBlocked(hq, paris, false)
	undo()
	tc.put(paris, "after", "x")
	db := tc.members[paris].db
	outdated := tc.members[rome].db.diverged.Describe(tc.members[paris].id())
	if outdated.Verdicts == nil {
		t.Fatal("rome has no verdict")
	}
	db.diverged.adoptVerdicts(outdated)
	if got := db.Status().Diverged; len(got) > 0 {
		t.Errorf("diverged again: %v", got)
	}
}
