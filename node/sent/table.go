package sent

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/format/textmatch"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/web"
)

// maxSearched is how many links one page covers when it is filtered or sorted.
const maxSearched = 2000

// summarise fills in the columns of a link's row.
func (l *link) summarise(lang web.Lang) {
	l.Subject = web.Printable(l.Subject)
	l.Recipients = cmp.Or(strings.Join(l.To, ", "), lang.T("sent.anyone"))
	anyUse := func(match func(api.LinkUse) bool) bool {
		return slices.ContainsFunc(l.Files, func(f api.LinkFile) bool { return slices.ContainsFunc(f.Uses, match) })
	}
	switch {
	case l.State == "revoked":
		l.Status = lang.T("sent.status.revoked")
	case l.State == "expired":
		l.Status = lang.T("sent.status.expired")
	case l.Locked:
		l.Status = lang.T("drive.links.locked")
	case l.State != "open":
		l.Status = lang.T("sent.status.unavailable")
	case l.FileRequest:
		l.Status = lang.T("drive.links.file_request")
	case anyUse(func(u api.LinkUse) bool { return u.Downloaded > 0 }):
		l.Status = lang.T("sent.status.downloaded")
	case anyUse(func(u api.LinkUse) bool { return u.Viewed > 0 || u.Opened > 0 }):
		l.Status = lang.T("sent.status.viewed")
	case anyUse(func(u api.LinkUse) bool { return u.Fetched > 0 }):
		l.Status = lang.T("sent.status.fetched")
	default:
		l.Status = lang.T("sent.not_opened")
	}
}

// matches reports whether a link's subject, files, recipients or status contain text.
func (l *link) matches(text string) bool {
	fields := []string{l.Subject, l.Recipients, l.Status}
	for _, f := range l.Files {
		fields = append(fields, f.Name)
	}
	return textmatch.Parse(text).Matches(fields...)
}

func sortLinks(r *http.Request, lang web.Lang, links []link) []web.Heading {
	return web.SortTable(r, links, "-date",
		web.TextColumn("subject", lang.T("sent.subject"), func(l link) string { return cmp.Or(l.Subject, l.Rows[0].Name) }),
		web.TextColumn("to", lang.T("sent.to"), func(l link) string { return l.Recipients }),
		web.NumberColumn("date", lang.T("sent.date"), func(l link) int64 { return l.Created.Unix() }),
		web.TextColumn("status", lang.T("partners.state.label"), func(l link) string { return l.Status }),
	)
}
