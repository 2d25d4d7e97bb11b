package links

import (
	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/internal/links/linkstate"
)

// GrantFor returns g or the forward of it that admits an address, or nil.
func GrantFor(tx authz.Reader, g *authz.Grant, a authz.Address) *authz.Grant {
	if g.Admits(tx, a) {
		return g
	}
	for _, forward := range ForwardsOf(tx, g) {
		if !linkstate.IsRevoked(&forward) && forward.Names(a) && forward.Admits(tx, a) {
			return &forward
		}
	}
	return nil
}

// ForwardsOf returns the forwards that still exist.
func ForwardsOf(tx authz.Reader, g *authz.Grant) (forwards []authz.Grant) {
	for _, id := range g.Forwards {
		if forward, err := authz.LoadGrant(tx, id); err == nil {
			forwards = append(forwards, forward)
		}
	}
	return forwards
}

// forwardsOfMessage returns the forwards of a message's links, and theirs in turn.
func forwardsOfMessage(tx authz.Reader, id authz.SendingID) (map[authz.GrantID]bool, error) {
	var pending []authz.Grant
	for g, err := range authz.GrantsOfSending(tx, id) {
		if err != nil {
			return nil, err
		}
		pending = append(pending, ForwardsOf(tx, &g)...)
	}
	forwards := map[authz.GrantID]bool{}
	for len(pending) > 0 {
		forwards[pending[0].ID] = true
		pending = append(pending[1:], ForwardsOf(tx, &pending[0])...)
	}
	return forwards, nil
}

// GrantOf returns the grant of a token that the cluster signed. It authorises nothing.
func (l *Links) GrantOf(tx authz.Reader, token authz.Token) (authz.Grant, error) {
	claims, err := authz.VerifySignature(token, l.Cluster.SigningKeys)
	if err != nil {
		return authz.Grant{}, err
	}
	return authz.LoadGrant(tx, claims.Grant)
}
