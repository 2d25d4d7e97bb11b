// Package release identifies this release, for nodes and clients alike.
package release

import "regexp"

// Version is the release version of Valise.
const Version = "0.7.0"

var namePattern = regexp.MustCompile(`"release": *"([0-9][0-9A-Za-z.+-]{0,39})"`)

// Hint returns the remedy for a file in a newer format, given its first bytes. A release that raises a format's version
// puts a JSON field "release" with its name there.
func Hint(start []byte) string {
	if name := namePattern.FindSubmatch(start); name != nil {
		return "install Valise " + string(name[1]) + ", or a newer release"
	}
	return "use the version of valise that wrote it, or a newer one"
}
