package office

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/node/web"
)

// A Site is the backend of the health page. Despite its name, it represents the whole cluster: everywhere else in this
// file, a site is one location, such as a data centre.
type Site interface {
	// Health returns the cluster's status and the default quota. It works even if other nodes are unreachable.
	Health(ctx context.Context) (h api.Health, quota int64, err error)
	// Steer returns the cluster's controls if the caller has logged in recently. Calls made with the returned context
	// are audited under the caller's name.
	Steer(ctx context.Context, caller session.Caller) (context.Context, ClusterControl, error)
}

// ClusterControl is the subset of operator commands that the health page offers.
type ClusterControl interface {
	api.ClusterAdmin
	Quota(ctx context.Context, r api.QuotaRequest) (api.QuotaResponse, error)
	ChangeAccount(ctx context.Context, r api.ChangeAccountRequest) (api.AccountStatus, error)
}

// A healthView is the data of the health page.
type healthView struct {
	api.Health
	// Problems are the findings of the health check that need attention.
	Problems []api.Finding
	Sites    []siteView
	Quota    int64               // the default quota in bytes
	Done     bool                // the last form succeeded
	Problem  string              // why the last form failed
	Plan     *api.Removal        // a node removal that awaits confirmation
	Ticket   *api.InviteResponse // a new ticket with which a node can join
}

// A siteView lists the nodes at one location.
type siteView struct {
	Name  string
	Nodes []api.MemberStatus
}

func (p *Pages) showHealth(w http.ResponseWriter, r *http.Request, caller session.Caller, lang web.Lang) {
	p.sendHealth(w, r, http.StatusOK, caller, lang, healthView{Done: r.URL.Query().Get("done") != ""})
}

// sendHealth adds the cluster's current status to view and renders the health page.
func (p *Pages) sendHealth(
	w http.ResponseWriter, r *http.Request, status int, caller session.Caller, lang web.Lang, view healthView,
) {
	var err error
	view.Health, view.Quota, err = p.config.Site.Health(r.Context())
	if err != nil {
		p.fail(w, r, lang, err)
		return
	}

	// The good findings come last, so the rest are the problems.
	view.Problems = view.Findings[:len(view.Findings)-view.Count(api.Good)]
	// Group the nodes by site.
	slices.SortFunc(view.Members, func(a, b api.MemberStatus) int {
		return cmp.Or(cmp.Compare(a.Site, b.Site), cmp.Compare(a.Name, b.Name))
	})
	for _, m := range view.Members {
		if len(view.Sites) == 0 || view.Sites[len(view.Sites)-1].Name != m.Site {
			view.Sites = append(view.Sites, siteView{Name: m.Site})
		}
		last := &view.Sites[len(view.Sites)-1]
		last.Nodes = append(last.Nodes, m)
	}
	p.send(w, r, status, caller, p.health, lang, lang.T("health.title"), view)
}

// FormatRetention formats a retention period for the template.
func (healthView) FormatRetention(l web.Lang, d time.Duration) string {
	if d == 0 {
		return l.T("health.retention.forever")
	}
	return l.T("health.retention.days", "count", int(d/(24*time.Hour)))
}

// handleClusterAction executes a form of the health page. It shows errors and hints as the CLI would, untranslated.
func (p *Pages) handleClusterAction(w http.ResponseWriter, r *http.Request, caller session.Caller, lang web.Lang) {
	var view healthView
	ctx, control, err := p.config.Site.Steer(r.Context(), caller)
	if err == nil {
		err = view.apply(ctx, control, r.PathValue("what"), r.PostForm)
	}

	switch {
	case errors.Is(err, session.ErrUnauthenticated), errors.Is(err, session.ErrReauthRequired),
		errors.Is(err, api.ErrNotFound):
		p.fail(w, r, lang, err)
	case err != nil:
		p.sendHealth(w, r, apitypes.HTTPStatus(err), caller, lang, healthView{
			Problem: strings.TrimSuffix(err.Error()+". "+errhint.Of(err), " "),
		})
	case view.Ticket != nil:
		web.MarkDone(w, r) // reloading the page must not create another ticket
		p.sendHealth(w, r, http.StatusOK, caller, lang, view)
	case view.Plan != nil:
		p.sendHealth(w, r, http.StatusOK, caller, lang, view)
	default:
		http.Redirect(w, r, "/health?done=1", http.StatusSeeOther)
	}
}

// apply runs the cluster command that a form requests. It stores a resulting join ticket or removal plan in v.
func (v *healthView) apply(ctx context.Context, control ClusterControl, action string, form url.Values) (err error) {
	field := func(name string) string { return strings.TrimSpace(form.Get(name)) }
	node := field("node")

	switch {
	case action == "invite":
		v.Ticket = new(api.InviteResponse)
		*v.Ticket, err = control.Invite(ctx, api.InviteRequest{
			Site:       field("site"),
			Witness:    field("kind") == "witness",
			BlocksOnly: field("kind") == "blocks-only",
		})
	case action == "copies":
		target, _ := strconv.Atoi(field("wanted"))
		writeQuorum, _ := strconv.Atoi(field("ack"))
		if target < 1 || writeQuorum < 1 {
			return errkind.Invalidf("the replica target and the write quorum must both be at least 1")
		}
		_, err = control.Copies(ctx, api.ReplicationRequest{Wanted: target, Ack: writeQuorum})
	case action == "quota" && field("account") != "":
		_, err = control.ChangeAccount(ctx, api.ChangeAccountRequest{Account: field("account"), Quota: field("quota")})
	case action == "quota":
		_, err = control.Quota(ctx, api.QuotaRequest{Quota: field("quota")})
	case node == "": // an empty name would select whichever node received the form
		err = api.ErrNotFound
	case action == "drain":
		_, err = control.Drain(ctx, api.DrainRequest{Node: node, Undo: field("undo") != ""})
	case action == "plan":
		v.Plan = new(api.Removal)
		*v.Plan, err = control.Remove(ctx, api.RemoveRequest{Node: node, Plan: true})
		if err == nil && !v.Plan.Reached { // an unreachable node can only be removed by force
			*v.Plan, err = control.Remove(ctx, api.RemoveRequest{Node: node, Plan: true, Force: true})
		}
	case action == "remove":
		_, err = control.Remove(ctx, api.RemoveRequest{Node: node, Force: field("force") != ""})
	default:
		err = api.ErrNotFound
	}
	return err
}
