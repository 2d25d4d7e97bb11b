package operator

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/types/linktypes"
)

// GrantNamed returns the ID of a grant, the record behind a download link. text is either the link, which may have
// expired, or the ID itself.
func (o Operator) GrantNamed(text string) (authz.GrantID, error) {
	if !strings.Contains(text, "/") {
		id, err := authz.ParseGrantID(textinput.Link(text))
		if err != nil {
			return id, errhint.Add(errkind.Invalidf("not a Valise link"),
				`give the whole link or its ID; users list the IDs with "valise sent", and operators with "valise links"`)
		}
		return id, nil
	}

	token, err := TokenOf(text)
	if err != nil {
		return authz.GrantID{}, err
	}
	claims, err := authz.VerifySignature(token, o.Cluster.SigningKeys)
	if err != nil {
		return authz.GrantID{}, errhint.Add(fmt.Errorf("link: %w", err), "copy the whole link from the message")
	}
	return claims.Grant, nil
}

// TokenOf extracts the token from a link of the form /a/{cid}/{token}/{name} or /m/{token}, with or without the
// prefix that it has at a partner.
func TokenOf(link string) (authz.Token, error) {
	u, err := url.Parse(textinput.Link(link))
	if err == nil {
		_, linkPath := linktypes.CutPartner(u.EscapedPath())
		parts := strings.Split(strings.TrimPrefix(linkPath, "/"), "/")
		switch {
		case (parts[0] == "m" || parts[0] == "u") && len(parts) == 2:
			return authz.Token(parts[1]), nil
		case parts[0] == "a" && len(parts) == 4:
			return authz.Token(parts[2]), nil
		}
	}
	return "", errhint.Add(errkind.Invalidf("not a Valise link"), "copy the whole link from the message: .../a/... or .../m/...")
}
