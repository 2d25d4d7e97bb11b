package drivetree

import (
	"errors"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
)

// A nested folder is a shared folder whose entry is in another shared folder, its parent. Like any shared folder, it is a
// drive of its own, so no permission depends on a path. It has the members of its parent unless it is restricted.

var nestedKeys = []byte("tN")

func nestedKey(parent, child authz.AccountID) []byte {
	return append(drivePrefix(nestedKeys, parent), child...)
}

// MaxNesting is the largest number of shared folders that may enclose a new one.
const MaxNesting = 20

// ErrNesting means that a folder would exceed MaxNesting.
var ErrNesting = errkind.Errorf(errkind.Blocked, "at most %d folders above a folder can have their own members", MaxNesting)

// Inherits reports whether the folder has the members of its parent.
func (s SharedFolder) Inherits() bool { return s.Parent != "" && !s.Restricted }

// Nested returns the record of a drive if that is a nested folder.
func Nested(tx authz.Reader, drive authz.AccountID) (_ SharedFolder, isNested bool) {
	data, ok := tx.Get(sharedKey(drive))
	if !ok {
		return SharedFolder{}, false
	}
	folder, err := decodeShared(drive, data) // a damaged record inherits nothing
	return folder, err == nil && folder.Parent != ""
}

// Enclosing returns a drive, followed by the shared folders around it, from the inside out.
func Enclosing(tx authz.Reader, drive authz.AccountID) []authz.AccountID {
	drives := []authz.AccountID{drive}
	for folder, ok := Nested(tx, drive); ok; folder, ok = Nested(tx, folder.Parent) {
		drives = append(drives, folder.Parent)
	}
	return drives
}

// Outermost returns the last of Enclosing.
func Outermost(tx authz.Reader, drive authz.AccountID) authz.AccountID {
	drives := Enclosing(tx, drive)
	return drives[len(drives)-1]
}

// QuotaHolder returns the drive whose quota and usage counter apply to a drive: the first of Enclosing that has its own.
func QuotaHolder(tx authz.Reader, drive authz.AccountID) authz.AccountID {
	for folder, ok := Nested(tx, drive); ok && !folder.OwnQuota; folder, ok = Nested(tx, drive) {
		drive = folder.Parent
	}
	return drive
}

// InheritedFrom returns the shared folders whose members a drive inherits, from the inside out.
func InheritedFrom(tx authz.Reader, drive authz.AccountID) (sources []authz.AccountID) {
	for folder, _ := Nested(tx, drive); folder.Inherits(); folder, _ = Nested(tx, folder.Parent) {
		sources = append(sources, folder.Parent)
	}
	return sources
}

// InheritedRight returns the part of RightOf that comes from the folders above a drive.
func InheritedRight(tx authz.Reader, account, drive authz.AccountID) Right {
	if folder, _ := Nested(tx, drive); folder.Inherits() {
		return RightOf(tx, account, folder.Parent)
	}
	return 0
}

// InheritedGrantees returns the member lists of InheritedFrom. A grantee appears once, with the highest right.
func InheritedGrantees(tx authz.Reader, drive authz.AccountID) (inherited []Grantee, err error) {
	positions := map[Grantee]int{}
	for _, source := range InheritedFrom(tx, drive) {
		grantees, err := Grantees(tx, source)
		if err != nil {
			return nil, err
		}
		for _, g := range grantees {
			key := Grantee{Account: g.Account, Name: g.Name, Group: g.Group}
			if i, isListed := positions[key]; isListed {
				inherited[i].Right = max(inherited[i].Right, g.Right)
				continue
			}
			positions[key] = len(inherited)
			inherited = append(inherited, g)
		}
	}
	return inherited, nil
}

// AllGrantees returns the members of a shared folder, followed by those that it inherits.
func AllGrantees(tx authz.Reader, drive authz.AccountID) ([]Grantee, error) {
	// Every change of a member list rewrites the folder's record, and this reads those of all the folders concerned.
	InheritedFrom(tx, drive)
	return ReadUnchecked(tx, func(tx authz.Reader) ([]Grantee, error) {
		own, ownErr := Grantees(tx, drive)
		inherited, err := InheritedGrantees(tx, drive)
		return append(own, inherited...), errors.Join(ownErr, err)
	})
}

// NestedIn returns the shared folders whose parent is a drive, including those in its trash.
func NestedIn(tx authz.Reader, drive authz.AccountID) []authz.AccountID {
	return allIDsWithPrefix(tx, drivePrefix(nestedKeys, drive))
}

// HasNested reports whether NestedIn returns any folder.
func HasNested(tx authz.Reader, drive authz.AccountID) bool {
	return hasKeyWithPrefix(tx, drivePrefix(nestedKeys, drive))
}

// NestedBelow returns the nested folders at any depth below a folder or a trash, parents first.
func NestedBelow(tx authz.Reader, folder Resource) []authz.AccountID {
	below := NestedIn(tx, folder.Drive)
	if folder.ID != SharedTop(folder.Drive) {
		below = slices.DeleteFunc(below, func(child authz.AccountID) bool {
			return !isBelow(tx, Resource{Drive: child, ID: SharedTop(child)}, folder)
		})
	}
	for i := 0; i < len(below); i++ {
		below = append(below, NestedIn(tx, below[i])...)
	}
	return below
}

// SharedRoot returns the top folder of the shared folder that e points to, with the name and the place of e.
func (e Entry) SharedRoot() Entry {
	return Entry{
		ID: SharedTop(e.Shared), Drive: e.Shared, Parent: e.Parent, Name: e.Name, Folder: true,
		Created: e.Created, Changed: e.Changed,
	}
}

// IsOpenSubfolder reports whether e points to a nested folder that is not restricted, and so counts as part of the folder
// above it.
func IsOpenSubfolder(tx authz.Reader, e Entry) bool {
	if e.Shared == "" {
		return false
	}
	folder, _ := Nested(tx, e.Shared)
	return folder.Inherits() && folder.Entry == e.ID
}

// CreateNested creates an empty nested folder without members of its own, in a folder of its parent. The record's Drive and
// Entry must be unused IDs.
func CreateNested(tx authz.ReadWriter, folder SharedFolder, in authz.FileID, actor Actor) (Entry, error) {
	if err := putNewNested(tx, folder); err != nil {
		return Entry{}, err
	}
	return Add(tx, Entry{
		ID: folder.Entry, Drive: folder.Parent, Parent: in, Name: folder.Name, Folder: true, Shared: folder.Drive,
		Created: actor.At, Changed: actor.At,
	}, actor)
}

func putNewNested(tx authz.ReadWriter, folder SharedFolder) error {
	if _, err := LoadShared(tx, folder.Parent); err != nil {
		return err
	}
	if len(Enclosing(tx, folder.Parent)) > MaxNesting {
		return ErrNesting
	}
	PutShared(tx, folder)
	tx.Put(nestedKey(folder.Parent, folder.Drive), []byte{1})
	return nil
}

// Nest stores a shared folder with a new parent and the ID of its entry there. Both are empty if it is no longer nested. The
// caller places that entry, and must not create a cycle.
func Nest(tx authz.ReadWriter, folder SharedFolder, parent authz.AccountID, entry authz.FileID) {
	if folder.Parent != "" {
		tx.Delete(nestedKey(folder.Parent, folder.Drive))
	}
	if parent != "" {
		tx.Put(nestedKey(parent, folder.Drive), []byte{1})
	}
	folder.OldTeams = OldTeamsOf(tx, folder.Drive)
	folder.Parent = parent
	folder.Entry = entry
	PutShared(tx, folder)
}

// SetRestricted restricts a nested folder to its own members, or gives it those of its parent again.
func SetRestricted(tx authz.ReadWriter, drive authz.AccountID, restricted bool, actor Actor) error {
	folder, isNested := Nested(tx, drive)
	if !isNested || folder.Restricted == restricted {
		return nil
	}
	folder.OldTeams = OldTeamsOf(tx, drive)
	folder.Restricted = restricted
	PutShared(tx, folder)
	if !restricted {
		tx.Put(openedKey(drive), []byte{1})
	}
	if restricted && !actor.PromotesNobody {
		if err := endSharesInside(tx, drive); err != nil {
			return err
		}
	}

	e, err := Find(tx, folder.Parent, folder.Entry)
	if err != nil {
		return err
	}
	live, err := IsLive(tx, e.ID)
	if live {
		actor.changesAccess = true
		appendChange(tx, e, Changed, actor, &prevState{Parent: string(e.Parent), Name: e.Name})
	}
	return err
}

// dropNesting removes a shared folder that is being deleted from its parent, and releases any folders that it still contains.
func dropNesting(tx authz.ReadWriter, drive authz.AccountID) error {
	for _, child := range NestedIn(tx, drive) {
		folder, err := LoadShared(tx, child)
		if err != nil {
			return err
		}
		Nest(tx, folder, "", "")
	}
	folder, isNested := Nested(tx, drive)
	if !isNested {
		return nil
	}
	tx.Delete(nestedKey(folder.Parent, drive))
	if err := Remove(tx, folder.Entry, Actor{}); !errors.Is(err, ErrNotFound) {
		return err
	}
	return nil
}

// SharedPath returns the path of a shared folder from the outermost one, or its name if it is that.
func SharedPath(tx authz.Reader, folder SharedFolder) string {
	if folder.Parent == "" {
		return folder.Name
	}
	var names []string
	for _, id := range foldersAround(tx, folder.Entry) {
		if shared, err := LoadShared(tx, authz.AccountID(id)); err == nil {
			id = shared.Entry
			if shared.Parent == "" {
				names = append(names, shared.Name)
				break
			}
		}
		e, _ := FindAny(tx, id)
		names = append(names, e.Name)
	}
	slices.Reverse(names)
	return strings.Join(names, "/")
}

// PathInParent returns the path of a nested folder from the root of its parent, unless it is in that folder's trash.
func PathInParent(tx authz.Reader, folder SharedFolder) (path string, isLive bool, err error) {
	for id := folder.Entry; id != SharedTop(folder.Parent); {
		e, err := FindAny(tx, id)
		if errors.Is(err, ErrNotFound) { // a restore or a move is about to place it
			return folder.Name, true, nil
		}
		if err != nil || e.Parent == Trash {
			return "", false, err
		}
		id, path = e.Parent, strings.TrimSuffix(e.Name+"/"+path, "/")
	}
	return path, true, nil
}
