package testnet

import (
	"errors"
	"testing"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestMailSinkRequiresTheSendersLoginOnRequest(t *testing.T) {
	t.Parallel()
	sink := must.Value[*MailSink](t)(NewMailSink())
	defer sink.Close()
	wantReply := func(user, password string, want int) {
		t.Helper()
		client := must.Value[*smtp.Client](t)(smtp.Dial(sink.Addr()))
		defer client.Close()
		var err error
		if user != "" {
			err = client.Auth(sasl.NewPlainClient("", user, password))
		}
		if err == nil {
			err = client.Mail("ann@example.org", nil)
		}
		got := 250
		if reply, ok := errors.AsType[*smtp.SMTPError](err); ok {
			got = reply.Code
		} else {
			must.OK(t, err)
		}
		if got != want {
			t.Errorf("user %q, password %q: got %d, want %d", user, password, got, want)
		}
	}

	wantReply("", "", 250)
	sink.RequireSenderLogin("right")
	wantReply("", "", 530)
	wantReply("ann", "wrong", 535)
	wantReply("bob", "right", 553)
	wantReply("ann", "right", 250)

	sink.RequireLogin("bob", "own")
	wantReply("ann", "right", 535)
	wantReply("bob", "own", 553)
	sink.RequireSenderLogin("")
	wantReply("bob", "own", 250)
}
