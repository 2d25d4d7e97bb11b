package source

import (
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"slices"
)

// Windows security descriptors are specified in MS-DTYP, sections 2.4.2 to 2.4.6.
const (
	descriptorHeaderSize = 20
	daclPresent          = 0x0004

	aceAllow         = 0x00
	aceDeny          = 0x01
	aceAllowCallback = 0x09 // depends on a condition
	aceDenyCallback  = 0x0a
	aceObjectInherit = 0x01 // a flag: the folder's files inherit the entry
	aceFolderInherit = 0x02 // a flag: its subfolders do
	aceInheritOnly   = 0x08 // a flag

	maskReadData     = 0x00000001
	maskWriteData    = 0x00000006 // write and append, or add files and subfolders
	maskTraverse     = 0x00000020
	maskDeleteChild  = 0x00000040
	maskDelete       = 0x00010000
	maskNeededToOpen = 0x00120088 // read the attributes and permissions, and synchronise

	maskGenericAll     = 0x10000000
	maskGenericExecute = 0x20000000
	maskGenericWrite   = 0x40000000
	maskGenericRead    = 0x80000000
)

var errDescriptor = errors.New("the security descriptor is invalid")

// A sid is a security identifier in its binary form.
type sid string

func parseSID(data []byte) (sid, error) {
	const maxSubauthorities = 15
	if len(data) < 8 || data[0] != 1 || data[1] > maxSubauthorities || len(data) < 8+4*int(data[1]) {
		return "", errDescriptor
	}
	return sid(data[:8+4*int(data[1])]), nil
}

func (s sid) String() string {
	text := fmt.Sprintf("S-1-%d", binary.BigEndian.Uint64([]byte(s))&(1<<48-1))
	for rest := []byte(s[8:]); len(rest) > 0; rest = rest[4:] {
		text += fmt.Sprintf("-%d", binary.LittleEndian.Uint32(rest))
	}
	return text
}

// Well-known SIDs are listed in MS-DTYP, section 2.4.2.4. Samba uses S-1-22 for Unix users and groups.
var (
	// Everyone, Authenticated Users, the built-in Users, and Domain Users.
	everyoneSIDs = regexp.MustCompile(`^S-1-(1-0|5-11|5-32-545|5-21-.*-513)$`)
	// The built-in administrators and operators, Administrator, the domain's groups of administrators, and root.
	administratorSIDs = regexp.MustCompile(`^S-1-(5-32-(544|54[89]|55[01])|5-21-.*-(500|512|51[89]|520)|22-[12]-0)$`)
	// These never stand for a user with an account: the placeholders for a creator, anonymous users and guests, the system,
	// services, apps and computers.
	serviceSIDs = regexp.MustCompile(`^S-1-(0-0|3-[0-3]|5-([679]|1[789]|20|32-546|8[0238]-.*|21-.*-(50[12]|51[456]))|15-.*)$`)
)

const ownerRightsSID = "S-1-3-4"

// parseDescriptor parses a self-relative security descriptor.
func parseDescriptor(data []byte, isFolder bool, name func(sid) (Principal, error)) (*ACL, error) {
	if len(data) < descriptorHeaderSize {
		return nil, errDescriptor
	}
	var owners [2]Principal // the user and the group
	for i := range owners {
		offset := binary.LittleEndian.Uint32(data[4+4*i:])
		if offset == 0 {
			continue
		}
		var err error
		owners[i], err = principalAt(data, offset, name)
		if err != nil {
			return nil, err
		}
	}

	acl := &ACL{Owner: owners[0]}
	offset := binary.LittleEndian.Uint32(data[16:])
	if binary.LittleEndian.Uint16(data[2:])&daclPresent == 0 {
		return nil, errors.New("the server sent no ACL")
	}
	if offset == 0 { // a null DACL allows everything
		acl.Rules = []Rule{{Principal: everyone, Permissions: all}}
		return acl, nil
	}
	if uint64(offset)+8 > uint64(len(data)) {
		return nil, errDescriptor
	}

	var inheritable []Rule
	var forFolders []int // the indexes of the rules that apply to the subfolders too, but not to the files
	entries := data[offset+8:]
	for range binary.LittleEndian.Uint16(data[offset+4:]) {
		if len(entries) < 8 {
			return nil, errDescriptor
		}
		size := int(binary.LittleEndian.Uint16(entries[2:]))
		if size < 8 || size > len(entries) {
			return nil, errDescriptor
		}
		rule, applies, err := parseEntry(entries[:size], acl.Owner, name)
		if err != nil {
			return nil, err
		}
		flags := entries[1]
		if applies && isFolder && flags&(aceObjectInherit|aceFolderInherit) == aceFolderInherit {
			forFolders = append(forFolders, len(acl.Rules))
		}
		if applies && flags&aceInheritOnly == 0 {
			acl.Rules = append(acl.Rules, rule)
		}
		if applies && isFolder && flags&aceObjectInherit != 0 {
			inheritable = append(inheritable, rule)
		}
		entries = entries[size:]
	}
	acl.limitIfPOSIX(owners[1])
	if acl.Limit == nil {
		acl.applyWindowsRules(inheritable)
	}
	for _, i := range forFolders { // "List folder contents" opens no file, so it must not make a viewer
		rule := &acl.Rules[i]
		opensFiles := func(r Rule) bool {
			return !r.Deny && r.Permissions&Read != 0 && (r.Everyone || r.Principal == rule.Principal)
		}
		if !rule.Deny && !slices.ContainsFunc(inheritable, opensFiles) {
			rule.Permissions &^= Read
		}
	}
	return acl, nil
}

// applyWindowsRules makes the rules say what users can really do. Windows does not check the right to traverse, so a user who can
// list a folder can also pass it. A folder's own right to be deleted says nothing about its files.
func (a *ACL) applyWindowsRules(inheritable []Rule) {
	a.IsWindows = true
	for i := range a.Rules {
		rule := &a.Rules[i]
		switch {
		case !rule.Deny && rule.Permissions&Read != 0:
			rule.Permissions |= Traverse
		case rule.Deny && rule.Permissions&Read == 0:
			rule.Permissions &^= Traverse
		}
		if len(inheritable) > 0 {
			rule.Permissions &^= Delete
		}
	}
	for _, rule := range inheritable {
		if rule.Permissions &= Delete; rule.Permissions != 0 {
			a.Rules = append(a.Rules, rule)
		}
	}
}

func principalAt(data []byte, offset uint32, name func(sid) (Principal, error)) (Principal, error) {
	if uint64(offset) > uint64(len(data)) {
		return Principal{}, errDescriptor
	}
	id, err := parseSID(data[offset:])
	if err != nil {
		return Principal{}, err
	}
	if id.String() == "S-1-1-0" { // its name depends on the server's language
		return everyone, nil
	}
	return name(id)
}

// parseEntry parses an access control entry, and reports whether it can apply to a user. One with a condition is assumed to apply
// only if it denies.
func parseEntry(entry []byte, owner Principal, name func(sid) (Principal, error)) (rule Rule, applies bool, err error) {
	kind, flags := entry[0], entry[1]
	isForSubfolders := flags&(aceInheritOnly|aceObjectInherit) == aceInheritOnly
	if isForSubfolders || kind == aceAllowCallback {
		return rule, false, nil
	}
	if kind != aceAllow && kind != aceDeny && kind != aceDenyCallback {
		return rule, false, fmt.Errorf("the ACL has an entry of the unsupported type %d", kind)
	}
	id, err := parseSID(entry[8:])
	if err != nil || serviceSIDs.MatchString(id.String()) {
		return rule, false, err
	}

	rule = Rule{Principal: owner, Deny: kind != aceAllow}
	rule.Permissions = permissionsOf(binary.LittleEndian.Uint32(entry[4:]), rule.Deny)
	if id.String() == ownerRightsSID {
		return rule, flags&aceInheritOnly == 0, nil // the files have other owners
	}
	rule.Principal, err = principalAt(entry, 8, name)
	return rule, true, err
}

// permissionsOf converts an access mask. An operation is allowed by all of its bits, but denied by any.
func permissionsOf(mask uint32, deny bool) (p Permissions) {
	if mask&maskGenericAll != 0 || deny && mask&maskNeededToOpen != 0 {
		return all
	}
	for _, operation := range []struct {
		permission    Permissions
		bits, generic uint32
	}{
		{Read, maskReadData, maskGenericRead},
		{Write, maskWriteData, maskGenericWrite},
		{Traverse, maskTraverse, maskGenericExecute},
		{Delete, maskDelete, 0},
		{DeleteChild, maskDeleteChild, 0},
	} {
		present := mask & operation.bits
		if present == operation.bits || deny && present != 0 || mask&operation.generic != 0 {
			p |= operation.permission
		}
	}
	return p
}

// limitIfPOSIX recognises POSIX permissions that Samba has translated: they always have entries for the owner, the owning group
// and Everyone. Windows would add these entries up, but the server's kernel lets one hide another.
func (a *ACL) limitIfPOSIX(owningGroup Principal) {
	merged := map[Principal]Permissions{}
	for _, rule := range a.Rules {
		if !rule.Deny {
			merged[rule.Principal] |= rule.Permissions
		}
	}
	for _, required := range []Principal{a.Owner, owningGroup, everyone} {
		if _, ok := merged[required]; !ok {
			return
		}
	}

	var users, groups []Rule
	for _, rule := range a.Rules {
		entry := Rule{Principal: rule.Principal, Permissions: merged[rule.Principal]}
		switch {
		case rule.Deny || rule.Principal == everyone:
		case rule.Group:
			groups = append(groups, entry)
		default:
			users = append(users, entry)
		}
	}
	a.Limit = orderAsPOSIX(users, groups, merged[everyone])
}
