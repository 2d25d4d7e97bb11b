package sent

import (
	"cmp"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
)

// details is the panel of one message.
type details struct {
	Message  *message
	Files    []*file
	Links    []link
	Original string           // a link whose original message is stored
	Chats    []api.ChatStatus // where files can be posted
}

type link struct {
	api.LinkStatus
	Status string
	Active bool
}

// CanResend reports whether to offer sending the link's files as attachments. That page makes the actual decision.
func (l link) CanResend() bool {
	wasMailed := l.isOwn() && len(l.To) > 0 && (l.MessageID != "" || l.Subject != "" || l.Original)
	cannotAttach := func(f api.LinkFile) bool { return f.Folder || f.Revoked || f.Unavailable != "" }
	return wasMailed && l.Revoked == nil && !slices.ContainsFunc(l.Files, cannotAttach)
}

// isOwn reports whether the user chose the link's files, as opposed to incoming mail and passed-on links.
func (l link) isOwn() bool { return l.Writer == "" && l.ForwardedBy == "" }

// A file combines one attachment's entries in all links of a message.
type file struct {
	api.LinkFile
	Link     link // the one to which its actions apply
	Activity []activity
}

type activity struct{ Recipient, Text string }

func (f *file) CanWithdraw() bool { return f.Link.Revoked == nil && !f.Link.FileRequest && !f.Revoked }

func (f *file) CanReplace() bool {
	return f.Link.Revoked == nil && f.Link.isOwn() && !f.Link.FileRequest && !f.Folder && f.ReplacedBy == ""
}

func detailsOf(lang i18n.Lang, zone *time.Location, m *message) *details {
	d := &details{Message: m}
	files := map[[2]string]*file{}
	for _, status := range m.Links {
		l := link{LinkStatus: status, Status: statusOf(lang, status), Active: isActive(status)}
		d.Links = append(d.Links, l)
		if l.Original {
			d.Original = l.Link
		}
		var holder string // tells the links' activities apart
		if len(m.Links) > 1 && len(l.To) == 1 {
			holder = l.To[0]
		}

		for _, entry := range l.Files {
			key := [2]string{entry.File, entry.Name}
			f := files[key]
			if f == nil {
				f = &file{}
				files[key] = f
				d.Files = append(d.Files, f)
			}
			if f.Name == "" || l.Revoked == nil && !f.CanWithdraw() { // prefer a link that still serves the file
				f.Link = l
				f.LinkFile = entry
				f.Name = i18n.Printable(entry.Name)
				f.ReplacedBy = i18n.Printable(entry.ReplacedBy)
			}
			f.Activity = append(f.Activity, activityOf(lang, zone, entry, holder)...)
		}
	}
	slices.SortStableFunc(d.Links, func(a, b link) int { return slices.Compare(a.To, b.To) })
	return d
}

// activityOf describes the use of one link's file. holder is the recipient of a personal link, or empty.
func activityOf(lang i18n.Lang, zone *time.Location, f api.LinkFile, holder string) (lines []activity) {
	if f.Limit > 0 {
		lines = append(lines, activity{holder, lang.T("sent.downloads", "count", f.Taken, "limit", f.Limit)})
	}
	for _, use := range f.Uses {
		recipient := cmp.Or(use.Visitor, holder, lang.T("sent.activity.anonymous"))
		if use.Through != "" {
			recipient = lang.T("sent.activity.through", "recipient", recipient, "partner", use.Through)
		}
		add := func(text string) { lines = append(lines, activity{recipient, text}) }
		if !use.AttachedAt.IsZero() {
			add(lang.T("drive.links.attached", "date", lang.TimeIn(use.AttachedAt, zone)))
		}
		if use.FetchedAt != nil {
			add(lang.T("sent.activity.fetched", "date", lang.TimeIn(*use.FetchedAt, zone)))
		}
		switch {
		case use.At != nil:
			add(lang.T("sent.activity.downloaded", "date", lang.TimeIn(*use.At, zone)))
		case use.Opened > 0:
			add(lang.T("sent.activity.opened", "date", lang.TimeIn(use.OpenedAt, zone)))
		case use.Viewed > 0:
			add(lang.T("drive.links.viewed", "date", lang.TimeIn(use.ViewedAt, zone)))
		}
	}
	return lines
}
