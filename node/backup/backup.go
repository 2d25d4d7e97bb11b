// Package backup backs up a running cluster, keeps track of its backups, and restores individual files from them.
//
// A backup folder holds a "state": a snapshot of the ledger (the replicated metadata database) and the encrypted blocks
// that it refers to. Package backup implements the folder's format.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	blocks "github.com/ipfs/go-block-format"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/base/release"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/netio/objectstore"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/backup/journal"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/node/storage/blockstore"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/replicas"
)

// Backups writes, lists and reads backups on a running node.
type Backups struct {
	Cluster   *cluster.Cluster
	Blobs     *blobs.Service
	Links     *links.Links
	AuditLog  *auditlog.Log
	Lifecycle *lifecycle.Group

	Journal *journal.Journal
	Plan    func() Plan // the current configuration

	busy           turn         // held while this node writes or reads a backup
	followedTarget atomic.Value // a followed, which is zero while the journal is not being written continuously

	rollback      sync.Mutex  // held while this node records or handles a rollback
	rollbackFound atomic.Bool // this has happened since the node started
	starts        []journal.Start

	watch   conditionWatch
	changes continuous
}

// Admin implements the backup operations of the admin API.
type Admin struct {
	operator.Operator
	Service *Backups // the service that performs the operations
}

// Options configures Write.
type Options struct {
	FS       vfs.FS        // file system of Dir; nil means vfs.Default
	Dir      string        // the backup's folder, or s3://BUCKET/PREFIX
	Keep     time.Duration // retention period; 0 means indefinite
	CARSize  int64         // for tests; 0 means the default
	Progress func(api.BackupProgress)

	// StartOver allows a new backup in a folder whose earlier backup is no longer there.
	StartOver bool

	// Retention replaces the target's retention policy, unless it is zero.
	Retention backupformat.Retention

	scheduled bool // started by a Schedule, not by an operator
	extra     bool // see backup.Header.Extra
}

const ScratchDir = "scratch" // subdirectory of the data directory for a backup's temporary index

// Write adds the cluster's current state to a target and prunes it: one snapshot of the ledger, confirmed
// by a read index, and every block that it refers to. Blocks that are not stored locally are fetched from other nodes.
// Only blocks that the folder lacks are written.
//
// If some blocks cannot be read, Write backs up everything else and returns the result together with an error that
// names the affected files and matches api.ErrPartial.
func (b *Backups) Write(ctx context.Context, opts Options) (api.BackupDone, error) {
	if err := b.Cluster.File.CheckNotTrial(); err != nil {
		return api.BackupDone{}, err
	}
	ctx, cancel := b.Lifecycle.UntilStopped(ctx)
	defer cancel()
	if err := b.busy.acquire(ctx, opts.Progress); err != nil {
		return api.BackupDone{}, err
	}
	defer b.busy.release()

	cfg := b.writeConfig(opts)
	dir, err := CanonicalLocation(opts.Dir)
	if err != nil {
		return api.BackupDone{}, err
	}
	if !opts.StartOver {
		cfg.RequireState, err = b.expectsBackup(dir)
		if err != nil {
			return api.BackupDone{}, err
		}
	}

	plan := b.Plan()
	cfg.Target, err = b.openTarget(ctx, opts.FS, opts.Dir)
	if err != nil {
		return api.BackupDone{}, Hint(err)
	}
	defer cfg.Target.Close()
	cfg.Retention = cmp.Or(opts.Retention, plan.retentionFor(dir))
	if err := b.prepareHistory(ctx, &cfg, opts.StartOver); err != nil {
		return api.BackupDone{}, Hint(fmt.Errorf("backup to %s: %w", opts.Dir, err))
	}

	// The audit log is stored in segments. Close the unfinished ones, so that the backup has the whole log.
	b.Cluster.FlushAuditLogs(ctx, b.Cluster.Members.All()...)
	src := &source{backups: b, target: cfg.Target, retention: opts.Keep, dir: dir, extra: opts.extra}
	if b.Cluster.ClockWatch.Status().Jump != 0 { // its date must displace no other generation
		src.extra = true
	}
	if plan.isTarget(dir) {
		defer b.coordinate(ctx, &cfg)()
	}
	if err := b.keepAbandonedChanges(ctx, cfg, src, opts.StartOver); err != nil {
		return api.BackupDone{}, Hint(fmt.Errorf("backup to %s: %w", opts.Dir, err))
	}
	summary, err := backupformat.Write(ctx, cfg, src)
	if errors.Is(err, backupformat.ErrVanished) {
		return api.BackupDone{}, b.refuse(ctx, dir, opts.scheduled || opts.extra)
	}
	if err != nil && !errors.Is(err, backupformat.ErrIncomplete) {
		return api.BackupDone{}, Hint(fmt.Errorf("backup to %s: %w", opts.Dir, err))
	}

	b.Cluster.Log.InfoContext(ctx, "backup done", "folder", summary.Header.Folder, "state", summary.Header.State,
		"contents", summary.Contents, "blocks", summary.Blocks, "new", summary.New, "bytes", summary.NewBytes)
	if summary.Pruned.Remaining.Condition.Unlocked {
		b.Cluster.Log.WarnContext(ctx, "cannot extend object locks without the permission s3:GetObjectRetention", "target", dir)
	}
	if !opts.scheduled {
		b.clearRefusals(ctx)
		b.watch.recoveries.Add(1)
	}

	result := summaryToAPI(summary)
	journalErr := src.journalErr
	if journalErr != nil {
		journalErr = Hint(fmt.Errorf("generation %d was written, but not the revocation journal: %w", result.State, journalErr))
	}
	if len(summary.Incomplete) > 0 {
		return result, errors.Join(b.incompleteError(ctx, opts.Dir, summary.Incomplete), journalErr)
	}
	if slices.Contains(damagedGenerations(summary), result.State) {
		err := fmt.Errorf("generation %d relies on damaged blocks that were found during the run", result.State)
		return result, errors.Join(errhint.Add(errhint.As(err, api.ErrPartial), "back up again to repair it"), journalErr)
	}
	return result, journalErr
}

// CheckLocation validates the form of a directory or an s3:// URL. It does not access the working directory.
func CheckLocation(location string) error {
	if objectstore.IsURL(location) {
		_, err := objectstore.Parse(location)
		return err
	}
	// Other programs use forms such as s3:HOST/BUCKET, which must not silently become a local directory.
	if strings.HasPrefix(strings.ToLower(location), "s3:") || strings.Contains(location, "://") {
		return errkind.Invalidf("a backup target must be a directory or s3://BUCKET/PREFIX")
	}
	return nil
}

// CanonicalLocation returns the absolute path of a directory, or the normal form of an s3:// URL.
func CanonicalLocation(location string) (string, error) {
	if objectstore.IsURL(location) {
		parsed, err := objectstore.Parse(location)
		return parsed.String(), err
	}
	if err := CheckLocation(location); err != nil {
		return "", err
	}
	return filepath.Abs(location)
}

// writeConfig translates opts into the configuration for backup.Write.
func (b *Backups) writeConfig(opts Options) backupformat.Config {
	cfg := backupformat.Config{
		ScratchFS: b.Cluster.FS,
		Scratch:   b.Cluster.FS.PathJoin(b.Cluster.Dir, ScratchDir),
		Cluster:   b.Cluster.File.Cluster,
		CARSize:   opts.CARSize,
		Scheduled: opts.scheduled,
	}
	cfg.Record = func(ctx context.Context, inventory backupformat.Inventory) error {
		orphans := records.ViewOr(b.Cluster.Ledger, nil, func(tx *replication.Tx) ([][]byte, error) { return b.orphanedPlans(tx), nil })
		return b.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
			for _, key := range orphans {
				tx.Delete(key)
			}
			return RecordInventory(tx, inventory)
		})
	}
	if opts.Progress != nil {
		cfg.Progress = func(p backupformat.Progress) {
			opts.Progress(api.BackupProgress{Contents: p.Contents, Of: p.Of, Blocks: p.Blocks, Bytes: p.Bytes})
		}
	}
	return cfg
}

func damagedGenerations(summary backupformat.Summary) []uint64 {
	var c Condition
	c.set(summary.Pruned.Remaining.Condition)
	return c.Damaged
}

func summaryToAPI(summary backupformat.Summary) api.BackupDone {
	header := summary.Header
	result := api.BackupDone{
		Folder:     header.Folder,
		State:      header.State,
		At:         header.At,
		Index:      header.Index,
		Entries:    summary.Entries,
		Contents:   summary.Contents,
		Blocks:     summary.Blocks,
		Bytes:      summary.Bytes,
		New:        summary.New,
		NewBytes:   summary.NewBytes,
		Dropped:    summary.Dropped,
		Views:      summary.Views,
		Incomplete: len(summary.Incomplete),

		Retention:   api.BackupRetention(header.Retention),
		Generations: len(summary.Pruned.Remaining.Generations),
		Protected:   len(summary.Pruned.Protected),
		Repaired:    summary.Repaired,
		Damaged:     len(damagedGenerations(summary)),
	}
	if !header.Until.IsZero() {
		result.Until = &header.Until
	}
	return result
}

// Hint adds advice for the operator to a backup or restore error, unless it already has some.
func Hint(err error) error {
	for _, badTarget := range []error{os.ErrNotExist, os.ErrPermission, syscall.ENOTDIR, objectstore.ErrDenied, objectstore.ErrNoBucket} {
		if errors.Is(err, badTarget) {
			err = errkind.InInput(err)
		}
	}

	switch {
	case err == nil:
		return nil
	case errhint.Of(err) != "":
		return err
	case errors.Is(err, backupformat.ErrForeign):
		return errhint.Add(err, "use a separate folder for each organisation")
	case errors.Is(err, backupformat.ErrDiverged):
		return errhint.Add(err,
			`stop the cluster that should not be running. If that was a restore drill, run "valise backup --start-over TARGET" `+
				"on the original, which keeps the generations. Otherwise back up to a new folder")
	case errors.Is(err, backupformat.ErrIncomplete):
		return errhint.Add(err, incompleteHint)
	case errors.Is(err, backupformat.ErrDamaged) && !errors.Is(err, backupformat.ErrJournalDamaged):
		return errhint.Add(err, damagedHint)
	case errors.Is(err, backupformat.ErrNone):
		return errhint.Add(err, `specify the folder that "valise backup" wrote to`)
	case errors.Is(err, backupformat.ErrNoGeneration):
		return errhint.Add(err, `"valise backup list TARGET" shows the generations`)
	case errors.Is(err, backupformat.ErrConcurrent):
		return errhint.Add(err, "try again, and schedule the backups to a target on one node only")
	case errors.Is(err, backupformat.ErrJournalDamaged):
		return errhint.Add(err,
			`if the cluster is running, "valise backup TARGET" repairs the journal. `+
				"For a restore, use --revocations FILE or --revocations-lost")
	case errors.Is(err, objectstore.ErrDenied):
		return errhint.Add(err,
			`check the credentials and their permissions. "valise backup" and "valise restore-file" use those of `+
				"the node, not of your shell: set s3-credentials-file under [backup]")
	case errors.Is(err, objectstore.ErrNoBucket):
		return errhint.Add(err, "create the bucket, or check s3-endpoint under [backup] and AWS_ENDPOINT_URL")
	case errors.Is(err, objectstore.ErrUnavailable):
		return errhint.Add(err,
			"check the network and the endpoint (s3-endpoint under [backup], or AWS_ENDPOINT_URL), and try again")
	case errors.Is(err, backupformat.ErrNewer):
		return errhint.Add(err, release.Hint(nil))
	case errors.Is(err, backupformat.ErrKeys):
		return errhint.Add(err,
			`a restore needs the newest file that "valise backup keys" wrote, and its passphrase`)
	case errors.Is(err, os.ErrPermission):
		return errhint.Add(err,
			"the node itself reads and writes the folder, so it must belong to the user that runs the node")
	case errors.Is(err, syscall.ENOSPC):
		return errhint.Add(err,
			"free up disk space and try again, which resumes the transfer; the previous backup in the folder is intact")
	case errors.Is(err, blockstore.ErrNoSpace):
		return errhint.Add(err,
			"the node's disk is full, or only the reserve is left: free up disk space and try again, which resumes the transfer")
	case errors.Is(err, keyring.ErrNoKey):
		return errhint.Add(err, "run it on a full node: this one does not hold the organisation's secrets")
	case errors.Is(err, replicas.ErrNotFound):
		return errhint.Add(err,
			`no reachable node has that block: "valise status" shows which nodes are offline, `+
				`and "valise scrub --list" which files are lost`)
	}
	return records.WithHint(err)
}

// exportKeys returns every secret that this node holds.
func (b *Backups) exportKeys() backupformat.Keys {
	keys := backupformat.Keys{
		Organisation: b.Cluster.File.Organisation,
		Cluster:      b.Cluster.File.Cluster,
		OrgKey:       b.Cluster.File.OrgKey,
		Created:      b.Cluster.Now(),
	}
	for _, s := range b.Cluster.Keys.Secrets() {
		keys.Secrets = append(keys.Secrets, backupformat.Secret{Kind: s.Kind, Epoch: s.Epoch, Value: s.Value})
	}
	return keys
}

// Backup writes a backup to r.Dir, which must be an s3:// URL or an absolute path outside the data directory.
func (a Admin) Backup(
	ctx context.Context, r api.BackupRequest, progress func(api.BackupProgress),
) (api.BackupDone, error) {
	if !filepath.IsAbs(r.Dir) && !objectstore.IsURL(r.Dir) {
		return api.BackupDone{}, errkind.Invalidf("backup folder %q is not absolute", r.Dir)
	}
	dataDir, err := filepath.Abs(a.Service.Cluster.Dir)
	if err == nil && (r.Dir == dataDir || strings.HasPrefix(r.Dir, dataDir+string(filepath.Separator))) {
		return api.BackupDone{},
			errhint.Add(errkind.Invalidf("backup folder %s is inside the node's data directory", r.Dir),
				"store backups on another disk, at another location")
	}

	return a.Service.Write(ctx, Options{
		Dir: r.Dir, Keep: r.Keep, Retention: backupformat.Retention(r.Retention), StartOver: r.StartOver, Progress: progress,
	})
}

// SealKeys encrypts the result of NewKeysFile with a passphrase, in the age file format. work is the scrypt work factor;
// 0 means the default.
func SealKeys(keys []byte, passphrase string, work int) ([]byte, error) {
	return backupformat.Seal(keys, passphrase, work)
}

// UnsealKeys decrypts the result of SealKeys.
func UnsealKeys(sealed []byte, passphrase string) ([]byte, error) {
	defer debug.FreeOSMemory() // the heap of a restore would otherwise grow to twice the 256 MiB of scrypt
	data, err := backupformat.Unseal(sealed, passphrase)
	if err != nil {
		return nil, Hint(err)
	}
	return data, nil
}

// Verify reads a whole backup and returns an error, with file and offset, for each damaged block.
func Verify(
	ctx context.Context, target *backupformat.Target, at backupformat.Selector,
) (h backupformat.Header, blocksRead int, damaged []error, err error) {
	b, err := target.Open(at)
	if err != nil {
		return h, 0, nil, Hint(err)
	}

	countBlock := func(blocks.Block) error {
		blocksRead++
		return nil
	}
	noteDamage := func(blockErr error) error {
		damaged = append(damaged, blockErr)
		return nil
	}
	err = b.Blocks(ctx, countBlock, noteDamage)
	return b.Header, blocksRead, damaged, Hint(err)
}
