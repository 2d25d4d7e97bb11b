package links

import (
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/internal/state/orgsettings"
	"github.com/valise-mail/valise/replication"
)

// This file restricts the links of mail that goes only to colleagues, so that a reply cannot reveal them to outsiders.

// protectInternal applies orgsettings.Policy.ProtectInternal. It yields to a sender who chose verification, a password or
// resharing.
func (t *Terms) protectInternal(tx *replication.Tx, l *Links, s authz.Sending, p apitypes.LinkPolicy) error {
	stored, err := orgsettings.LoadPolicy(tx)
	if err != nil || !stored.ProtectInternal || !s.OfMessage() || t.Proof || t.PassOn || t.password != "" {
		return err
	}
	domains := l.InternalDomains()
	if !OnlyColleagues(tx, domains, s.From, t.To) {
		return nil
	}

	// Required verification is stricter, but would lock out the members of a distribution list. Any address without an
	// account may be one.
	mayBeList := func(a authz.Address) bool { return OwnerOfAddress(tx, a) == "" }
	if MailNeedsVerification(p) && !slices.ContainsFunc(t.To, mayBeList) {
		return nil
	}
	t.Proof = true
	t.internal = domains
	t.ViaLogin = !slices.ContainsFunc(t.To, func(a authz.Address) bool { return LacksLogin(tx, OwnerOfAddress(tx, a)) })
	return nil
}

// OnlyColleagues reports whether a message has recipients, and none of them is an outsider.
func OnlyColleagues(tx authz.Reader, domains []string, from authz.Address, to []authz.Address) bool {
	isOutsider := func(a authz.Address) bool { return a != from && !authz.IsColleague(tx, domains, a) }
	return len(to) > 0 && !slices.ContainsFunc(to, isOutsider)
}
