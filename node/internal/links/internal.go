package links

import (
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/internal/cluster/feature"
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
	if !onlyColleagues(tx, domains, s.From, t.To) {
		return nil
	}

	// Required verification is stricter, but would lock out the members of a distribution list. Any address without an
	// account may be one.
	mayBeList := func(a authz.Address) bool { return OwnerOfAddress(tx, a) == "" }
	if mailNeedsVerification(p) && !slices.ContainsFunc(t.To, mayBeList) {
		return nil
	}
	t.Proof = true
	t.internal = domains
	t.viaLogin = !slices.ContainsFunc(t.To, func(a authz.Address) bool { return hasNoLogin(tx, OwnerOfAddress(tx, a)) })
	return nil
}

// onlyColleagues reports whether a message has recipients, and none of them is an outsider.
func onlyColleagues(tx authz.Reader, domains []string, from authz.Address, to []authz.Address) bool {
	isOutsider := func(a authz.Address) bool { return a != from && !authz.IsColleague(tx, domains, a) }
	return len(to) > 0 && !slices.ContainsFunc(to, isOutsider)
}

// olderNodeFindings warns of members that ignore the policy.
func (l *Links) olderNodeFindings(policy orgsettings.Policy) []apitypes.Finding {
	older := l.Cluster.MembersWithout(feature.InternalLinks)
	if !policy.ProtectInternal || len(older) == 0 {
		return nil
	}
	return []apitypes.Finding{{
		Check:   "internal mail",
		Level:   apitypes.Warning,
		What:    "an older release runs on " + strings.Join(older, ", ") + ", which does not protect internal mail",
		Why:     "the links that it creates can open for outsiders, and it does not admit the members of distribution lists",
		Mend:    "upgrade that node",
		Cluster: true,
	}}
}
