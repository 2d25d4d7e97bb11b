//go:build external

package browser

import (
	"fmt"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
)

func TestConsoleUsersAndGroups(t *testing.T) {
	t.Parallel()
	u := newAdministrator(t, testnet.Config{})
	u.checkPage("users-add", "/people?add=1")
	u.checkPage("groups-empty", "/admin/groups")
	u.checkPage("groups-new", "/admin/groups/new")

	upload := func(text string) {
		u.Run(fmt.Sprintf(`const files = new DataTransfer();
			files.items.add(new File([%q], "staff.csv"));
			document.querySelector("#file").files = files.files`, text))
		u.Click(`main button.main`)
	}
	u.Open(u.site + "/people/import")
	upload("email,quota\nnobody\nli@example.org,20\n")
	u.WaitForText("2 lines are invalid")
	u.checkView("users-import")
	upload(`email;name;role;quota;groups;phone
li@example.org;李娜;auditor;;Staff
omar@example.org;Omar Haddad;;20GiB;Sales,Staff
maximiliane.schwarzenberger-lichtenstein@example.org;Maximiliane Schwarzenberger;;;Sales`)
	u.WaitForText("This is a preview")
	u.checkView("users-preview")
	u.Click(`main button.main`)
	u.WaitForText("The import is complete")
	u.checkView("users-imported")
	u.checkPage("users-invite", "/people/invite")
	u.checkPage("users-disputes", "/people/disputes")
	u.Open(u.site + "/drive")
	u.WaitForText("connect your computer and phone")
	u.checkLayouts(u.axe, "drive-unused")
	u.Click("#empty a")
	u.WaitForText("Create an app password")
	u.checkLayouts(u.axe, "get-started")

	_, err := u.cluster.Node(0).Admin().AddPassword(u.ctx, api.PasswordRequest{Account: "omar@example.org", Label: "Thunderbird"})
	must.OK(t, err)
	u.checkPage("users-list", "/people")
	u.checkPage("users-user", "/people/omar@example.org")
	u.checkPage("users-offboard", "/people/omar@example.org/offboard")
	u.checkPage("groups-list", "/admin/groups")
	u.checkPage("groups-group", "/admin/groups/group?name=Sales")
}
