package office

import (
	"github.com/valise-mail/valise/internal/adminapi"
	"github.com/valise-mail/valise/internal/types/apitypes"
)

const invitePath = "/people/invite"

type inviteView struct {
	apitypes.InvitationProgress
	Group     string
	Refreshes bool
}

func showInvitations(r *request) error {
	progress, err := adminapi.InvitationProgress.On(r.ops)(r.Context())
	if err != nil {
		return err
	}
	view := inviteView{InvitationProgress: progress, Group: r.query("group"), Refreshes: progress.Running && r.query("refresh") != ""}
	if view.Refreshes {
		r.w.Header().Set("Refresh", "3")
	}
	return r.render("users_invite.html", r.T("console.users.invite.title"), view)
}

func inviteUsers(r *request) error {
	request := apitypes.InviteUsersRequest{Group: r.field("group"), OnlyNew: r.field("who") != "all"}
	if err := adminapi.InviteUsers.On(r.ops)(r.Context(), request); err != nil {
		return err
	}
	return r.redirect(withQuery(invitePath, "refresh", r.field("refresh")))
}

func cancelInvitations(r *request) error {
	if err := adminapi.InviteUsers.On(r.ops)(r.Context(), apitypes.InviteUsersRequest{Cancel: true}); err != nil {
		return err
	}
	return r.redirect(invitePath)
}
