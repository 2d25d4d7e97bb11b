package office_test

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/format/brand"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

func TestRejectedFormKeepsItsContentAndNamesTheField(t *testing.T) {
	t.Parallel()
	settings := nodetest.NewTab(t, nodetest.New(t)).LogInAsAdmin("ann@example.org").Open("/settings")
	settings = settings.Submit("/settings/branding", "name", "Stored name").WantText("have been saved")

	page := settings.Submit("/settings/policy", "default", "17", "require", "password", "public", "group:", "group", "Slaes")
	page.WantInvalid("group").WantText(`<a href="#group">Group</a>: `).WantText("no group with that name")
	page.WantText(`value="Slaes"`).WantText(`value="17"`).WantText(`value="password" selected`)
	page.WantText(`value="Stored name"`) // the page's other form is unaffected
	if page.Status != http.StatusUnprocessableEntity || strings.Contains(page.Page, " checked") {
		t.Errorf("got status %d, want 422 and the cleared checkbox still cleared:\n%s", page.Status, page.Page)
	}

	settings.Submit("/settings/policy", "public", "everyone", "max", "soon").WantInvalid("max")
	settings.Submit("/settings/policy", "public", "everyone", "max", "40000").WantInvalid("max")
	settings.Submit("/settings/policy", "public", "everyone", "max", "5", "default", "6").WantInvalid("default")
	settings.Submit("/settings/branding", "name", strings.Repeat("n", 81)).WantInvalid("name")
	settings.Submit("/settings/branding", "colour", "blue").WantInvalid("colour")

	for size, message := range map[int]string{10: "must be a PNG", brand.MaxLogoSize + 1<<20: "too large"} {
		page := settings.Upload("/settings/branding", "logo", make([]byte, size), "name", "Typed name")
		page.WantInvalid("logo").WantText(message).WantText(`value="Typed name"`)
	}
	settings.Open("/settings").WantText(`value="Stored name"`)
	settings.Open("/partners").WantText("has no partners")
}

func TestAuditSearchAndPartnerFormNameTheField(t *testing.T) {
	t.Parallel()
	tab := nodetest.NewTab(t, nodetest.New(t)).LogInAsAdmin("ann@example.org")
	for _, field := range []string{"account", "link", "to", "since", "until"} {
		tab.Open("/audit?file=plan&" + field + "=nonsense").WantInvalid(field).WantText(`value="plan"`)
	}
	tab.Open("/partners").Submit("/partners", "url", "ftp://", "name", "typed").WantInvalid("url").WantText(`value="typed"`)
}

func TestNewAdministratorStartsOnTheOverview(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	for role, want := range map[string]string{"administrator": "/health", "none": "/drive"} {
		address := role + "@example.org"
		must.Value[api.AccountAdded](t)(n.Admin().AddAccount(t.Context(), api.AccountRequest{Address: address}))
		must.Value[api.AccountStatus](t)(n.Admin().ChangeAccount(t.Context(), api.ChangeAccountRequest{Account: address, Office: role}))
		invited := must.Value[api.AccountInvited](t)(n.Admin().InviteAccount(t.Context(), api.InviteAccountRequest{Account: address}))
		form := nodetest.NewTab(t, n).Open(invited.Link)
		appPassword := regexp.MustCompile(`name="keep" value="(.*?)"`).FindStringSubmatch(form.Page)[1]
		page := form.Do(http.MethodPost, invited.Link, url.Values{"password": {nodetest.InvitedPassword}, "keep": {appPassword}})
		nodetest.WantEqual(t, "first page", page.Location.Path, want)
	}
}
