package office

import (
	"errors"

	"github.com/valise-mail/valise/internal/adminapi"
	"github.com/valise-mail/valise/internal/types/apitypes"
)

type systemSenderView struct {
	apitypes.SystemSender
	To   string // the administrator's address
	Sent bool
}

func showSystemSender(r *request) error {
	sender, err := adminapi.SystemSender.On(r.ops)(r.Context())
	if err != nil {
		return err
	}
	own, err := adminapi.Mailboxes.On(r.ops)(r.Context(), apitypes.MailboxesRequest{Account: string(r.caller.Account)})
	if err != nil {
		return err
	}
	v := systemSenderView{SystemSender: sender, Sent: r.query("sent") != ""}
	if len(own.Mailboxes) > 0 {
		v.To = own.Mailboxes[0].Address
	}
	return r.render("mail_sender.html", r.T("console.mail.title"), v)
}

func saveSystemSender(r *request) error {
	result, err := adminapi.SetSystemSender.On(r.ops)(r.Context(), apitypes.SystemSenderRequest{
		Address: r.field("address"), Password: r.PostForm.Get("password"), To: r.field("to"),
	})
	switch {
	case errors.Is(err, apitypes.ErrSenderHasNoServer):
		return invalid("address", r.T("console.mail.sender.no_server"))
	case err != nil:
		return err
	case result.NeedsPassword:
		return invalid("password", r.T("console.mail.error.password"))
	}
	return r.redirect(systemSenderPath + "?sent=1")
}
