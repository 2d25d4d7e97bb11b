// Package linktoken extracts and restricts the token in a link. It works offline.
package linktoken

import (
	"net/url"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/types/linktypes"
)

// Of extracts the token from a link of the form /a/{cid}/{token}/{name} or /m/{token}, with or without the
// prefix that it has at a partner.
func Of(link string) (authz.Token, error) {
	u, err := url.Parse(textinput.Link(link))
	if err == nil {
		_, linkPath := linktypes.CutPartner(u.EscapedPath())
		parts := strings.Split(strings.TrimPrefix(linkPath, "/"), "/")
		switch {
		case (parts[0] == "m" || parts[0] == "u") && len(parts) == 2:
			return linktypes.TrimToken(u.Path[strings.LastIndexByte(u.Path, '/')+1:]), nil
		case parts[0] == "a" && len(parts) == 4:
			return authz.Token(parts[2]), nil
		}
	}
	return "", errhint.Add(errkind.Invalidf("not a Valise link"),
		"copy the whole link from the message: .../a/... or .../m/...")
}
