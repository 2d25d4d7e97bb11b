package drivetree

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/replication"
)

// A transfer moves a file or folder to another drive, with its ID. Its first transaction moves only the entry, and so decides that
// everything moves. Package filerecords then works through the backlog, in as many transactions as it needs. Until that is done,
// requests for anything inside fail with ErrHandover.

var (
	runningTransfersKey = []byte("tM")
	backlogKeys         = []byte("tP")
)

// ErrNotYoursToNest means that a move would put a shared folder into another one, and the user does not manage it.
var ErrNotYoursToNest = api.WithCode(api.CodeNotManager, errkind.Errorf(errkind.Forbidden, "only a manager of a shared folder can move it into another one"))

// A Transfer holds the decisions of a move to another drive.
type Transfer struct {
	ID   authz.FileID    `cbor:"1,keyasint"` // random
	From authz.AccountID `cbor:"2,keyasint"`
	To   authz.AccountID `cbor:"3,keyasint"`
	By   authz.AccountID `cbor:"4,keyasint"`
	At   time.Time       `cbor:"5,keyasint"`
	// Top is the Resource that moves, and Parent the folder that it leaves.
	Top    authz.FileID `cbor:"6,keyasint"`
	Parent authz.FileID `cbor:"7,keyasint"`

	HidesVersions bool `cbor:"8,keyasint,omitempty"`  // read only by release 0.6.0, which may continue the transfer
	EndsShares    bool `cbor:"9,keyasint,omitempty"`  // it enters a restricted folder
	LeavesCopies  bool `cbor:"10,keyasint,omitempty"` // an editor takes it out of the outermost shared folder
	LeavesHold    bool `cbor:"11,keyasint,omitempty"` // it leaves a drive that is under a legal hold
}

// A Backlog is one folder of a transfer with entries that have yet to follow it, or a single file with such versions.
type Backlog struct {
	Transfer
	Folder authz.FileID    `cbor:"20,keyasint"`
	In     authz.AccountID `cbor:"21,keyasint"` // the drive that has the entries
	Into   authz.AccountID `cbor:"22,keyasint"` // the same for a nested folder, whose entries stay where they are
	// Path has the names from Top to Folder, if the transfer leaves copies.
	Path    []string `cbor:"23,keyasint,omitempty"`
	Cursor  string   `cbor:"24,keyasint,omitempty"` // of the last finished entry
	Version uint32   `cbor:"25,keyasint,omitempty"` // the first unfinished version of the next one
	replication.Unknown
}

func (b Backlog) key() []byte {
	return slices.Concat(drivePrefix(backlogKeys, authz.AccountID(b.ID)), []byte(b.Folder), []byte{0}, []byte(b.In))
}

// Put stores the backlog.
func (b Backlog) Put(tx authz.Writer) { tx.Put(b.key(), encode(b)) }

// Done deletes the backlog.
func (b Backlog) Done(tx authz.Writer) { tx.Delete(b.key()) }

// NewTransfer decides how an entry moves to a drive. The caller sets LeavesHold.
func NewTransfer(tx authz.Reader, id authz.FileID, e Entry, to authz.AccountID, actor Actor) Transfer {
	t := Transfer{ID: id, From: e.Drive, To: to, By: actor.Account, At: actor.At, Top: e.Resource().ID, Parent: e.Parent}
	t.EndsShares = LeavesRestriction(tx, to, e.Drive)
	t.HidesVersions = isShared(tx, to)
	t.LeavesCopies = isShared(tx, e.Drive) && Outermost(tx, e.Drive) != Outermost(tx, to) && RightOf(tx, actor.Account, e.Drive) < Manage
	return t
}

// LeavesRestriction reports whether a drive is within a restricted folder whose members the other drive does not inherit.
func LeavesRestriction(tx authz.Reader, from, to authz.AccountID) bool {
	source := from
	for _, source = range append([]authz.AccountID{from}, InheritedFrom(tx, from)...) {
		if source == to || slices.Contains(InheritedFrom(tx, to), source) {
			return false
		}
	}
	_, isRestricted := Nested(tx, source) // it inherits nothing
	return isRestricted
}

// AddsEditors reports whether anyone but an account can edit what has moved, and could not before.
func (t Transfer) AddsEditors(tx authz.Reader, except authz.AccountID) (bool, error) {
	before, beforeErr := AllGrantees(tx, t.From)
	after, err := AllGrantees(tx, t.To)
	if !isShared(tx, t.To) {
		after = []Grantee{{Account: t.To, Right: Manage}}
	}
	return slices.ContainsFunc(after, func(g Grantee) bool {
		wasEditor := g.Account != "" && RightOf(tx, g.Account, t.From) >= Write ||
			slices.ContainsFunc(before, func(old Grantee) bool { return old.identity() == g.identity() && old.Right >= Write })
		return g.Right >= Write && g.Account != except && !wasEditor
	}), errors.Join(beforeErr, err)
}

// SharedWithin returns the shared folders that move with an entry, parents first.
func SharedWithin(tx authz.Reader, e Entry) (drives []authz.AccountID) {
	switch {
	case !e.Folder:
		return nil
	case e.Shared != "":
		return append([]authz.AccountID{e.Shared}, NestedBelow(tx, e.Resource())...)
	case isShared(tx, e.Drive):
		return NestedBelow(tx, e.Resource())
	}
	for _, drive := range MountedBelow(tx, e.Resource()) {
		drives = append(drives, SharedWithin(tx, Entry{Folder: true, Shared: drive})...)
	}
	return drives
}

// MountedBelow returns the shared folders whose entries are at any depth in a private folder, or in the trash.
func MountedBelow(tx authz.Reader, folder Resource) []authz.AccountID {
	account := folder.Drive
	all := allIDsWithPrefix(tx, drivePrefix(sharedWithKeys, account))
	if len(all) == 0 {
		return nil
	}
	ConflictWithMoves(tx, account) // a new entry is in the root folder, or comes with a new member record
	below, _ := ReadUnchecked(tx, func(tx authz.Reader) ([]authz.AccountID, error) {
		return slices.DeleteFunc(all, func(drive authz.AccountID) bool {
			member, _ := MemberOf(tx, drive, account)
			return member.Entry == "" || !slices.Contains(Resource{account, member.Entry}.Ancestors(tx), folder)
		}), nil
	})
	return below
}

// checkNoHandover returns ErrHandover if one of the drives is part of a handover.
func checkNoHandover(tx authz.Reader, drives ...authz.AccountID) error {
	for _, drive := range drives {
		_, isSource := tx.Get(Handover{From: drive}.key())
		if busy, err := isHandingOver(tx, drive); busy || isSource || err != nil {
			return cmp.Or(err, ErrHandover)
		}
	}
	return nil
}

// check returns the reason why an entry cannot move as a whole.
func (t Transfer) check(tx authz.Reader, e Entry) error {
	if err := checkNoHandover(tx, t.From, t.To); err != nil {
		return err
	}
	inner := SharedWithin(tx, e)
	if len(inner) > 0 {
		Handovers(tx) // one that begins in any of thousands of inner folders changes this list
		_, err := ReadUnchecked(tx, func(tx authz.Reader) (any, error) { return nil, checkNoHandover(tx, inner...) })
		if err != nil {
			return err
		}
	}
	for _, r := range runningTransfers(tx) {
		isInside := r.Top == t.Top || e.Folder && slices.Contains(foldersAround(tx, r.Top), t.Top)
		if isInside || slices.Contains(inner, r.From) {
			return ErrHandover
		}
	}

	around := Enclosing(tx, t.To)
	for _, drive := range inner {
		levels := slices.DeleteFunc(Enclosing(tx, drive), func(d authz.AccountID) bool { return !slices.Contains(inner, d) })
		switch {
		case slices.Contains(around, drive):
			return ErrCycle
		case len(around)+len(levels) > MaxNesting+1:
			return ErrNesting
		case len(levels) == 1 && !isShared(tx, t.From) && !MayNest(tx, drive, t.From):
			return ErrNotYoursToNest
		}
	}
	return nil
}

// Begin moves an entry into a folder of the other drive. If the result points to a shared folder, the caller must call Attach.
func (t Transfer) Begin(tx authz.ReadWriter, id, to authz.FileID, name string, actor Actor) (Entry, error) {
	loc, rec, err := loadMovable(tx, t.From, id)
	if err != nil {
		return Entry{}, err
	}
	if live, err := IsLive(tx, id); err != nil || !live {
		return Entry{}, errors.Join(fmt.Errorf("%q is in the trash: %w", rec.Name, ErrNotFound), err)
	}
	old := rec.entry(t.From, t.Parent)
	if err := t.check(tx, old); err != nil {
		return Entry{}, fmt.Errorf("%q: %w", rec.Name, err)
	}
	if err := checkFolder(tx, t.To, to, id); err != nil {
		return Entry{}, err
	}
	if err := renameFileShare(tx, id, cmp.Or(name, rec.Name)); err != nil {
		return Entry{}, err
	}

	actor.otherDrive = t.To
	appendChange(tx, old, Gone, actor, nil)
	tx.Delete(loc.key())
	rec.rename(cmp.Or(name, rec.Name))
	moveLocks(tx, id, t.From, t.To)
	actor.otherDrive = t.From
	e, err := putEntry(tx, t.To, to, rec, actor, prevState{Parent: loc.Parent, Name: old.Name, Version: old.Version})
	if e.Folder && e.Shared == "" && t.keepsTrash(tx) {
		t.trashBacklog(t.From, t.To).Put(tx)
	}
	return e, err
}

// keepsTrash reports whether the entries that were deleted from a folder move with it, because it stays with the same people.
func (t Transfer) keepsTrash(tx authz.Reader) bool {
	return Outermost(tx, t.From) == Outermost(tx, t.To) && !LeavesRestriction(tx, t.From, t.To) && !t.LeavesHold
}

func (t Transfer) trashBacklog(in, into authz.AccountID) Backlog {
	return Backlog{Transfer: Transfer{ID: t.ID, From: t.From, To: t.To, By: t.By, At: t.At, Top: t.Top}, Folder: Trash, In: in, Into: into}
}

// Root returns the backlog that Top is in.
func (t Transfer) Root() Backlog { return Backlog{Transfer: t, In: t.From, Into: t.To} }

// Backlogs returns up to limit backlogs of a transfer.
func Backlogs(tx authz.Reader, transfer authz.FileID, limit int) (backlogs []Backlog, _ error) {
	prefix := drivePrefix(backlogKeys, authz.AccountID(transfer))
	for key, data := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		var b Backlog
		if err := replication.Unmarshal(data, &b); err != nil {
			return nil, fmt.Errorf("backlog %q: %w", key, err)
		}
		if backlogs = append(backlogs, b); len(backlogs) == limit {
			break
		}
	}
	return backlogs, nil
}

// Next returns up to limit entries of the backlog.
func (b Backlog) Next(tx authz.Reader, limit int) ([]Entry, error) {
	if e, err := FindAny(tx, b.Folder); err == nil && !e.Folder && b.Cursor == "" {
		return []Entry{e}, nil
	}
	if b.Folder == Trash && b.In == b.From {
		return ReadAll(tx, func(tx authz.Reader) ([]Entry, error) { return b.list(tx, limit, b.wasDeletedInside) })
	}
	return b.list(tx, limit, func(authz.Reader, Entry) bool { return true })
}

func (b Backlog) list(tx authz.Reader, limit int, moves func(authz.Reader, Entry) bool) (entries []Entry, _ error) {
	for e, err := range List(tx, b.In, b.Folder, b.Cursor) {
		if err != nil {
			return nil, err
		}
		if !moves(tx, e) {
			continue
		}
		entries = append(entries, e)
		if len(entries) == limit {
			break
		}
	}
	return entries, nil
}

// wasDeletedInside reports whether an entry in the source's trash was deleted from the folder that moves.
func (b Backlog) wasDeletedInside(tx authz.Reader, e Entry) bool {
	// A folder that enters or leaves meanwhile changes a listing that the transfer reads. If it has not got that far, the entry
	// stays in this trash, or moves to the other one, and is restored to that drive's root.
	around, _ := ReadUnchecked(tx, func(tx authz.Reader) ([]authz.FileID, error) { return foldersAround(tx, e.DeletedFrom), nil })
	return slices.Contains(around, b.Top)
}

// Move lets an entry of the backlog follow its folder. If it points to a shared folder, the caller must call Attach.
func (b Backlog) Move(tx authz.ReadWriter, e Entry) error {
	loc, rec, err := loadEntry(tx, e.ID)
	if err != nil || loc.Drive == string(b.Into) {
		return err
	}
	tx.Delete(loc.key())
	moveLocks(tx, e.ID, authz.AccountID(loc.Drive), b.Into)
	if e.Parent == Trash {
		rec.HadBy = rec.deletedFor(tx, b.In)
	}
	moved := writeEntry(tx, b.Into, e.Parent, loc.Folded, rec)
	if e.Parent != Trash { // for the search indexes; clients list a folder that is new to them
		appendChange(tx, moved, Changed, Actor{At: b.At, changesAccess: true}, &prevState{})
	}
	return nil
}

// Attach gives the shared folder that an entry of the backlog points to its new parent. In a private drive, it is no longer nested,
// and keeps its own members. It reports whether the folder has got other members.
func (b Backlog) Attach(tx authz.ReadWriter, e Entry) (isAffected bool, err error) {
	folder, err := LoadShared(tx, e.Shared)
	isAffected = folder.Inherits()
	if err != nil || b.In == b.Into {
		return isAffected, err
	}
	actor := Actor{Account: b.By, At: b.At}
	if isShared(tx, b.Into) {
		_, err := Handover{From: b.In, To: b.Into}.nest(tx, e, actor)
		return isAffected, err
	}

	member, err := MemberOf(tx, e.Shared, b.Into)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return false, err
	}
	if isAffected {
		member.Own, member.Permission = Manage, Manage
	}
	folder.Name, folder.Restricted, folder.OwnQuota = e.Name, false, false
	Nest(tx, folder, "", "")
	if member.Permission == 0 { // the user was removed during the transfer
		return false, Remove(tx, e.ID, actor)
	}
	if member.Account == "" {
		member.Account, member.Since, member.Seen = b.Into, b.At, true
		for mailbox := range authz.Mailboxes(tx, b.Into) {
			member.Address = cmp.Or(member.Address, mailbox.Address)
		}
		tx.Put(sharedWithKey(b.Into, e.Shared), []byte{1})
	}
	err = Remove(tx, member.Entry, actor)
	member.Entry = e.ID
	putMember(tx, e.Shared, member)
	return isAffected, err
}

// Enter adds the backlog for the contents of one of its entries, under the name that this had before the transfer.
func (b Backlog) Enter(tx authz.ReadWriter, e Entry, name string) {
	inner := Backlog{Transfer: b.Transfer, Folder: e.Resource().ID, In: b.In, Into: b.Into}
	if b.LeavesCopies || b.LeavesHold {
		inner.Path = append(slices.Clone(b.Path), name)
	}
	if e.Shared != "" {
		inner.In, inner.Into = e.Shared, e.Shared
		if !b.keepsTrash(tx) {
			b.trashBacklog(e.Shared, b.From).Put(tx)
		}
	}
	inner.Put(tx)
}

// A RunningTransfer names a folder or file that a transfer has not finished.
type RunningTransfer struct {
	ID   authz.FileID    `cbor:"1,keyasint"`
	Top  authz.FileID    `cbor:"2,keyasint"`
	From authz.AccountID `cbor:"3,keyasint"`
	To   authz.AccountID `cbor:"4,keyasint"`
}

// runningTransfers costs one read, since every request needs it.
func runningTransfers(tx authz.Reader) (running []RunningTransfer) {
	if data, ok := tx.Get(runningTransfersKey); ok {
		_ = replication.Unmarshal(data, &running) // a damaged list must not block all drives
	}
	return running
}

// Transfers returns the IDs of the unfinished transfers that concern a drive, or of all if that is empty.
func Transfers(tx authz.Reader, drive authz.AccountID) (ids []authz.FileID) {
	for _, r := range runningTransfers(tx) {
		isConcerned := func(d authz.AccountID) bool { return d == r.From || d == r.To || SharedTop(d) == r.Top }
		if (drive == "" || slices.ContainsFunc(Enclosing(tx, drive), isConcerned)) && !slices.Contains(ids, r.ID) {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// MarkRunning records that a transfer is unfinished. tops are its shared folders that are no longer nested.
func (t Transfer) MarkRunning(tx authz.ReadWriter, tops []authz.FileID) {
	running := runningTransfers(tx)
	count := len(running)
	for _, top := range append(tops, t.Top) {
		if r := (RunningTransfer{t.ID, top, t.From, t.To}); !slices.Contains(running, r) {
			running = append(running, r)
		}
	}
	if len(running) > count {
		tx.Put(runningTransfersKey, encode(running))
	}
}

// EndTransfer undoes MarkRunning. It writes nothing for a transfer that has taken only one transaction.
func EndTransfer(tx authz.ReadWriter, id authz.FileID) {
	running := runningTransfers(tx)
	switch others := slices.DeleteFunc(slices.Clone(running), func(r RunningTransfer) bool { return r.ID == id }); {
	case len(others) == len(running):
	case len(others) == 0:
		tx.Delete(runningTransfersKey)
	default:
		tx.Put(runningTransfersKey, encode(others))
	}
}

// CheckNotInTransfer returns ErrHandover if a file or folder is part of an unfinished transfer.
func CheckNotInTransfer(tx authz.Reader, id authz.FileID) error {
	running := runningTransfers(tx)
	if len(running) == 0 {
		return nil
	}
	around := foldersAround(tx, id)
	if slices.ContainsFunc(running, func(r RunningTransfer) bool { return slices.Contains(around, r.Top) }) {
		return ErrHandover
	}
	return nil
}

// foldersAround returns a resource's ID, followed by those of the folders that it is in or was deleted from. Unlike Ancestors, it
// works during a transfer.
func foldersAround(tx authz.Reader, id authz.FileID) (ids []authz.FileID) {
	for id != "" && !slices.Contains(ids, id) { // the places from which folders were deleted can form a cycle
		ids = append(ids, id)
		if folder, isNested := Nested(tx, authz.AccountID(id)); isNested {
			id = folder.Entry
		}
		e, _ := FindAny(tx, id)
		id = e.OriginalParent()
	}
	return ids
}
