package clustertest

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/testnet"
)

// StartPartner starts the organisation example.net with one node, and makes it a partner of the given cluster. adjust
// may be nil.
func StartPartner(t testing.TB, cluster *testnet.Cluster, adjust func(*node.Config)) *testnet.Cluster {
	t.Helper()
	partner, ctx := Start(t, testnet.Config{Sites: []string{"oslo"}, Adjust: func(_ int, c *node.Config) {
		c.Organisation = "example.net"
		if adjust != nil {
			adjust(c)
		}
	}})
	must.OK(t, testnet.Federate(ctx, cluster, partner))
	return partner
}

// AtPartner returns the address at a partner of one of example.org's links to a file.
func AtPartner(partner *testnet.Cluster, link string) string {
	_, path, _ := strings.Cut(link, "/a/")
	return "http://" + partner.Host(0).Config().Listen.Files + "/p/example.org/a/" + path
}
