package authz

import (
	"path"
	"slices"
	"strings"
)

// This file decides which verified addresses open a link.

// IsColleague reports whether an address belongs to the organisation: it matches one of the domain patterns, or is that of
// a user in a connected domain. A connected domain alone is not enough, because it may be a public mail provider's,
// unless everyone there gets an account by logging in.
func IsColleague(r Reader, domains []string, a Address) bool {
	for _, pattern := range domains {
		if normalised, err := ParseDomain(pattern); err == nil {
			pattern = normalised
		}
		if matches, _ := path.Match(strings.ToLower(pattern), a.Domain()); matches {
			return true
		}
	}
	domain, err := LoadDomain(r, a.Domain())
	_, isUser := ownerOf(r, a)
	return err == nil && (isUser || domain.Create)
}

// Admits reports whether a verified address satisfies the grant's restriction to certain people, if it has one. It checks
// nothing else. The sender is always among those people.
func (g *Grant) Admits(r Reader, a Address) bool {
	box, err := FindMailbox(r, a)
	if err != nil && !isNotFound(err) {
		return false
	}
	isActive := func() bool {
		account, err := LoadAccount(r, box.Account)
		return err == nil && account.CanLogIn()
	}
	hash := RecipientHash(g.ID, a)
	isOwner := err == nil && box.Account == g.Account && slices.Contains(ownerRecipients(r, g), hash)

	switch {
	case g.Archived:
		return isOwner
	case isOwner && isActive():
		return true
	case !SentToCurrentOwner(r, a, g.Created): // a successor may have the previous owner's mail
		return false
	case len(g.Recipients) == 0:
		return true
	case err == nil && !isActive(): // a browser may remember the code of a user who has left
		return false
	}
	return slices.Contains(g.Recipients, hash) || len(g.Internal) > 0 && IsColleague(r, g.Internal, a)
}

// SetRecipients replaces Grant.Recipients and Grant.Internal of the only link of a draft, and SentMessage.To.
func SetRecipients(rw ReadWriter, id GrantID, recipients [][32]byte, internal []string, to [][]byte) error {
	g, err := LoadGrant(rw, id)
	if err != nil {
		return err
	}
	s, err := LoadSentMessage(rw, g.SentMessage)
	if err != nil {
		return err
	}
	g.Recipients, g.Internal, s.To = recipients, internal, to
	if err := save(rw, GrantKey(id), &g); err != nil {
		return err
	}
	return save(rw, idKey(sentMessagePrefix, s.ID), &s)
}
