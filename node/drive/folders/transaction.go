package folders

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// A Tx is a transaction on one caller's view of the drives, that is, on their own file tree and those of their shared
// folders. It lets a request check its conditions and write its own records atomically with its change.
type Tx struct {
	*replication.Tx
	Now time.Time

	folders *Folders
	caller  authtypes.Caller
	view    view
	newID   authz.FileID // for the one entry that Step may create
	copyID  authz.FileID // for CopyVersion

	sharedBelow map[drivetree.Resource][]authz.AccountID          // for Tag: the shared folders below each private folder
	lockMarks   map[authz.AccountID]map[drivetree.Resource]uint64 // for lockMark, by drive

	deleted  []drivetree.Entry // for the audit log
	replaced []Item
	copied   []auditlog.Read

	placedFolders []drivetree.Entry // created, moved or restored; for checkMoves
	movedFolder   bool

	quotaDrives []authz.AccountID // the drives that received copies; for the text of a quota error

	transferLimit int            // entries and versions that a move to another drive takes along in this transaction
	transferred   []string       // for the audit log
	unfinished    []authz.FileID // the transfers that Update must complete
}

// begin prepares a Tx, which withLedger completes. It chooses the time and the new IDs in advance, because a transaction
// may run twice.
func (f *Folders) begin(caller authtypes.Caller) Tx {
	return Tx{
		Now: f.Cluster.Now(), folders: f, caller: caller,
		newID: filerecords.NewFileID(), copyID: filerecords.NewFileID(), transferLimit: math.MaxInt,
	}
}

// withLedger returns a copy of tx for one attempt, bound to a transaction of the ledger (the metadata database).
func (tx Tx) withLedger(ledgerTx *replication.Tx) *Tx {
	tx.Tx = ledgerTx
	tx.view = viewOf(ledgerTx, tx.caller)
	return &tx
}

// View runs fn on a snapshot of the caller's drives. If fn fails with an api error that a stale snapshot could
// explain, View catches up and retries once.
func (f *Folders) View(ctx context.Context, caller authtypes.Caller, fn func(*Tx) error) error {
	f.Members.AcceptInvitations(ctx, caller.Account)
	return drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) error { return fn(f.begin(caller).withLedger(tx)) })
}

// CatchUp waits until this node has applied everything committed so far, so that the next View includes it.
func (f *Folders) CatchUp(ctx context.Context) error {
	if !f.catchUp(ctx) {
		return replication.ErrNoQuorum
	}
	return nil
}

// Update runs fn in an atomic write transaction. fn may run several times.
func (f *Folders) Update(ctx context.Context, caller authtypes.Caller, fn func(*Tx) error) error {
	var tx *Tx
	base := f.begin(caller)
	err := drivetx.Update(ctx, f.Cluster, caller, func(ledger *replication.Tx) error {
		tx = base.withLedger(ledger)
		if err := fn(tx); err != nil {
			return tx.afterUnfinished(err)
		}
		if err := tx.checkMoves(); err != nil {
			return err
		}
		isPrivateFolder := func(e drivetree.Entry) bool { return e.Folder && e.Drive == caller.Account }
		if !slices.ContainsFunc(tx.deleted, isPrivateFolder) {
			return nil
		}
		return tx.view.checkSharedNotTrashed()
	})

	if err == nil {
		tx.audit()
		return records.WithHint(f.finishTransfers(ctx, tx.unfinished))
	}

	// A quota error can name the full drive only if a single drive was charged.
	if tx != nil && len(slices.Compact(tx.quotaDrives)) == 1 {
		err = drivetx.QuotaError(f.Cluster.Ledger, caller.Account, tx.quotaDrives[0], err)
	}
	return records.WithHint(err)
}

// audit logs the deletions, transfers, copies and replacements of a committed transaction.
func (tx *Tx) audit() {
	trashed := auditchain.Event{Action: adminlog.FileTrashed, Account: string(tx.caller.Account)}
	for _, e := range tx.deleted {
		trashed.Files = append(trashed.Files, string(e.ID))
	}
	if len(trashed.Files) > 0 {
		tx.folders.AuditLog.Record(trashed)
	}

	if len(tx.transferred) > 0 {
		tx.folders.AuditLog.Record(auditchain.Event{Action: adminlog.FileMoved, Account: string(tx.caller.Account), Files: tx.transferred})
	}
	for _, read := range tx.copied {
		tx.folders.AuditLog.RecordRead(auditlog.UserRead(adminlog.FileCopied, tx.caller), read)
	}
	for _, file := range tx.replaced {
		tx.folders.AuditLog.Record(auditchain.Event{
			Action:  adminlog.FileReplaced,
			Account: string(tx.caller.Account),
			Files:   []string{file.ID},
			Content: file.entry.Root,
			Bytes:   file.Size,
		})
	}
}

func (tx *Tx) noteCopy(file authz.FileID, version uint32) {
	tx.copied = append(tx.copied, auditlog.Read{File: file, Version: version})
}

// An Item is a file or folder in a Tx. Its entry has no path.
type Item struct {
	api.DriveEntry
	// Resource identifies the item by its drive and ID.
	Resource drivetree.Resource
	Writable bool // the caller may change its content, unless their token forbids it
	Movable  bool // the caller may also rename, move and delete it
	entry    driveview.Entry
}

func (tx *Tx) itemOf(entry driveview.Entry) Item {
	isMovable := entry.Right >= drivetree.Write
	if entry.Shared != "" && isMovable {
		isMovable = drivetree.RightOf(tx, tx.caller.Account, entry.Drive) >= drivetree.Write
	}
	return Item{
		DriveEntry: driveview.APIEntry(entry.Entry),
		Resource:   entry.Resource(),
		Writable:   tx.view.RequireEditor(entry) == nil,
		Movable:    isMovable,
		entry:      entry,
	}
}

// Builtin reports whether the item is "Attachments" or "Shared with me". List yields these first, regardless of name order.
func (i Item) Builtin() bool {
	return i.entry.ID == drivetree.Attachments || i.entry.ID == driveview.SharedWithMeID
}

// Lookup resolves a path. It returns the entries along it, starting with the root folder and ending with the last one
// that exists.
func (tx *Tx) Lookup(names []string) (chain []Item, err error) {
	current, err := tx.view.Find(drivetree.Top)
	if err != nil {
		return nil, err
	}
	chain = append(chain, tx.itemOf(current))

	for _, name := range names {
		if !current.Folder {
			break
		}
		current, err = tx.view.Child(current, name)
		if errors.Is(err, drivetree.ErrNotFound) {
			break
		}
		if err != nil {
			return chain, err
		}
		chain = append(chain, tx.itemOf(current))
	}
	return chain, nil
}

// List yields a folder's children that sort after the given name, or all of them if after is empty.
func (tx *Tx) List(folder Item, after string) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		if folder.entry.ID == drivetree.Top && after == "" {
			attachments, err := tx.view.Find(drivetree.Attachments)
			if !yield(tx.itemOf(attachments), err) {
				return
			}
			if tx.view.HasSharedWithMe() && !yield(tx.itemOf(tx.view.SharedWithMe()), nil) {
				return
			}
		}

		mayBeClosed := closure.MayExist(tx, closure.Entry)
		for e, err := range tx.view.Children(folder.entry, after) {
			entry := driveview.Entry{Entry: e, Right: folder.entry.Right}
			if e.Shared != "" || mayBeClosed && e.Parent != driveview.SharedWithMeID {
				entry = tx.view.WithRight(e)
			}
			if !yield(tx.itemOf(entry), err) {
				return
			}
		}
	}
}

// Step applies one operation, such as a move or a deletion. The steps of a transaction may create only one file or
// folder in total.
func (tx *Tx) Step(s api.DriveStep) (Item, error) {
	e, err := tx.step(s, []authz.FileID{tx.newID, tx.copyID})
	return tx.itemOf(tx.view.WithRight(e)), err
}

// CopyOver adds the newest version of from as a new version of to, which keeps its id, older versions and links.
func (tx *Tx) CopyOver(from, to Item) error {
	if err := tx.view.checkNotWithheld(from.entry.Entry); err != nil {
		return err
	}
	if err := tx.view.RequireEditor(to.entry); err != nil {
		return err
	}
	if err := tx.view.RequireUnlocked(to.entry.Entry, tx.Now); err != nil {
		return err
	}
	_, v, err := filerecords.Newest(tx, from.Resource.ID)
	if err != nil {
		return err
	}
	if !filerecords.Stores(tx, to.Resource.Drive, v.Root) { // content that the drive already has costs no quota
		tx.quotaDrives = append(tx.quotaDrives, to.Resource.Drive)
		if err := blobs.EnforceQuota(tx.Tx, to.Resource.Drive); err != nil {
			return err
		}
	}

	drivetree.CopyProperties(tx, from.Resource, to.Resource)
	tx.noteCopy(from.Resource.ID, v.Number)
	from.ID = to.ID // the audit event has the destination's ID and the source's content
	tx.replaced = append(tx.replaced, from)
	return filerecords.CopyOver(tx.Tx, from.Resource.ID, v, to.Resource.Drive, to.Resource.ID, drivetx.ActorOf(tx, tx.caller, tx.Now))
}

// SetAttributes changes the attributes of a file's newest version.
func (tx *Tx) SetAttributes(file Item, a api.Attributes) error {
	if err := tx.view.RequireEditor(file.entry); err != nil {
		return err
	}
	if err := tx.view.RequireUnlocked(file.entry.Entry, tx.Now); err != nil {
		return err
	}
	return filerecords.SetAttributes(tx.Tx, file.Resource.ID, driveview.AttributesOf(a), drivetx.ActorOf(tx, tx.caller, tx.Now))
}

// Space returns a drive's usage and quota in bytes. A quota of 0 means unlimited.
func (tx *Tx) Space(owner authz.AccountID) (stored, quota int64, err error) {
	quota, err = blobs.QuotaOf(tx.Tx, owner)
	return filerecords.Space(tx, owner), quota, err
}

// LastChange returns the ledger index at which an item was last saved or moved. A folder's contents do not count.
func (tx *Tx) LastChange(item Item) uint64 { return tx.ChangeIndex(item.entry.Key()) }

// Tag returns a folder's ETag. It changes whenever anything below the folder, a lock there, or the caller's right to it changes.
func (tx *Tx) Tag(folder drivetree.Resource) string {
	if tx.sharedBelow == nil {
		tx.sharedBelow = tx.findSharedBelow()
	}

	h := sha256.New()
	lastChange := tx.folders.folderChanges.LastChangeBelow(tx, tx.Index(), folder)
	right := drivetree.RightOf(tx, tx.caller.Account, folder.Drive)
	fmt.Fprintln(h, tx.Generation(), folder, tx.historyAt(lastChange), right, tx.lockMark(folder))
	for _, drive := range tx.sharedBelow[folder] {
		lastChange := drivetree.LastChange(tx, drive, tx.Index())
		locks := tx.lockMark(drivetree.Resource{Drive: drive, ID: drivetree.SharedTop(drive)})
		fmt.Fprintln(h, drive, tx.historyAt(lastChange), drivetree.RightOf(tx, tx.caller.Account, drive), locks)
	}
	if folder.ID == drivetree.Top || folder.ID == driveview.SharedWithMeID {
		if tx.view.HasSharedWithMe() {
			fmt.Fprintln(h, driveview.SharedWithMeID)
		}
		for e := range tx.view.SharedFiles("") {
			isLocked := len(drivetree.FileLocks(tx, e.Resource(), tx.Now)) > 0
			locks := drivetree.IndexedLock{File: e.Resource(), IsLocked: isLocked}.Mark(tx.Tx)
			fmt.Fprintln(h, e.ID, e.Name, e.Newest, drivetree.ContentRight(tx, tx.caller.Account, e.Resource()), locks)
		}
	}
	return fmt.Sprintf("%.12x", h.Sum(nil))
}

// findSharedBelow maps each of the caller's folders to the shared folders that are mounted anywhere below it.
func (tx *Tx) findSharedBelow() map[drivetree.Resource][]authz.AccountID {
	below := map[drivetree.Resource][]authz.AccountID{}
	for _, drive := range drivetree.VisibleFolders(tx, tx.caller.Account) {
		if _, err := tx.view.FindUnscoped(drivetree.SharedTop(drive)); err == nil {
			for _, ancestor := range tx.view.foldersAbove(drive) {
				below[ancestor] = append(below[ancestor], drive)
			}
		}
	}
	return below
}

// foldersAbove returns the folders through which the account reaches a shared folder.
func (v view) foldersAbove(shared authz.AccountID) (above []drivetree.Resource) {
	for shared != v.Account {
		mount, err := v.MountPoint(shared)
		if err != nil {
			break
		}
		shared = mount.Drive
		for _, ancestor := range (drivetree.Resource{Drive: mount.Drive, ID: mount.ID}).Ancestors(v.Tx) {
			if ancestor.Drive == mount.Drive {
				above = append(above, ancestor)
			}
		}
	}
	return above
}

// Generation returns a value that changes when the cluster is reset to an earlier state, for example by a restore.
func (tx *Tx) Generation() string { return fmt.Sprintf("%x", tx.folders.Feed.LedgerName(tx.Tx)) }

// AddressOf returns the name that users see for an account.
func (tx *Tx) AddressOf(account authz.AccountID) string { return driveview.DisplayName(tx, account) }

// updateRange changes the items from..to-1 of a batch in one transaction, or in several if they do not fit into one, as for files
// with many links.
func (f *Folders) updateRange(ctx context.Context, caller authtypes.Caller, from, to int, change func(tx *Tx, from, to int) error) error {
	err := f.Update(ctx, caller, func(tx *Tx) error { return change(tx, from, to) })
	isTooMuch := errors.Is(err, replication.ErrTooManyScanned) || errors.Is(err, replication.ErrTooLarge) || errors.Is(err, errAfterUnfinished)
	if !isTooMuch || to-from == 1 {
		return err
	}
	middle := (from + to) / 2
	if err := f.updateRange(ctx, caller, from, middle, change); err != nil {
		return err
	}
	return f.updateRange(ctx, caller, middle, to, change)
}

// historyAt identifies a log index together with the history that led to it, for folder ETags.
// The index alone is not enough, because indexes repeat after a rollback.
func (tx *Tx) historyAt(index uint64) string {
	return fmt.Sprintf("%d%x", index, drivetree.HistoryAt(tx, index))
}
