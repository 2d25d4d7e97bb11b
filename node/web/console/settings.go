package console

import (
	"errors"
	"strings"

	"github.com/valise-mail/valise/internal/base/errfield"
	"github.com/valise-mail/valise/internal/format/brand"
	"github.com/valise-mail/valise/node/accounts"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

const settingsPath = "/settings"

func settingsRoutes() []route {
	settings := page(settingsPath, showSettings)
	return []route{
		settings,
		settings.action(settingsPath+"/policy", savePolicy),
		settings.action(settingsPath+"/branding", saveBranding).withUpload(brand.MaxLogoSize),
	}
}

// A settingsView is the data of the page for the sharing policy and the branding.
type settingsView struct {
	api.Settings
	Stored       api.Settings // with PublicLinks uncut
	Group        string       // that may create public links; cut from PublicLinks
	MailProblems []api.Finding
}

func showSettings(r *request) error {
	settings, err := r.ops.Settings(r.Context())
	if err != nil {
		return err
	}
	view := settingsView{Settings: settings, Stored: settings}
	view.MailProblems = mailProblems(r)
	if group, ok := strings.CutPrefix(settings.PublicLinks, api.PublicLinksGroup); ok {
		view.PublicLinks = api.PublicLinksGroup
		view.Group = group
	}
	return r.render("settings.html", r.T("settings.title"), view)
}

func savePolicy(r *request) error {
	defaultDays, err := r.number("default")
	if err != nil {
		return err
	}
	maxDays, err := r.number("max")
	if err != nil {
		return err
	}
	publicLinks := r.field("public")
	if publicLinks == api.PublicLinksGroup {
		publicLinks += r.field("group")
	}
	return changeSettings(r, api.SettingsChange{
		DefaultExpiryDays: &defaultDays,
		MaxExpiryDays:     &maxDays,
		Require:           new(api.Protection(r.field("require"))),
		PublicLinks:       &publicLinks,
		SuggestColleagues: new(r.PostForm.Has("suggest")),
		UserSlimming:      new(r.PostForm.Has("slimming")),
		ProtectInternal:   new(r.PostForm.Has("internal")),
		AccessRequests:    new(r.PostForm.Has("requests")),
	})
}

func saveBranding(r *request) error {
	return changeSettings(r, api.SettingsChange{
		DisplayName:  new(r.field("name")),
		AccentColour: new(r.field("colour")),
		Logo:         r.uploads["logo"],
		RemoveLogo:   r.PostForm.Has("remove-logo"),
	})
}

func changeSettings(r *request, change api.SettingsChange) error {
	_, err := r.ops.ChangeSettings(r.Context(), change)
	switch {
	case err == nil:
		return r.done(settingsPath)
	case errors.Is(err, brand.ErrLogo):
		return invalid("logo", r.T("settings.error.logo"))
	case errors.Is(err, brand.ErrColour):
		return invalid("colour", r.T("settings.error.colour"))
	case errfield.Of(err) == "max_expiry_days":
		return invalid("max", r.T("settings.error.expiry"))
	case errors.Is(err, accounts.ErrExpiryDays):
		return invalid("default", r.T("settings.error.expiry"))
	case errors.Is(err, drivetree.ErrNoGroup):
		return invalid("group", r.T("settings.error.group"))
	}
	return errfield.Rename(err, "display_name", "name")
}
