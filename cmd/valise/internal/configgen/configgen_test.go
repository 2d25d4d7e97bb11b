package configgen

import (
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
)

func TestPostfixReachesWildcardListenersOnLoopback(t *testing.T) {
	tests := map[string]string{
		":8891":            "inet:127.0.0.1:8891",
		"0.0.0.0:8891":     "inet:127.0.0.1:8891",
		"[::]:8891":        "inet:127.0.0.1:8891",
		"192.0.2.1:8891":   "inet:192.0.2.1:8891",
		"example.org:8891": "inet:example.org:8891",
		"unix:/run/milter": "unix:/run/milter",
	}
	for listener, want := range tests {
		if got := postfixSocket(listener); got != want {
			t.Errorf("postfixSocket(%q) = %q, want %q", listener, got, want)
		}
	}
}

func TestPostfixSettingsListTheNodesThatServeIt(t *testing.T) {
	v := Values{Config: node.DefaultConfig(0)}
	v.Mail.Hostname = "berlin.example.org"
	v.Mail.Filters = []node.Filter{{
		Listen: "192.0.2.10:10025", Protocol: "lmtp", Direction: "out", Login: "received",
		NextHop: "mail.example.org:10026", Peers: []string{"127.0.0.1/32"},
	}}
	paris := api.MailFilter{
		Protocol: "lmtp", Address: "[2001:db8::2]:10025", NextHop: "mail.example.org:10026", Source: "2001:db8::2", TLSName: "*.example.net",
	}
	ofAnotherServer := api.MailFilter{Protocol: "lmtp", Address: "192.0.2.30:10025", NextHop: "mx.example.org:10026", Source: "192.0.2.30"}
	v.Members = []api.MemberStatus{{MailFilter: paris}, {MailFilter: ofAnotherServer}, {Name: "without a filter"}}

	var out strings.Builder
	if err := Write(&out, "postfix", v); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"  -o content_filter=valise:inet:[192.0.2.10]:10025,[ipv6:2001:db8::2]:10025",
		"  -o lmtp_tls_secure_cert_match=berlin.example.org,.example.net",
		"10026 inet n - n - - smtpd",
		"  -o mynetworks=192.0.2.10,[2001:db8::2]",
	} {
		if !strings.Contains(out.String(), "\n"+line+"\n") {
			t.Errorf("%q is missing from:\n%s", line, &out)
		}
	}
}

func TestPathIsOneWordInASystemdUnit(t *testing.T) {
	tests := map[string]string{
		"/srv/valise": "/srv/valise",
		"/srv/100%":   "/srv/100%%",
		"/srv/my dir": `"/srv/my dir"`,
		`/srv/a"b\c`:  `"/srv/a\"b\\c"`,
		"/srv/a\nb":   `"/srv/a\nb"`,
	}
	for path, want := range tests {
		if got := quoteForSystemd(path); got != want {
			t.Errorf("quoteForSystemd(%q) = %s, want %s", path, got, want)
		}
	}
}

// The systemd unit must make these folders writable, and may hide /home only if none of them is in it.
func TestUnitMayWriteToConfiguredFoldersOutsideTheNode(t *testing.T) {
	var v Values
	v.Mail.SpoolDir = "spool"
	v.Backup.Journal = "/mnt/journal/revocations"
	v.Mail.Filters = []node.Filter{{Listen: "127.0.0.1:8891"}, {Listen: "unix:/run/valise/milter"}}

	if got, want := v.WritableDirs(), []string{"/mnt/journal", "/run/valise"}; !slices.Equal(got, want) {
		t.Errorf("writable folders %q, want %q", got, want)
	}
	if v.NeedsHomeAccess() {
		t.Error("the service would get access to /home, although no folder is there")
	}

	v.Backup.Dir = "/home/backup"
	if !v.NeedsHomeAccess() {
		t.Error("a backup under /home would be hidden from the service")
	}
}
