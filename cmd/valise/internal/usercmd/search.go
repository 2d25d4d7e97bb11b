package usercmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/internal/format/units"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitext"
)

var searchCommand = command{
	Name: "search", Args: "[WORD...]", Short: "search for files and folders in your drive",
	Long: `
Lists the files and folders whose names contain all of the words, in any order and
ignoring case. Attachments from a slimmed mailbox also match by their message's
sender and subject. The flags restrict the results further. You must give at least
one word or flag.

With --content, the words may also be in a document's text, or in the subject,
sender or recipients of an email that it was attached to. The first three letters
of a word are enough. Use quotation marks for exact words or a phrase. The best
matches come first. --person and --unread imply --content.`,
	Examples: `
valise search budget 2026

# A phrase in a document that you sent to or received from Dupont
valise search --content dupont '"terms of payment"'

# Images that changed in the last 30 days
valise search --kind image --since 30d

# Quotes that you shared with a partner
valise search --with partner@example.net quote`,
	Flags: func(c *call) {
		c.JSONFlag()
		c.Flags.BoolVar(&c.opt.search.Content, "content", false, "also search the text of documents, subjects and correspondents")
		c.Flags.StringVar(&c.opt.search.Kind, "kind", "",
			"only this `KIND`: image, video, audio, document, pdf, spreadsheet (or table), presentation, archive, "+
				"mail or folder")
		c.Flags.StringVar(&c.opt.search.With, "with", "",
			"only files that you sent to this email `ADDRESS`, or that are in a folder shared with it")
		c.Flags.StringVar(&c.opt.search.Person, "person", "",
			"only files with this `NAME` or address as a sender or recipient, or that this user saved last")
		c.Flags.BoolVar(&c.opt.search.Unread, "unread", false, "only documents whose text is not fully searchable, with the reason")
		c.Flags.IntVar(&c.opt.limit, "limit", 100, "maximum `NUMBER` of results, up to 1000 (default: 100)")
		c.Flags.BoolVar(&c.opt.search.Shared, "shared", false, "only files that other people can open")
		c.Flags.StringVar(&c.opt.modifiedSince, "since", "",
			"only files modified since this `TIME`, such as 2026-12-01 or 7d")
		c.Flags.StringVar(&c.opt.until, "until", "",
			"only files modified up to this `TIME`; a date includes that whole day")
	},
	Run: func(ctx context.Context, c *call) (err error) {
		r, now := c.opt.search, time.Now()
		if r.Kind == "spreadsheet" {
			r.Kind = "table" // its name in the API
		}
		r.Words = strings.Join(c.Flags.Args(), " ")
		if r == (api.SearchRequest{Content: r.Content}) && c.opt.modifiedSince == "" && c.opt.until == "" {
			return c.UsageError("expected at least one word or flag")
		}
		r.Content = r.Content || r.Person != "" || r.Unread
		r.Since, err = cli.ParseTime("--since", c.opt.modifiedSince, now)
		if err != nil {
			return c.UsageError("%v", err)
		}
		r.Until, err = parsePast("--until", c.opt.until, now)
		if err != nil {
			return c.UsageError("%v", err)
		}

		client, err := cli.DriveClient()
		if err != nil {
			return err
		}
		client.Outsiders = true
		r.Limit = c.opt.limit
		found, err := client.Search(ctx, r)
		if err != nil {
			return err
		}

		if c.JSON {
			return c.PrintJSON(found)
		}
		if r.Content {
			c.printMatches(found, r.Unread)
		} else {
			c.printEntries(found.Entries, func(e api.DriveEntry) string { return e.Path })
			if len(found.Entries) == 0 && r.Words != "" {
				fmt.Fprintln(c.Stderr, "No names match. Add --content to search inside documents.")
			}
		}
		if found.More {
			fmt.Fprintln(c.Stderr, "There are more results. Add a word to narrow the search, or raise --limit.")
		}
		return nil
	},
}

// printMatches prints the result of a content search.
func (c *call) printMatches(found api.SearchResult, isUnreadList bool) {
	for _, e := range found.Entries {
		match := cmp.Or(e.Match, &api.SearchMatch{})
		details := match.Date.Local().Format(time.DateOnly)
		if e.Folder {
			e.Path += "/"
		} else {
			details += ", " + units.FormatBinary(e.Size)
		}
		if mark := describeMark(e.Outsiders); mark != "" {
			details += ", " + mark
		}
		fmt.Fprintf(c.Stdout, "%s  (%s)\n", e.Path, details)
		if reason := apitext.SearchReason(i18n.English, match); reason != "" {
			fmt.Fprintf(c.Stdout, "    %s\n", reason)
		}
		if match.Passage != "" {
			fmt.Fprintf(c.Stdout, "    %s\n", i18n.Printable(match.Passage))
		}
		if m := match.Message; m != nil {
			fmt.Fprintf(c.Stdout, "    %s\n", apitext.SearchMessage(i18n.English, m))
		}
	}
	if len(found.Entries) == 0 && isUnreadList {
		fmt.Fprintln(c.Stderr, "No unread documents found.")
	} else if len(found.Entries) == 0 {
		fmt.Fprintln(c.Stderr, "No results found.")
	}
	if notice := apitext.SearchCoverage(i18n.English, found.Coverage); notice != "" {
		fmt.Fprintln(c.Stderr, notice)
	}
	if found.Coverage.Unreadable > 0 && !isUnreadList {
		fmt.Fprintln(c.Stderr, "To list them with the reason, run: valise search --unread")
	}
}
