package smtptest

import (
	"errors"
	"testing"

	"github.com/emersion/go-smtp"
)

func TestSenderMustMatchTheLogin(t *testing.T) {
	t.Parallel()
	tests := []struct {
		access Access
		from   string
		want   int
	}{
		{Access{}, "ann@example.org", 530},
		{Access{}, "", 530},
		{Access{User: "ann@example.org"}, "Ann@example.org", 250},
		{Access{User: "ann@example.org"}, "", 250},
		{Access{User: "ann@example.org"}, "ann@example.net", 553},
		{Access{User: "ann"}, "ann@example.org", 250},
		{Access{User: "ann"}, "bob@example.org", 553},
		{Access{TrustedRelay: true}, "bob@example.org", 250},
	}
	for _, tt := range tests {
		got := 250
		if reply, ok := errors.AsType[*smtp.SMTPError](tt.access.Mail(tt.from, nil)); ok {
			got = reply.Code
		}
		if got != tt.want {
			t.Errorf("user %q, sender %q: got %d, want %d", tt.access.User, tt.from, got, tt.want)
		}
	}
}
