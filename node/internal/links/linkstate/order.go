package linkstate

import (
	"bytes"
	"cmp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/internal/links/lostlinks"
)

// NewestFirst compares two links for sorting. Grant.Created has whole seconds, so the time in the ID orders the links
// of one second. For links of earlier releases, whose IDs are random, that order is arbitrary but stable.
func NewestFirst(a, b *authz.Grant) int {
	return cmp.Or(
		b.Created.Compare(a.Created),
		lostlinks.CreatedAt(b.ID).Compare(lostlinks.CreatedAt(a.ID)),
		bytes.Compare(a.ID[:], b.ID[:]),
	)
}
