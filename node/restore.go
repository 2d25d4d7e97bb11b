package node

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/dht"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/ledger/schema"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/internal/backups"
	"github.com/valise-mail/valise/node/internal/backups/journal"
	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/state/adminlog"
	"github.com/valise-mail/valise/node/internal/state/keyring"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/node/store"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/copies"
)

// This file creates a new cluster from a backup. A restore has three inputs:
//   - The backup holds the records of the ledger (the replicated metadata database) and the blocks of all blobs. A blob
//     is the content of a stored file. It is identified by its root, the CID of its top block.
//   - The keys file holds the organisation's secrets. The epoch of a secret counts its rotations.
//   - The revocation journal lists what was revoked or deleted after the backup. Until it has been replayed, all links
//     are closed: they do not work, because some of them may have been revoked.

// RestoreOptions specify the backup that Restore creates a cluster from.
type RestoreOptions struct {
	FS   vfs.FS // file system of From; nil means the real one
	From string // the backup directory, or s3://BUCKET/PREFIX
	Keys []byte // the output of UnsealKeys

	At backup.Selector // the generation; an older one needs Journal, JournalFromBackup or Lost
	S3 backup.S3Options

	// Journal is the revocation journal, with the revocations and deletions since the backup. Lost confirms that no
	// journal is available. If neither is set, links stay closed until OpenLinks.
	Journal io.ReadSeeker
	Lost    bool
	// JournalFromBackup replays the journal that is stored with the backup, instead of Journal.
	JournalFromBackup bool

	// Damaged skips damaged blocks instead of failing. The files that contain them will be unreadable.
	Damaged  bool
	Progress func(api.BackupProgress)
}

// Restored is the result of a restore.
type Restored struct {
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
	Replayed   api.ReplayResult

	SavedJournal string // if links are closed: a file with the journal from the backup, if that has one
}

// Restore creates the first node of a new cluster in c.Dir, with the data of a backup and the organisation's keys, so
// that links that were already sent work again. As with Init, cluster.json is written last. Restoring into a directory
// without it resumes the interrupted restore.
//
// The nodes of the old cluster must never run again, because they have the same cluster ID but a different ledger.
func Restore(ctx context.Context, c Config, o RestoreOptions) (Restored, error) {
	target, err := backup.OpenTarget(ctx, o.FS, o.From, o.S3)
	if err != nil {
		return Restored{}, backups.Hint(err)
	}
	defer target.Close()
	b, err := target.Open(o.At)
	if err != nil {
		return Restored{}, backups.Hint(err)
	}
	keys, err := backup.DecodeKeys(o.Keys)
	if err != nil {
		return Restored{}, backups.Hint(err)
	}
	if err := b.Check(keys); err != nil {
		return Restored{}, backups.Hint(err)
	}
	if b.Header.Organisation != c.Organisation {
		return Restored{}, errhint.Add(fmt.Errorf("the backup is of organisation %q, not %q", b.Header.Organisation,
			c.Organisation), "pass the backup's organisation: --org "+b.Header.Organisation)
	}

	c.Public.Files = cmp.Or(c.Public.Files, b.Header.PublicFiles)
	c.Public.App = cmp.Or(c.Public.App, b.Header.PublicApp)
	if err := c.inheritFromBackup(b, keys); err != nil {
		return Restored{}, backups.Hint(err)
	}
	if err := c.Validate(); err != nil {
		return Restored{}, err
	}

	r := &restorer{cfg: c, opts: o, target: target, backup: b, keys: keys}
	r.inventory, err = target.Inventory()
	if err != nil {
		return Restored{}, backups.Hint(err)
	}
	if err := r.checkJournal(); err != nil {
		return Restored{}, backups.Hint(err)
	}
	r.result.At = b.Header.At
	r.result.Node = b.Header.Node
	if err := r.run(ctx); err != nil {
		return r.result, backups.Hint(err)
	}
	return r.result, nil
}

// A restorer holds the state of one restore.
type restorer struct {
	cfg       Config
	opts      RestoreOptions
	target    *backup.Target
	inventory backup.Inventory
	backup    *backup.Backup
	keys      backup.Keys
	identity  *keyring.Identity
	store     *store.Store
	db        *replication.DB
	result    Restored

	incompleteBlobs map[cid.Cid]bool // the roots of the blobs with missing blocks

	previousRestore links.RestoredRecord // set if the backup is of a cluster that was itself restored
}

// run creates the data directory and the node key, restores the blocks and then the ledger, and writes cluster.json.
func (r *restorer) run(ctx context.Context) (err error) {
	fs := r.cfg.fs()
	if err := r.cfg.dataDir().Create(); err != nil {
		return err
	}
	r.identity, err = keyring.NewIdentity()
	if err != nil {
		return err
	}
	if err := r.cfg.keyFile().Save(r.identity); err != nil {
		return fmt.Errorf("save node key: %w", err)
	}
	if err := r.cfg.save(fs); err != nil {
		return err
	}

	r.store, err = store.Open(ctx, store.Config{
		Dir:     fs.PathJoin(r.cfg.Dir, "store"),
		FS:      fs,
		Reserve: int64(r.cfg.Store.Reserve),
		Free:    r.cfg.freeSpace,
		Logger:  r.cfg.log(),
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.store.Close()) }()

	if err := r.restoreBlocks(ctx); err != nil {
		return err
	}
	if err := r.restoreLedger(ctx, fs); err != nil {
		return fmt.Errorf("restore ledger: %w", err)
	}
	if r.result.Closed {
		if err := r.saveJournal(fs); err != nil { // the operator may have another journal
			r.cfg.log().WarnContext(ctx, "cannot copy the revocation journal from the backup", "err", err)
		}
	}

	clusterFile := keyring.ClusterFile{
		Version:      1,
		Cluster:      r.keys.Cluster,
		Organisation: r.cfg.Organisation,
		OrgKey:       r.keys.OrgKey,
		Node:         r.identity.ID.String(),
	}
	return clusterFile.Save(fs, r.cfg.Dir)
}

// commitBytes is the amount of block data after which a batch is committed.
const commitBytes = 64 << 20

// restoreBlocks copies the backup's blocks into the store.
func (r *restorer) restoreBlocks(ctx context.Context) error {
	// store.Kept stores the blocks durably, rather than in the cache.
	batch, batchBytes := r.store.NewBatch(store.Kept), 0
	defer func() { batch.Abort() }()

	addBlock := func(b blocks.Block) error {
		if err := batch.Add(ctx, b); err != nil {
			return err
		}
		r.result.Blocks++
		r.result.Bytes += int64(len(b.RawData()))
		if r.opts.Progress != nil {
			r.opts.Progress(api.BackupProgress{Blocks: r.result.Blocks, Bytes: r.result.Bytes})
		}

		batchBytes += len(b.RawData())
		if batchBytes < commitBytes {
			return nil
		}
		if err := batch.Commit(ctx); err != nil {
			return err
		}
		batch, batchBytes = r.store.NewBatch(store.Kept), 0
		return nil
	}
	recordDamage := func(blockErr error) error {
		r.result.Damaged = append(r.result.Damaged, blockErr)
		return nil
	}
	if err := r.backup.Blocks(ctx, addBlock, recordDamage); err != nil {
		return err
	}

	if err := batch.Commit(ctx); err != nil {
		return err
	}
	if len(r.result.Damaged) > 0 && !r.opts.Damaged {
		return errhint.Add(errors.Join(r.result.Damaged...),
			"another copy of the backup may have these blocks. --damaged restores everything else, "+
				"and leaves the affected files unreadable")
	}
	return nil
}

// isComplete reports whether c and all blocks below it are in the store.
func (r *restorer) isComplete(ctx context.Context, c cid.Cid) (bool, error) {
	if !r.store.Has(c) {
		return false, nil
	}
	if c.Type() == cid.Raw { // a leaf
		return true, nil
	}
	b, err := r.store.Block(ctx, c)
	if err != nil {
		return false, err
	}
	children, err := store.Links(b)
	if err != nil {
		return false, err
	}
	for _, child := range children {
		if ok, err := r.isComplete(ctx, child); !ok || err != nil {
			return ok, err
		}
	}
	return true, nil
}

// restoreLedger creates a new ledger from the backup's records and replays the revocation journal.
func (r *restorer) restoreLedger(ctx context.Context, fs vfs.FS) error {
	db, err := r.cfg.dataDir().NewLedger(ctx, r.identity)
	if err != nil {
		return err
	}
	defer db.Close()
	r.db = db

	if err := r.copyRecords(ctx); err != nil {
		return err
	}
	if err := r.writeClusterRecords(ctx); err != nil {
		return err
	}
	if err := r.replayJournal(ctx); err != nil {
		return err
	}
	if len(r.incompleteBlobs) == 0 {
		return nil
	}
	return db.View(r.listUnreadable)
}

// listUnreadable adds every file version with missing blocks to the result.
func (r *restorer) listUnreadable(tx *replication.Tx) error {
	for a, err := range authz.Accounts(tx) {
		if err != nil {
			return err
		}
		// Name the owner by the address of their first mailbox, if they have one.
		owner := cmp.Or(a.Name, string(a.ID))
		for m := range authz.Mailboxes(tx, a.ID) {
			owner = cmp.Or(string(m.Address), owner)
			break
		}
		for f, err := range drive.Files(tx, a.ID) {
			if err != nil {
				return err
			}
			for v, err := range drive.Versions(tx, f.ID) {
				if err != nil {
					return err
				}
				if r.incompleteBlobs[v.Root] {
					r.result.Unreadable = append(r.result.Unreadable,
						fmt.Sprintf("%s: %q (%s, file %s), version %d of %d",
							owner, f.Name, f.Container, f.ID, v.Number, f.Newest))
				}
			}
		}
	}
	return nil
}

// self describes the only node of the new cluster.
func (r *restorer) self() copies.Node {
	return copies.Node{ID: r.identity.ID, Site: r.cfg.Site, Store: r.store.ID()}
}

// Limits for one transaction of copyRecords, which keep Raft log entries at a reasonable size.
const (
	maxBatchBytes = 256 << 10
	maxBatchKeys  = 400
)

type ledgerRecord struct {
	key, value []byte
	incomplete bool // the record describes a blob with missing blocks
}

// copyRecords writes the backup's records that survive a restore into the new ledger, and records that this node has
// the only replica of every blob.
func (r *restorer) copyRecords(ctx context.Context) error {
	r.incompleteBlobs = map[cid.Cid]bool{}
	var batch []ledgerRecord
	batchBytes := 0

	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		err := r.db.Update(ctx, func(tx *replication.Tx) error { return r.putRecords(tx, batch) })
		batch, batchBytes = nil, 0
		return err
	}

	err := r.backup.Ledger(r.keys, func(key, value []byte) error {
		if bytes.Equal(key, links.RestoredKey) {
			return replication.Unmarshal(value, &r.previousRestore)
		}
		record := ledgerRecord{key: bytes.Clone(key), value: bytes.Clone(value)}
		if root, ok := copies.RecordedRoot(record.key); ok {
			if err := r.checkBlob(ctx, root); err != nil {
				return err
			}
			record.incomplete = r.incompleteBlobs[root]
		} else if schema.TreatmentOf(key) != schema.Restored {
			return nil
		}

		r.result.Entries++
		// Flush before appending, so that a large record gets its own batch.
		if batchBytes+len(key)+len(value) > maxBatchBytes || len(batch) == maxBatchKeys {
			if err := flush(); err != nil {
				return err
			}
		}
		batch = append(batch, record)
		batchBytes += len(key) + len(value)
		return nil
	})
	if err != nil {
		return err
	}
	return flush()
}

// checkBlob counts a blob in the result and records whether it is incomplete. An incomplete blob is an error unless
// the options allow damage.
func (r *restorer) checkBlob(ctx context.Context, root cid.Cid) error {
	r.result.Contents++
	complete, err := r.isComplete(ctx, root)
	if err != nil {
		return fmt.Errorf("content %s: %w", root, err)
	}
	if complete {
		return nil
	}

	r.result.Lacking++
	r.incompleteBlobs[root] = true
	if !r.opts.Damaged {
		return fmt.Errorf("content %s is incomplete in the backup: %w", root, backup.ErrDamaged)
	}
	return nil
}

// putRecords writes a batch of records. It replaces the record of a blob's replicas with one that names only this node.
func (r *restorer) putRecords(tx *replication.Tx, batch []ledgerRecord) error {
	for _, record := range batch {
		root, isRoot := copies.RecordedRoot(record.key)
		if !isRoot {
			tx.Put(record.key, record.value)
			continue
		}
		if err := copies.Adopt(tx, r.self(), root, record.incomplete); err != nil {
			return err
		}
	}
	return nil
}

// writeClusterRecords writes the records that are new in the restored cluster: its only member, the secrets wrapped
// (encrypted) for that member, and the restore marker that keeps links closed.
func (r *restorer) writeClusterRecords(ctx context.Context) error {
	dataAddrs, controlAddrs, err := r.cfg.advertisedAddrs()
	if err != nil {
		return err
	}

	now, storeID := r.cfg.now(), r.store.ID()
	wrapped := map[string][]byte{}
	currentEpochs := map[string]uint32{}
	for _, s := range r.secrets() {
		currentEpochs[s.Kind] = max(currentEpochs[s.Kind], s.Epoch)
		key := string(keyring.WrappedKey(s.Kind, s.Epoch, r.identity.ID))
		wrapped[key], err = keyring.WrapTo(r.keys.Cluster, s.Kind, s.Epoch, r.identity.ID, r.identity.SealKey(), s.Value)
		if err != nil {
			return err
		}
	}

	header := r.backup.Header
	auditEvent := adminlog.NewEvent(r.identity.ID, r.cfg.clock()(),
		adminlog.ClusterRestored).WithDetail("from folder %s, backup %d", header.Folder, header.State)
	return r.db.Update(ctx, func(tx *replication.Tx) error {
		var org cluster.OrganisationRecord
		if _, err := records.Get(tx, cluster.OrganisationKey, &org); err != nil {
			return err
		}
		org.Name = r.cfg.Organisation
		// Rename sets the public URLs and remembers the former ones.
		org.Rename(r.cfg.Public.Files, r.cfg.Public.App)
		records.Put(tx, cluster.OrganisationKey, org)

		records.Put(tx, cluster.MemberKey(r.identity.ID), cluster.MemberRecord{
			Name:    r.cfg.name(),
			Site:    r.cfg.Site,
			Class:   uint8(dht.Member),
			SealKey: r.identity.SealKey(),
			Joined:  now,
			Bulk:    dataAddrs,
			Ledger:  controlAddrs,
			Store:   storeID[:],
		})

		for key, sealed := range wrapped {
			records.Put(tx, []byte(key), keyring.WrappedRecord{Sealed: sealed, Created: now})
		}
		records.Put(tx, keyring.EpochsKey, keyring.EpochsRecord{InForce: currentEpochs})
		copies.Bootstrap(tx, r.self())

		records.Put(tx, links.RestoredKey, r.restoreMarker(now, tx.Index()))
		// Delete no files until the journal has been replayed, since it may show that they must be kept.
		drive.PauseDeletion(tx)
		if err := r.adoptSigningKeys(tx, now); err != nil {
			return err
		}
		adminlog.Record(tx, auditEvent)

		// Record all generations, also those after the restored one, without the Raft indexes of the old ledger.
		if err := backups.RecordInventory(tx, r.inventory); err != nil {
			return err
		}
		if err := backups.ClearStateIndexes(tx); err != nil {
			return err
		}
		cluster.BumpMembers(tx)
		return nil
	})
}

// restoreMarker returns the record that tells which lines of the journal are newer than the backup.
func (r *restorer) restoreMarker(now time.Time, index uint64) links.RestoredRecord {
	header := r.backup.Header
	marker := links.RestoredRecord{
		At:             now,
		Backup:         header.At,
		Folder:         header.Folder,
		Index:          index,
		BackupIndex:    header.Index,
		BackupRestored: header.Restored,
	}
	// A cluster that was still waiting for its journal lacked every change since the backup that it came from.
	if previous := r.previousRestore; !previous.At.IsZero() && previous.Opened.IsZero() {
		marker.Backup = previous.Backup
		marker.BackupIndex = previous.BackupIndex
		marker.BackupRestored = previous.BackupRestored
	}
	return marker
}

// adoptSigningKeys repeats the key rotations that happened after the backup, as far as the keys file has them.
// Otherwise new links would be signed with a key that the ledger does not know, and a retired key would be trusted.
func (r *restorer) adoptSigningKeys(tx *replication.Tx, now time.Time) error {
	keysInLedger, err := authz.SigningKeys(tx)
	if err != nil || len(keysInLedger) == 0 {
		return err
	}

	signingKeys := keysInLedger
	for _, s := range r.keys.Secrets {
		if s.Kind == keyring.Signing && authz.KeyID(s.Epoch) > keysInLedger[len(keysInLedger)-1].ID {
			public := ed25519.NewKeyFromSeed(s.Value).Public().(ed25519.PublicKey)
			signingKeys = append(signingKeys, authz.SigningKey{ID: authz.KeyID(s.Epoch), Public: public, Created: now})
		}
	}

	newest := slices.MaxFunc(signingKeys, func(a, b authz.SigningKey) int { return cmp.Compare(a.ID, b.ID) })
	for _, k := range signingKeys {
		if k.ID != newest.ID && k.DistrustedAfter.IsZero() {
			k.DistrustedAfter = now
		}
		if err := authz.PutSigningKey(tx, k); err != nil {
			return err
		}
	}
	return nil
}

// secrets returns the backup's secrets and generates any that are missing. The cookie key is always replaced, which
// invalidates all existing browser cookies.
func (r *restorer) secrets() []backup.Secret {
	var secrets []backup.Secret
	newestEpochs := map[string]uint32{}
	for _, s := range r.keys.Secrets {
		newestEpochs[s.Kind] = max(newestEpochs[s.Kind], s.Epoch)
		if s.Kind != keyring.Cookie {
			secrets = append(secrets, s)
		}
	}

	for _, kind := range keyring.Kinds {
		if kind != keyring.Cookie && newestEpochs[kind] > 0 {
			continue
		}
		value := make([]byte, 32)
		rand.Read(value)
		if kind == keyring.Organisation || kind == keyring.Signing {
			value = ed25519.NewKeyFromSeed(value).Seed()
		}
		secrets = append(secrets, backup.Secret{Kind: kind, Epoch: newestEpochs[kind] + 1, Value: value})
	}
	return secrets
}

// replayJournal applies the revocation journal and opens the links. It does nothing if the journal was neither given
// nor declared lost.
func (r *restorer) replayJournal(ctx context.Context) (err error) {
	r.result.Closed = !r.opts.decidesOnJournal()
	if r.result.Closed {
		return nil
	}
	revocations, err := r.openJournal()
	if err != nil {
		return err
	}
	r.result.Replayed, err = journal.OpenLinks(ctx, r.db, r.keys.Cluster, revocations,
		adminlog.NewEvent(r.identity.ID, r.cfg.clock()(), adminlog.LinksOpened))
	return err
}
