// Package shelltext formats the commands that messages suggest, so that they work when pasted into a shell.
package shelltext

import (
	"regexp"
	"runtime"
	"strings"
)

// PackagedDir is the data directory of the Debian package, for which commands need no --dir.
const PackagedDir = "/var/lib/valise"

var (
	special = regexp.MustCompile(`[^\pL\pM\d@._+:/=,%-]`)
	// The last group marks a command for another node, whose directory is unknown.
	quotedCommand = regexp.MustCompile(`(["“„])(valise [a-z](?:\\.|[^"”“\n])*)(["”“])( on this node| on | there)?`)
	needsNoDir    = regexp.MustCompile(` (--dir|--ticket|-h)\b|^valise (init|join|help|login|restore|backup restore)( |$)`)
)

// Argument escapes a path or an address, such as o'neil@example.org.
func Argument[S ~string](s S) string {
	if runtime.GOOS == "windows" && special.MatchString(string(s)) {
		return `"` + string(s) + `"`
	}
	return special.ReplaceAllString(string(s), `\$0`)
}

// WithDir adds --dir to an operator's command, unless it needs none.
func WithDir(command, dir string) string {
	if dir == "" || dir == "." || dir == PackagedDir || needsNoDir.MatchString(command) {
		return command
	}
	firstFlag := strings.Index(command+" --", " --") // the last flag may lack its value
	return command[:firstFlag] + " --dir " + Argument(dir) + command[firstFlag:]
}

// EditCommands replaces each quoted command in text, unless "on" or "there" follows it and so names another node.
func EditCommands(text string, edit func(command string) string) string {
	return quotedCommand.ReplaceAllStringFunc(text, func(match string) string {
		if parts := quotedCommand.FindStringSubmatch(match); parts[4] == "" || parts[4] == " on this node" {
			return parts[1] + edit(parts[2]) + parts[3] + parts[4]
		}
		return match
	})
}
