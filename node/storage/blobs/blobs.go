// Package blobs manages stored file content: uploads, reads, quotas, virus scans, repair and garbage collection.
package blobs

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/internal/base/coalesce"
	"github.com/valise-mail/valise/internal/base/fdpool"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/storage/blockstore"
	"github.com/valise-mail/valise/node/storage/offload"
	"github.com/valise-mail/valise/replication/replicas"
)

// Service manages a node's blobs, from their upload until they are erased from all disks.
type Service struct {
	Config    Config
	Cluster   *cluster.Cluster
	Lifecycle *lifecycle.Group

	DownloadLimit *fdpool.Limit // limits concurrent downloads
	UploadSlots   *Slots        // limits concurrent uploads
	MailSlots     *Slots        // the same for mail and internal data, so that mail never waits for uploads
	Store         *blockstore.Store
	ReadCache     *ReadCache
	Replicas      *replicas.Manager // places replicas on the cluster's nodes
	Healer        Healer            // repairs damaged blocks; Replicas on a full node
	Collector     *Collector
	Scrubber      *Scrubber
	Scanner       *scanner
	Unrecorded    UnrecordedUsage // limits the stored bytes that no file refers to
	DeletionCount atomic.Int64    // counts the changes to deletion records that this node has seen

	Mover atomic.Pointer[offload.Mover] // nil without a bucket

	assessing     sync.Mutex // held while this node determines which of its replicas are damaged
	lostSizes     lostSizes
	checkedChunks checkTimes                // when a ChunkChecker found each intact
	reuseFailed   atomic.Pointer[time.Time] // when an upload that omitted chunks last missed its write quorum
	sharedPushes  *coalesce.Group[*smallUpload]
	// blocksOnlyDisks has the api.DiskHealth of each blocks-only node by peer.ID, while this node leads.
	blocksOnlyDisks sync.Map

	// RecordEvent adds an event to the audit log. It blocks until the log has been opened.
	RecordEvent func(auditchain.Event)
	// PruneDerived erases what this node has derived from content that no longer exists.
	PruneDerived func(context.Context) error
	// FinishAccounts resumes interrupted account deletions.
	FinishAccounts func(context.Context) error
}

// Config holds the settings for a node's store and virus scanner.
type Config struct {
	CollectEvery, ScrubEvery time.Duration
	ScrubRate, CacheSize     int64
	RepairRate               func() int64 // bytes per second; 0 is unlimited
	Scan                     ScanPolicy
	SpoolDir                 string
	Dial                     func(ctx context.Context, network, addr string) (net.Conn, error)
	ShortIntervals           bool
}

// ScanPolicy configures virus scanning.
type ScanPolicy struct {
	Clamd              string      // address of clamd
	ICAP               icap.Client // used instead if Clamd is empty; without a URL, nothing is scanned
	AllowIfUnavailable bool        // accept files unscanned while the scanner is unavailable
	AllowIfIncomplete  bool        // accept files that it could scan only in part

	MaxSize            int64 // the size in bytes up to which the scanner reads a file
	RelaxesLinkUploads bool  // treat uploads through links like users' files
}

// UrgentCollectInterval returns the interval between garbage collections while an erasure is pending. A durable upload must be
// recorded within twice that time, or it is rejected.
func (c *Config) UrgentCollectInterval() time.Duration {
	if c.ShortIntervals {
		return 2 * time.Second
	}
	return 2 * time.Minute
}

// packCheckInterval is how often the pack files are compared with the index.
func (c *Config) packCheckInterval() time.Duration {
	if c.ShortIntervals {
		return 2 * time.Second
	}
	return time.Minute
}

// ManageInterval returns how often the leader polls a blocks-only node, which stores data but has no metadata.
func (c *Config) ManageInterval() time.Duration {
	if c.ShortIntervals {
		return 250 * time.Millisecond
	}
	return 10 * time.Second
}
