package heldmail

import (
	"context"
	"errors"
	"maps"
	"os"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/node/cluster/frame"
	"github.com/valise-mail/valise/replication"
)

// tableFile, in the data directory, holds a snapshot.
const tableFile = "held-mail"

// A snapshot is a node's whole table, in its file and in both directions of an exchange. A change that earlier releases cannot
// ignore needs a new key.
type snapshot struct {
	Version1 table `cbor:"1,keyasint,omitempty"`
}

var exchangeProtocol = frame.Protocol[snapshot, snapshot]{Name: "held-mail/1", Timeout: 5 * time.Second}

// shareJob passes news on at once. While mail is held, it also repeats the exchange for nodes that were unreachable.
func (s *Service) shareJob() lifecycle.Job {
	return lifecycle.Job{
		Name: "share held mail", AtStart: true, Every: time.Minute, Wake: s.changed,
		Cooldown: func(took time.Duration) time.Duration { return 4 * took },
		Failure:  "cannot save the list of held mail; senders may be notified again after a restart",
		Run: func(ctx context.Context) error {
			if s.takeUnshared() || len(s.Held()) > 0 {
				s.exchange(ctx)
			}
			return s.save()
		},
	}
}

// takeUnshared drops the expired entries, and reports whether the table has had news since the last call.
func (s *Service) takeUnshared() bool {
	now := s.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	count := len(s.table)
	maps.DeleteFunc(s.table, func(_ uint64, e entry) bool { return e.isExpired(now) })
	s.unsaved = s.unsaved || len(s.table) < count
	unshared := s.unshared
	s.unshared = false
	return unshared
}

func (s *Service) snapshot() snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	return snapshot{maps.Clone(s.table)}
}

// exchange merges the table with those of all reachable full nodes, in both directions.
func (s *Service) exchange(ctx context.Context) {
	c, own := s.links.Cluster, s.snapshot()
	var wg sync.WaitGroup
	for _, member := range c.Members.All() {
		if !member.HasLedger() || member.ID == c.Identity.ID || c.IsUnreachable(member.ID) {
			continue
		}
		wg.Go(func() {
			other, err := exchangeProtocol.Call(ctx, c.Net.Bulk(), member.ID, own)
			if err != nil {
				c.Log.DebugContext(ctx, "cannot exchange the list of held mail", "node", c.Members.Label(member.ID), "err", err)
				return
			}
			if s.merge(other.Version1) { // the remaining nodes may lack it too
				s.mu.Lock()
				defer s.mu.Unlock()
				s.unshared = true
				lifecycle.Wake(s.changed)
			}
		})
	}
	wg.Wait()
}

func (s *Service) handle(_ context.Context, other snapshot) snapshot {
	if s.merge(other.Version1) {
		lifecycle.Wake(s.changed)
	}
	return s.snapshot()
}

// merge adds another node's table to this node's, and reports whether it had news.
func (s *Service) merge(other table) (hadNews bool) {
	now := s.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, e := range other {
		if left := s.departed.find(key); !left.Before(e.Last.At) {
			e.Last = attempt{At: left}
		}
		own, exists := s.table[key]
		switch {
		case exists:
			hadNews = hadNews || own.hasNews(e)
			s.table[key] = own.merge(e)
		case !e.isExpired(now) && len(s.table) < maxEntries:
			hadNews = true
			s.table[key] = e
		}
	}
	s.unsaved = s.unsaved || hadNews
	return hadNews
}

func (s *Service) path() string { return s.links.Cluster.FS.PathJoin(s.links.Cluster.Dir, tableFile) }

func (s *Service) load() error {
	data, err := atomicfile.Read(s.links.Cluster.FS, s.path())
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var saved snapshot
	if err := replication.Unmarshal(data, &saved); err != nil {
		return err
	}
	maps.Copy(s.table, saved.Version1)
	return nil
}

// save writes the table to the disk, if it has changed. Calls must not overlap.
func (s *Service) save() error {
	s.mu.Lock()
	unsaved := s.unsaved
	s.unsaved = false
	s.mu.Unlock()
	if !unsaved {
		return nil
	}

	data, err := replication.Marshal(s.snapshot())
	if err != nil {
		return err
	}
	return atomicfile.Write(s.links.Cluster.FS, s.path(), data)
}
