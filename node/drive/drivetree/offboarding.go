package drivetree

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/replication"
)

// offboardingKeys is the key prefix of offboardings. It is followed by the account, a NUL and the shared folder.
var offboardingKeys = []byte("tz")

// An Offboarding records that the files and managed folders of a user who left go to a colleague. It holds only ids
// and outlives the account, so that a restore can repeat it.
type Offboarding struct {
	Account   authz.AccountID // the user who left
	To        authz.AccountID // the colleague
	Folder    authz.AccountID // the shared folder that receives the files; it is created only if there are any
	At        time.Time
	KeepLinks bool
	Done      bool
}

type offboardingRecord struct {
	To        string    `cbor:"1,keyasint"`
	At        time.Time `cbor:"2,keyasint"`
	KeepLinks bool      `cbor:"3,keyasint,omitempty"`
	Done      bool      `cbor:"4,keyasint,omitempty"`
	replication.Unknown
}

func offboardingKey(account, folder authz.AccountID) []byte {
	return append(drivePrefix(offboardingKeys, account), folder...)
}

// PutOffboarding writes an offboarding, and keeps the fields that a newer release added to its record.
func PutOffboarding(tx authz.ReadWriter, o Offboarding) error {
	key := offboardingKey(o.Account, o.Folder)
	var r offboardingRecord
	if data, ok := tx.Get(key); ok {
		if err := replication.Unmarshal(data, &r); err != nil {
			return fmt.Errorf("offboarding of %s: %w", o.Account, err)
		}
	}
	tx.Put(key, encode(offboardingRecord{
		To:        string(o.To),
		At:        o.At,
		KeepLinks: o.KeepLinks,
		Done:      o.Done,
		Unknown:   r.Unknown,
	}))
	return nil
}

// LoadOffboarding returns the offboarding that gave an account's files to a shared folder, or ErrNotFound.
func LoadOffboarding(tx authz.Reader, account, folder authz.AccountID) (Offboarding, error) {
	key := offboardingKey(account, folder)
	data, ok := tx.Get(key)
	if !ok {
		return Offboarding{}, fmt.Errorf("offboarding of %s: %w", account, ErrNotFound)
	}
	return DecodeOffboarding(key, data)
}

// DecodeOffboarding reads a record under OffboardingPrefix.
func DecodeOffboarding(key, value []byte) (Offboarding, error) {
	account, folder, _ := bytes.Cut(bytes.TrimPrefix(key, offboardingKeys), []byte{0})
	var r offboardingRecord
	if err := replication.Unmarshal(value, &r); err != nil {
		return Offboarding{}, fmt.Errorf("offboarding of %s: %w", account, err)
	}
	return Offboarding{
		Account: authz.AccountID(account), To: authz.AccountID(r.To), Folder: authz.AccountID(folder),
		At: r.At.UTC(), KeepLinks: r.KeepLinks, Done: r.Done,
	}, nil
}

// Offboardings returns the offboardings of an account, or of all accounts if account is "", oldest first. An account
// has several if it was enabled and offboarded again.
func Offboardings(tx authz.Reader, account authz.AccountID) ([]Offboarding, error) {
	prefix := offboardingKeys
	if account != "" {
		prefix = drivePrefix(offboardingKeys, account)
	}

	var offboardings []Offboarding
	for key, value := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		o, err := DecodeOffboarding(key, value)
		if err != nil {
			return nil, err
		}
		offboardings = append(offboardings, o)
	}
	slices.SortStableFunc(offboardings, func(a, b Offboarding) int { return a.At.Compare(b.At) })
	return offboardings, nil
}

// Successor returns the user who has received the files of an account that has left, through any number of offboardings. For any
// other account, it returns that one.
func Successor(tx authz.Reader, account authz.AccountID) authz.AccountID {
	for seen := map[authz.AccountID]bool{}; !seen[account]; {
		seen[account] = true
		if hasLeft, _ := authz.HasLeft(tx, account); !hasLeft {
			break
		}
		if offboardings, _ := Offboardings(tx, account); len(offboardings) > 0 { // a damaged record names no successor
			account = CurrentAccount(tx, offboardings[len(offboardings)-1].To)
		}
	}
	return account
}

// Predecessors returns the other accounts whose Successor is a user. It needs a read-only transaction.
func Predecessors(tx authz.Reader, user authz.AccountID) (accounts []authz.AccountID, _ error) {
	offboardings, err := Offboardings(tx, "")
	for _, o := range offboardings {
		if o.Account != user && !slices.Contains(accounts, o.Account) && Successor(tx, o.Account) == user {
			accounts = append(accounts, o.Account)
		}
	}
	return accounts, err
}

// StillHasAccess reports whether the owner of a link can open a drive, and has not left the organisation.
func StillHasAccess(tx authz.Reader, account, drive authz.AccountID) bool {
	if CurrentAccount(tx, drive) == account || drive == account { // during a merge, a link moves to the main account before its files do
		return true
	}
	// A user who has left is removed from their folders in later transactions.
	hasLeft, err := authz.HasLeft(tx, account)
	return err == nil && !hasLeft && RightOf(tx, account, drive) > 0
}

// KeptLinkAtOffboarding reports whether a drive has received the files of a link's owner, and the link was kept.
func KeptLinkAtOffboarding(tx authz.Reader, g *authz.Grant, drive authz.AccountID) (bool, error) {
	for _, drive := range append([]authz.AccountID{drive}, InheritedFrom(tx, drive)...) {
		if o, err := LoadOffboarding(tx, g.Account, drive); !errors.Is(err, ErrNotFound) {
			return err == nil && o.KeepLinks && !timeline.Load(tx).IsAfter(g.Created, o.At), err
		}
	}
	return false, nil
}

// RemoveLeaver is RemoveMember for a user who has left the organisation. If that was the last member, the folder is not
// scheduled for deletion, because nobody decided to give it up. It waits for an operator to name a manager.
func RemoveLeaver(tx authz.ReadWriter, drive, account authz.AccountID, actor Actor) error {
	_, err := MemberOf(tx, drive, account)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := RemoveMember(tx, drive, account, actor); err != nil {
		return err
	}

	// If this was the last member, RemoveMember has scheduled the folder's deletion. Cancel that.
	shared, err := LoadShared(tx, drive)
	if err != nil || shared.AbandonedAt.IsZero() {
		return err
	}
	shared.AbandonedAt = time.Time{}
	PutShared(tx, shared)
	return nil
}

// GroupsOf returns the names of the groups that an account is in.
func GroupsOf(tx authz.Reader, account authz.AccountID) ([]string, error) {
	var names []string
	for _, folded := range idsWithPrefix(tx, drivePrefix(accountGroupKeys, account)) {
		r := Group{Name: string(folded)}
		if data, ok := tx.Get(append(slices.Clone(groupKeys), folded...)); ok {
			if err := replication.Unmarshal(data, &r); err != nil {
				return nil, fmt.Errorf("group %q: %w", folded, err)
			}
		}
		names = append(names, r.Name)
	}
	return names, nil
}

// GroupRefsOf returns the references of the groups that an account is in.
func GroupRefsOf(tx authz.Reader, account authz.AccountID) (refs []string) {
	for _, ref := range idsWithPrefix(tx, drivePrefix(accountGroupKeys, account)) {
		refs = append(refs, string(ref))
	}
	return refs
}

// DropUnusedGroup deletes a group if it has no members and no shares, unless it is permanent or provisioned.
func DropUnusedGroup(tx authz.ReadWriter, name string) {
	if g, _ := LoadGroup(tx, name); g.Permanent || g.SCIM.ID != "" {
		return
	}
	if !hasKeyWithPrefix(tx, groupIndexPrefix(groupAccountKeys, foldedRef(tx, name))) && !GroupHasShares(tx, name) {
		DropGroup(tx, GroupRef(tx, name))
	}
}

// UnmovedSinceOffboarding reports whether an entry is in the folder that it was in when its owner was offboarded.
func UnmovedSinceOffboarding(tx authz.Reader, id authz.FileID) (bool, error) {
	loc, r, err := loadEntry(tx, id)
	return err == nil && r.HandedOverIn == loc.Parent, err
}
