package replication

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/replication/internal/raftnet"
)

// Recover turns one replica into a new cluster after the majority is lost. Each recovery starts a new generation, and a
// node of an earlier generation is superseded: it must stop. Status.Apart lists the peers that a node rejects because
// of their generation.

// Two of three nodes are lost. The third becomes a single-node cluster with all its data, and new nodes can join it.
// Former members that return stop with an error and cannot be opened again.
func TestRecover(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")
		for i := range 30 {
			tc.put(i%3, fmt.Sprint("k", i), "x")
		}
		for _, m := range tc.members {
			tc.noError(m.db.ReadIndex(tc.ctx()))
		}
		survivor := tc.follower()
		want := dump(tc.members[survivor].db)
		for i := range tc.members {
			tc.stop(i)
		}

		// Recoverable predicts the report of Recover, except for the recovery's number.
		start := time.Now()
		predicted, err := Recoverable(tc.members[survivor].conf)
		tc.noError(err)
		got, err := Recover(tc.members[survivor].conf)
		tc.noError(err)
		validPosition := got.Applied != 0 && got.Last >= got.Applied && got.LastTerm >= got.AppliedTerm
		recent := !got.LastTime.After(start) && start.Sub(got.LastTime) <= testTimeout
		if got.Number != 1 || len(got.Servers) != 3 || !validPosition || !recent {
			t.Errorf("got %+v, want recovery 1 of 3 servers, with a valid and recent last entry", got)
		}
		predicted.Number++
		if cmp.Diff(predicted, got) != "" {
			t.Errorf("Recoverable and Recover differ: %s", cmp.Diff(predicted, got))
		}
		for _, s := range got.Servers {
			if !s.Voter || !slices.ContainsFunc(tc.members, func(m *member) bool { return m.id() == s.ID }) {
				t.Errorf("got server %+v, want a voter of the old cluster", s)
			}
		}

		// Repeating the recovery returns the same report.
		again, err := Recover(tc.members[survivor].conf)
		tc.noError(err)
		if diff := cmp.Diff(got, again); diff != "" {
			t.Errorf("repeated: %s", diff)
		}

		// The survivor has all data and accepts writes.
		db := tc.startAlone(survivor)
		tc.noError(db.ReadIndex(tc.ctx()))
		if diff := cmp.Diff(want, dump(db)); diff != "" {
			t.Error(diff)
		}
		tc.put(survivor, "after", "x")
		if n := db.Status().Recovery; n != 1 {
			t.Errorf("Status.Recovery = %d, want 1", n)
		}

		// The former majority returns. It may elect a leader, but stops once it contacts the recovered node.
		var formerMembers []int
		for i, m := range tc.members {
			if i != survivor {
				tc.start(i)
				formerMembers = append(formerMembers, i)
				defer func() { m.db = nil }()
			}
		}
		for _, i := range formerMembers {
			tc.expectSuperseded(i)
		}
		tc.put(survivor, "still writable", "x")
		if n := len(db.Status().Servers); n != 1 {
			t.Errorf("got %d servers, want 1", n)
		}

		// A new node adopts the recovery generation.
		joined := tc.join("madrid", false)
		tc.waitFor("the new node to vote", func() bool { return countVoters(db.Status()) == 2 })
		tc.put(joined, "joined", "x")
		gotGen, wantGen := tc.members[joined].db.generation.current(), db.generation.current()
		if gotGen.Compare(wantGen) != 0 || gotGen.Number != 1 {
			t.Errorf("got generation %v, want %v with number 1", gotGen, wantGen)
		}
		if got := *tc.members[joined].db.machine.appliedGen.Load(); got.Compare(db.generation.current()) != 0 {
			t.Errorf("applied generation is %v", got)
		}

		// A former member can be recovered only if it cannot probe the running cluster.
		other := tc.members[formerMembers[0]].conf
		if _, err := Recover(other); !errors.Is(err, ErrAlive) {
			t.Errorf("recover a former member while the cluster is running: got %v, want ErrAlive", err)
		}
		other.Network = nil // without a network, it cannot probe the others
		if _, err := Recover(other); err != nil {
			t.Errorf("recovering the other half: %v", err)
		}
	})
}

// startAlone starts a node with only itself in its server list.
func (tc *testCluster) startAlone(i int) *DB {
	tc.Helper()
	db, err := Open(tc.ctx(), tc.members[i].conf)
	tc.noError(err)
	db.SetServers([]Server{{ID: tc.members[i].id(), Site: tc.members[i].conf.Site}})
	tc.members[i].db = db
	return db
}

// expectSuperseded waits until node i fails with a RecoveredError, closes it, and checks that it cannot be reopened.
func (tc *testCluster) expectSuperseded(i int) {
	tc.Helper()
	m := tc.members[i]
	select {
	case err := <-m.db.Fatal():
		// Number is the cluster's count of recoveries, and Here is this node's.
		if e, ok := errors.AsType[*RecoveredError](err); !ok || e.Number < e.Here {
			tc.Errorf("node %d: %v", i, err)
		}
	case <-time.After(testTimeout):
		tc.Fatalf("node %d did not stop", i)
	}
	tc.noError(m.db.Close())
	m.db = nil
	_, err := Open(tc.ctx(), m.conf)
	if _, ok := errors.AsType[*RecoveredError](err); !ok {
		tc.Errorf("reopen node %d: got %v, want a RecoveredError", i, err)
	}
}

// join starts a new node and sets every running node's server list to the running nodes.
func (tc *testCluster) join(site string, bootstrap bool, edit ...func(*Config)) int {
	tc.Helper()
	network := newTestNetwork(tc, tc.memory)
	m := &member{network: network, conf: testConfig(tc, network, fmt.Sprintf("%s/new%d", tc.dir, len(tc.members)), site)}
	for _, e := range edit {
		e(&m.conf)
	}

	running := []Server{{ID: m.id(), Site: site}}
	for _, o := range tc.members {
		o.network.host.Peerstore().AddAddrs(m.id(), network.host.Addrs(), time.Hour)
		network.host.Peerstore().AddAddrs(o.id(), o.network.host.Addrs(), time.Hour)
		if o.db != nil {
			running = append(running, Server{ID: o.id(), Site: o.conf.Site})
		}
	}

	tc.noError(Create(m.conf, bootstrap))
	db, err := Open(tc.ctx(), m.conf)
	tc.noError(err)
	m.db = db
	tc.members = append(tc.members, m)
	for _, o := range tc.members {
		if o.db != nil {
			o.db.SetServers(running)
		}
	}
	return len(tc.members) - 1
}

// newcomersExcept treats all peers but the listed servers as new.
type newcomersExcept []Server

func (o newcomersExcept) IsNew(id peer.ID) bool {
	return !slices.ContainsFunc(o, func(s Server) bool { return s.ID == id })
}

// While a node is offline, another joins and becomes the leader. The returning node must accept that unknown leader in
// order to catch up.
func TestReturningNodeAcceptsUnknownLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")
		known := tc.servers()
		tc.put(0, "before", "x")

		tc.stop(2)
		newNode := tc.join("madrid", false)
		tc.waitFor("the new one to have a vote", func() bool { // it replaces the offline node, which is unlisted for now
			return slices.ContainsFunc(tc.members[newNode].db.Status().Servers, func(s ServerStatus) bool {
				return s.Voter && s.ID == tc.members[newNode].id()
			})
		})
		all := tc.servers()
		for _, m := range tc.members {
			if m.db != nil {
				m.db.SetServers(all)
			}
		}
		tc.makeLeader(newNode)

		returning := tc.members[2]
		returning.conf.Newcomers = newcomersExcept(known)
		db, err := Open(tc.ctx(), returning.conf)
		tc.noError(err)
		returning.db = db
		db.SetServers(known)
		tc.waitFor("it to catch up", func() bool { return db.Status().Quorum })
		tc.put(2, "after", "x")
	})
}

// If two nodes are recovered separately, one of them stops as soon as they connect, whichever side dials.
func TestOneOfTwoRecoveredNodesStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")
		for i := range tc.members {
			tc.stop(i)
		}
		for i := range 2 {
			_, err := Recover(tc.members[i].conf)
			tc.noError(err)
			tc.isolate(i)
			tc.startAlone(i)
			tc.put(i, fmt.Sprint("half", i), "x")
		}

		lower, higher := 0, 1
		if tc.members[0].db.generation.current().Compare(tc.members[1].db.generation.current()) > 0 {
			lower, higher = 1, 0
		}
		for i := range 3 {
			tc.reconnect(i)
		}

		// The higher generation dials, so the lower learns of it from an incoming stream.
		db := tc.members[higher].db
		tc.members[lower].db.SetServers(tc.servers())
		request := append(raftnet.Frame(raftnet.RequestReadIndex, 1), raftnet.ReadIndexNow)
		_, _, err := db.caller.Call(tc.ctx(), tc.members[lower].id(), raftnet.SealFrame(request), nil)
		if !errors.Is(err, raftnet.ErrNotSent) {
			t.Errorf("got %v, want ErrNotSent", err)
		}
		tc.expectSuperseded(lower)
		tc.put(higher, "still writable", "x")
	})
}

// A superseded replica can itself be recovered, and then has the later generation.
func TestRecoverSupersededReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")
		for i := range tc.members {
			tc.stop(i)
		}
		_, err := Recover(tc.members[0].conf)
		tc.noError(err)
		tc.startAlone(0)
		tc.start(1)
		tc.expectSuperseded(1)

		if _, err := Recover(tc.members[1].conf); !errors.Is(err, ErrAlive) {
			t.Errorf("while the recovered node is running: got %v, want ErrAlive", err)
		}
		tc.stop(0)
		got, err := Recover(tc.members[1].conf)
		tc.noError(err)
		if got.Number != 2 {
			t.Errorf("got recovery %d, want 2", got.Number)
		}
		tc.startAlone(1)
		tc.put(1, "a", "1")

		tc.start(0)
		tc.members[1].db.caller.Call(tc.ctx(), tc.members[0].id(),
			raftnet.SealFrame(append(raftnet.Frame(raftnet.RequestReadIndex, 1), raftnet.ReadIndexNow)), nil)
		tc.expectSuperseded(0)
	})
}

func TestRecoverErrors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		if _, err := Recover(tc.members[0].conf); err == nil {
			t.Error("recovered a running node")
		}
		tc.stop(0)
		if _, err := Recover(tc.members[0].conf); !errors.Is(err, ErrWhole) {
			t.Errorf("only voter: got %v, want ErrWhole", err)
		}

		c := testConfig(t, newTestNetwork(t, tc.memory), t.TempDir()+"/ledger", "berlin")
		if _, err := Recover(c); !errors.Is(err, ErrNoLedger) {
			t.Errorf("no directory: got %v, want ErrNoLedger", err)
		}
		tc.noError(Create(c, false))
		if _, err := Recover(c); !errors.Is(err, ErrNoLedger) {
			t.Errorf("never added: got %v, want ErrNoLedger", err)
		}
		tc.start(0)
		tc.put(0, "a", "1")
	})
}

// A crash between any two writes leaves Recover either complete or without effect, and it can be repeated. This also
// holds if a snapshot has emptied the log.
func TestRecoverIsAtomic(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(*Config){"log": func(*Config) {}, "short log": frequentSnapshots} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mem := crashableDisk(t)
			tc := newTestCluster(t, func(i int, c *Config) {
				edit(c)
				if i == 2 {
					c.FS = mem
					c.Dir = "/data/ledger"
				}
			}, "berlin", "paris", "rome")

			for i := range 60 {
				tc.put(i%3, fmt.Sprintf("k%02d", i), "x")
			}
			tc.noError(tc.members[2].db.ReadIndex(tc.ctx()))
			want := dump(tc.members[2].db)
			for i := range tc.members {
				tc.stop(i)
			}

			// Take a crash image before each write and sync, alternately with and without unsynced data.
			var mu sync.Mutex
			var images []*vfs.MemFS
			conf := tc.members[2].conf
			disk := mem.CrashClone(vfs.CrashCloneCfg{})
			conf.FS = &failingFS{FS: disk, hook: func() {
				mu.Lock()
				defer mu.Unlock()
				images = append(images, disk.CrashClone(vfs.CrashCloneCfg{
					UnsyncedDataPercent: 100 * (len(images) % 2), RNG: rand.New(rand.NewPCG(1, 1))}))
			}}
			first, err := Recover(conf)
			tc.noError(err)
			t.Logf("%d crashes", len(images))

			images = append(images, disk)
			for imageIndex, crashed := range images {
				if imageIndex%3 != 0 && imageIndex < len(images)-6 { // sample the images; Recover's own writes are the last ones
					continue
				}
				conf.FS = crashed
				got, err := Recover(conf)
				if err != nil {
					t.Fatalf("crash %d: again: %v", imageIndex, err)
				}
				if diff := cmp.Diff(first, got); diff != "" {
					t.Errorf("crash %d: %s", imageIndex, diff)
				}

				// Open a smaller sample of the recovered images, including the last, and check their data.
				if imageIndex%15 != 0 && imageIndex < len(images)-1 {
					continue
				}
				db, err := Open(t.Context(), conf)
				tc.noError(err)
				db.SetServers([]Server{{ID: conf.ID, Site: conf.Site}})
				tc.noError(db.ReadIndex(tc.ctx()))
				if diff := cmp.Diff(want, dump(db)); diff != "" {
					t.Errorf("crash %d: %s", imageIndex, diff)
				}
				if s := db.Status(); len(s.Servers) != 1 || !s.Servers[0].Voter {
					t.Errorf("crash %d: %+v", imageIndex, s.Servers)
				}
				tc.noError(db.Close())
			}
		})
	}
}

// A stopped node is recovered although the quorum is intact. The majority rejects it and continues, even through a
// rolling restart.
func TestMajorityRejectsUnnecessaryRecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "berlin", "paris", "paris")
		leaderIndex := tc.leader()
		recovered := slices.IndexFunc(tc.members, func(m *member) bool { return !tc.members[leaderIndex].db.hasVote(m.id()) })
		tc.stop(recovered)
		conf := tc.members[recovered].conf
		if _, err := Recover(conf); !errors.Is(err, ErrAlive) {
			t.Errorf("while the others have a leader: %v", err)
		}

		conf.Network = nil // skip the probe, as in a partition
		_, err := Recover(conf)
		tc.noError(err)
		tc.put(leaderIndex, "since", "x")
		if _, err := Open(tc.ctx(), tc.members[recovered].conf); !errors.Is(err, ErrAlive) {
			t.Errorf("Open while the majority is running: got %v, want ErrAlive", err)
		}

		// The recovered node can open only while it cannot reach the others.
		tc.isolate(recovered)
		db, err := Open(tc.ctx(), tc.members[recovered].conf)
		tc.noError(err)
		defer db.Close()
		tc.reconnect(recovered)
		db.SetServers(tc.servers()) // as a leader, it now contacts all of them

		// Every other node rejects it, before and after a restart.
		others := slices.DeleteFunc(tc.servers(), func(s Server) bool { return s.ID == conf.ID })
		for range 2 {
			for _, s := range others {
				i := slices.IndexFunc(tc.members, func(m *member) bool { return m.id() == s.ID })
				m := tc.members[i]
				tc.waitFor("the recovered node to be rejected", func() bool {
					return slices.Contains(m.db.Status().Apart, conf.ID)
				})
				tc.put(i, "still writable", "x")
				tc.stop(i)
				tc.start(i)
			}
		}

		for _, s := range others {
			i := slices.IndexFunc(tc.members, func(m *member) bool { return m.id() == s.ID })
			if _, ok := get(tc.members[i].db, "since"); !ok {
				t.Error("an acknowledged write was lost")
			}
		}
	})
}

// All nodes are stopped and one is recovered by mistake. Whichever side starts first remains the cluster.
func TestFirstSideToStartWinsAfterRecovery(t *testing.T) {
	t.Parallel()
	for _, recoveredFirst := range []bool{false, true} {
		t.Run(fmt.Sprintf("recovered first %v", recoveredFirst), func(t *testing.T) {
			t.Parallel()
			tc := newTestCluster(t, nil, "berlin", "berlin", "paris")
			tc.put(tc.leader(), "before", "x")
			for i := range tc.members {
				tc.stop(i)
			}
			_, err := Recover(tc.members[2].conf)
			tc.noError(err)

			if !recoveredFirst {
				tc.start(0)
				tc.start(1)
				tc.waitFor("the majority to accept writes", func() bool { return tryPut(tc, 0, "since") == nil })
				tc.isolate(2) // otherwise it does not even open
				tc.start(2)
				tc.waitFor("the recovered node to accept writes", func() bool { return tryPut(tc, 2, "alone") == nil })
				tc.reconnect(2)
				tc.waitFor("both nodes to reject the recovered one", func() bool {
					return slices.Contains(tc.members[0].db.Status().Apart, tc.members[2].id()) &&
						slices.Contains(tc.members[1].db.Status().Apart, tc.members[2].id())
				})
				tc.noError(tryPut(tc, 1, "after"))
				return
			}

			tc.start(2)
			tc.waitFor("the recovered node to accept writes", func() bool { return tryPut(tc, 2, "alone") == nil })
			if _, err := Recover(tc.members[0].conf); !errors.Is(err, ErrAlive) {
				t.Errorf("Recover while a recovered node is running: got %v, want ErrAlive", err)
			}
			tc.start(0)
			select {
			case err := <-tc.members[0].db.Fatal():
				if _, ok := errors.AsType[*RecoveredError](err); !ok {
					t.Errorf("got %v, want a RecoveredError", err)
				}
			case <-time.After(testTimeout):
				t.Error("a former member did not stop")
			}
		})
	}
}

// hadQuorumAfter decides whether this node still had a quorum after another node was recovered. It goes by the last
// time that a majority confirmed this replica to be up to date. A node that has just started and has not been confirmed
// yet must not conclude that its quorum is lost.
func TestHadQuorumAfter(t *testing.T) {
	const (
		siteLive     = 3 * time.Second                 // how long a silent site still counts as alive
		shortSilence = quorumLostFactor * siteLive / 2 // a silence that is too short to mean a lost quorum
	)
	now := time.Now()
	threeVoters := []string{"a", "b", "c"}
	tests := map[string]struct {
		recoveredAgo, openedAgo, lastAppendAgo, confirmedAgo time.Duration // confirmedAgo 0 means never
		voters                                               []string
		hadQuorum, certain                                   bool
	}{
		"quorum is active": {
			recoveredAgo: time.Minute,
			openedAgo:    time.Hour,
			confirmedAgo: time.Nanosecond,
			voters:       threeVoters,
			hadQuorum:    true,
		},
		"busy for a moment": {
			recoveredAgo: time.Second,
			openedAgo:    time.Hour,
			confirmedAgo: shortSilence,
			voters:       threeVoters,
		},
		"just started, not yet confirmed": {recoveredAgo: time.Second, openedAgo: shortSilence, voters: threeVoters},
		"lost": {
			recoveredAgo: time.Minute,
			openedAgo:    time.Hour,
			confirmedAgo: 2 * time.Minute,
			voters:       threeVoters,
			certain:      true,
		},
		"lost since it started": {recoveredAgo: time.Minute, openedAgo: time.Hour, voters: threeVoters, certain: true},
		"restarted, wrote after the recovery": {
			recoveredAgo:  time.Hour,
			openedAgo:     time.Second,
			lastAppendAgo: time.Minute,
			voters:        threeVoters,
			hadQuorum:     true,
			certain:       true,
		},
		"restarted, last wrote before the recovery": {
			recoveredAgo:  time.Minute,
			openedAgo:     time.Second,
			lastAppendAgo: time.Hour,
			voters:        threeVoters,
			certain:       true,
		},
		"only voter": {
			recoveredAgo: time.Minute,
			openedAgo:    time.Hour,
			confirmedAgo: time.Nanosecond,
			voters:       []string{"a"},
			certain:      true,
		},
	}
	for name, c := range tests {
		conf := &raft.Configuration{}
		for _, id := range c.voters {
			conf.Servers = append(conf.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(id)})
		}
		db := &DB{self: "a", machine: &machine{}, openedAt: now.Add(-c.openedAgo), lastAppendAtOpen: now.Add(-c.lastAppendAgo),
			confirmedAt: now.Add(-c.confirmedAgo), isConfirmed: c.confirmedAgo != 0}
		db.config.SiteLive = siteLive
		db.machine.servers.Store(conf)
		hadQuorum, certain := db.hadQuorumAfter(now.Add(-c.recoveredAgo))
		// certainty matters only if there was no quorum
		if hadQuorum != c.hadQuorum || (!hadQuorum && certain != c.certain) {
			t.Errorf("%s: got %v, %v, want %v, %v", name, hadQuorum, certain, c.hadQuorum, c.certain)
		}
	}
}

func tryPut(tc *testCluster, i int, key string) error {
	ctx, cancel := context.WithTimeout(tc.ctx(), time.Second)
	defer cancel()
	return tc.members[i].db.Update(ctx, func(tx *Tx) error {
		tx.Put([]byte(key), []byte("x"))
		return nil
	})
}
