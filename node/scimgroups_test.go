package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/valise-mail/valise/node/api"
)

func (c scimClient) renameGroup(path, name string) {
	c.t.Helper()
	c.patch(204, path, fmt.Sprintf(`{"op":"replace","path":"displayName","value":%q}`, name))
}

func TestRenamedGroupKeepsItsAccess(t *testing.T) {
	t.Parallel()
	n, ctx := newTestNode(t), t.Context()
	c := newSCIMClient(t, n)
	owner, ann, bob := newEmployee(t, n, "owner"), c.addUser("ann"), c.addUser("bob")
	group := c.addGroup("Sales", ann)
	folder := owner.shareWithGroup("Offers", "sales")
	file := owner.save("", "a.txt", "text").ID
	shareFile := func(group, right string) {
		must[api.FolderMembers](t)(n.folders.ChangeFileMembers(ctx, owner.caller(), file, []api.FolderMember{{Address: group, May: right}}))
	}
	access := func(e employee) string { return fmt.Sprint(e.canOpen(folder), e.canOpen(file)) }
	shareFile("Sales", "read")
	must[api.Settings](t)(n.admin().ChangeSettings(ctx, api.SettingsChange{PublicLinks: new("group:Sales")}))

	c.renameGroup(group, "field")
	c.renameGroup(group, "Field")
	c.addGroup("Sales", bob)
	wantGroups(t, n, "Field[ann] Sales[bob]")
	wantEqual(t, "access of the renamed group", access(ann), "true true")
	wantEqual(t, "access of the group with the old name", access(bob), "false false")
	wantEqual(t, "folder member", must[api.FolderMembers](t)(n.folders.FolderMembers(ctx, owner.caller(), folder)).Members[0].Address, "Field")
	wantEqual(t, "file member", must[api.FolderMembers](t)(n.folders.FileMembers(ctx, owner.caller(), file)).Members[0].Address, "Field")
	wantEqual(t, "public links", must[api.Settings](t)(n.admin().Settings(ctx)).PublicLinks, "group:Field")

	trySetMember(t, owner.Client, folder, "Field", "none")
	shareFile("Field", "none")
	wantEqual(t, "access after unsharing", access(ann), "false false")

	must[api.GroupStatus](t)(n.admin().ChangeGroup(ctx, api.GroupRequest{Name: "Board", Add: []string{owner.address}}))
	c.renameGroup(group, "Board")
	c.patch(409, group, `{"op":"replace","path":"displayName","value":"Sales"},{"op":"remove","path":"members"}`)
	wantGroups(t, n, "Board[owner] Board (2)[] Sales[bob]")
}

func TestRestoreRepeatsGroupRenames(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	c := newSCIMClient(t, f.n)
	owner, ann, bob := newEmployee(t, f.n, "owner"), c.addUser("ann"), c.addUser("bob")
	change := func(r api.GroupRequest) { must[api.GroupStatus](t)(f.n.admin().ChangeGroup(t.Context(), r)) }
	first, second := c.addGroup("A", ann), c.addGroup("B", bob)
	change(api.GroupRequest{Name: "C", Add: []string{bob.address}})
	offers, plans := owner.shareWithGroup("Offers", "A"), owner.shareWithGroup("Plans", "B")
	f.backup()

	// Each name passes to another group.
	change(api.GroupRequest{Name: "C", Remove: []string{bob.address}})
	deleted := c.addGroup("C", bob)
	f.journals()
	c.do(204, "DELETE "+deleted, "")
	c.renameGroup(first, "C")
	c.renameGroup(second, "A")
	change(api.GroupRequest{Name: "B", Add: []string{owner.address}})
	change(api.GroupRequest{Name: "Straße", Add: []string{ann.address}})
	trySetMember(t, owner.Client, plans, "Straße", "read")

	exported, _ := f.journals()
	for _, field := range []string{`"group_name":"Straße"`, `"logged_in":true`, `"scim_user":"`} {
		wantEqual(t, "the journal has "+field, strings.Contains(string(exported), field), true)
	}
	f.eachRestore(func(n *Node) {
		wantGroups(t, n, "A[bob] B[owner] C[ann] Straße[ann]")
		wantEqual(t, "access of the renamed group", ann.on(n).canOpen(offers), true)
		wantEqual(t, "access of the group with the old name", bob.on(n).canOpen(offers), false)
		wantEqual(t, "access of the new group", ann.on(n).canOpen(plans), true)
	})
}

func TestRestoreDeletesTheGroupOfAnOffboardedUser(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	c := newSCIMClient(t, f.n)
	ann, bob := c.addUser("ann"), c.addUser("bob")
	group := c.addGroup("Sales", ann, bob)
	f.backup()
	offboard(t, ann, bob, "revoke")
	c.do(204, "DELETE "+group, "")
	f.eachRestore(func(n *Node) { wantGroups(t, n, "") })
}
