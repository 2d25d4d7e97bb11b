package backup

import (
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/netio/objectstore"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/retention"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/node/storage/blockstore"
	"github.com/valise-mail/valise/replication"
)

// This file restores individual files from a backup into the running cluster. It uses these terms:
//   - Saved metadata is the metadata in the backup.
//   - Live metadata is the cluster's current metadata.
//   - A root is the content identifier (CID) of the top block of a file version, and so identifies its content.
//   - A drive is the file tree of an account or a shared folder.
//   - To restore a file is to add its saved content as a new file or version.
//   - To repair a live version is to rewrite its damaged blocks from the backup.

// Outcomes of restoring a file, reported in api.RestoredFile.Did: it became a new file or a new version, it was
// already present, or it was skipped because it has been permanently deleted, or is hidden from some members.
const (
	outcomeNew     = "new"
	outcomeVersion = "version"
	outcomeSame    = "same"
	outcomeDeleted = "deleted"
	outcomeHidden  = "hidden"
)

// RestoreFile restores files from the backup in r.Dir, an absolute path or an s3:// URL. See Backups.RestoreFile.
func (a Admin) RestoreFile(
	ctx context.Context, r api.RestoreFileRequest, progress func(api.BackupProgress),
) (api.RestoreFileDone, error) {
	if !filepath.IsAbs(r.Dir) && !objectstore.IsURL(r.Dir) {
		return api.RestoreFileDone{}, errkind.Invalidf("backup folder %q is not absolute", r.Dir)
	}
	return a.Service.RestoreFile(ctx, vfs.Default, r, progress)
}

// RestoreFile restores files of an account or a shared folder from a backup in fs, each in its newest version
// there, as a new file or as a new version. It also repairs the damaged versions of those files. It overwrites and
// deletes nothing, and creates no links.
//
// If some files cannot be restored or repaired, it handles the others and returns the result together with an
// error that matches api.ErrPartial.
func (b *Backups) RestoreFile(
	ctx context.Context, fs vfs.FS, request api.RestoreFileRequest, progress func(api.BackupProgress),
) (result api.RestoreFileDone, err error) {
	if err := request.Validate(); err != nil {
		return result, err
	}

	ctx, cancel := b.Lifecycle.UntilStopped(ctx)
	defer cancel()
	if err := b.busy.acquire(ctx, progress); err != nil {
		return result, err
	}
	defer b.busy.release()

	if err := b.Cluster.Ledger.ReadIndex(ctx); err != nil { // see recent changes and deletions made on other nodes
		return result, records.WithHint(err)
	}
	var account authz.AccountID
	if request.Account != "" {
		account, err = operator.Operator{Cluster: b.Cluster}.Account(ctx, request.Account)
		if err != nil {
			return result, err
		}
	}

	target, err := b.openTarget(ctx, fs, request.Dir)
	if err != nil {
		return result, Hint(err)
	}
	defer target.Close()
	archive, keys, err := openWithKeys(target, request)
	if err != nil {
		return result, Hint(err)
	}

	scratchDir := b.Cluster.FS.PathJoin(b.Cluster.Dir, ScratchDir)
	if request.Damaged && backupformat.Selector(request.At) == (backupformat.Selector{}) { // a repair gains from any block
		if _, err := archive.IncludeChanges(keys, b.Cluster.FS, b.Cluster.FS.PathJoin(scratchDir, "changes")); err != nil {
			return result, Hint(err)
		}
	}

	if progress == nil {
		progress = func(api.BackupProgress) {}
	}
	f := &fileRestorer{backups: b, keys: ringOf(keys), header: archive.Header, progress: progress}
	f.includeDeleted = request.IncludeDeleted
	f.result = api.RestoreFileDone{At: archive.Header.At, Files: []api.RestoredFile{}}
	err = archive.View(keys, b.Cluster.FS, scratchDir, func(view *backupformat.View) error {
		f.saved = view
		// Damaged asks to repair all content that is known to be lost, instead of restoring selected files.
		if request.Damaged {
			return f.repairLost(ctx)
		}
		return f.restoreSelected(ctx, request, account)
	})
	if err != nil {
		return f.result, Hint(err)
	}

	if err := b.Blobs.AwaitRepaired(ctx, f.repairedRoots); err != nil {
		return f.result, Hint(err)
	}
	if len(f.failures) > 0 {
		return f.result, partialError("not everything could be restored from this backup", f.failures,
			`try another backup; "valise backup verify" shows whether this one is damaged or incomplete`)
	}
	return f.result, nil
}

// openWithKeys opens the requested backup and checks that the request's keys belong to it.
func openWithKeys(target *backupformat.Target, request api.RestoreFileRequest) (*backupformat.Backup, backupformat.Keys, error) {
	archive, err := target.Open(backupformat.Selector(request.At))
	if err != nil {
		return nil, backupformat.Keys{}, err
	}
	keys, err := backupformat.DecodeKeys(request.Keys)
	if err != nil {
		return nil, backupformat.Keys{}, err
	}
	keys, err = archive.CompleteKeys(keys)
	return archive, keys, err
}

// ringOf returns a standalone keyring with the secrets of a keys file.
func ringOf(k backupformat.Keys) *keyring.Ring {
	ring := keyring.NewRing(k.Cluster, nil)
	var secrets []keyring.Secret
	for _, s := range k.Secrets {
		secrets = append(secrets, keyring.Secret{Kind: s.Kind, Epoch: s.Epoch, Value: s.Value})
	}
	ring.Replace(secrets)
	return ring
}

// A fileRestorer holds the state of one call of RestoreFile.
type fileRestorer struct {
	backups  *Backups
	saved    *backupformat.View
	header   backupformat.Header
	keys     *keyring.Ring
	progress func(api.BackupProgress)

	includeDeleted bool // recover permanently deleted files and versions

	// selection lists the files and empty folders to restore, and the drive that receives them (targetDrive).
	selection
	result        api.RestoreFileDone
	failures      []string
	repairedRoots []cid.Cid // roots whose blocks were written again
}

// fail records a file that this backup cannot restore.
func (f *fileRestorer) fail(ctx context.Context, id authz.FileID, description string) {
	f.backups.Cluster.Log.ErrorContext(ctx, "cannot restore a file from the backup", "file", id)
	f.failures = append(f.failures, description)
}

// restoreSelected restores the files and empty folders that the request selects.
func (f *fileRestorer) restoreSelected(ctx context.Context, request api.RestoreFileRequest, account authz.AccountID) error {
	var selections []selection
	err := f.backups.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		s := selector{saved: f.saved, live: tx, fromOtherCluster: f.header.Cluster != f.backups.Cluster.File.Cluster}
		selections, err = s.selectFiles(request, account)
		if err != nil {
			return err
		}
		if folder, err := drivetree.LoadShared(tx, selections[0].targetDrive); err == nil {
			f.result.SharedFolder = folder.Name
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, f.selection = range selections {
		if err := f.restoreSelection(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (f *fileRestorer) restoreSelection(ctx context.Context) error {
	obstacle, err := records.Query(f.backups.Cluster.Ledger, f.obstacle)
	if err != nil {
		return err
	}
	if obstacle != "" {
		f.failures = append(f.failures, obstacle)
		return nil
	}

	for i, file := range f.files {
		if err := f.repairAndRestore(ctx, file); err != nil {
			return fmt.Errorf("restore file %s, %q: %w", file.ID, file.path(), err)
		}
		f.progress(api.BackupProgress{Contents: i + 1, Of: len(f.files)})
	}

	for _, folder := range f.emptyFolders {
		if err := f.restoreFolder(ctx, folder); err != nil {
			return fmt.Errorf("restore folder %q: %w", folder.Path, err)
		}
	}
	return nil
}

// repairAndRestore repairs a file's damaged live versions, restores its saved version, and adds the outcome to
// f.result.
func (f *fileRestorer) repairAndRestore(ctx context.Context, file savedFile) error {
	repairedCount, damagedVersions, err := f.repairVersions(ctx, file)
	if err != nil {
		return err
	}

	restored, err := f.restore(ctx, file)
	if errors.Is(err, backupformat.ErrDamaged) {
		f.fail(ctx, file.ID, fmt.Sprintf("%q: the backup does not have all of its blocks", file.path()))
		return nil
	}
	if err != nil {
		return err
	}

	alreadyPresent := restored.Did == outcomeSame && restored.Into == string(file.ID)
	if alreadyPresent && slices.Contains(damagedVersions, restored.Version) {
		return nil // repairVersions has reported it as a failure, so it must not be listed as present
	}
	restored.Repaired = repairedCount
	restored.Path = path.Join(f.prefix, restored.Path)
	f.result.Files = append(f.result.Files, restored)
	return nil
}

// A restorePlan describes how restoring one file changes the running cluster. In the embedded result, Did is the
// outcome and Into is the ID of the live file that ends up with the content.
type restorePlan struct {
	api.RestoredFile
	folder   targetFolder        // for a new file
	replaced filerecords.Version // for a new version
}

// planRestore plans how to restore a version. roots has its root in the backup and, once it has been stored again, the new
// one: the two differ after a key rotation, or in another drive.
//
// A file that has changed since the backup gets a new version if it was requested by itself. If it was selected as part
// of a folder, the operator has not reviewed it, so the saved content becomes a separate file. The same applies to a
// version that was withdrawn from a link, because the link would serve it again as the newest version, and to a locked file.
func (f *fileRestorer) planRestore(tx *replication.Tx, file savedFile, savedVersion filerecords.Version, roots ...cid.Cid) (restorePlan, error) {
	plan := restorePlan{RestoredFile: api.RestoredFile{File: string(file.ID), Name: file.Name, Path: file.path()}}
	deleted, err := f.permanentlyDeleted(tx, file.ID, savedVersion)
	if err != nil || deleted && !f.includeDeleted {
		plan.Did = outcomeDeleted
		return plan, err
	}
	mayReturn, err := f.mayReturn(tx, file.ID, savedVersion)
	if err != nil {
		return plan, err
	}
	if deleted && mayReturn {
		return f.planRecovery(tx, plan, file, roots)
	}

	liveFile, current, err := filerecords.Newest(tx, file.ID)
	if err != nil && !errors.Is(err, filerecords.ErrNoFile) {
		return plan, err
	}
	exists := err == nil
	sameDrive := exists && liveFile.Account == f.targetDrive
	unchanged := exists && slices.Contains(roots, current.Root)
	locks := drivetree.FileLocks(tx, drivetree.Resource{Drive: f.targetDrive, ID: file.ID}, f.backups.Cluster.Now())
	switch {
	// The live file already has the content, and is in the target drive or in another that the user can access.
	case unchanged && (sameDrive || drivetree.RightOf(tx, f.user, liveFile.Account) > 0):
		plan.Did = outcomeSame
		plan.Version = current.Number
	case !mayReturn:
		plan.Did = outcomeHidden
		return plan, nil
	// f.singleFile means that the request named this file, not a folder that contains it.
	case sameDrive && f.singleFile && !file.withdrawn && len(locks) == 0:
		plan.Did = outcomeVersion
		plan.Version = current.Number + 1
		plan.replaced = current
	default:
		plan.Locked = f.singleFile && len(locks) > 0
		return f.planNewFile(tx, plan, file, sameDrive, roots)
	}

	plan.Into = string(file.ID)
	if e, err := drivetree.Find(tx, f.targetDrive, file.ID); err == nil { // it may have been moved
		plan.Path, err = drivetree.Path(tx, e)
		return plan, err
	}
	return plan, nil
}

// planNewFile completes a plan that restores the file under a free name. If keepBoth is set, the name includes the
// backup's date.
func (f *fileRestorer) planNewFile(tx authz.Reader, plan restorePlan, file savedFile, keepBoth bool, roots []cid.Cid) (restorePlan, error) {
	plan.Did = outcomeNew
	plan.Version = 1
	dated := datedName(file.Name, f.header.At)
	if keepBoth {
		plan.Name = dated
	}

	if file.attachment {
		plan.Path = path.Join(file.folder, plan.Name)
		return plan, nil
	}

	folder, err := findFolder(tx, f.targetDrive, file.folder)
	if err != nil {
		return plan, err
	}
	name, identical, err := findName(tx, f.targetDrive, folder.id, plan.Name, dated, roots)
	plan.folder = folder
	plan.Name = name
	plan.Path = path.Join(folder.path, name)
	if identical.ID != "" {
		plan.Did = outcomeSame
		plan.Into = string(identical.ID)
		plan.Version = identical.Version
	}
	return plan, err
}

func (plan restorePlan) writes() bool { return plan.Did == outcomeNew || plan.Did == outcomeVersion }

// permanentlyDeleted reports whether a file, or the saved version of it, has been permanently deleted.
func (f *fileRestorer) permanentlyDeleted(tx *replication.Tx, id authz.FileID, savedVersion filerecords.Version) (bool, error) {
	if _, err := filerecords.LoadDeletion(tx, id); !errors.Is(err, filerecords.ErrNoFile) {
		return err == nil, err
	}
	if filerecords.VersionDeleted(tx, id, savedVersion) {
		return true, nil
	}

	// Old data has no record of a deleted version, so infer it: a version that is missing was deleted, unless
	// it may have expired or been pruned automatically.
	retentionPeriod, err := retention.VersionPeriod(tx)
	if err != nil {
		return false, err
	}
	mayHaveExpired := retentionPeriod > 0 && f.backups.Cluster.Now().Sub(f.header.At) >= retentionPeriod
	if mayHaveExpired {
		return false, nil
	}

	file, _, err := filerecords.NewestIncludingTrash(tx, id)
	if errors.Is(err, filerecords.ErrNoFile) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	// Passing marks a version that may be pruned automatically. file.Newest is the newest live version's number.
	mayHaveBeenPruned := savedVersion.Passing
	if mayHaveBeenPruned || savedVersion.Number >= file.Newest {
		return false, nil
	}
	if _, err := filerecords.VersionByNumber(tx, id, savedVersion.Number); !errors.Is(err, filerecords.ErrNoVersion) {
		return false, err
	}
	if _, _, err := filerecords.WithRoot(tx, id, savedVersion.Root); !errors.Is(err, filerecords.ErrNoVersion) {
		return false, err // another version has the same content
	}
	return true, nil
}

// wasWithdrawn reports whether a version was withdrawn from a link that has not been revoked. A file can have any
// number of links, so it needs a read-only transaction.
func wasWithdrawn(tx authz.Reader, id authz.FileID, root cid.Cid) (bool, error) {
	for grant, err := range authz.GrantsOfFile(tx, id) {
		if err != nil {
			return false, err
		}
		if linkstate.HasWithdrawn(&grant, id, root) {
			return true, nil
		}
	}
	return false, nil
}

// errNothingToWrite aborts a transaction, so that content that nothing refers to is not recorded.
var errNothingToWrite = errors.New("nothing to write")

// restore restores the newest version of a file that the backup has.
func (f *fileRestorer) restore(ctx context.Context, file savedFile) (api.RestoredFile, error) {
	_, savedVersion, err := filerecords.NewestIncludingTrash(f.saved, file.ID)
	if err != nil {
		return api.RestoredFile{}, err
	}

	// Plan first, to avoid storing content that is not needed.
	var plan restorePlan
	err = f.backups.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		file.withdrawn, err = wasWithdrawn(tx, file.ID, savedVersion.Root)
		if err != nil {
			return err
		}
		plan, err = f.planRestore(tx, file, savedVersion, savedVersion.Root)
		return err
	})
	if err != nil || !plan.writes() {
		return plan.RestoredFile, err
	}
	return f.storeAndRecord(ctx, file, savedVersion)
}

// storeAndRecord copies a version's content from the backup and records it as a new version or a new file.
func (f *fileRestorer) storeAndRecord(
	ctx context.Context, file savedFile, savedVersion filerecords.Version,
) (api.RestoredFile, error) {
	stored, err := f.store(ctx, savedVersion)
	if err != nil {
		return api.RestoredFile{}, err
	}

	newID := filerecords.NewFileID()
	folderIDs := newFolderIDs(path.Join(recoveryFolder, file.folder))
	recovery := f.backups.Cluster.NewEvent(adminlog.FileRecovered).Of(f.targetDrive, file.ID).
		WithDetail("as file %s, from %s, backup %d", newID, f.header.Folder, f.header.State)
	now := f.backups.Cluster.Now()
	var plan restorePlan
	err = f.backups.Blobs.RecordContent(ctx, &stored, func(tx *replication.Tx) (err error) {
		// Plan again, because the drive may have changed while the content was being stored.
		plan, err = f.planRestore(tx, file, savedVersion, savedVersion.Root, stored.Content.Root)
		if err != nil {
			return err
		}
		if !plan.writes() {
			return errNothingToWrite
		}
		if err := checkCanReceive(tx, f.targetDrive); err != nil {
			return err
		}

		offeredBy, err := f.offeredBy(tx, file.ID, savedVersion.Root)
		if err != nil {
			return err
		}
		if plan.Recovered {
			offeredBy = nil
		}
		content := stored.Content.Restored(savedVersion.Root, offeredBy)

		switch {
		case plan.Recovered: // in this transaction, so that no recovery goes unrecorded
			adminlog.Record(tx, recovery)
			filerecords.NoteRecovered(tx, file.ID, stored.Content.Root)
		case plan.Did == outcomeVersion:
			return f.addVersion(tx, file.ID, plan.replaced, content, now)
		case file.attachment:
			upload := authz.SentMessage{Account: f.targetDrive, Created: now}
			id, err := filerecords.Attach(tx, newID, upload, plan.Name, stored.Content)
			plan.Into = string(id)
			if id != newID {
				plan.Did = outcomeSame // a file with that name and content already exists
			}
			return err
		}

		folder, err := f.makeFolder(tx, plan.folder, folderIDs, offeredBy, now)
		if err != nil {
			return err
		}
		plan.Into = string(newID)
		actor := drivetree.Actor{Account: f.targetDrive, At: now}
		restored, err := filerecords.Add(tx, f.targetDrive, newID, folder, plan.Name, content, actor)
		if err != nil {
			return err
		}
		return f.markRestored(tx, file.ID, restored)
	})
	if err != nil && !errors.Is(err, errNothingToWrite) {
		return api.RestoredFile{}, f.backups.Blobs.UploadError(err)
	}

	switch plan.Did {
	case outcomeNew:
		f.backups.AuditLog.Record(auditchain.Event{Action: adminlog.FileRestored, Account: string(f.targetDrive), Files: []string{plan.Into}})
	case outcomeVersion:
		f.backups.AuditLog.RecordVersion(adminlog.FileReplaced, f.targetDrive, file.ID, stored.Content)
	}
	return plan.RestoredFile, nil
}

// store decrypts a version from the backup and stores it like an upload.
func (f *fileRestorer) store(ctx context.Context, v filerecords.Version) (blobs.PlacedContent, error) {
	key, err := v.RootKey(f.keys)
	if err != nil {
		return blobs.PlacedContent{}, err
	}
	content, err := blockstore.OpenFile(ctx, v.Root, key, f.saved)
	if err != nil {
		return blobs.PlacedContent{}, err
	}
	defer content.Close()

	stored, err := f.backups.Blobs.StoreTrusted(ctx, f.targetDrive, v.MediaType, content)
	if err != nil {
		return stored, f.backups.Blobs.UploadError(err)
	}
	stored.Content.Attributes = v.Attributes
	return stored, nil
}

// replacedName names a version that a restore has replaced. Versions with a name are not pruned automatically.
const replacedName = "Before restore from backup"

// addVersion makes c the newest version of a file, and protects the replaced version from pruning.
func (f *fileRestorer) addVersion(
	tx *replication.Tx, id authz.FileID, replaced filerecords.Version, c filerecords.Content, now time.Time,
) error {
	// Only a version that is marked as Passing and has no name can be pruned.
	if replaced.Passing && replaced.Name == "" {
		if err := filerecords.NameVersion(tx, id, replaced.Number, replacedName); err != nil {
			return err
		}
	}
	_, err := filerecords.Replace(tx, f.targetDrive, id, c, now)
	return err
}

// makeFolder creates the missing folders of a path, and returns the id of the last one. Only the given links show the new ones.
func (f *fileRestorer) makeFolder(
	tx *replication.Tx, target targetFolder, ids []authz.FileID, offeredBy drivetree.Messages, now time.Time,
) (authz.FileID, error) {
	actor := drivetree.Actor{Account: f.targetDrive, At: now}
	e, err := drivetree.MakeFolders(tx, f.targetDrive, topOf(tx, f.targetDrive), target.path, ids, actor)
	if err != nil || !slices.Contains(ids, e.ID) {
		return e.ID, err
	}
	return e.ID, filerecords.Withhold(tx, ids[0], offeredBy, now)
}

// restoreFolder creates a folder that was empty in the backup, unless it still exists, at its path or elsewhere, or
// has been permanently deleted.
func (f *fileRestorer) restoreFolder(ctx context.Context, folder drivetree.Descendant) error {
	ids := newFolderIDs(folder.Path)
	now := f.backups.Cluster.Now()
	var target targetFolder
	err := f.backups.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		live, err := drivetree.IsLive(tx, folder.ID)
		if err != nil && !errors.Is(err, drivetree.ErrNotFound) {
			return err
		}
		_, deleted := tx.Get(append(filerecords.FolderTombstonePrefix(), folder.ID...))
		if live || deleted || isSharedFolder(tx, authz.AccountID(folder.ID)) {
			return errNothingToWrite
		}

		target, err = findFolder(tx, f.targetDrive, folder.Path)
		if err != nil {
			return err
		}
		if target.id != "" {
			return errNothingToWrite
		}
		if err := checkCanReceive(tx, f.targetDrive); err != nil {
			return err
		}
		offeredBy, err := f.offeredBy(tx, folder.ID, cid.Undef)
		if err != nil {
			return err
		}
		_, err = f.makeFolder(tx, target, ids, offeredBy, now)
		return err
	})

	if errors.Is(err, errNothingToWrite) {
		return nil
	}
	if err != nil {
		return err
	}
	f.result.Folders = append(f.result.Folders, path.Join(f.prefix, target.path))
	return nil
}
