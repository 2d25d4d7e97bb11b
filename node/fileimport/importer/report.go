package importer

import (
	"cmp"
	"encoding/csv"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/valise-mail/valise/internal/format/csvtext"
	"github.com/valise-mail/valise/node/api/importtypes"
)

// A report lists and counts the outcome for every entry. It is safe for concurrent use.
type report struct {
	progress func(files int, bytes int64)
	isDryRun bool

	mu       sync.Mutex
	lines    *csv.Writer // finish returns its errors
	writeErr error
	summary  Summary

	// A dry run collects these for the cut-over.
	pending     map[string]importtypes.Status // by key
	leftovers   []job
	hasRefusals bool

	// A cut-over holds back the entries whose names may still change.
	holdsNumbered bool
	numbered      []job
}

func newReport(w io.Writer, progress func(int, int64), isDryRun bool) *report {
	r := &report{
		progress: progress, isDryRun: isDryRun, lines: csv.NewWriter(w), pending: map[string]importtypes.Status{},
		summary: Summary{Outcomes: map[importtypes.Status]int{}, Gone: map[importtypes.Status]int{}},
	}
	_, r.writeErr = io.WriteString(w, byteOrderMark)
	r.write("outcome", "kind", "source", "bytes", "drive", "new name", "author", "detail")
	return r
}

func (r *report) write(cells ...string) { _ = r.lines.Write(cells) }

// addRemark adds a line about something that is neither a file nor a folder.
func (r *report) addRemark(status importtypes.Status, kind, source, detail string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.write(string(status), kind, escape(source, ""), "", "", "", "", csvtext.Cell(detail))
}

var pendingTexts = map[importtypes.Status]string{
	importtypes.Withheld: "a cut-over withholds it",
	importtypes.Trashed:  "a cut-over moves it to the trash",
}

func (r *report) add(j job, result importtypes.Result) {
	r.mu.Lock()
	defer r.mu.Unlock()

	isLeftover := j.item.Action == importtypes.Retire
	isProblem := result.Status == importtypes.Failed || result.Status == importtypes.Conflict
	switch {
	case j.isQuiet && !isProblem, isLeftover && result.Status == importtypes.Unchanged:
		return
	case j.item.Action == importtypes.Rename:
		name := result.Name
		result = j.result
		result.Name = cmp.Or(name, result.Name)
	case r.holdsNumbered && !isLeftover && result.Name != "" && (result.Name != j.item.Name || j.item.Sharing != nil):
		j.result = result
		r.numbered = append(r.numbered, j)
		return
	case isLeftover && r.isDryRun:
		r.leftovers = append(r.leftovers, j)
	case r.isDryRun && pendingTexts[result.Pending] != "": // a new file replaces the one in Valise
		old := importtypes.Item{Action: importtypes.Retire, Key: j.item.Key}
		r.leftovers = append(r.leftovers, job{Path: parentPath(j.Path), item: old, note: "has changed, and got other permissions"})
	}
	if isLeftover && !j.item.Folder { // only Valise still knows its name
		j.Path = joinPath(j.Path, result.Name)
	}
	r.list(j, result)
}

func (r *report) list(j job, result importtypes.Result) {
	var drive, newName, size string
	if j.drive != nil && (result.Status != importtypes.Conflict || result.Pending != "") && result.Status != importtypes.Gone {
		drive = j.drive.Destination
	}
	isNamedByPlan := j.item.Parent == nil
	if result.Name != "" && result.Name != path.Base(j.Path) && !isNamedByPlan {
		newName = result.Name
		if result.Status == importtypes.Copied {
			r.summary.Renamed++
		}
	}
	if result.Status == importtypes.Conflict && j.drive != nil && j.drive.Type == typeManager {
		j.note = "" // it has not been withheld
	}
	pending := pendingTexts[result.Pending]
	if result.Pending == importtypes.Moved {
		pending = "a cut-over moves it to its new folder in " + drive
	}
	detail := joinDetails(j.note, result.Detail, pending, j.Note)

	kind := "file"
	if j.isFolder() {
		kind = "folder"
	} else if j.FileInfo != nil {
		size = strconv.FormatInt(j.Size(), 10)
	}
	r.count(j, result, detail)
	r.write(string(result.Status), kind, escape(j.Path, ""), size, escape(drive, ""), escape(newName, ""), escape(j.item.Author, ""),
		csvtext.Cell(detail))
}

func joinDetails(details ...string) string {
	return strings.Join(slices.DeleteFunc(details, func(text string) bool { return text == "" }), "; ")
}

func (r *report) count(j job, result importtypes.Result, detail string) {
	s := &r.summary
	isLeftover := j.item.Action == importtypes.Retire
	if result.Pending != "" {
		s.Pending++
	}
	if r.isDryRun && (result.Pending != "" || isLeftover) {
		s.Changes = append(s.Changes, j.Path+": "+detail)
		r.pending[string(j.item.Key)] = result.Pending
	}
	if result.Detail == importtypes.MembersDiffer || result.Pending == importtypes.Updated && (!r.isDryRun || result.Status == importtypes.Failed) {
		s.Warnings = append(s.Warnings, j.Path+" "+result.Detail)
	}
	if !isLeftover && (j.note != "" || j.Note != "") {
		s.Notes++
	}
	r.hasRefusals = r.hasRefusals || result.Status == importtypes.Failed && !j.isUnlistable

	switch {
	case j.isFolder():
		if result.Status == importtypes.Failed || result.Status == importtypes.Conflict {
			s.FolderProblems++
		}
	case isLeftover:
		s.Gone[result.Status]++
	default:
		s.Files++
		s.Bytes += j.Size()
		s.Outcomes[result.Status]++
		if j.drive != nil && j.drive.Type == typeManager && result.Status != importtypes.Conflict {
			s.Withheld++
		}
		r.progress(s.Files, s.Bytes)
	}
}

// takeNumbered returns the entries that were held back. They must be added again, with the action Rename.
func (r *report) takeNumbered() []job {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.numbered
}

func (r *report) finish() (Summary, error) {
	r.lines.Flush()
	return r.summary, cmp.Or(r.writeErr, r.lines.Error())
}
