package replication

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/replication/internal/raftnet"
)

// Newcomers reports whether a peer joined the cluster so recently that this replica does not know it yet. Such a peer
// must be accepted, because it may be the leader and the only node that can bring this replica up to date.
type Newcomers interface {
	IsNew(id peer.ID) bool
}

// Availability reports whether a peer is running and connected, however congested its link is. It is implemented by
// *dht.Network. The methods must not block or call the ledger.
type Availability interface {
	Available(id peer.ID) bool
}

// Config configures a ledger's storage and network. The value at the end of a field's comment is its default.
type Config struct {
	Dir     string          // directory used only by the ledger; created by Create
	FS      vfs.FS          // file system of Dir; nil means the operating system's
	Cache   *pebble.Cache   // shared block cache; nil means a small private one
	ID      peer.ID         // this node; raft's server id and address
	Site    string          // this node's failure domain
	Network raftnet.Network // streams to the other nodes
	Logger  *slog.Logger    // nil discards

	Newcomers Newcomers // nil means that no peer is new
	// Availability makes writes wait longer than SiteLive for a second site that is only congested. It may be nil.
	Availability Availability

	PromoteAfter time.Duration // how long a non-voter must keep up before it votes; 10 s
	ReplaceAfter time.Duration // how long a voter may be unresponsive before it is replaced; 1 min
	// WriteTimeout is how long a write or read index waits for a leader (two Heartbeats once an election is overdue); 6
	// s.
	WriteTimeout time.Duration
	Heartbeat    time.Duration // raft's heartbeat and election time-outs; 1 s
	AgeEvery     time.Duration // how often this replica confirms that it is up to date; 250 ms
	SiteLive     time.Duration // how long a site counts as live after its last response; 3 s
	// DiskPatience is how long a disk call may block before the node withdraws from Raft until it returns; 5 s.
	DiskPatience time.Duration

	SnapshotEvery    uint64        // entries between two snapshots; 8,192
	SnapshotInterval time.Duration // how often Raft checks whether a snapshot is due; 2 min
	TrailingLogs     uint64        // entries kept behind a snapshot for slow followers; 10,240

	maxFormat  uint64        // highest supported log format; tests lower it to simulate older releases
	rpcTimeout time.Duration // how long a raft connection may be silent; 10 s
}

// Validate returns an error that describes the first invalid field.
func (c Config) Validate() error {
	switch {
	case c.Dir == "":
		return errors.New("replication: Config.Dir is empty; set it to the ledger's directory")
	case c.ID == "":
		return errors.New("replication: Config.ID is empty; set it to this node's peer id")
	case c.Network == nil:
		return errors.New("replication: Config.Network is nil; set it to the control network")
	case c.WriteTimeout < 0, c.Heartbeat < 0, c.PromoteAfter < 0, c.ReplaceAfter < 0, c.AgeEvery < 0, c.SiteLive < 0,
		c.DiskPatience < 0:
		return fmt.Errorf("replication: Config has a negative duration; use zero for the default")
	}
	return nil
}

// settings is a Config with its defaults filled in. A DB does not keep the Config itself, because importers could then
// reach Pebble's types (see package pebbleutil).
type settings struct {
	Dir, Site    string
	FS           vfs.FS
	Cache        pebbleutil.Cache
	ID           peer.ID
	Network      raftnet.Network
	Logger       *slog.Logger
	Newcomers    Newcomers
	Availability Availability

	PromoteAfter, ReplaceAfter, WriteTimeout, Heartbeat, AgeEvery time.Duration
	SiteLive, DiskPatience, SnapshotInterval, rpcTimeout          time.Duration
	SnapshotEvery, TrailingLogs, maxFormat                        uint64
}

func (c Config) withDefaults() settings {
	return settings{
		Dir:          c.Dir,
		Site:         c.Site,
		FS:           cmp.Or(c.FS, vfs.Default),
		Cache:        pebbleutil.WrapCache(c.Cache),
		ID:           c.ID,
		Network:      c.Network,
		Logger:       cmp.Or(c.Logger, slog.New(slog.DiscardHandler)),
		Newcomers:    c.Newcomers,
		Availability: c.Availability,

		PromoteAfter:     cmp.Or(c.PromoteAfter, 10*time.Second),
		ReplaceAfter:     cmp.Or(c.ReplaceAfter, time.Minute),
		WriteTimeout:     cmp.Or(c.WriteTimeout, 6*time.Second),
		Heartbeat:        cmp.Or(c.Heartbeat, time.Second),
		AgeEvery:         cmp.Or(c.AgeEvery, 250*time.Millisecond),
		SiteLive:         cmp.Or(c.SiteLive, 3*time.Second),
		DiskPatience:     cmp.Or(c.DiskPatience, 5*time.Second),
		SnapshotEvery:    cmp.Or(c.SnapshotEvery, 8192),
		SnapshotInterval: cmp.Or(c.SnapshotInterval, 2*time.Minute),
		TrailingLogs:     cmp.Or(c.TrailingLogs, 10240),
		maxFormat:        cmp.Or(c.maxFormat, NewestFormat),
		rpcTimeout:       cmp.Or(c.rpcTimeout, 10*time.Second),
	}
}
