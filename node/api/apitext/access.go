// Package apitext words the results of the API for people, so that the command line, the clients and the pages agree.
package apitext

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/node/api"
)

// maxNamed limits the items that one warning names.
const maxNamed = 5

// EndedLocks returns the warning about the locks that an action ends.
func EndedLocks(locks []api.FileLock) string {
	var named []string
	for _, l := range locks {
		named = append(named, fmt.Sprintf("%q by %s", l.Path, l.By))
	}
	return "this ends the lock on " + enumerate(named, maxNamed, 0)
}

// AccessWarnings returns a sentence for each side effect.
func AccessWarnings(c api.AccessChange) (warnings []string) {
	add := func(format string, items []string, more int) {
		if len(items) > 0 {
			warnings = append(warnings, fmt.Sprintf(format, enumerate(items, maxNamed, more)))
		}
	}
	add("this gives access to %s", members(c.Gained), 0)
	var internal, external []string
	for _, l := range c.Gained.Links {
		if l.ColleaguesOnly {
			internal = append(internal, AccessLink(l, maxNamed))
		} else {
			external = append(external, AccessLink(l, maxNamed))
		}
	}
	add("this gives colleagues access through %s", internal, 0)
	add("this gives outsiders access through %s", external, c.Gained.More)
	if len(external) == 0 && c.Gained.More > 0 {
		warnings = append(warnings, "this gives access through "+errhint.Plural(c.Gained.More, "more link", "more links"))
	}
	add("this removes access for %s", members(c.Lost), 0)
	add("this removes access through %s", links(c.Lost), c.Lost.More)
	add("access remains, without later changes, through %s", links(api.Audience{Links: c.Pinned}), 0)
	add("access remains through %s", links(api.Audience{Links: c.Remaining}), 0)
	add("to end it, run %s", revokeCommands(slices.Concat(c.Pinned, c.Remaining)), 0)
	add("a copy stays in the trash, and can be read by %s", members(api.Audience{Members: c.KeepCopy}), 0)
	if len(c.EndedLocks) > 0 {
		warnings = append(warnings, EndedLocks(c.EndedLocks))
	}
	warnings = append(warnings, Omissions(c.Omitted)...)
	if c.Kept > 0 {
		warnings = append(warnings, errhint.Plural(c.Kept, "sent link keeps its", "sent links keep their")+
			` version; to give a message the new one, run "valise sent --update LINK-ID"`)
	}
	if len(c.Mailed) > 0 {
		warnings = append(warnings, sentVersionStays(c.Mailed))
	}
	if c.Incomplete {
		warnings = append(warnings, AccessIncomplete)
	}
	return warnings
}

func revokeCommands(links []api.AccessLink) (commands []string) {
	for _, l := range links {
		if l.Own {
			commands = append(commands, fmt.Sprintf(`"valise sent --revoke %s --file %s"`, l.Link, l.Target))
		} else {
			commands = append(commands, fmt.Sprintf(`"valise folder links --revoke %s FOLDER"`, l.Link))
		}
	}
	return commands
}

// sentVersionStays warns that a new version does not take the old one from the recipients of some messages.
func sentVersionStays(mailed []api.AccessLink) string {
	text := "the version that was sent stays available through " + enumerate(links(api.Audience{Links: mailed}), maxNamed, 0)
	if !slices.ContainsFunc(mailed, func(l api.AccessLink) bool { return l.Own }) {
		return text
	}
	id := "LINK-ID"
	if len(mailed) == 1 {
		id = mailed[0].Link
	}
	return text + fmt.Sprintf(`; if it was the wrong file, run "valise sent --replace %s FILE"`, id)
}

// StillOpen warns of unprotected links beside a protected one.
func StillOpen(open api.Audience) string {
	return "it can still be read without protection through " + enumerate(links(open), maxNamed, open.More)
}

// AccessIncomplete explains the field of that name.
const AccessIncomplete = "there are too many files to check who has access to each one"

// Omissions explains what folder links do not serve.
func Omissions(omitted []api.Omission) (sentences []string) {
	var restored, linkIDs []string
	for _, o := range omitted {
		switch o.Reason {
		case api.OmittedShared:
			sentences = append(sentences,
				fmt.Sprintf("%q is a shared folder, so links to the folders above it omit it; it needs a link of its own", o.Path))
		case api.OmittedReceived:
			sentences = append(sentences,
				fmt.Sprintf("files that outsiders upload to %q are hidden from links to that folder and to those above it", o.Path))
		case api.OmittedRestored:
			restored = append(restored, strconv.Quote(o.Path))
			linkIDs = append(linkIDs, o.Links...)
		}
	}
	if len(restored) == 0 {
		return sentences
	}
	id := "LINK-ID"
	if slices.Sort(linkIDs); len(slices.Compact(linkIDs)) == 1 {
		id = linkIDs[0]
	}
	return append(sentences, fmt.Sprintf(`a folder link does not get the restored %s until its owner runs "valise sent --update %s"`,
		enumerate(restored, maxNamed, 0), id))
}

// OmittedFile explains why folder links do not serve a file that a user has stored.
func OmittedFile(path string) string {
	return fmt.Sprintf("folder links omit %q, because it has the name or content of a file that an outsider uploaded", path)
}

// AccessMember names a user or group.
func AccessMember(m api.AccessMember) string {
	switch {
	case m.Group:
		return fmt.Sprintf("the group %q", m.Address)
	case m.Former:
		return m.Address + " (former)"
	}
	return m.Address
}

// AccessLink names a link, with its creator or up to limit recipients.
func AccessLink(l api.AccessLink, limit int) string {
	text := fmt.Sprintf("a link to %q", l.Path)
	switch l.Kind {
	case api.KindMail:
		text = fmt.Sprintf("a mailed link to %q", l.Path)
	case api.KindRequest:
		text = fmt.Sprintf("a file request for %q", l.Path)
	}
	switch {
	case !l.Own:
		return text + " (created by " + l.Sender + ")"
	case len(l.To) > 0:
		return text + " (for " + enumerate(l.To, limit, 0) + ")"
	}
	return text
}

func members(a api.Audience) (names []string) {
	for _, m := range a.Members {
		names = append(names, AccessMember(m))
	}
	return names
}

func links(a api.Audience) (names []string) {
	for _, l := range a.Links {
		names = append(names, AccessLink(l, maxNamed))
	}
	return names
}

// enumerate names up to limit items and counts the rest, of which more are not in items.
func enumerate(items []string, limit, more int) string {
	named := min(len(items), limit)
	text := strings.Join(items[:named], ", ")
	if rest := len(items) - named + more; rest > 0 {
		text += fmt.Sprintf(" and %d more", rest)
	}
	return text
}
