package copies

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/replication/copies/internal/placement"
)

// An upload succeeds once it meets the write quorum: enough nodes have its blocks on disk, at two sites if two are
// live. A replica is pending while its blocks are being written to the local disk or pushed (streamed) to a peer.

// maxSubstitutes is how many nodes are dialled at once to replace a failed peer.
const maxSubstitutes = 4

// awaitQuorum waits until the write quorum is met or has become impossible.
func (u *Upload) awaitQuorum(ctx context.Context) ([]placement.Copy, error) {
	for {
		members := u.c.cfg.Nodes()
		if err := u.adaptToNewNodes(members); err != nil {
			return nil, err
		}

		u.mu.Lock()
		u.replicas = slices.DeleteFunc(u.replicas, func(c placement.Copy) bool { return u.replicaGone(c, members) })
		changed := u.changed
		replicas := slices.Clone(u.replicas)
		durableSites := u.durableSitesLocked()
		possibleSites := u.possibleSitesLocked()
		u.mu.Unlock()

		if err := u.checkQuorumPossible(); err != nil {
			return nil, err
		}
		if len(replicas) >= u.quorum {
			if u.quorum < quorumSites || len(durableSites) >= quorumSites {
				return replicas, nil
			}
			if len(possibleSites) < quorumSites {
				// The durable and the pending replicas are all at one site, so waiting will not add another.
				if u.otherSiteIsLive(ctx, durableSites) {
					return nil, u.failure(fmt.Errorf("%d replicas, all at one site", len(replicas)))
				}
				return replicas, nil
			}
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return nil, u.failure(context.Cause(ctx))
		case <-u.ctx.Done():
			return nil, u.failure(context.Cause(u.ctx))
		}
	}
}

// replicaGone reports whether an acknowledged replica has been lost because its node was removed or wiped. A store that
// is newer than the member list does not count as lost, since its node has just started with it.
func (u *Upload) replicaGone(c placement.Copy, members []placement.Node) bool {
	isReplicaNode := func(n placement.Node) bool { return n.ID == c.Node }
	before := slices.IndexFunc(u.nodes, isReplicaNode)
	if before < 0 {
		return false
	}
	now := slices.IndexFunc(members, isReplicaNode)
	if now < 0 {
		return true // the node was removed
	}
	wiped := u.nodes[before].Store == c.Store && members[now].Store != c.Store
	return wiped
}

// durableSitesLocked returns the sites that have a durable replica.
func (u *Upload) durableSitesLocked() map[string]bool {
	sites := make(map[string]bool)
	for _, c := range u.replicas {
		sites[u.site[c.Node]] = true
	}
	return sites
}

// possibleSitesLocked returns the sites that have a durable or pending replica.
func (u *Upload) possibleSitesLocked() map[string]bool {
	sites := u.durableSitesLocked()
	for _, n := range u.pushes {
		sites[n.Site] = true
	}
	if u.localPending {
		sites[u.site[u.c.cfg.Self]] = true
	}
	return sites
}

// possibleReplicasLocked returns the number of durable and pending replicas.
func (u *Upload) possibleReplicasLocked() int {
	n := len(u.replicas) + len(u.pushes)
	if u.localPending {
		n++
	}
	return n
}

// checkQuorumPossible returns an error if too few replicas can still become durable.
func (u *Upload) checkQuorumPossible() error {
	u.mu.Lock()
	n := u.possibleReplicasLocked()
	u.mu.Unlock()
	if n >= u.quorum {
		return nil
	}
	return u.failure(fmt.Errorf("only %d of %d required replicas can be stored", n, u.quorum))
}

// failure wraps reason in ErrNoSpace or ErrNotDurable, and appends the nodes' errors.
func (u *Upload) failure(reason error) error {
	u.mu.Lock()
	errs := slices.Clone(u.errs)
	u.mu.Unlock()
	kind := ErrNotDurable
	for _, err := range errs {
		if errors.Is(err, ErrNoSpace) {
			kind = ErrNoSpace
		}
	}
	if nodeErrs := errors.Join(errs...); nodeErrs != nil {
		return fmt.Errorf("%w: %w (%v)", kind, reason, nodeErrs)
	}
	return fmt.Errorf("%w: %w", kind, reason)
}

// substitutes returns untried nodes outside the replica set that can replace the failed push p. It returns none unless
// they are needed for the write quorum or for a second site. Sites without a replica are preferred.
func (u *Upload) substitutes(p *push) []placement.Node {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.pushes, p)
	sites := u.possibleSitesLocked()
	needsReplica := u.possibleReplicasLocked() < u.quorum
	needsSite := u.quorum >= quorumSites && len(sites) < quorumSites

	var sameSite, otherSite []placement.Node
	for _, node := range u.nodes {
		if u.tried[node.ID] || !canHold(node) || u.c.ranks.Down(node.ID) {
			continue
		}
		if sites[node.Site] {
			sameSite = append(sameSite, node)
		} else {
			otherSite = append(otherSite, node)
		}
	}

	var candidates []placement.Node
	switch {
	case (needsSite || needsReplica) && len(otherSite) > 0:
		candidates = otherSite
	case needsReplica:
		candidates = sameSite
	}
	if len(candidates) == 0 {
		u.pushes[p] = p.node // p stays pending until its failure is recorded
		return nil
	}

	if slices.ContainsFunc(candidates, func(n placement.Node) bool { return !n.NearlyFull }) {
		candidates = slices.DeleteFunc(candidates, func(n placement.Node) bool { return n.NearlyFull })
	}
	candidates = candidates[:min(len(candidates), maxSubstitutes)]
	for _, node := range candidates {
		u.tried[node.ID] = true
	}
	u.pushes[p] = candidates[0]
	return candidates
}

// useSubstitute records which candidate a push chose, and makes the rest available to other pushes.
func (u *Upload) useSubstitute(p *push, chosen placement.Node, candidates []placement.Node) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.pushes[p] = chosen
	for _, n := range candidates {
		if n.ID != chosen.ID && !u.c.ranks.Down(n.ID) {
			delete(u.tried, n.ID)
		}
	}
}

// otherSiteIsLive probes the nodes outside coveredSites. Replicas at a single site satisfy the write quorum only if no
// other site is live.
func (u *Upload) otherSiteIsLive(ctx context.Context, coveredSites map[string]bool) bool {
	var targets []placement.Node
	asked := make(map[peer.ID]bool)
	for _, n := range u.nodes {
		if !coveredSites[n.Site] && canHold(n) && n.ID != u.c.cfg.Self && !asked[n.ID] {
			asked[n.ID] = true
			targets = append(targets, n)
		}
	}
	if len(targets) == 0 {
		return false
	}

	conn, _, err := u.c.dialFirst(ctx, targets)
	if err != nil {
		// A rejection proves that the site is live. If ctx is done the result is unknown, so assume that it is.
		return isRejection(err) || ctx.Err() != nil
	}
	conn.end(context.Canceled)
	return true
}
