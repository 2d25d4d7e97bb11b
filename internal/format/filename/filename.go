// Package filename validates, compares and generates the names of files and folders in a drive.
package filename

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"

	"github.com/valise-mail/valise/internal/base/errkind"
)

const (
	maxName      = 255 // in bytes; the limit of common file systems
	maxExtension = 32  // in bytes, with the dot; a longer suffix is not an extension
)

// ErrInvalid means that a name is not allowed.
var ErrInvalid = errkind.Errorf(errkind.InvalidName, "invalid file or folder name")

// Check returns an error wrapping ErrInvalid if name is not allowed. It accepts any UTF-8 name that a file system can
// store, unless it has characters that would make it display misleadingly.
func Check(name string) error {
	if reason := Problem(name); reason != "" {
		return fmt.Errorf("%q: %w: %s", name, ErrInvalid, reason)
	}
	return nil
}

// Problem returns why Check rejects a name, or "".
func Problem(name string) (reason string) {
	switch {
	case name == "":
		reason = "it is empty"
	case len(name) > maxName:
		reason = fmt.Sprintf("it is %d bytes long, and the limit is %d", len(name), maxName)
	case name == "." || name == "..":
		reason = "it is reserved"
	case strings.ContainsRune(name, '/'):
		reason = "it contains a slash"
	case !utf8.ValidString(name):
		reason = "it is not valid UTF-8"
	case strings.ContainsFunc(name, isDeceptive):
		reason = "it contains control or text direction characters"
	}
	return reason
}

// isDeceptive reports whether r is a control character, a line or paragraph separator, or a bidi embedding, override or
// isolate.
func isDeceptive(r rune) bool {
	isSeparator := r == '\u2028' || r == '\u2029'
	isEmbeddingOrOverride := r >= '\u202a' && r <= '\u202e'
	isIsolate := r >= '\u2066' && r <= '\u2069'
	return unicode.IsControl(r) || isSeparator || isEmbeddingOrOverride || isIsolate
}

// Fold returns the canonical form of a name. It removes the differences that some file systems ignore: case, Unicode
// normalisation, and trailing spaces and dots.
func Fold(name string) string {
	folded := strings.ToLower(name)
	if strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII }) {
		folded = norm.NFC.String(cases.Fold().String(norm.NFD.String(name)))
	}
	if trimmed := strings.TrimRight(folded, " ."); trimmed != "" {
		return trimmed
	}
	return folded
}

// Same reports whether two names collide in a folder.
func Same(a, b string) bool { return Fold(a) == Fold(b) }

// Numbered returns the nth variant of a name, counting from 1: "report.pdf", "report (2).pdf".
func Numbered(name string, n int) string {
	if n == 1 {
		return name
	}
	return Marked(name, strconv.Itoa(n))
}

// Marked inserts a mark of up to 200 bytes before the extension: "report (mark).pdf". It truncates a long name to make
// it fit.
func Marked(name, mark string) string {
	stem, extension := name, ""
	if dot := strings.LastIndexByte(name, '.'); dot > 0 && len(name)-dot <= maxExtension {
		stem, extension = name[:dot], name[dot:]
	}
	if inner, ok := strings.CutSuffix(stem, ".tar"); ok && inner != "" {
		stem, extension = inner, ".tar"+extension
	}

	mark = " (" + mark + ")"
	end := min(len(stem), maxName-len(mark)-len(extension))
	for end < len(stem) && !utf8.RuneStart(stem[end]) {
		end--
	}
	return stem[:end] + mark + extension
}
