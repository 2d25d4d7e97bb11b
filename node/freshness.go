package node

import (
	"net/http"
	"time"

	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/node/internal/httpserver"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/web"
)

// freshnessPath is the health endpoint for load balancers. It fails while this node's ledger is stale.
const freshnessPath = "/freshz"

// withFreshness adds freshnessPath to a public server, since a proxy in a DMZ may reach no other port. It accepts any
// host name, because load balancers usually check a node by its IP address.
func (n *Node) withFreshness(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
		if r.URL.Path != freshnessPath || !isRead {
			next.ServeHTTP(w, r)
			return
		}
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(httpserver.ResponseTimeout))
		web.NoBody(w, r, httpserver.BodyTimeout)
		n.serveFreshness(w, r)
	})
}

// serveFreshness gives no details, because it responds to unauthenticated clients.
func (n *Node) serveFreshness(w http.ResponseWriter, r *http.Request) {
	ledger := n.cluster.Ledger.Status()
	library := links.Library{Core: n.links}
	if !ledger.Confirmed || ledger.Age > cluster.StaleAfter || library.CheckFresh(r.Context()) != nil {
		writeHealth(w, false, "this node's copy of the ledger is stale")
		return
	}
	writeHealth(w, true, "")
}
