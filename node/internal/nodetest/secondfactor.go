package nodetest

import (
	"regexp"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/valise-mail/valise/internal/testutil/must"
)

// A Phone has an authenticator app, and the recovery codes that came with it.
type Phone struct {
	Key           string
	FirstCode     string // with which the app was set up
	RecoveryCodes []string
}

var (
	totpKey      = regexp.MustCompile(`class="secret">([A-Z2-7]{32})<`)
	recoveryCode = regexp.MustCompile(`(?:\w{4}-){6}\w{4}\n`)
)

// LogIn submits a password on the login page.
func (b *Tab) LogIn(address, password string) *Tab {
	b.t.Helper()
	return b.Open("/login").Submit("/login", "address", address, "password", password)
}

// EnterCode submits the form of the second factor.
func (b *Tab) EnterCode(code string) *Tab {
	b.t.Helper()
	return b.Submit("/login/second-factor", "code", code)
}

// Code returns what a phone shows at an offset from the node's time.
func (b *Tab) Code(p Phone, offset time.Duration) string {
	return must.Value[string](b.t)(totp.GenerateCode(p.Key, b.node.Cluster.Clock().Add(offset)))
}

// ScanKey reads the key from the page that sets up an app.
func (b *Tab) ScanKey() Phone {
	b.t.Helper()
	key := totpKey.FindStringSubmatch(b.Page)
	if key == nil {
		b.t.Fatalf("the page has no key:\n%s", b.Page)
	}
	return Phone{Key: key[1]}
}

// SetUpApp completes the page that sets up an app, and uses up the current code.
func (b *Tab) SetUpApp() Phone {
	b.t.Helper()
	p := b.ScanKey()
	p.FirstCode = b.Code(p, 0)
	p.RecoveryCodes = b.EnterCode(p.FirstCode).WantText("Save your recovery codes").RecoveryCodes()
	return p
}

// RecoveryCodes returns the codes that the page shows, each with its line break.
func (b *Tab) RecoveryCodes() []string { return recoveryCode.FindAllString(b.Page, -1) }
