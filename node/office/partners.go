package office

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/unheard"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/node/web"
)

// PartnerService is the backend of the page for partner organisations.
type PartnerService interface {
	Partners(ctx context.Context) (api.PartnerList, error)
	// ManagePartners returns the commands for partners, if the caller has logged in recently. They are audited under the
	// caller's name.
	ManagePartners(caller session.Caller) (api.PartnerAdmin, error)
}

const partnersPath = "/partners"

// A partnersView is the data of the page for partner organisations.
type partnersView struct {
	api.PartnerList
	Form       url.Values   // the submitted form, to show it again after an error
	Adding     *api.Partner // awaits the confirmation of its fingerprint
	Removing   string       // the name of a partner whose removal awaits confirmation
	Forgetting string       // likewise, for a former partner
	Notice     string
	Problem    string
}

func (p *Pages) showPartners(w http.ResponseWriter, r *http.Request, caller session.Caller, lang web.Lang) {
	var view partnersView
	if r.URL.Query().Get("done") != "" {
		if names, _ := unheard.From(r.Context()).Get(); len(names) == 0 { // otherwise the layout shows them
			view.Notice = lang.T("common.saved")
		}
	}
	p.sendPartners(w, r, http.StatusOK, caller, lang, view)
}

func (p *Pages) sendPartners(
	w http.ResponseWriter, r *http.Request, status int, caller session.Caller, lang web.Lang, view partnersView,
) {
	var err error
	view.PartnerList, err = p.config.Partners.Partners(r.Context())
	if err != nil {
		p.fail(w, r, lang, err)
		return
	}
	p.send(w, r, status, caller, p.partners, lang, lang.T("partners.title"), view)
}

// handlePartnerAction executes a form of the page. Like the health page, it shows errors and hints untranslated.
func (p *Pages) handlePartnerAction(w http.ResponseWriter, r *http.Request, caller session.Caller, lang web.Lang) {
	admin, err := p.config.Partners.ManagePartners(caller)
	if err != nil {
		p.fail(w, r, lang, err)
		return
	}

	var view partnersView
	changed, err := view.apply(r.Context(), admin, r.PostForm, lang)
	switch {
	case errors.Is(err, session.ErrUnauthenticated), errors.Is(err, api.ErrNotFound):
		p.fail(w, r, lang, err)
	case err != nil:
		view.Problem = strings.TrimSuffix(err.Error()+". "+errhint.Of(err), " ")
		p.sendPartners(w, r, apitypes.HTTPStatus(err), caller, lang, view)
	case changed:
		http.Redirect(w, r, partnersPath+"?done=1", http.StatusSeeOther)
	default:
		p.sendPartners(w, r, http.StatusOK, caller, lang, view)
	}
}

// apply runs the command that a form requests, and reports whether it is one that changes a partner.
func (v *partnersView) apply(ctx context.Context, admin api.PartnerAdmin, form url.Values, lang web.Lang) (bool, error) {
	name := form.Get("name")
	request := api.AddPartnerRequest{URL: form.Get("url"), Name: name, Domains: []string{form.Get("domains")}}

	switch form.Get("do") {
	case "preview":
		v.Form = form
		if strings.TrimSpace(form.Get("domains")) == "" {
			request.Domains = nil // use the default
		}
		preview, err := admin.AddPartner(ctx, request)
		if err == nil {
			v.Adding = &preview
		}
		return false, err
	case "save":
		request.Fingerprint = form.Get("fingerprint")
		request.RewriteLinks = new(form.Get("rewrite") != "")
		_, err := admin.AddPartner(ctx, request)
		return request.Fingerprint != "", err
	case "test":
		result, err := admin.TestPartner(ctx, api.PartnerName{Name: name})
		if err != nil {
			return false, err
		}
		if result.Problem != "" {
			return false, errhint.Add(errkind.Invalidf("%s: %s", result.Name, result.Problem), result.Hint)
		}
		v.Notice = lang.T("partners.test.ok", "partner", result.Name)
		return false, nil
	case "confirm-removal":
		v.Removing = name
		return false, nil
	case "confirm-forget":
		v.Forgetting = name
		return false, nil
	case "remove":
		_, err := admin.RemovePartner(ctx, api.RemovePartnerRequest{Name: name, Forget: form.Get("forget") != ""})
		return true, err
	}
	return false, api.ErrNotFound
}
