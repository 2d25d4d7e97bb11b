package drivetree

import (
	"regexp"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/format/filename"
)

// A save over WebDAV can leave the version that it replaces beside the file. Nobody chose to publish that copy, and the save
// may have removed something confidential, so folder links omit it until it is renamed. The name is the only mark, because
// it also survives copying, syncing and a restore.

// ConflictCopyName returns the name for the copy of a replaced version.
func ConflictCopyName(name string, now time.Time) string {
	return filename.Marked(name, "conflict "+now.Format(time.DateOnly)+" elsewhere")
}

// conflictMark also matches a mark whose end has made room for a number, in a name of the maximum length.
var conflictMark = regexp.MustCompile(` \(conflict \d{4}-\d\d-\d\d (elsewhere\)|else[where]* \(\d+\))`)

// IsConflictCopy reports whether e has such a name.
func IsConflictCopy(e Entry) bool {
	return !e.Folder && strings.Contains(e.Name, " (conflict ") && conflictMark.MatchString(e.Name)
}
