package reconcile

import (
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/valise-mail/valise/internal/format/filename"
)

// If a file was edited on both sides, the local version is kept as a conflict copy. Its name gets a mark, as in "report
// (conflict 2026-12-19 laptop).txt".

// conflictMarks matches the mark of a conflict copy, in its usual form and in that of gitMarked.
var conflictMarks = regexp.MustCompile(` \(conflict \d{4}-\d\d-\d\d [^()]*\)|\.conflict-\d{4}-\d\d-\d\d-[\pL\pN_-]*`)

// ConflictMark returns the mark for the name of a conflict copy that a computer creates at the given time.
func ConflictMark(now time.Time, host string) string {
	return fmt.Sprintf("conflict %s %s", now.Format(time.DateOnly), host)
}

// IsConflictName reports whether name is that of a conflict copy.
func IsConflictName(name string) bool {
	return strings.Contains(name, "conflict") && conflictMarks.MatchString(name)
}

// UnmarkedName returns name without its conflict mark.
func UnmarkedName(name string) string { return conflictMarks.ReplaceAllString(name, "") }

// MarkedName returns name with a mark, which replaces any earlier conflict mark. Set inGit for a file in the database
// of a git repository.
func MarkedName(name, mark string, inGit bool) string {
	name = UnmarkedName(name)
	if inGit {
		return gitMarked(name, mark)
	}
	return filename.Marked(name, mark)
}

// gitMarked is filename.Marked for a repository's database. The result is a valid ref name (git-check-ref-format(1)),
// so the conflict copy of a branch is another branch, and keeps its commits reachable.
func gitMarked(name, mark string) string {
	const maxName = 255
	name, isLock := strings.CutSuffix(name, ".lock")
	mark = "." + strings.ReplaceAll(mark, " ", "-")
	if isLock { // git must continue to skip it
		mark += ".lock"
	}
	for len(name)+len(mark) > maxName {
		_, size := utf8.DecodeLastRuneInString(name)
		name = name[:len(name)-size]
	}
	return name + mark
}
