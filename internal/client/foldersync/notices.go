package foldersync

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
)

// The user is told each cause that stops the folder or one of its files from syncing, but not each occurrence.

const maxNoticesPerCause = 3

var detailsOfReason = regexp.MustCompile(`\d+|".*"|\(.*\)|: .*`)

// causeOf removes the details that vary between attempts and files, such as ports and names.
func causeOf(reason string) string { return detailsOfReason.ReplaceAllString(reason, "") }

// reportPaused notifies the user when syncing pauses because of err, and when it resumes (err is nil).
func (f *folder) reportPaused(err error) {
	if err == nil && f.pausedBy != nil {
		f.pausedBy = nil
		f.Notify("Syncing has resumed.")
	} else if err != nil && !slices.Contains(f.pausedBy, causeOf(err.Error())) {
		f.pausedBy = append(f.pausedBy, causeOf(err.Error()))
		f.reportf("Syncing is paused: %s.", errorWithHint(err))
	}
}

func (e *engine) reportStuck(id itemID, reason string) {
	cause := causeOf(reason)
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
			return (item.Has(local) || item.Has(remote)) && !item.Settled() || e.lacksOfflineContent(item)
		})
	})
}

// reportOnce notifies the user, unless the message repeats the last one about that item.
func (e *engine) reportOnce(id itemID, format string, args ...any) {
	if text := fmt.Sprintf(format, args...); e.reported[id] != text {
		e.reported[id] = text
		e.Notify(text)
	}
}
