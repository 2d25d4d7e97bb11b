package connection

import (
	"strings"
	"testing"
)

func TestGNOMESettings(t *testing.T) {
	t.Parallel()
	const manual = `org.gnome.system.proxy ignore-hosts ['localhost', '10.0.0.0/8', '*.Corp.test', 'a.test:8443', 'fd00::1']
org.gnome.system.proxy mode 'manual'
org.gnome.system.proxy.http host 'plain'
org.gnome.system.proxy.http port 8080
org.gnome.system.proxy.https host 'secure'
org.gnome.system.proxy.https port 3128
`
	for _, tt := range []struct{ change, target, want string }{
		{"", "a.test:443", "secure:3128"},
		{"", "a.test:8443", ""},
		{"", "corp.test:443", ""},
		{"", "a.b.corp.test:443", ""},
		{"", "mycorp.test:443", "secure:3128"},
		{"", "10.1.1.1:443", ""},
		{"", "[fd00::1]:443", ""},
		{" ignore-hosts @as []", "corp.test:443", "secure:3128"},
		{" mode 'none'", "a.test:443", ""},
		{" mode 'auto'", "a.test:443", ""},
		{".https host ''", "a.test:443", "plain:8080"},
		{".https port 0", "a.test:443", "plain:8080"},
		{".https host 'http://secure/'", "a.test:443", "secure:3128"},
		{".https host 'fd00::2'", "a.test:443", "[fd00::2]:3128"},
	} {
		if got := strings.Join(gnomeRoute(manual+gnomeSchema+tt.change, tt.target).proxies, " "); got != tt.want {
			t.Errorf("%s with%s: got %q, want %q", tt.target, tt.change, got, tt.want)
		}
	}
}
