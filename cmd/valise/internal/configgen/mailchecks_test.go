package configgen

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/node"
)

// printFor returns the mail server's settings for a filter.
func printFor(t *testing.T, f node.Filter) (string, error) {
	t.Helper()
	v := Values{Config: node.DefaultConfig(0), User: "valise"}
	v.Mail.Hostname = "berlin.example.org"
	v.Mail.Filters = []node.Filter{f}
	if err := v.ResolveDovecot(t.Context()); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	err := Write(&out, map[string]string{"out": "postfix", "in": "dovecot"}[f.Direction], v)
	return out.String(), err
}

// loopbackPeer keeps the tests from looking up a route.
var loopbackPeer = []string{"127.0.0.1/32"}

func localFilter(nextHop string) node.Filter {
	return node.Filter{Listen: "unix:/run/out", Protocol: "lmtp", Direction: "out", Login: "received", NextHop: nextHop}
}

func remoteFilter(protocol, nextHop string) node.Filter {
	return node.Filter{Listen: "10.0.0.2:10025", Protocol: protocol, Direction: "out", Login: "received", NextHop: nextHop, Peers: loopbackPeer}
}

func remoteMilter(peer string) node.Filter {
	return node.Filter{Listen: "10.0.0.2:10025", Protocol: "milter", Direction: "out", Peers: []string{peer}}
}

func incomingFilter(nextHop string) node.Filter {
	return node.Filter{Listen: "unix:/run/in", Protocol: "lmtp", Direction: "in", NextHop: nextHop}
}

func TestSettingsThatWouldFailOrBeUnsafeAreRefused(t *testing.T) {
	behindProxy := localFilter("127.0.0.1:10026")
	behindProxy.Login = "xclient"
	tests := []struct {
		filter node.Filter
		want   string
	}{
		{behindProxy, "all mail would pass unchanged"},
		{localFilter("lmtp:127.0.0.1:24"), "not a TCP port for SMTP"},
		{localFilter("unix:/run/back"), "not a TCP port for SMTP"},
		{localFilter("127.0.0.1:25"), "on port 25"},
		{localFilter("mail.example.org:10026"), "not a loopback address"},
		{remoteFilter("smtp", "mail.example.org:25"), "on port 25"},
		{remoteFilter("lmtp", "mail.example.org:465"), "on port 465"},
		{remoteFilter("lmtp", "127.0.0.1:10026"), "is on this one"},
		{remoteMilter("192.0.2.25/32"), "no TLS"},
		{remoteMilter("10.0.0.0/7"), "no TLS"},
		{incomingFilter("127.0.0.1:10026"), "over LMTP"},
		{incomingFilter("lmtp:192.0.2.25:24"), "from any client"},
	}
	for _, tt := range tests {
		out, err := printFor(t, tt.filter)
		if err == nil || !strings.Contains(err.Error(), tt.want) || errhint.Of(err) == "" || out != "" {
			t.Errorf("%+v: got %v and %d bytes of settings, want only %q with a hint", tt.filter, err, len(out), tt.want)
		}
	}
}

func TestSettingsFollowTheFilter(t *testing.T) {
	tests := []struct {
		filter node.Filter
		want   string
	}{
		{localFilter("[::1]:10026"), "mynetworks=127.0.0.0/8,[::1]\n"},
		{remoteFilter("lmtp", "mail.example.org:10026"), "lmtp_data_xfer_timeout=60s\n"},
		{remoteFilter("smtp", "mail.example.org:10026"), "smtp_data_xfer_timeout=60s\n"},
		{remoteMilter("10.0.0.0/24"), "smtpd_milters=inet:10.0.0.2:10025\n"},
		{incomingFilter("lmtp:unix:/run/dovecot/lmtp"), "unix_listener lmtp {"},
		{incomingFilter("lmtp:unix:/srv/lmtp"), "unix_listener /srv/lmtp {"},
		{incomingFilter("lmtp:10.0.0.25:24"), "address = 10.0.0.25\n    port = 24\n"},
	}
	for _, tt := range tests {
		if out, err := printFor(t, tt.filter); err != nil || !strings.Contains(out, tt.want) {
			t.Errorf("%+v: got %v, want %q in:\n%s", tt.filter, err, tt.want, out)
		}
	}
}
