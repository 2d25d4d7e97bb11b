// Package restore creates a new cluster from a backup. A restore has three inputs:
//   - The backup holds the records of the ledger (the replicated metadata database) and the blocks of all blobs. A blob
//     is the content of a stored file. It is identified by its root, the CID of its top block.
//   - The keys file holds the organisation's secrets. The epoch of a secret counts its rotations.
//   - The revocation journal lists what was revoked or deleted after the backup. Until it has been compared, all links
//     are closed: they do not work, because some of them may have been revoked.
package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/cluster/clockwatch"
	"github.com/valise-mail/valise/node/cluster/datadir"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/storage/blockstore"
	"github.com/valise-mail/valise/replication"
)

// Options specify the backup that Restore creates a cluster from.
type Options struct {
	FS   vfs.FS // file system of From; nil means the real one
	From string // the backup directory, or s3://BUCKET/PREFIX
	Keys []byte // the output of UnsealKeys

	// At selects a generation without the changes after it. An older one needs Journal, JournalFromBackup or Lost.
	At backupformat.Selector
	S3 backupformat.S3Options
	// ReportDir is the data directory of a node that receives evidence of damage if From cannot be written.
	ReportDir string

	// Journal is the revocation journal, with the revocations and deletions since the backup. Lost confirms that no
	// journal is available. If neither is set, links stay closed until OpenLinks.
	Journal io.ReadSeeker
	Lost    bool
	// JournalFromBackup uses the journal that is stored with the backup, instead of Journal.
	JournalFromBackup bool
	// RevocationsOnly repeats only the changes that took access away, and so undoes an intruder's deletions and moves.
	RevocationsOnly bool

	// Trial creates a cluster that has no effect on anything outside itself, whatever its config says.
	Trial bool

	// Damaged skips damaged blocks instead of failing. The files that contain them will be unreadable.
	Damaged  bool
	Progress func(api.BackupProgress)
}

// Result describes what was restored.
type Result struct {
	AuditGap   api.AuditGap
	OldConfigs []string // the files that hold the old nodes' configs

	At         time.Time // time of the backup
	Node       string    // the node that wrote the backup
	Entries    int       // ledger records
	Contents   int       // blobs
	Blocks     int
	Bytes      int64
	Damaged    []error  // one error for each skipped block
	Lacking    int      // number of blobs that are incomplete as a result
	Unreadable []string // descriptions of the affected file versions
	Closed     bool     // links are closed until OpenLinks
	Compared   api.OpenResult

	SkippedChanges error  // why the target's changes after At were not restored, if it has any
	SavedJournal   string // if links are closed: a file with the journal from the backup, if that has one
}

// A Destination describes the node that a restore creates.
type Destination struct {
	datadir.Dir
	Name                   string
	PublicFiles, PublicApp string                                     // the public URLs
	Addrs                  func() (data, control [][]byte, err error) // the addresses that other nodes dial
	Reserve                int64                                      // disk space to keep free, in bytes
	Free                   func() (int64, error)                      // free disk space, in bytes
	SaveConfig             func(vfs.FS) error                         // writes the config file

	PackSize  int64             // as in blockstore.Config
	Bucket    blockstore.Bucket // receives the finished packs; may be nil
	BucketURL string            // its location
	Sample    bool              // for a restore test: decrypt all content, and store only a sample
}

// Restore creates the first node of a new cluster. It resumes an interrupted restore in the same directory.
func (s *Source) Restore(ctx context.Context, to Destination) (Result, error) {
	if now := to.Clock(); timeline.IsUnset(now) && now.Before(s.Header().At) {
		return Result{}, errhint.Add(fmt.Errorf("this machine's clock shows %s, but the backup is from %s",
			now.Format(time.DateOnly), s.Header().At.Format(time.DateOnly)), cluster.ClockHint)
	}
	inventory, err := s.target.Inventory()
	if err != nil {
		return Result{}, err
	}
	r := &restorer{Source: s, to: to, inventory: inventory}
	if err := r.checkJournal(); err != nil {
		return Result{}, err
	}
	if s.withChanges {
		r.result.SkippedChanges, err = s.backup.IncludeChanges(s.keys, to.FS, to.Join(backup.ScratchDir))
		if err != nil {
			return Result{}, err
		}
	}
	r.result.At = s.Header().At
	r.result.Node = s.Header().Node
	err = r.run(ctx)
	return r.result, r.storeHint(err)
}

// A restorer holds the state of one restore.
type restorer struct {
	*Source
	to        Destination
	inventory backupformat.Inventory
	identity  *keyring.Identity
	store     *blockstore.Store
	db        *replication.DB
	result    Result

	oldServices     []string         // see cluster.ConfigRecord
	incompleteBlobs map[cid.Cid]bool // the roots of the blobs with missing blocks
	trial           *trial           // set while a restore test reads the blocks

	previousRestore links.RestoredRecord // set if the backup is of a cluster that was itself restored
}

// run creates the data directory and the node key, restores the blocks and then the ledger, and writes cluster.json.
func (r *restorer) run(ctx context.Context) (err error) {
	fs := r.to.FS
	lock, err := r.to.CreateLocked()
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := r.openStore(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.store.Close()) }()
	absent, err := r.checkBucket(ctx) // before the config is saved, so that a wrong prefix never replaces the right one
	if err != nil {
		return err
	}

	r.identity, err = keyring.NewIdentity()
	if err != nil {
		return err
	}
	if err := r.to.Key.Save(r.identity); err != nil {
		return fmt.Errorf("save node key: %w", err)
	}
	if err := r.to.SaveConfig(fs); err != nil {
		return err
	}

	if !r.to.Sample { // a restore test needs the ledger first
		if err := r.restoreBlocks(ctx); err != nil {
			return err
		}
	}
	if err := r.confirmBucket(ctx, absent); err != nil {
		return err
	}
	began := r.to.Clock() // if this clock turns out to be wrong, that must include the dates in the new ledger
	if err := r.restoreLedger(ctx); err != nil {
		return fmt.Errorf("restore ledger: %w", err)
	}
	if r.result.Closed {
		err := r.saveJournal(fs)
		if err != nil && r.to.Sample {
			return err
		}
		if err != nil { // the operator may have another journal
			r.to.Log.WarnContext(ctx, "cannot copy the revocation journal from the backup", "err", err)
		}
	}

	if err := clockwatch.Create(fs, r.to.Path, r.Header().At, began); err != nil {
		return err
	}
	clusterFile := keyring.ClusterFile{
		Version:      1,
		Cluster:      r.keys.Cluster,
		Organisation: r.to.Organisation,
		OrgKey:       r.keys.OrgKey,
		Node:         r.identity.ID.String(),
	}
	if r.opts.Trial {
		clusterFile.MakeTrial(r.to.BucketURL)
	}
	return clusterFile.Save(fs, r.to.Path)
}
