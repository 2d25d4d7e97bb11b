package drivetree

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/replication"
)

// A shared folder is a separate drive (file tree) that no account owns, although an authz.AccountID identifies it. Each
// member has an entry for it in their own drive, which they can move and rename. A member who is removed loses that
// entry and all access to the contents.

// A Right is a member's access level in a shared folder. Each includes the lower ones. The values are stored, and must
// never be renumbered.
type Right uint8

// The rights.
const (
	Read   Right = 1
	Write  Right = 2
	Manage Right = 3 // also allows changing the members
)

// String returns the right's name in the API.
func (r Right) String() string {
	switch r {
	case Read:
		return "read"
	case Write:
		return "write"
	case Manage:
		return "manage"
	}
	return "nothing"
}

// ParseRight is the inverse of Right.String.
func ParseRight(s string) (Right, error) {
	for _, r := range []Right{Read, Write, Manage} {
		if s == r.String() {
			return r, nil
		}
	}
	return 0, errkind.Invalidf("invalid permission %q: expected read, write or manage", s)
}

// A SharedFolder holds the metadata of a shared folder.
type SharedFolder struct {
	Drive       authz.AccountID
	Name        string // at creation; each member can rename their own entry
	Created     time.Time
	Quota       int64     // bytes; 0: the default account quota; negative: unlimited
	AbandonedAt time.Time // when the last member left; zero while it has members

	// The fields of a nested folder; see nested.go.
	Parent     authz.AccountID
	Entry      authz.FileID // in Parent
	Restricted bool
	OwnQuota   bool // it was not nested at first, and has kept its quota and its usage

	// OldTeams is the result of OldTeamsOf from before the folder first changed its parent or its restriction.
	OldTeams Teams
}

// A Member is an account's membership in a shared folder.
type Member struct {
	Account    authz.AccountID
	Address    authz.Address // the address under which the account was added
	Permission Right         // the effective right, including those of groups
	Own        Right         // the right given directly
	Since      time.Time
	Entry      authz.FileID // the folder's entry in the member's own drive, if they need one; see mounts.go
	Seen       bool         // the member has marked the folder as seen
}

type sharedRecord struct {
	Name    string    `cbor:"1,keyasint"`
	Created time.Time `cbor:"2,keyasint"`
	Quota   int64     `cbor:"3,keyasint,omitempty"`
	Left    time.Time `cbor:"4,keyasint,omitzero"` // when the last member left

	Parent     string `cbor:"5,keyasint,omitempty"`
	Entry      string `cbor:"6,keyasint,omitempty"`
	Restricted bool   `cbor:"7,keyasint,omitempty"`
	OwnQuota   bool   `cbor:"8,keyasint,omitempty"`
	OldTeams   Teams  `cbor:"9,keyasint,omitempty"`
	replication.Unknown
}

type memberRecord struct {
	Address    string    `cbor:"1,keyasint"`
	Permission Right     `cbor:"2,keyasint"` // the effective right
	Since      time.Time `cbor:"3,keyasint"`
	Entry      string    `cbor:"4,keyasint"`
	Own        *Right    `cbor:"5,keyasint,omitempty"` // the direct right; nil if it equals the effective one
	Seen       bool      `cbor:"6,keyasint,omitempty"`
	replication.Unknown
}

func sharedKey(drive authz.AccountID) []byte {
	return append(append([]byte(nil), sharedKeys...), drive...)
}

func memberKey(drive, account authz.AccountID) []byte {
	return append(drivePrefix(memberKeys, drive), account...)
}

func sharedWithKey(account, drive authz.AccountID) []byte {
	return append(drivePrefix(sharedWithKeys, account), drive...)
}

// PutShared creates or updates a shared folder's record.
func PutShared(tx authz.Writer, s SharedFolder) {
	tx.Put(sharedKey(s.Drive), encode(sharedRecord{
		Name: s.Name, Created: s.Created, Quota: s.Quota, Left: s.AbandonedAt,
		Parent: string(s.Parent), Entry: string(s.Entry), Restricted: s.Restricted, OwnQuota: s.OwnQuota, OldTeams: s.OldTeams,
	}))
}

// LoadShared returns a shared folder, or ErrNotFound.
func LoadShared(tx authz.Reader, drive authz.AccountID) (SharedFolder, error) {
	data, ok := tx.Get(sharedKey(drive))
	if !ok {
		return SharedFolder{}, fmt.Errorf("shared folder %s: %w", drive, ErrNotFound)
	}
	return decodeShared(drive, data)
}

func isShared(tx authz.Reader, drive authz.AccountID) bool {
	_, ok := tx.Get(sharedKey(drive))
	return ok
}

func decodeShared(drive authz.AccountID, data []byte) (SharedFolder, error) {
	var r sharedRecord
	if err := replication.Unmarshal(data, &r); err != nil {
		return SharedFolder{}, fmt.Errorf("shared folder %s: %w", drive, err)
	}
	return SharedFolder{
		Drive: drive, Name: r.Name, Created: r.Created.UTC(), Quota: r.Quota, AbandonedAt: utc(r.Left),
		Parent: authz.AccountID(r.Parent), Entry: authz.FileID(r.Entry), Restricted: r.Restricted, OwnQuota: r.OwnQuota, OldTeams: r.OldTeams,
	}, nil
}

// DropGroupMembers removes up to limit members who have only a group's right from a shared folder that is being deleted. It
// reports whether more may remain.
func DropGroupMembers(tx authz.ReadWriter, drive authz.AccountID, limit int) (more bool, err error) {
	var members []Member
	for member, err := range Members(tx, drive) {
		if err != nil {
			return false, err
		}
		if member.Own == 0 {
			members = append(members, member)
		}
		if len(members) == limit {
			break
		}
	}
	for _, member := range members {
		tx.Delete(memberKey(drive, member.Account))
		tx.Delete(sharedWithKey(member.Account, drive))
		err = errors.Join(err, Remove(tx, member.Entry, Actor{}))
	}
	return len(members) == limit, err
}

// DropShared deletes a shared folder that has no contents. If its groups are large, call DropGroupMembers first.
func DropShared(tx authz.ReadWriter, drive authz.AccountID) error {
	grantees, err := Grantees(tx, drive)
	for _, grantee := range grantees {
		removeErr := LowerRight(tx, drive, grantee, 0, Actor{}) // a right of 0 removes the grantee
		err = errors.Join(err, removeErr)
	}
	_, membersErr := DropGroupMembers(tx, drive, math.MaxInt)
	err = errors.Join(err, membersErr, dropNesting(tx, drive))
	tx.Delete(sharedKey(drive))
	tx.Delete(outsideLinkKey(drive))
	tx.Delete(openedKey(drive))
	putLastTeam(tx, drive, grantees)
	return err
}

// notifyFolderWatchers rewrites a shared folder's record unchanged. Every membership change calls it, so that watchers need only one
// key.
func notifyFolderWatchers(tx authz.ReadWriter, drive authz.AccountID) {
	if data, ok := tx.Get(sharedKey(drive)); ok {
		tx.Put(sharedKey(drive), data)
	}
}

// SharedFolders yields all shared folders.
func SharedFolders(tx authz.Reader) iter.Seq2[SharedFolder, error] {
	return func(yield func(SharedFolder, error) bool) {
		for k, data := range tx.Scan(sharedKeys, replication.PrefixEnd(sharedKeys)) {
			if !yield(decodeShared(authz.AccountID(k[len(sharedKeys):]), data)) {
				return
			}
		}
	}
}

// MemberOf returns an account's membership in a shared folder, or ErrNotFound.
func MemberOf(tx authz.Reader, drive, account authz.AccountID) (Member, error) {
	data, ok := tx.Get(memberKey(drive, account))
	if !ok {
		return Member{}, fmt.Errorf("member of %s: %w", drive, ErrNotFound)
	}
	return decodeMember(account, data)
}

func decodeMember(account authz.AccountID, data []byte) (Member, error) {
	var r memberRecord
	if err := replication.Unmarshal(data, &r); err != nil {
		return Member{}, fmt.Errorf("member %s: %w", account, err)
	}
	directRight := r.Permission
	if r.Own != nil {
		directRight = *r.Own
	}
	return Member{
		Account:    account,
		Address:    authz.Address(r.Address),
		Permission: r.Permission,
		Own:        directRight,
		Seen:       r.Seen,
		Since:      r.Since.UTC(),
		Entry:      authz.FileID(r.Entry),
	}, nil
}

// Members yields the members of a shared folder.
func Members(tx authz.Reader, drive authz.AccountID) iter.Seq2[Member, error] {
	return func(yield func(Member, error) bool) {
		prefix := drivePrefix(memberKeys, drive)
		for k, data := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
			if !yield(decodeMember(authz.AccountID(k[len(prefix):]), data)) {
				return
			}
		}
	}
}

// selectMembers is like Members for those whose rights keep accepts. It skips the others quickly, because a group can
// give a folder tens of thousands.
func selectMembers(tx authz.Reader, drive authz.AccountID, keep func(effective, own Right) bool) iter.Seq2[Member, error] {
	return func(yield func(Member, error) bool) {
		var rights struct {
			Permission Right `cbor:"2,keyasint"`
			Own        Right `cbor:"5,keyasint"`
		}
		const unset = Manage + 1
		prefix := drivePrefix(memberKeys, drive)
		for k, data := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
			rights.Own = unset
			err := replication.Peek(data, &rights)
			if rights.Own == unset {
				rights.Own = rights.Permission
			}
			if err == nil && !keep(rights.Permission, rights.Own) {
				continue
			}
			if !yield(decodeMember(authz.AccountID(k[len(prefix):]), data)) {
				return
			}
		}
	}
}

// SharedWith returns the shared folders in which an account has a member record. VisibleFolders adds those that it
// inherits.
func SharedWith(tx authz.Reader, account authz.AccountID) (drives []authz.AccountID) {
	prefix := drivePrefix(sharedWithKeys, account)
	for k := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		drives = append(drives, authz.AccountID(k[len(prefix):]))
	}
	return drives
}

// AddMember gives an account member.May as its direct right in a shared folder; its groups may give it more. A new
// member gets an entry with the id member.Entry in their root folder. The right replaces a pending invitation to
// member.Address, if the account has that address.
func AddMember(tx authz.ReadWriter, drive authz.AccountID, member Member, actor Actor) error {
	if IsInvited(tx, drive, member.Address) {
		box, err := authz.FindMailbox(tx, member.Address)
		if err != nil && !errors.Is(err, authz.ErrNotFound) {
			return err
		}
		if box.Account == member.Account {
			Invite(tx, drive, Invitation{Address: member.Address}) // without a right, this deletes the invitation
		}
	}
	member.Own = member.Permission
	return addOrUpdateMember(tx, drive, member, actor)
}

// addOrUpdateMember computes a member's effective right from member.Own and their groups, and stores the
// member. For a new member, it also mounts the folder in their drive.
func addOrUpdateMember(tx authz.ReadWriter, drive authz.AccountID, member Member, actor Actor) error {
	folder, err := LoadShared(tx, drive)
	if err != nil {
		return err
	}
	groupRight, err := rightViaGroups(tx, drive, member.Account)
	if err != nil {
		return err
	}
	member.Permission = max(groupRight, member.Own)

	existing, err := MemberOf(tx, drive, member.Account)
	switch {
	case err == nil:
		member.Entry = existing.Entry
		member.Since = existing.Since
		member.Seen = existing.Seen
		if (existing.Permission == Read) != (member.Permission == Read) {
			announceRight(tx, folder, member, actor)
		}
	case errors.Is(err, ErrNotFound):
		if err := mount(tx, folder, &member, actor); err != nil {
			return err
		}
		tx.Put(sharedWithKey(member.Account, drive), []byte{1})
	default:
		return err
	}

	putMember(tx, drive, member)
	if !folder.AbandonedAt.IsZero() {
		folder.AbandonedAt = time.Time{}
		PutShared(tx, folder)
	}
	return nil
}

func putMember(tx authz.ReadWriter, drive authz.AccountID, member Member) {
	r := memberRecord{Address: string(member.Address), Permission: member.Permission, Since: member.Since, Entry: string(member.Entry), Seen: member.Seen}
	if member.Own != member.Permission {
		r.Own = &member.Own
	}
	tx.Put(memberKey(drive, member.Account), encode(r))
	notifyFolderWatchers(tx, drive)
}

// MarkSeen records that a member has seen a new shared folder.
func MarkSeen(tx authz.ReadWriter, drive, account authz.AccountID) error {
	member, err := MemberOf(tx, drive, account)
	if errors.Is(err, ErrNotFound) && InheritedRight(tx, account, drive) > 0 { // it is never new
		return nil
	}
	if err == nil && !member.Seen {
		member.Seen = true
		putMember(tx, drive, member)
	}
	return err
}

// JoinPosition returns the position from which an account may see a shared folder's changes. It is zero for the account's own
// drive.
func JoinPosition(tx *replication.Tx, drive, account authz.AccountID) Position {
	var earliest uint64
	for _, source := range append(InheritedFrom(tx, drive), drive) {
		key := sharedWithKey(account, source)
		if _, isMember := tx.Get(key); isMember {
			index := tx.ChangeIndex(key)
			earliest = min(index, cmp.Or(earliest, index))
		}
	}
	if earliest > 0 {
		return PositionAfter(earliest - 1)
	}
	return Position{}
}

// RemoveMember removes an account from a shared folder. If that was the last manager, it tries to promote another
// member. If it was the last member, it sets the folder's AbandonedAt, unless that is nested.
func RemoveMember(tx authz.ReadWriter, drive, account authz.AccountID, actor Actor) error {
	member, err := MemberOf(tx, drive, account)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}

	tx.Delete(memberKey(drive, account))
	tx.Delete(sharedWithKey(account, drive))
	notifyFolderWatchers(tx, drive)
	if err := Remove(tx, member.Entry, actor); err != nil {
		return err
	}

	needsManager := member.Permission == Manage && !actor.PromotesNobody
	if folder, isNested := Nested(tx, drive); isNested {
		if member.Entry == "" && InheritedRight(tx, account, drive) == 0 {
			announce(tx, folder, account, Gone, actor)
		} else if member.Entry == "" && member.Permission > Read && InheritedRight(tx, account, drive) == Read {
			announceRight(tx, folder, member, actor)
		}
		if needsManager && folder.Restricted {
			return promoteManager(tx, drive)
		}
		return nil
	}

	othersRemain, err := hasMembers(tx, drive)
	if err != nil {
		return err
	}
	if othersRemain {
		if needsManager {
			return promoteManager(tx, drive)
		}
		return nil
	}

	folder, err := LoadShared(tx, drive)
	if err != nil {
		return err
	}
	folder.AbandonedAt = actor.At
	PutShared(tx, folder)
	putLastTeam(tx, drive, []Grantee{{Account: account}})
	return nil
}

func hasMembers(tx authz.Reader, drive authz.AccountID) (bool, error) {
	for _, err := range Members(tx, drive) {
		return true, err
	}
	return false, nil
}

// maxManagerScan limits the members that promoteManager reads, because an update can scan at most 1,000 keys.
const maxManagerScan = 800

// promoteManager makes the earliest member with a direct write right the manager of a folder that has none. Readers and
// members through groups are never promoted; an operator must then name a manager.
func promoteManager(tx authz.ReadWriter, drive authz.AccountID) error {
	var candidate Member
	read := 0
	for member, err := range Members(tx, drive) {
		read++
		if err != nil {
			return err
		}
		if member.Permission == Manage || read > maxManagerScan {
			return nil // the folder has a manager, or may have one
		}
		if member.Own == Write && (candidate.Account == "" || member.Since.Before(candidate.Since)) {
			candidate = member
		}
	}

	if candidate.Account != "" {
		candidate.Permission = Manage
		candidate.Own = Manage
		putMember(tx, drive, candidate)
	}
	return nil
}

// A folder can be shared with an address that has no account yet. Package membership expires such invitations.

// Invitation offers a right in a shared folder to an address.
type Invitation struct {
	Address authz.Address
	Right   Right
	Since   time.Time
}

func invitationByAddressKey(address authz.Address, drive authz.AccountID) []byte {
	return append(drivePrefix(invitationByAddressKeys, authz.AccountID(address)), drive...)
}

func invitationByFolderKey(drive authz.AccountID, address authz.Address) []byte {
	return append(drivePrefix(invitationByFolderKeys, drive), address...)
}

// Invite stores an invitation, or deletes it if its Right is 0.
func Invite(tx authz.ReadWriter, drive authz.AccountID, invitation Invitation) {
	notifyFolderWatchers(tx, drive)
	if invitation.Right == 0 {
		tx.Delete(invitationByAddressKey(invitation.Address, drive))
		tx.Delete(invitationByFolderKey(drive, invitation.Address))
		return
	}
	tx.Put(invitationByAddressKey(invitation.Address, drive), []byte{byte(invitation.Right)})
	tx.Put(invitationByFolderKey(drive, invitation.Address), encode(memberRecord{Permission: invitation.Right, Since: invitation.Since}))
}

// IsInvited reports whether an address has a pending invitation to a shared folder.
func IsInvited(tx authz.Reader, drive authz.AccountID, address authz.Address) bool {
	_, ok := tx.Get(invitationByFolderKey(drive, address))
	return ok
}

// FolderInvitations returns a shared folder's pending invitations.
func FolderInvitations(tx authz.Reader, drive authz.AccountID) (invitations []Invitation, err error) {
	prefix := drivePrefix(invitationByFolderKeys, drive)
	for k, data := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		member, err := decodeMember("", data)
		if err != nil {
			return nil, err
		}
		invitations = append(invitations, Invitation{
			Address: authz.Address(k[len(prefix):]),
			Right:   member.Permission,
			Since:   member.Since,
		})
	}
	return invitations, nil
}

// AddressInvitations returns the shared folders that an address is invited to, with the offered rights.
func AddressInvitations(tx authz.Reader, address authz.Address) map[authz.AccountID]Right {
	rights := map[authz.AccountID]Right{}
	prefix := drivePrefix(invitationByAddressKeys, authz.AccountID(address))
	for k, value := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		if len(value) == 1 {
			rights[authz.AccountID(k[len(prefix):])] = Right(value[0])
		}
	}
	return rights
}

// RightOf returns an account's right in a drive. Zero means that it must not even learn that the drive exists.
func RightOf(tx authz.Reader, account, drive authz.AccountID) Right {
	if account == drive {
		return Manage
	}
	member, _ := MemberOf(tx, drive, account)
	if member.Permission == Manage {
		return Manage
	}
	return max(member.Permission, InheritedRight(tx, account, drive))
}
