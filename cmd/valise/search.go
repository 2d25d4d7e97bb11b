package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/valise-mail/valise/node/api"
)

var searchCommand = command{
	name: "search", args: "[WORDS]", short: "find files and folders of your drive",
	long: `
Prints the paths of all files and folders that fit: their names have all of the
words, in whatever case and order, and what the flags ask for is so, too.

  valise search --kind image --since 30d
  valise search --with partner@example.net offer`,
	flags: func(c *call) {
		jsonFlag(c)
		c.flags.StringVar(&c.opt.search.Kind, "kind", "", "`KIND` of file: image, video, audio, document, table, presentation, archive or mail; or folder")
		c.flags.StringVar(&c.opt.search.With, "with", "", "mail `ADDRESS` of somebody whom you sent it to, or who has the folder that it lies in")
		c.flags.IntVar(&c.opt.limit, "limit", 100, "print so many at most, up to 1000")
		c.flags.BoolVar(&c.opt.search.Shared, "shared", false, "others can open it")
		c.flags.StringVar(&c.opt.changed, "since", "", "changed since that `TIME`, such as 2026-12-01 or 7d")
		c.flags.StringVar(&c.opt.until, "until", "", "changed until then")
	},
	run: func(ctx context.Context, c *call) (err error) {
		r, now := c.opt.search, time.Now()
		r.Words = strings.Join(c.flags.Args(), " ")
		if r == (api.SearchRequest{}) && c.opt.changed+c.opt.until == "" {
			return misused("search", "a word is needed, or a flag")
		}
		if r.Since, err = parseMoment("--since", c.opt.changed, now); err == nil {
			r.Until, err = parsePast(c.opt.until, now)
		}
		if err != nil {
			return misused("search", "%v", err)
		}
		d, err := loggedIn()
		if err != nil {
			return err
		}
		r.Limit = c.opt.limit
		found, err := d.Search(ctx, r)
		if err != nil {
			return err
		}
		if c.opt.json {
			return c.printJSON(found)
		}
		printEntries(c.stdout, found.Entries, func(e api.DriveEntry) string { return e.Path })
		if found.More {
			fmt.Fprintln(c.stderr, "There are more: another word finds fewer, and --limit prints more.")
		}
		return nil
	},
}
