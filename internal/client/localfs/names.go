package localfs

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"unicode/utf8"
)

// windowsInvalidChars are the printable characters that Windows and FAT reject in names.
const windowsInvalidChars = `"*:<>?\|`

// deviceName matches the names that Windows reserves, with or without an extension.
var deviceName = regexp.MustCompile(`(?i)^(CON|PRN|AUX|NUL|CONIN\$|CONOUT\$|(?:COM|LPT)[0-9¹²³])( *\..*| *)$`)

// NameRules describes the names that a file system rejects. The zero value rejects none.
type NameRules struct {
	InvalidChars string
	IsWindows    bool // device names such as CON, and a final dot or space, are rejected too
}

// SystemNameRules returns the rules that apply to every file system of this operating system.
func SystemNameRules() NameRules {
	if runtime.GOOS == "windows" {
		return NameRules{InvalidChars: windowsInvalidChars, IsWindows: true}
	}
	return NameRules{}
}

// CheckName returns an error if name is not valid on this file system.
func (r NameRules) CheckName(name string) error {
	if r.Substitute(name) != name {
		return fmt.Errorf("this file system does not allow the name %q; rename it in the drive", name)
	}
	return nil
}

// Substitute returns name if it is valid, and otherwise a valid name that looks similar: "Re: offer" becomes
// "Re： offer", with a full-width colon. Users can type such names too, so the mapping must never be reversed.
func (r NameRules) Substitute(name string) string {
	const toFullWidth = '：' - ':'
	original := name
	if strings.ContainsAny(name, r.InvalidChars) {
		name = strings.Map(func(c rune) rune {
			if strings.ContainsRune(r.InvalidChars, c) {
				return c + toFullWidth
			}
			return c
		}, name)
	}
	if r.IsWindows {
		if strings.HasSuffix(name, ".") || strings.HasSuffix(name, " ") {
			name += "_"
		}
		name = deviceName.ReplaceAllString(name, "${1}_$2")
	}
	if name == original {
		return name
	}
	return shorten(name)
}

// shorten removes characters from the middle of a name until it fits into 255 bytes.
func shorten(name string) string {
	const maxName, keptAtEnd = 255, 40
	if len(name) <= maxName {
		return name
	}
	end := len(name) - keptAtEnd
	for !utf8.RuneStart(name[end]) {
		end++
	}
	return strings.ToValidUTF8(name[:maxName-keptAtEnd], "") + name[end:]
}
