package cluster

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/types/apitypes"
)

// SiteConnections returns the state of the network between each pair of sites. It contacts no node.
func (c *Cluster) SiteConnections(context.Context) ([]apitypes.SiteConnection, error) {
	return c.topology(c.Ledger.Status()).connections(c.Identity.ID), nil
}

func (t topology) connections(self peer.ID) (connections []apitypes.SiteConnection) {
	type sitePair struct{ a, b string }
	states := map[sitePair]apitypes.ConnectionState{}
	for _, from := range t {
		for _, to := range t {
			pair := sitePair{min(from.Site, to.Site), max(from.Site, to.Site)}
			state := from.connectionTo(to, self)
			if state == apitypes.ConnectionUnknown {
				continue
			}
			if earlier, ok := states[pair]; ok && earlier != state {
				state = apitypes.ConnectionPartial
			}
			states[pair] = state
		}
	}

	sites := t.siteNames()
	for i, a := range sites {
		for _, b := range sites[i+1:] {
			state, ok := states[sitePair{a, b}]
			if !ok {
				state = apitypes.ConnectionUnknown
			}
			connections = append(connections, apitypes.SiteConnection{A: a, B: b, State: state})
		}
	}
	return connections
}

// connectionTo returns n's view of another node. A Report lists only the full nodes that its sender knows and cannot
// reach, so it proves nothing about blocks-only nodes, or before its sender has a ledger.
func (n topologyNode) connectionTo(other topologyNode, self peer.ID) apitypes.ConnectionState {
	switch {
	case n.ID == self && !other.available:
		return apitypes.ConnectionDown
	case n.report == nil, n.ID != self && !other.HasLedger():
		return apitypes.ConnectionUnknown
	case !n.report.reaches(other.ID):
		return apitypes.ConnectionDown
	case !n.report.canReplicateTo(other.ID):
		return apitypes.ConnectionPartial
	case n.report.LedgerAgeMillis < 0:
		return apitypes.ConnectionUnknown
	}
	return apitypes.ConnectionUp
}
