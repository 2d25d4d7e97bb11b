package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
)

// The requests have the forms that Microsoft and Okta document for their SCIM clients.
func TestSCIMDialects(t *testing.T) {
	t.Parallel()
	const enterprise = "urn:ietf:params:scim:schemas:extension:enterprise:2.0:User"
	const (
		entraUser = `{"schemas":["urn:ietf:params:scim:schemas:core:2.0:User","` + enterprise + `"],
			"externalId":"e1","userName":"ann@corp.example","active":true,"meta":{"resourceType":"User"},"roles":[],
			"emails":[{"primary":true,"type":"work","value":"ann@example.org"}],
			"name":{"formatted":"Ann Miller","familyName":"Miller","givenName":"Ann"},"` + enterprise + `":{"manager":"7"}}`
		oktaUser = `{` + scimUserSchema + `,"userName":"ann@corp.example","name":{"givenName":"Ann","familyName":"Miller"},
			"emails":[{"primary":true,"value":"ann@example.org","type":"work"}],"displayName":"Ann Miller",
			"locale":"en-GB","externalId":"e1","groups":[],"password":"placeholder","active":true}`
	)
	dialects := map[string]struct{ user, update, deactivate, add, remove, rename string }{
		"Entra": {
			user: entraUser,
			update: `{"op":"Replace","path":"emails[type eq \"work\"].value","value":"taylor@example.org"},
				{"op":"Add","path":"emails[type eq \"other\"].value","value":"private@example.net"},
				{"op":"Replace","path":"name.familyName","value":"Taylor"},{"op":"Add","path":"nickName","value":"Annie"}`,
			deactivate: `{"op":"Add","path":"` + enterprise + `:manager","value":"8"},{"op":"Replace","path":"active","value":"False"}`,
			add:        `{"op":"Add","path":"members","value":[{"$ref":null,"value":"%s"}]}`,
			remove:     `{"op":"Remove","path":"members","value":[{"$ref":null,"value":"%s"}]}`,
			rename:     `{"op":"Replace","path":"displayName","value":"Field sales"}`,
		},
		"Entra with aadOptscim062020": {
			user: entraUser,
			update: `{"op":"replace","path":"emails[type eq \"work\"].value","value":"taylor@example.org"},
				{"op":"replace","value":{"name.familyName":"Taylor","` + enterprise + `:employeeNumber":"12"}}`,
			deactivate: `{"op":"replace","path":"active","value":false}`,
			add:        `{"op":"add","path":"members","value":[{"value":"%s"}]}`,
			remove:     `{"op":"remove","path":"members[value eq \"%s\"]"}`,
			rename:     `{"op":"replace","value":{"displayName":"Field sales"}}`,
		},
		"Okta": { // updates users with PUT
			user:       oktaUser,
			deactivate: `{"op":"replace","value":{"active":false}}`,
			add:        `{"op":"add","path":"members","value":[{"value":"%s","display":"ann@corp.example"}]}`,
			remove:     `{"op":"remove","path":"members[value eq \"%s\"]"}`,
			rename:     `{"op":"replace","value":{"id":"ignored","displayName":"Field sales"}}`,
		},
	}
	for name, dialect := range dialects {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newTestNode(t)
			c := newSCIMClient(t, n)
			bob := c.addUser("bob")
			wantEqual(t, "matches before creation", len(c.find("/Users", `userName eq "ann@corp.example"`)), 0)
			ann := employee{t: t, id: authz.AccountID(c.do(201, "POST /Users", dialect.user).ID)}.on(n)
			c.do(409, "POST /Users", dialect.user)
			for _, filter := range []string{
				`userName eq "ANN@corp.example"`, `externalId eq "e1"`, `emails[value eq "ann@example.org"]`,
				`emails[type eq "work"].value eq "ann@example.org"`, `emails.value eq "ann@example.org"`,
			} {
				wantEqual(t, filter, len(c.find("/Users", filter)), 1)
			}
			page := c.do(200, "GET /Users?startIndex=2&count=100", "")
			wantEqual(t, "total and page size", fmt.Sprint(page.TotalResults, len(page.Resources)), "2 1")

			link := ann.newLink(ann.save("", "a.txt", "text").ID, api.Terms{})
			if dialect.update == "" {
				c.do(200, "PUT "+ann.scimPath(), strings.NewReplacer("Miller", "Taylor", "ann@ex", "taylor@ex").Replace(dialect.user))
			} else {
				c.patch(200, ann.scimPath(), dialect.update)
			}
			user := c.do(200, "GET "+ann.scimPath(), "")
			wantEqual(t, "user", fmt.Sprint(user.Name.(map[string]any)["familyName"], user.Emails), "Taylor[{taylor@example.org}]")
			wantEqual(t, "link from the previous address", fetchLink(t, link), "text")

			group := c.addGroup("Sales")
			folder := newEmployee(t, n, "owner").shareWithGroup("Offers", "Sales")
			c.patch(204, group, fmt.Sprintf(dialect.add+","+dialect.add, ann.id, bob.id))
			c.patch(204, group, dialect.rename)
			wantGroups(t, n, "Field sales[bob taylor]")
			wantEqual(t, "renamed groups", len(c.find("/Groups", `displayName eq "Field sales"`)), 1)
			for _, filter := range []string{`members[value eq "%s"]`, `members eq "%s"`, `members.value eq "%s"`} {
				wantEqual(t, filter, len(c.find("/Groups", fmt.Sprintf(filter, ann.id))), 1)
			}
			wantEqual(t, "access as a member", ann.canOpen(folder), true)
			c.patch(204, group, fmt.Sprintf(dialect.remove, ann.id))
			wantEqual(t, "access after the removal", ann.canOpen(folder), false)
			wantEqual(t, "access of the other member", bob.canOpen(folder), true)
			c.do(204, "DELETE "+group, "")
			c.do(404, "GET "+group, "")
			wantEqual(t, "access after the group's deletion", bob.canOpen(folder), false)

			wantEqual(t, "active", c.patch(200, ann.scimPath(), dialect.deactivate).Active, false)
			c.do(204, "DELETE "+ann.scimPath(), "")
			c.do(404, "GET "+ann.scimPath(), "")
			wantEqual(t, "files kept", len(drivePaths(t, n, string(ann.id))), 1)
		})
	}
}

func TestSCIMDeactivationReachesOtherNodes(t *testing.T) {
	t.Parallel()
	berlin, paris, _ := startPair(t, nil)
	c := newSCIMClient(t, berlin)
	ann := c.addUser("ann")
	link := ann.newLink(ann.save("", "a.txt", "text").ID, api.Terms{})
	browser := acceptInvitation(t, berlin, ann.address)
	requireNoError(t, paris.cluster.CatchUp(t.Context()))
	inParis := ann.on(paris)
	wantEqual(t, "token before", inParis.canOpen(""), true)

	c.setActive(ann, false)
	requireNoError(t, paris.cluster.CatchUp(t.Context()))
	wantEqual(t, "token", inParis.canOpen(""), false)
	wantEqual(t, "session", browser.isLoggedIn(), false)
	wantEqual(t, "login", passwordLogin(t, paris, ann.address).isLoggedIn(), false)
	wantEqual(t, "link", fetchLink(t, link), "403 Forbidden")

	c.setActive(ann, true)
	wantEqual(t, "token after reactivation", ann.canOpen(""), false)
	wantEqual(t, "session after reactivation", browser.isLoggedIn(), false)
	wantEqual(t, "login after reactivation", passwordLogin(t, berlin, ann.address).isLoggedIn(), true)
	wantEqual(t, "link after reactivation", fetchLink(t, link), "text")

	must[api.SCIMStatus](t)(berlin.admin().ConfigureSCIM(t.Context(), api.SCIMRequest{KeepLinks: new(true)}))
	wantEqual(t, "active", c.setActive(ann, false), false)
	wantEqual(t, "kept link", fetchLink(t, link), "text")
	newTab(t, berlin).logInAsAdmin("root@example.org").open("/people/" + string(ann.id)).wantText("deactivated by the directory")
}

func TestSCIMDoesNotOverruleTheOperator(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	c := newSCIMClient(t, n)
	ann, bob, carol, dave := c.addUser("ann"), c.addUser("bob"), c.addUser("carol"), c.addUser("dave")
	ann.changeAccount(api.ChangeAccountRequest{Status: "disabled"})
	for _, e := range []employee{ann, bob, carol} {
		c.setActive(e, false)
	}
	bob.changeAccount(api.ChangeAccountRequest{Status: "disabled"})
	offboard(t, carol, dave, "revoke")
	for _, e := range []employee{ann, bob, carol} {
		wantEqual(t, e.address+" is active", c.setActive(e, true), false)
	}

	must[api.GroupStatus](t)(n.admin().ChangeGroup(t.Context(), api.GroupRequest{Name: "Board", Add: []string{ann.address}}))
	c.addGroup("Board", carol, dave)
	c.addGroup("R/D, Berlin")
	wantGroups(t, n, "Board[ann] Board (2)[dave] R D Berlin[]")

	deleteAccountOf(t, dave)
	c.do(404, "GET "+dave.scimPath(), "")
	wantEqual(t, "stored users", must[api.SCIMStatus](t)(n.admin().ConfigureSCIM(t.Context(), api.SCIMRequest{})).Users, 3)
}

func TestSCIMSuccessorInheritsNothing(t *testing.T) {
	t.Parallel()
	provider := newTestProvider(t)
	provider.configure(api.ProviderRequest{LinkByEmail: true})
	n := provider.node
	c := newSCIMClient(t, n)
	ann := c.addUser("ann")
	ann.save("", "private.txt", "private")
	c.setActive(ann, false)

	successor := scimUser("ann", "another person")
	c.do(409, "POST /Users", successor)
	c.do(409, "PUT "+ann.scimPath(), successor)
	wantEqual(t, "active", c.do(200, "GET "+ann.scimPath(), "").Active, false)

	// A directory that matches users by name reactivates the predecessor.
	c.setActive(ann, true)
	wantEqual(t, "login to the predecessor", provider.logInByEmail("new", ann.address, true).isLoggedIn(), false)

	added := must[api.AccountAdded](t)(n.admin().AddAccount(t.Context(), api.AccountRequest{Address: ann.address, Successor: true}))
	c.do(404, "GET "+ann.scimPath(), "")
	wantEqual(t, "adopted account", c.do(201, "POST /Users", successor).ID, added.Account)
	provider.logInByEmail("new", ann.address, true)
	wantEqual(t, "account of the login", string(provider.account("new").ID), added.Account)
	wantEqual(t, "inherited files", len(drivePaths(t, n, added.Account)), 0)

	c.do(204, "DELETE /Users/"+added.Account, "")
	c.do(409, "POST /Users", scimUser("ann", "a third person"))

	// The directory never reported that Bob had left.
	bob := c.do(201, "POST /Users", scimUser("bob", "first")).ID
	must[api.PutDone](t)(n.Admin().Put(t.Context(), api.PutRequest{Account: bob, Name: "a.txt"}, strings.NewReader("private")))
	c.do(200, "PUT /Users/"+bob, scimUser("bob", "second"))
	wantEqual(t, "login after a new externalId", provider.logInByEmail("bob", "bob@example.org", true).isLoggedIn(), false)
}

func TestSCIMNeverSchedulesAFolderForDeletion(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	c := newSCIMClient(t, n)
	group := c.addGroup("Sales", c.addUser("ann"))
	owner := newEmployee(t, n, "owner")
	trySetMember(t, owner.Client, owner.shareWithGroup("Offers", "Sales"), owner.address, "none")

	c.do(204, "DELETE "+group, "")
	folder := must[api.SharedFoldersResponse](t)(n.admin().AllShared(t.Context())).Folders[0]
	if len(folder.Members) > 0 || folder.Left != nil {
		t.Errorf("got %+v, want a folder without members that is not abandoned", folder)
	}
}

func TestSCIMRejectsBadRequests(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	replaced := newSCIMClient(t, n)
	c := newSCIMClient(t, n)
	ann, bob := c.addUser("ann"), c.addUser("bob")
	for _, token := range []string{"", replaced.token, ann.Token} {
		scimClient{t: t, n: n, token: token}.do(401, "GET /Users", "")
	}
	for _, path := range []string{"/ServiceProviderConfig", "/Schemas"} {
		c.do(200, "GET "+path, "")
	}
	for _, body := range []string{
		"", "null", "[", "{" + scimUserSchema + "}", "{" + scimUserSchema + `,"userName":"carol"}`,
		scimUser("carol", strings.Repeat("x", 513)),
	} {
		c.do(400, "POST /Users", body)
	}
	c.do(400, "GET /Users?filter="+strings.Repeat("(", 100), "")
	c.do(404, "GET "+newEmployee(t, n, "local").scimPath(), "")
	c.patch(400, ann.scimPath(), `{"op":"replace","path":"active","value":"perhaps"}`)
	c.patch(409, ann.scimPath(), `{"op":"replace","path":"emails.value","value":"local@example.org"}`)
	c.patch(200, ann.scimPath(), `{"op":"replace","value":{"password":"ignored"}}`)
	wantEqual(t, "token after rejected requests", ann.canOpen(""), true)

	group := c.addGroup("Sales", ann)
	c.do(201, "POST /Groups", `{"displayName":"Entra","externalId":"g1","meta":{"resourceType":"Group"},"schemas":[
		"urn:ietf:params:scim:schemas:core:2.0:Group","http://schemas.microsoft.com/2006/11/ResourceManagement/ADSCIM/2.0/Group"]}`)
	c.do(204, "DELETE /Groups/"+c.find("/Groups", `externalId eq "g1"`)[0].ID, "")
	c.do(409, "POST /Groups", "{"+scimGroupSchema+`,"displayName":"sales"}`)
	c.patch(204, group, `{"op":"remove","path":"members","value":[]},{"op":"add","path":"members","value":[{"value":"x"}]}`)
	c.patch(400, group, `{"op":"remove","path":"members"},{"op":"remove","path":"members[value ne \"x\"]"}`)
	c.do(200, "PUT "+group, "{"+scimGroupSchema+`,"displayName":"Sales"}`)
	wantGroups(t, n, "Sales[ann]")
	c.patch(204, group, fmt.Sprintf(`{"op":"replace","path":"members","value":[{"value":%q}]}`, bob.id))
	wantGroups(t, n, "Sales[bob]")
	c.do(200, "PUT "+group, "{"+scimGroupSchema+`,"displayName":"Sales","members":[]}`)
	wantGroups(t, n, "Sales[]")

	c.patch(409, ann.scimPath(), `{"op":"replace","value":{"active":false,"userName":"bob@example.org"}}`)
	wantEqual(t, "token after a deactivation with a conflict", ann.canOpen(""), false)
	must[api.SCIMStatus](t)(n.admin().ConfigureSCIM(t.Context(), api.SCIMRequest{RevokeToken: true}))
	c.do(401, "GET /Users", "")
}

func TestSCIMFiltersDecodeEscapes(t *testing.T) {
	t.Parallel()
	c := newSCIMClient(t, newTestNode(t))
	c.do(201, "POST /Users/", "{"+scimUserSchema+`,"userName":"CORP\\nora","emails":[{"value":"o'neil@example.org"}]}`)
	c.addGroup(`Sales "East"`)
	for filter, endpoint := range map[string]string{
		`userName eq "CORP\\nora"`:                                      "/Users/",
		`active eq true and emails[value eq "o\u0027neil@example.org"]`: "/Users",
		`displayName eq "Sales \"East\""`:                               "/Groups",
	} {
		wantEqual(t, filter, len(c.find(endpoint, filter)), 1)
	}
}

func TestSCIMNullValuesDoNotBlockADeactivation(t *testing.T) {
	t.Parallel()
	c := newSCIMClient(t, newTestNode(t))
	ann := c.addUser("ann")
	c.patch(200, ann.scimPath(), `{"op":"replace","path":"displayName","value":"Ann"}`)
	user := c.patch(200, ann.scimPath(), `{"op":"replace","value":{
		"active":false,"displayName":null,"externalId":null,"name":{"givenName":null},"name.initials":"A"}}`)
	wantEqual(t, "active", user.Active, false)
	wantEqual(t, "displayName", user.DisplayName, "")
}

func TestSCIMDeactivationOfADisabledAccountDistrustsItsAddress(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	addLinkingProvider(t, n, "staff")
	c := newSCIMClient(t, n)
	ann := employee{t: t, id: authz.AccountID(c.do(201, "POST /Users", scimUser("ann", "a")).ID)}
	setStatus := func(status string) {
		must[api.AccountStatus](t)(n.admin().ChangeAccount(t.Context(), api.ChangeAccountRequest{Account: string(ann.id), Status: status}))
	}
	setStatus("disabled")
	c.setActive(ann, false)
	setStatus("active")
	wantEqual(t, "login with the address", isAdmitted(t, n, "successor", "ann@example.org"), false)
}

func TestExportIncludesSCIMAttributes(t *testing.T) {
	t.Parallel()
	const attributes = `"userName":"ann","externalId":"e1","displayName":"Annie",` +
		`"name":{"givenName":"Ann","familyName":"Miller","formatted":"A.M."},"emails":[{"value":"ann@example.org"}],"active":true}`
	n, dir := newTestNode(t), t.TempDir()
	id := newSCIMClient(t, n).do(201, "POST /Users", "{"+scimUserSchema+","+attributes).ID
	newEmployee(t, n, "local")

	result := must[api.Exported](t)(n.admin().Export(t.Context(), api.ExportRequest{Dir: dir}, func(api.BackupProgress) {}))
	wantEqual(t, "failures", result.Failed, 0)
	data := must[[]byte](t)(os.ReadFile(filepath.Join(dir, "accounts", "ann@example.org "+id, "scim.json")))
	wantEqual(t, "scim.json", strings.Join(strings.Fields(string(data)), ""), fmt.Sprintf(`{%s,"id":%q,%s`, scimUserSchema, id, attributes))
}
