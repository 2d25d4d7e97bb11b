// Package savenames tells the steps of a save from a user's renames, for sync, the mount and WebDAV. Many programs save
// by writing a temporary file, setting the document aside under a backup's name, and renaming the temporary file.
package savenames

import (
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
)

// MaxSaveTime is how long a document's name may be free before the next file of that name is another document.
const MaxSaveTime = time.Minute

const backupWord = `(bak|backup|bk|bkp|old|orig|prev|sav|save|tmp|temp|wbk|xlk|skb)`

var (
	// temporaryName matches the usual temporary files. Excel's have eight hexadecimal digits.
	temporaryName = regexp.MustCompile(`(?i:\.te?mp)$|^[\dA-F]{8}$`)
	// backupName matches the names with a backup's extension, and the backups of CorelDRAW and Revit.
	backupName = regexp.MustCompile(`(?i)\.` + backupWord + `\d*$|^backup_of_.*\.cdr$|\.\d{4}\.r(vt|fa)$`)
	// backupSuffix matches what programs append to a document's name: a counter, or a word and a random text.
	backupSuffix = regexp.MustCompile(`(?i)^([._~-]*\d{1,3}~?|[._~-]+(jb_|sb-|` + backupWord + `).*|~.*)$`)
)

// IsTemporary reports whether name is one of the usual temporary files that sync does not ignore.
func IsTemporary(name string) bool { return temporaryName.MatchString(name) }

// IsTemporaryFor reports whether a program may write a document's new content under this name.
func IsTemporaryFor(document, name string) bool {
	if IsTemporary(name) || ignore.IsTemporary(name) {
		return true
	}
	hasPrefix := strings.HasPrefix(strings.TrimPrefix(name, "."), strings.TrimPrefix(document, "."))
	return hasPrefix && path.Ext(name) != path.Ext(document) // a user keeps the extension
}

// IsBackup reports whether a program may give a document this name while it saves a new version. Any other name
// is the user's choice. In doubt it returns false, because the document's links then keep their content.
func IsBackup(document, name string) bool {
	extension := path.Ext(document)
	isMarked := func(name string) bool {
		isNumber := strings.Trim(name, "0123456789") == "" // a date or an invoice number
		return backupName.MatchString(name) || extension != "" && temporaryName.MatchString(name) && !isNumber
	}
	if name != document && (ignore.IsTemporary(name) || isMarked(name) && !isMarked(document)) {
		return true
	}

	suffix, hasPrefix := strings.CutPrefix(strings.TrimPrefix(name, "."), strings.TrimPrefix(document, "."))
	switch {
	case !hasPrefix:
		return false
	case strings.HasPrefix(name, ".") && !strings.HasPrefix(document, "."):
		return true
	case extension == "": // "notes2" is no backup of "notes"
		return strings.HasPrefix(suffix, ".") && backupSuffix.MatchString(suffix)
	}
	return backupSuffix.MatchString(suffix) && !strings.HasSuffix(suffix, extension) // a user keeps the extension
}
