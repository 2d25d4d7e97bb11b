// Package smtptest has the access rules of the fake mail servers in tests. Like a real submission server, they require
// a login, and reject a sender address that belongs to another user.
package smtptest

import (
	"strings"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"
)

// Password is the password of every user.
const Password = "secret"

// SharedMailbox is an address from which every user may send.
const SharedMailbox = "enquiries@example.org"

// CheckSender returns the *smtp.SMTPError with which a submission server rejects MAIL FROM, or nil. user is the login
// name, and is empty before a login. It must equal the sender's address or its local part. Every user may use the null
// sender (RFC 6409, section 3.2).
func CheckSender(user, from string) error {
	if user == "" {
		return &smtp.SMTPError{Code: 530, EnhancedCode: smtp.EnhancedCode{5, 7, 0}, Message: "authentication required"}
	}
	localPart, _, _ := strings.Cut(from, "@")
	if from == "" || from == SharedMailbox || strings.EqualFold(user, from) || strings.EqualFold(user, localPart) {
		return nil
	}
	return &smtp.SMTPError{Code: 553, EnhancedCode: smtp.EnhancedCode{5, 7, 1}, Message: user + " may not send as " + from}
}

// Access implements AUTH and MAIL for the smtp.Session that embeds it. The zero value is that of a submission server.
type Access struct {
	// TrustedRelay accepts any sender, and offers no login.
	TrustedRelay bool

	User string // set by a successful AUTH
	From string // set by a successful MAIL
}

// AuthMechanisms implements smtp.AuthSession.
func (a *Access) AuthMechanisms() []string {
	if a.TrustedRelay {
		return nil
	}
	return []string{sasl.Plain}
}

// Auth accepts any user with Password.
func (a *Access) Auth(string) (sasl.Server, error) {
	return sasl.NewPlainServer(func(_, user, password string) error {
		if password != Password {
			return smtp.ErrAuthFailed
		}
		a.User = user
		return nil
	}), nil
}

// Mail applies CheckSender, unless the server is a trusted relay.
func (a *Access) Mail(from string, _ *smtp.MailOptions) error {
	if !a.TrustedRelay {
		if err := CheckSender(a.User, from); err != nil {
			return err
		}
	}
	a.From = from
	return nil
}
