package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const connectorSecret = "9f3c1e7ab2d04856c7e1f09a3b5d2c68"

func TestConnectorSettingsAreValidated(t *testing.T) {
	const valid = `organisation = "example.org"
site = "berlin"
tls.acme = true
[mail]
hostname = "valise.example.org"
[[mail.filter]]
protocol = "microsoft365"
listen = "0.0.0.0:25"
tenant = "11111111-2222-3333-4444-555555555555"
next-hop = "mx.example.net:25"
secret-file = "secrets"
`
	c, err := ParseConfig([]byte(valid))
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ old, new, want string }{
		{"11111111-", "", "not a tenant ID"},
		{"net:25", "net", "not host:port"},
		{`"secrets"`, `""`, "secret-file is missing"},
		{"microsoft365", "google", "only to Microsoft 365"},
		{"microsoft365", "smtp", "settings of a connector"},
		{"true", "false", "needs TLS"},
		{"[mail]", "[mail]\nmax-message = '20MB'", "too small"},
		{"listen", "domains = ['@example.org']\nlisten", "not a domain"},
	} {
		if _, err := ParseConfig([]byte(strings.Replace(valid, test.old, test.new, 1))); !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("got %v, want %q", err, test.want)
		}
	}

	c.Dir = t.TempDir()
	for text, want := range map[string]string{
		"# none yet\n":              "has no secret",
		connectorSecret + "\nshort": "line 2",
		strings.Repeat("0", 32):     "random",
	} {
		if err := os.WriteFile(filepath.Join(c.Dir, "secrets"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Mail.Filters[0].Secrets(c); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
