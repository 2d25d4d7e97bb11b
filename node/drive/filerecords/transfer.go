package filerecords

import (
	"math"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// This file moves files and folders to another drive, with their IDs and versions. See drivetree.Transfer.

// transferBatch is the number of backlogs, entries or versions that are read at a time.
const transferBatch = 50

// takeBackTime is how long an editor can take a file that they have brought away again, without leaving the team a copy. If they
// had taken it from that team before, the earlier copy outlasts this time.
const takeBackTime = 24 * time.Hour

// A transferer works on one transfer in one transaction.
type transferer struct {
	tx       *replication.Tx
	isFirst  bool           // the transaction that begins the transfer
	budget   int            // entries and versions
	unnested []authz.FileID // shared folders that have left their parent
}

func (w *transferer) hasCapacity() bool { return w.budget > 0 && w.tx.HasCapacity() }

// BeginTransfer moves an entry into a folder of another drive, and up to limit of the entries and versions in it. Unless it is done,
// ContinueTransfer must follow. id must be unused.
func BeginTransfer(
	tx *replication.Tx, id authz.FileID, e drivetree.Entry, to drivetree.Resource, name string, limit int, actor drivetree.Actor,
) (moved drivetree.Entry, done bool, err error) {
	if err := noteOffersBeforeMove(tx, e.ID, actor.At); err != nil {
		return moved, false, err
	}
	t := drivetree.NewTransfer(tx, id, e, to.Drive, actor)
	t.LeavesHold = holdLeftBy(tx, t) != nil
	moved, err = moveAndUpdateFile(tx, name, func() (drivetree.Entry, error) { return t.Begin(tx, e.ID, to.ID, name, actor) })
	if err != nil {
		return moved, false, err
	}

	w := &transferer{tx: tx, isFirst: true, budget: limit}
	if !moved.Folder {
		t.Root().Enter(tx, moved, e.Name)
	} else if err := w.enterFolder(t.Root(), moved, e.Name); err != nil {
		return moved, false, err
	}
	done, err = w.run(id)
	return moved, done, err
}

// ContinueTransfer moves as much as fits in a transaction.
func ContinueTransfer(tx *replication.Tx, id authz.FileID) (done bool, err error) {
	return (&transferer{tx: tx, budget: math.MaxInt}).run(id)
}

// holdLeftBy returns the record of a legal hold that covers the source of a transfer, but not its destination.
func holdLeftBy(tx authz.Reader, t drivetree.Transfer) []byte {
	for _, drive := range drivetree.Enclosing(tx, t.From) {
		if hold, held := tx.Get(holdKey(drive)); held && !slices.Contains(drivetree.Enclosing(tx, t.To), drive) {
			return hold
		}
	}
	return nil
}

func (w *transferer) run(id authz.FileID) (done bool, err error) {
	for {
		backlogs, err := drivetree.Backlogs(w.tx, id, transferBatch)
		switch {
		case err != nil:
			return false, err
		case len(backlogs) == 0:
			drivetree.EndTransfer(w.tx, id)
			return true, nil
		}
		for _, b := range backlogs {
			if !w.hasCapacity() {
				b.MarkRunning(w.tx, w.unnested)
				return false, nil
			}
			if err := w.workOn(b); err != nil {
				return false, err
			}
		}
	}
}

func (w *transferer) workOn(b drivetree.Backlog) error {
	entries, err := b.Next(w.tx, transferBatch)
	if err != nil {
		return err
	}
	for _, e := range entries {
		finished := w.hasCapacity()
		if finished && !e.Folder {
			finished, err = w.moveFile(&b, e)
		}
		if err != nil || !finished {
			b.Put(w.tx)
			return err
		}
		if err := b.Move(w.tx, e); err != nil {
			return err
		}
		if e.Folder {
			if err := w.enterFolder(b, e, e.Name); err != nil {
				return err
			}
		}
		b.Cursor, b.Version = e.Cursor(), 0
	}
	if len(entries) < transferBatch {
		b.Done(w.tx)
	} else {
		b.Put(w.tx)
	}
	return nil
}

// enterFolder handles a folder whose entry has moved.
func (w *transferer) enterFolder(b drivetree.Backlog, e drivetree.Entry, name string) error {
	w.budget--
	if e.Shared != "" {
		if isAffected, err := w.attach(b, e); err != nil || !isAffected {
			return err
		}
	}
	b.Enter(w.tx, e, name)
	return closeFolderLinks(w.tx, e.Resource().ID, b.Transfer)
}

// attach is Backlog.Attach, and also moves the folder's usage. A hold follows the folder, whose own members keep it.
func (w *transferer) attach(b drivetree.Backlog, e drivetree.Entry) (isAffected bool, err error) {
	before := drivetree.QuotaHolder(w.tx, e.Shared)
	isAffected, err = b.Attach(w.tx, e)
	if err != nil {
		return false, err
	}
	if after := drivetree.QuotaHolder(w.tx, e.Shared); after != before {
		usage, err := w.usageOf(e.Shared)
		if err != nil {
			return false, err
		}
		w.tx.Add(SpaceKey(before), -usage)
		w.tx.Add(SpaceKey(after), usage)
	}
	if _, isNested := drivetree.Nested(w.tx, e.Shared); !isNested {
		w.unnested = append(w.unnested, drivetree.SharedTop(e.Shared))
	}
	if hold := holdLeftBy(w.tx, b.Transfer); b.LeavesHold && hold != nil && !isAffected && !hasKey(w.tx, holdKey(e.Shared)) {
		w.tx.Put(holdKey(e.Shared), hold)
	}
	return isAffected, nil
}

// usageOf is pooledUsage for a transaction that may be one of several.
func (w *transferer) usageOf(drive authz.AccountID) (int64, error) {
	read := func(tx authz.Reader) (int64, error) { return pooledUsage(tx, drive) }
	if w.isFirst {
		return drivetree.ReadAll(w.tx, read)
	}
	// Nobody can store anything in a running transfer, and no limit may stop one.
	return drivetree.ReadUnchecked(w.tx, read)
}

// nestedUsage returns how much a shared folder, and those inside it, add to the usage of the folder above.
func nestedUsage(tx authz.Reader, drive authz.AccountID) (int64, error) {
	if drivetree.QuotaHolder(tx, drive) == drive {
		return 0, nil
	}
	return pooledUsage(tx, drive)
}

// pooledUsage returns the usage of a shared folder, and of those inside it that have no quota of their own.
func pooledUsage(tx authz.Reader, drive authz.AccountID) (bytes int64, _ error) {
	prefix := chargedKey(drive, cid.Undef)
	for _, size := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		bytes += decodeCounter(size)
	}
	for upload, err := range AllIncoming(tx, "") {
		if err != nil {
			return 0, err
		}
		if upload.Owner == drive {
			bytes += upload.Held
		}
	}
	for _, inner := range drivetree.NestedIn(tx, drive) {
		more, err := nestedUsage(tx, inner)
		if err != nil {
			return 0, err
		}
		bytes += more
	}
	return bytes, nil
}

// TransferSize returns how much a transfer adds to the usage of a drive. It needs a read-only transaction.
func TransferSize(tx authz.Reader, top drivetree.Entry, to authz.AccountID) (bytes int64, _ error) {
	counted := map[cid.Cid]bool{}
	add := func(e drivetree.Entry) error {
		if e.Shared != "" {
			usage, err := nestedUsage(tx, e.Shared)
			bytes += usage
			return err
		}
		for v, err := range Versions(tx, e.ID) {
			if err != nil {
				return err
			}
			if !counted[v.Root] && !Stores(tx, to, v.Root) {
				counted[v.Root] = true
				bytes += v.Size
			}
		}
		return nil
	}
	for e, err := range drivetree.Walk(tx, top.Drive, top.ID) {
		if err != nil {
			return 0, err
		}
		if err := add(e.Entry); err != nil {
			return 0, err
		}
	}
	err := add(top)
	return bytes, err
}

// moveFile moves the remaining versions of a file, as far as they fit, and notes its progress in b.
func (w *transferer) moveFile(b *drivetree.Backlog, e drivetree.Entry) (finished bool, err error) {
	f, err := loadFile(w.tx, e.ID)
	if err != nil {
		return false, err
	}
	path := b.Path
	if b.Folder != e.ID {
		path = append(slices.Clone(path), e.Name)
	}
	if b.Version == 0 {
		if err := w.beginFile(b, e, f, path); err != nil {
			return false, err
		}
	}
	var leftover authz.FileID
	for _, isHidden := range []bool{false, true} {
		if (b.LeavesCopies || b.LeavesHold) && hasKey(w.tx, fileKey(b.LeftoverID(path, isHidden))) {
			leftover = b.LeftoverID(path, isHidden)
		}
	}

	for b.Version = max(b.Version, 1); b.Version <= f.Newest; b.Version++ {
		if !w.hasCapacity() {
			return false, nil
		}
		w.budget--
		record, err := nextVersion(w.tx, e.ID, &b.Version)
		if err != nil {
			return false, err
		}
		if leftover != "" {
			if err := copyVersion(w.tx, record, b.Version, leftover, b.From); err != nil {
				return false, err
			}
		}
		if record.By == "" { // it means the owner, which is about to change
			record.By = string(b.In)
		}
		if err := transferVersion(w.tx, e.ID, b.Version, f.Newest, record, b.In, b.Into); err != nil {
			return false, err
		}
	}
	return true, nil
}

// beginFile gives a file to its new drive, ends the shares that do not move with it, and creates its leftover.
func (w *transferer) beginFile(b *drivetree.Backlog, e drivetree.Entry, f fileRecord, path []string) error {
	var brought uint32 // the last version that the user can take back, regardless of its author
	if age := b.At.Sub(f.BroughtAt); f.BroughtBy == b.By && age >= 0 && age < takeBackTime {
		brought = f.BroughtVersion
	}
	f.Account = string(b.Into)
	if drivetree.Outermost(w.tx, b.From) != drivetree.Outermost(w.tx, b.To) {
		f.BroughtBy, f.BroughtAt, f.BroughtVersion = b.By, b.At, f.Newest
	}
	save(w.tx, fileKey(e.ID), f)
	if err := b.MoveShares(w.tx, e.ID); err != nil {
		return err
	}
	if !b.LeavesCopies && !b.LeavesHold {
		return nil
	}

	// A new version changes the file's record, which has been read.
	isColleagues, err := drivetree.ReadUnchecked(w.tx, func(tx authz.Reader) (bool, error) {
		for v, err := range Versions(tx, e.ID) {
			if err != nil || v.Number > brought && drivetree.CurrentAccount(tx, v.By) != b.By {
				return true, err
			}
		}
		return false, nil
	})
	isHidden := !b.LeavesCopies || !isColleagues
	if err != nil || isHidden && !b.LeavesHold {
		return err
	}
	save(w.tx, fileKey(b.LeftoverID(path, isHidden)), fileRecord{
		Account: string(b.From), Container: Folders, Name: path[len(path)-1], Created: f.Created, Changed: f.Changed, Newest: f.Newest,
	})
	return b.PutLeftover(w.tx, e, path, isHidden)
}

// nextVersion returns the oldest version whose number is at least *number, and sets that. Pruning leaves gaps.
func nextVersion(tx authz.Reader, id authz.FileID, number *uint32) (record versionRecord, _ error) {
	data, ok := tx.Get(VersionKey(id, *number))
	if !ok {
		for key, value := range tx.Scan(VersionKey(id, *number), VersionKey(id, math.MaxUint32)) {
			*number, data, ok = decodeNumber(key[len(key)-4:]), value, true
			break
		}
	}
	if !ok {
		return record, ErrNoVersion
	}
	err := replication.Unmarshal(data, &record)
	return record, err
}

// copyVersion adds a version to a leftover.
func copyVersion(tx Tx, record versionRecord, number uint32, id authz.FileID, drive authz.AccountID) error {
	root, err := cid.Cast(record.Root)
	record.Samples = nil
	save(tx, VersionKey(id, number), record)
	tx.Put(versionByRootKey(id, root), encodeNumber(number))
	tx.Put(refKey(root, id), []byte{1})
	charge(tx, drive, root, record.Size)
	return err
}

// transferVersion stores a version of a file that already belongs to another drive, and charges that drive instead of the old one.
func transferVersion(tx Tx, id authz.FileID, number, newest uint32, record versionRecord, from, to authz.AccountID) error {
	if number < newest && record.HadBy == nil { // an earlier release has replaced it
		record.setTeams(record.readers().teams(tx, from))
	}
	root, err := cid.Cast(record.Root)
	if err != nil || from == to {
		save(tx, VersionKey(id, number), record)
		return err
	}
	// Deleting the version removes it from the old drive's index of similar content, whose hashes are valid only there.
	deleteVersion(tx, string(from), id, Version{Number: number, samples: record.Samples})
	record.Samples = nil
	save(tx, VersionKey(id, number), record)
	charge(tx, to, root, record.Size)
	if _, stillOwned := findRefs(tx, from, root, maxRefsChecked); !stillOwned {
		refund(tx, from, root)
	}
	return nil
}
