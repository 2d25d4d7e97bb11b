package drivetree

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/replication"
)

// A MemberChange is a difference in the members of one shared folder, file or group.
type MemberChange struct {
	Folder authz.AccountID // the shared folder; empty if the members of Group changed
	IsFile bool            // Folder is the id of a file

	Account authz.AccountID // the member, if it is an account
	Address authz.Address   // the member, if it is a pending invitation
	Group   string          // the member, if it is a group; without Folder, the group that Account joined or left

	// Before and After are the member's rights; 0 is none. An account in a group has Read.
	Before, After Right
	// Effective is set if the account's groups give it more than After.
	Effective Right
}

// TrackMembers runs change and returns its effect on the members of shared folders and groups. It observes the records
// that are written, so it also reports indirect effects, such as a promotion by RemoveMember.
func TrackMembers(tx *replication.Tx, change func(tx authz.ReadWriter) error) ([]MemberChange, error) {
	t := &tracker{Tx: tx, before: map[string][]byte{}}
	if err := change(t); err != nil {
		return nil, err
	}

	var changes []MemberChange
	for _, key := range slices.Sorted(maps.Keys(t.before)) {
		if file, ok := strings.CutPrefix(key, string(fileShareKeys)); ok {
			fileChanges, err := t.fileDifferences(authz.FileID(file))
			if err != nil {
				return nil, err
			}
			changes = append(changes, fileChanges...)
			continue
		}
		c, err := t.difference([]byte(key))
		if err != nil {
			return nil, err
		}
		if c.Before != c.After {
			changes = append(changes, c)
		}
	}
	return changes, nil
}

// A tracker is a transaction that remembers the previous value of each membership record that it writes.
type tracker struct {
	*replication.Tx
	before map[string][]byte // nil: the record did not exist
}

func (t *tracker) Put(key, value []byte) {
	t.remember(key)
	t.Tx.Put(key, value)
}

func (t *tracker) Delete(key []byte) {
	t.remember(key)
	t.Tx.Delete(key)
}

func (t *tracker) remember(key []byte) {
	if _, seen := t.before[string(key)]; seen {
		return
	}
	for _, prefix := range [][]byte{memberKeys, invitationByFolderKeys, folderGroupKeys, groupAccountKeys, groupKeys, fileShareKeys} {
		if bytes.HasPrefix(key, prefix) {
			t.before[string(key)], _ = t.Get(key)
		}
	}
}

// difference compares the previous and the current value of a remembered key. Such a key consists of a two-byte prefix,
// the scope (a shared folder or a group), a NUL and the member.
func (t *tracker) difference(key []byte) (MemberChange, error) {
	prefix := key[:len(memberKeys)]
	scope, member, _ := bytes.Cut(key[len(prefix):], []byte{0})
	before := t.before[string(key)]
	after, _ := t.Get(key)
	switch {
	case bytes.Equal(prefix, groupKeys): // remembered only for the name of a deleted group
		return MemberChange{}, nil
	case bytes.Equal(prefix, groupAccountKeys):
		c := MemberChange{Account: authz.AccountID(member), Group: t.groupName(string(scope))}
		if before != nil {
			c.Before = Read
		}
		if after != nil {
			c.After = Read
		}
		return c, nil
	}

	// All other records are stored like a member, in which May is the effective right and Own the direct one.
	old, oldErr := memberOrNone(before)
	current, currentErr := memberOrNone(after)
	c := MemberChange{Folder: authz.AccountID(scope), Before: old.Permission, After: current.Permission}
	switch {
	case bytes.Equal(prefix, invitationByFolderKeys):
		c.Address = authz.Address(member)
	case bytes.Equal(prefix, folderGroupKeys):
		c.Group = t.groupName(string(member))
	default: // memberKeys
		c.Account = authz.AccountID(member)
		// Report the direct right rather than the effective one, if it has changed.
		if old.Own != current.Own {
			c.Before = old.Own
			c.After = current.Own
		}
		if current.Permission > c.After {
			c.Effective = current.Permission
		}
	}
	return c, errors.Join(oldErr, currentErr)
}

// fileDifferences compares the previous and the current grantees of a file.
func (t *tracker) fileDifferences(file authz.FileID) (changes []MemberChange, err error) {
	before, beforeErr := decodeFileShare(file, t.before[string(fileShareKey(file))])
	after, afterErr := loadFileShare(t, file)
	for _, record := range slices.Concat(before.Grantees, after.Grantees) {
		g := record.grantee()
		c := MemberChange{Folder: authz.AccountID(file), IsFile: true, Account: g.Account, Before: before.rightOf(g), After: after.rightOf(g)}
		if g.Group {
			c.Group = t.groupName(g.Name)
		} else if g.Account == "" {
			c.Address = authz.Address(g.Name)
		}
		if c.Before != c.After && !slices.Contains(changes, c) {
			changes = append(changes, c)
		}
	}
	return changes, errors.Join(beforeErr, afterErr)
}

func memberOrNone(data []byte) (Member, error) {
	if data == nil {
		return Member{}, nil
	}
	return decodeMember("", data)
}

// groupName returns a group's name as it was typed, even if this transaction deleted the group.
func (t *tracker) groupName(ref string) string {
	key := groupKey(ref)
	data, ok := t.Get(key)
	if !ok {
		data = t.before[string(key)]
	}
	var g Group
	if replication.Unmarshal(data, &g) != nil {
		return ref
	}
	return g.Name
}
