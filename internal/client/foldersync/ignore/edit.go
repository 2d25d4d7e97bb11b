package ignore

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/format/textinput"
)

// Set returns the text of a rules file in which a slash-separated path is ignored, or is not. Other rules are kept.
func Set(data []byte, relPath string, ignored bool) ([]byte, error) {
	data, err := textinput.Text(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", FileName, err)
	}
	pattern := patternOf(relPath)
	var text string
	for line := range strings.Lines(string(data)) {
		if !filename.Same(strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(line), "!"), "/"), pattern) {
			text += strings.TrimRight(line, "\r\n") + "\n"
		}
	}
	rules, err := Parse([]byte(text))
	if err != nil {
		return nil, err
	}
	if ignored {
		if added, err := Parse([]byte(pattern)); err != nil || !added.Match(path.Dir(relPath), path.Base(relPath), true) {
			return nil, fmt.Errorf("%q cannot be excluded, because no rule matches that name: rename it first", relPath)
		}
		return []byte(text + pattern + "\n"), nil
	}

	for dir := path.Dir(relPath); dir != "."; dir = path.Dir(dir) {
		if rules.Match(path.Dir(dir), path.Base(dir), true) {
			return nil, fmt.Errorf("%q is inside the excluded folder %q: include that folder first", relPath, dir)
		}
	}
	dir, name := path.Dir(relPath), path.Base(relPath)
	if rules.Match(dir, name, true) || rules.Match(dir, name, false) {
		text += "!" + pattern + "\n"
	}
	return []byte(text), nil
}

var escaper = strings.NewReplacer("*", "[*]", "?", "[?]", "[", "[[]", `\`, `[\\]`, "\n", "?", "\r", "?")

// patternOf returns the pattern that matches only this path.
func patternOf(relPath string) string {
	pattern := "/" + escaper.Replace(relPath)
	if last, size := utf8.DecodeLastRuneInString(pattern); last != ' ' && unicode.IsSpace(last) { // Parse would trim it
		pattern = pattern[:len(pattern)-size] + "[" + string(last) + "]"
	}
	return pattern
}

// startsWith reports whether the rule spells out a path, or something below it, without wildcards.
func (r rule) startsWith(names []string) bool {
	return r.anchored && len(r.parts) >= len(names) && slices.Equal(r.parts[:len(names)], names)
}

func partsOf(relPath string) []string {
	r, _ := parseRule(patternOf(relPath))
	return r.parts
}

// Mention reports whether a rule spells out a path, or something below it.
func (rules Rules) Mention(relPath string) bool {
	if !rules.DependOnPaths() {
		return false
	}
	names := partsOf(relPath)
	return names != nil && slices.ContainsFunc(rules, func(r rule) bool { return r.startsWith(names) })
}

// Follow returns the text of a rules file in which the rules that mention one path also apply to another. The old rules
// stay, because an excluded local copy may still be there.
func Follow(data []byte, from, to string) ([]byte, error) {
	data, err := textinput.Text(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", FileName, err)
	}
	names := partsOf(from)
	lines := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(data)), "\n")
	var result []string
	for _, line := range lines {
		result = append(result, line)
		rules, _ := Parse([]byte(line))
		if !rules.Mention(from) {
			continue
		}
		typed := strings.Split(path.Clean("/" + strings.TrimPrefix(strings.TrimSpace(line), "!"))[1:], "/")
		moved := path.Join(patternOf(to), path.Join(typed[len(names):]...))
		if rules[0].foldersOnly {
			moved += "/"
		}
		if rules[0].negated {
			moved = "!" + moved
		}
		isSame := func(line string) bool { return filename.Same(line, moved) }
		if !slices.ContainsFunc(lines, isSame) && !slices.ContainsFunc(result, isSame) {
			result = append(result, moved)
		}
	}
	return []byte(strings.Join(result, "\n")), nil
}

// Drop returns the result of Follow without the rules that mention a path.
func Drop(text []byte, relPath string) (kept []byte) {
	for line := range bytes.Lines(text) {
		if rules, _ := Parse(line); !rules.Mention(relPath) {
			kept = append(kept, line...)
		}
	}
	return kept
}
