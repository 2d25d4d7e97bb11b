package main

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"text/tabwriter"

	"github.com/valise-mail/valise/internal/driveclient"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
)

var folderShareCommand = command{
	name: "folder share", args: "NAME", short: "make a folder that you share with colleagues",
	long: `
Makes a folder at the top of your drive, and of those of your colleagues: at once,
or as soon as somebody has that address. Each of them may move it and call it as
they like. What lies in it is the same for all.

You manage it: you say who has it. Its files count for the folder and not for you,
and stay there when you leave. It begins empty: "valise mv" and "valise cp" fill it.`,
	flags: func(c *call) {
		c.flags.StringVar(&c.opt.writers, "with", "", "mail `ADDRESSES` or groups that may read and write there, with commas between them")
		c.flags.StringVar(&c.opt.readers, "read", "", "`ADDRESSES` or groups that may read")
		jsonFlag(c)
	},
	run: func(ctx context.Context, c *call) error {
		if c.flags.NArg() != 1 {
			return misused("folder share", "a name is needed")
		}
		d, err := loggedIn()
		if err != nil {
			return err
		}
		r := api.ShareFolderRequest{Name: strings.TrimPrefix(c.flags.Arg(0), driveclient.InDrive)}
		for may, list := range map[string]string{"write": c.opt.writers, "read": c.opt.readers} {
			for address := range strings.SplitSeq(list, ",") {
				if address = strings.TrimSpace(address); address != "" {
					r.Members = append(r.Members, api.FolderMember{Address: address, May: may})
				}
			}
		}
		if there, err := d.Find(ctx, r.Name); err == nil {
			next := `a shared folder begins empty: give it another name, and fill it with "valise mv"`
			if there.Shared {
				next = `"valise folder members" says who has it, and changes that`
			}
			return &node.HintError{Err: fmt.Errorf("%q is there already", there.Path), Hint: next}
		}
		var e api.DriveEntry
		if err := d.Ask(ctx, driveclient.Request{Method: http.MethodPost, Path: "shared"}, r, &e); err != nil {
			return err
		}
		if c.opt.json {
			return c.printJSON(e)
		}
		_, err = fmt.Fprintln(c.stdout, e.Path+"/")
		return err
	},
}

var folderMembersCommand = command{
	name: "folder members", args: "PATH [ADDRESS RIGHT]", short: "say who has a shared folder, or change it",
	long: `
Lists who has a shared folder, and what they may do there. With an address and a
right it changes that: "read", "write", or "manage", which is to say who has it.
"none" takes somebody off; everybody may take themselves off.`,
	flags: jsonFlag,
	run: func(ctx context.Context, c *call) error {
		if n := c.flags.NArg(); n != 1 && n != 3 {
			return misused("folder members", "a folder is needed, or with it an address and a right")
		}
		d, err := loggedIn()
		if err != nil {
			return err
		}
		e, err := d.Find(ctx, c.flags.Arg(0))
		if err == nil && !e.Shared {
			err = fmt.Errorf("%q is not shared itself", e.Path)
		}
		if err != nil {
			return err
		}
		q := driveclient.Request{Method: http.MethodGet, Path: "shared/" + e.ID + "/members"}
		var change any
		if c.flags.NArg() == 3 {
			q.Method, change = http.MethodPost, api.FolderMember{Address: c.flags.Arg(1), May: c.flags.Arg(2)}
		}
		var all api.FolderMembers
		if err := d.Ask(ctx, q, change, &all); err != nil {
			return err
		}
		if c.opt.json {
			return c.printJSON(all)
		}
		t := tabwriter.NewWriter(c.stdout, 0, 0, 2, ' ', 0)
		for _, m := range all.Members {
			fmt.Fprintf(t, "%s\t%s\n", m.Address, m.May)
		}
		return t.Flush()
	},
}

var folderListCommand = command{
	name: "folder list", short: "list the shared folders that you have",
	long: `
Lists your shared folders: what you may do there, how much each stores, and its
path. Those that you have not been shown before are marked as new.`,
	flags: jsonFlag,
	run: func(ctx context.Context, c *call) error {
		d, err := loggedIn()
		if err != nil {
			return err
		}
		all, err := d.Shared(ctx)
		if err != nil || c.opt.json {
			return c.printed(all, err)
		}
		t := tabwriter.NewWriter(c.stdout, 0, 0, 2, ' ', 0)
		for _, f := range all.Folders {
			news := ""
			if f.New {
				news = "  (new)"
				_ = d.MarkSeen(ctx, f.ID) // else it is new once more
			}
			fmt.Fprintf(t, "%s\t%s\t%s/%s\n", f.May, usedOf(f.Stored, f.Quota), f.Path, news)
		}
		return t.Flush()
	},
}
