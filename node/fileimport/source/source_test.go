package source

import (
	"encoding/binary"
	"io/fs"
	"slices"
	"strconv"
	"testing"
)

func numbered(id uint32, isGroup bool) Principal {
	return Principal{Name: strconv.Itoa(int(id)), Group: isGroup}
}

// allowedTo evaluates an ACL for a user who is the given principals.
func allowedTo(acl *ACL, principals ...string) Permissions {
	return acl.Allowed(func(r Rule) bool { return r.Everyone || slices.Contains(principals, r.String()) })
}

func posixAttribute(entries ...[3]uint32) []byte {
	data := words(posixACLVersion)
	for _, e := range entries {
		data = append(data, words(e[0]|e[1]<<16, e[2])...)
	}
	return data
}

func TestPOSIXEntriesHideEachOther(t *testing.T) {
	t.Parallel()
	attribute := posixAttribute([3]uint32{tagOwner, 6}, [3]uint32{tagUser, 0, 2}, [3]uint32{tagOwningGroup, 0},
		[3]uint32{tagGroup, 6, 11}, [3]uint32{tagMask, 4}, [3]uint32{tagOthers, 4})
	acl, err := parsePOSIX(0o644, 1, 10, attribute, numbered)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		principals []string
		want       Permissions
	}{
		{[]string{"user:1", "group:10"}, Read | Write | Delete},
		{[]string{"user:2", "group:11"}, 0},
		{[]string{"group:10"}, 0},
		{[]string{"group:10", "group:11"}, Read}, // the mask removes writing
		{nil, Read},
	} {
		if got := allowedTo(acl, c.principals...); got != c.want {
			t.Errorf("%v: got %05b, want %05b", c.principals, got, c.want)
		}
	}

	sticky, _ := parsePOSIX(fs.ModeDir|fs.ModeSticky|0o777, 1, 10, nil, numbered)
	if allowedTo(sticky)&DeleteChild != 0 {
		t.Error("anyone can replace the files of a sticky folder")
	}
}

func testSID(rid uint32) []byte { return append([]byte{1, 1, 0, 0, 0, 0, 0, 22}, words(rid)...) }

func bySID(id sid) (Principal, error) { return Principal{Name: id.String()}, nil }

func entry(kind, flags byte, mask, rid uint32) []byte {
	return slices.Concat([]byte{kind, flags, 20, 0}, words(mask), testSID(rid))
}

func descriptor(entries ...[]byte) []byte {
	data := slices.Concat([]byte{1, 0, daclPresent, 0x80}, words(20, 0, 0, 32), testSID(1), words(2))
	return slices.Concat(binary.LittleEndian.AppendUint32(data, uint32(len(entries))), slices.Concat(entries...))
}

func TestWindowsEntries(t *testing.T) {
	t.Parallel()
	const modify = 0x1301bf
	allow := entry(aceAllow, 0, modify, 2)
	for name, c := range map[string]struct {
		data []byte
		want Permissions
	}{
		"modify":            {descriptor(allow), Read | Write | Traverse | Delete},
		"empty":             {descriptor(), 0},
		"append only":       {descriptor(entry(aceAllow, 0, 4, 2)), 0},
		"append denied":     {descriptor(entry(aceDeny, 0, 4, 2), allow), Read | Traverse | Delete},
		"deny after allow":  {descriptor(allow, entry(aceDeny, 0, modify, 2)), Read | Write | Traverse | Delete},
		"inherit only":      {descriptor(entry(aceAllow, aceInheritOnly, modify, 2)), 0},
		"conditional allow": {descriptor(entry(aceAllowCallback, 0, modify, 2)), 0},
		"conditional deny":  {descriptor(entry(aceDenyCallback, 0, maskGenericAll, 2), allow), 0},
	} {
		acl, err := parseDescriptor(c.data, false, bySID)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := allowedTo(acl, "user:S-1-22-2"); got != c.want || acl.Owner.Name != "S-1-22-1" {
			t.Errorf("%s: got %05b and the owner %v, want %05b", name, got, acl.Owner, c.want)
		}
	}

	whole := descriptor(allow, entry(aceDeny, 0, modify, 3))
	for size := range len(whole) {
		if _, err := parseDescriptor(whole[:size], false, bySID); err == nil {
			t.Errorf("accepted the first %d bytes", size)
		}
	}
}

func TestWindowsFoldersAllowWhatUsersCanDo(t *testing.T) {
	t.Parallel()
	const modify, modifyButDelete, read, inherited, forSubfolders = 0x1301bf, 0x1201bf, 0x120089, 0x03, 0x02
	const editor = Read | Write | Traverse | Delete
	forFiles := entry(aceAllow, inherited|aceInheritOnly, modify, 2)
	everything := entry(aceAllow, inherited, modify, 2)
	for name, c := range map[string]struct {
		data []byte
		want Permissions
	}{
		"the folder lacks delete":  {descriptor(entry(aceAllow, 0, modifyButDelete, 2), forFiles), editor},
		"the folder denies delete": {descriptor(entry(aceDeny, 0, maskDelete|maskDeleteChild, 2), everything), editor},
		"the files deny delete":    {descriptor(entry(aceDeny, inherited|aceInheritOnly, maskDelete, 2), everything), editor &^ Delete},
		"the files are read-only":  {descriptor(entry(aceAllow, 0, modify, 2), entry(aceAllow, inherited, read, 2)), editor &^ Delete},
		"plain read":               {descriptor(entry(aceAllow, inherited, read, 2)), Read | Traverse},
		"programs must not run":    {descriptor(entry(aceDeny, inherited, maskTraverse, 2), everything), editor},
		"list folder contents":     {descriptor(entry(aceAllow, forSubfolders, read|maskTraverse, 2)), Traverse},
		"separate for the files":   {descriptor(entry(aceAllow, forSubfolders, modify, 2), forFiles), editor},
		"only the files":           {descriptor(forFiles), Delete},
	} {
		acl, err := parseDescriptor(c.data, true, bySID)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := allowedTo(acl, "user:S-1-22-2"); got != c.want {
			t.Errorf("%s: got %05b, want %05b", name, got, c.want)
		}
	}
}

func TestSIDOfABrokenTrustHasNoName(t *testing.T) {
	t.Parallel()
	if name, _, err := parseLookup(words(0, 0, 0, 0, statusTrustedDomainFails)); name != "" || err != nil {
		t.Errorf("got %q, %v", name, err)
	}
	const statusNoLogonServers = 0xc000005e
	if _, _, err := parseLookup(words(0, 0, 0, 0, statusNoLogonServers)); err == nil {
		t.Error("a temporary failure decides the permissions")
	}
}

func FuzzDescriptor(f *testing.F) {
	f.Add(descriptor(entry(aceDeny, 0, 4, 2), entry(aceAllow, 0, maskGenericAll, 2)))
	f.Fuzz(func(t *testing.T, data []byte) { _, _ = parseDescriptor(data, true, bySID) })
}

func FuzzPOSIX(f *testing.F) {
	f.Add(uint32(0o640), posixAttribute([3]uint32{tagUser, 7, 2}, [3]uint32{tagOwningGroup, 4}))
	f.Fuzz(func(t *testing.T, mode uint32, attribute []byte) {
		acl, err := parsePOSIX(fs.FileMode(mode), 1, 10, attribute, numbered)
		if err == nil && mode&0o044 == 0 && allowedTo(acl, "user:2", "group:10")&Read != 0 {
			t.Error("the mask was ignored")
		}
	})
}

func FuzzLookup(f *testing.F) {
	f.Add(words(1, 1, 1, 32, 1, 2, 1, 0, 1, 0, 1, 'D', 1, 1, 1, sidTypeUser, 2, 1, 0, 1, 0, 1, 'a', 1, 0))
	f.Fuzz(func(t *testing.T, data []byte) { _, _, _ = parseLookup(data) })
}
