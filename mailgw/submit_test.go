package mailgw

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
)

// Submit sends one message to a mail server, and reports a failure at any stage as an error.
func TestSubmit(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		// actions holds the fake server's replies by stage. The stage "end" is the end of the message, and "drop"
		// disconnects instead of replying.
		actions map[string]string
		want    string // part of the expected error; "" for none
	}{
		"accepted":          {},
		"sender refused":    {map[string]string{"MAIL": "550 no"}, "550"},
		"recipient refused": {map[string]string{"RCPT": "550 no"}, "550"},
		"deferred":          {map[string]string{"DATA": "451 later"}, "451"},
		"message refused":   {map[string]string{"end": "554 spam"}, "554"},
		"no answer":         {map[string]string{"end": "drop"}, "next hop"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hop := newFakeHop(t, hopOptions{actions: tt.actions, users: map[string]string{"notices": "secret"}})
			server := smtpclient.NextHop{Addr: hop.addr(), TLS: authz.NoTLS, User: "notices", Password: "secret"}
			submission := Submission{Hostname: "valise.example.org"}
			msg := []byte("Subject: x\r\n\r\n.a line with a dot\r\n")
			err := Submit(t.Context(), submission, server, "notices@example.org", "to@example.net", msg)

			if tt.want != "" {
				if err == nil || !strings.Contains(err.Error(), tt.want) {
					t.Errorf("got %v, want %s", err, tt.want)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			want := []deliveredMessage{
				{
					from: "<notices@example.org>",
					to:   []string{"to@example.net"},
					data: "Subject: x\r\n\r\n..a line with a dot\r\n",
				},
			}
			if diff := cmp.Diff(want, hop.mails(), cmp.AllowUnexported(deliveredMessage{})); diff != "" {
				t.Errorf("-want +got:\n%s", diff)
			}
		})
	}
}
