package node

import (
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/mailgw"
)

// A milter's settings are converted for the gateway, and those that apply only to other protocols are rejected.
func TestParseMilterConfig(t *testing.T) {
	t.Parallel()
	const good = "organisation = \"example.org\"\nsite = \"berlin\"\n[[mail.filter]]\nprotocol = \"milter\"\n" +
		"direction = \"out\"\n"
	tests := map[string]struct {
		text, wantErr string
		want          mailgw.Port
	}{
		"port": {
			"listen = \"127.0.0.1:10027\"\nlogin-domain = \"example.org\"",
			"",
			mailgw.Port{Direction: mailgw.Out, Milter: true, Domain: "example.org"},
		},
		"socket": {"listen = \"unix:/run/valise/milter\"", "", mailgw.Port{Direction: mailgw.Out, Milter: true}},
		"other machines": {
			"listen = \"0.0.0.0:10027\"\npeers = [\"192.0.2.25/32\"]",
			"",
			mailgw.Port{Direction: mailgw.Out, Milter: true, Peers: []netip.Prefix{netip.MustParsePrefix("192.0.2.25/32")}},
		},
		"open to all":     {"listen = \"0.0.0.0:10027\"", "peers is empty", mailgw.Port{}},
		"invalid network": {"listen = \"0.0.0.0:10027\"\npeers = [\"mx\"]", "peers", mailgw.Port{}},
		"next hop":        {"listen = \"127.0.0.1:10027\"\nnext-hop = \"127.0.0.1:25\"", "next-hop", mailgw.Port{}},
		"source of login": {"listen = \"127.0.0.1:10027\"\nlogin = \"received\"", "login", mailgw.Port{}},
		"certificates":    {"listen = \"127.0.0.1:10027\"\nclient-ca = \"ca.pem\"", "client-ca", mailgw.Port{}},
		"invalid domain":  {"listen = \"127.0.0.1:10027\"\nlogin-domain = \"@\"", "login-domain", mailgw.Port{}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, err := ParseConfig([]byte(good + tt.text))
			if tt.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), tt.wantErr) || errhint.Of(err) == "" {
					t.Errorf("got %v, hint %q; want an error about %s, with a hint", err, errhint.Of(err), tt.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			got, err := c.filters()[0].Port(nil)
			if err != nil {
				t.Fatal(err)
			}
			if !reflect.DeepEqual(got, tt.want) {
				t.Errorf("got %+v, want %+v", got, tt.want)
			}
		})
	}
}
