package foldersync

import (
	"maps"
	"regexp"
	"slices"

	"github.com/valise-mail/valise/internal/i18n"
)

// A Notice tells the user about something that has happened once. Lasting problems are in the Summary instead.
type Notice struct {
	Key        i18n.Key
	Args       []any // as for i18n.Lang.T
	Remedy     Remedy
	File, Link string // their IDs, for UpdateEmail
	hint       string // the remedy on the command line
}

// A Remedy is the place in which a user without a terminal can react to a Notice. The zero value means none.
type Remedy int

// The remedies.
const (
	ChooseFolders Remedy = iota + 1
	OpenTrash
	OpenDrive
	UpdateEmail
)

// IsConflict reports whether the notice is about a new entry of Summary.Conflicts.
func (n Notice) IsConflict() bool { return n.Key == "desktop.notice.conflict" }

// In returns the text of the notice.
func (n Notice) In(lang i18n.Lang) string { return lang.T(n.Key, n.Args...) }

func newNotice(key i18n.Key, args ...any) Notice { return Notice{Key: key, Args: args} }

func (n Notice) withRemedy(remedy Remedy, hint string) Notice {
	n.Remedy = remedy
	n.hint = " " + hint
	return n
}

func (f *folder) report(n Notice) {
	f.Notify(n.In(i18n.English) + n.hint)
	if f.Observer != nil {
		f.Observer.Noticed(n)
	}
}

// The user is told each cause that stops the folder or one of its files from syncing, but not each occurrence.

const maxNoticesPerCause = 3

var detailsOfReason = regexp.MustCompile(`\d+|".*"|\(.*\)|: .*`)

// withoutDetails removes the details that vary between attempts and files, such as ports and names.
func withoutDetails(reason string) string { return detailsOfReason.ReplaceAllString(reason, "") }

// reportPaused notifies the user when syncing pauses because of err, and when it resumes (err is nil).
func (f *folder) reportPaused(err error) {
	if err == nil && f.pausedBy != nil {
		f.pausedBy = nil
		f.Notify("Syncing has resumed.")
	} else if err != nil && !slices.Contains(f.pausedBy, withoutDetails(err.Error())) {
		f.pausedBy = append(f.pausedBy, withoutDetails(err.Error()))
		f.reportf("Syncing is paused: %s.", errorWithHint(err))
	}
}

func (e *engine) reportStuck(id itemID, kind Cause, reason string) {
	e.noteStuck(id, kind, reason)
	cause := withoutDetails(reason)
	if told := e.reportedCauses[cause]; len(told) < maxNoticesPerCause && !slices.Contains(told, id) {
		e.reportedCauses[cause] = append(told, id)
		e.reportf("Cannot sync %s yet: %s.", e.displayPath(id), reason)
	}
}

// forgetSolved lets a cause be reported again once it has ended for the files that were named.
func (e *engine) forgetSolved() {
	maps.DeleteFunc(e.reportedCauses, func(_ string, told []itemID) bool {
		return !slices.ContainsFunc(told, func(id itemID) bool {
			item := e.Get(id)
			_, hasFailed := e.failureOf(id)
			return hasFailed || (item.Has(local) || item.Has(remote)) && !item.Settled() || e.lacksOfflineContent(item)
		})
	})
}

// isNews reports whether a message differs from the last one about an item.
func (e *engine) isNews(id itemID, text string) bool {
	isNews := e.reported[id] != text
	e.reported[id] = text
	return isNews
}

func (e *engine) notifyOnce(id itemID, text string) {
	if e.isNews(id, text) {
		e.Notify(text)
	}
}

func (e *engine) reportOnce(id itemID, n Notice) {
	if e.isNews(id, string(n.Key)) {
		e.report(n)
	}
}
