package usercmd

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/format/units"
	"github.com/valise-mail/valise/node/api"
)

// atFlag declares --at, which selects a past state of the drive.
func atFlag(c *call) {
	c.Flags.StringVar(&c.opt.at, "at", "",
		"use the state at this `TIME`: a date (meaning the end of that day), a date and time such as "+
			`"2026-12-01 14:30", or an age such as 3h or 7d`)
}

// clientAtTime returns a client that reads the drive as of --at.
func (c *call) clientAtTime() (*driveapi.Client, error) {
	client, err := cli.DriveClient()
	if err != nil {
		return nil, err
	}
	client.At, err = parsePast("--at", c.opt.at, time.Now())
	return client, err
}

// parsePast parses a flag's value in local time. A minute or a date stands for its last second, and "" for the zero
// time.
func parsePast(flag, text string, now time.Time) (time.Time, error) {
	// First try the formats that ls and watch print.
	spaced := strings.Replace(text, "T", " ", 1)
	if t, err := time.ParseInLocation("2006-01-02 15:04", spaced, time.Local); err == nil {
		return t.Add(59 * time.Second), nil
	}
	if t, err := time.ParseInLocation(time.DateTime, spaced, time.Local); err == nil {
		return t, nil
	}

	t, err := cli.ParseTime(flag, text, now)
	if err != nil {
		return t, err
	}
	if _, err := time.Parse(time.DateOnly, text); err != nil {
		return t, nil // not a plain date
	}
	endOfDay := t.AddDate(0, 0, 1).Add(-time.Second)
	if endOfDay.After(now) {
		return now, nil
	}
	return endOfDay, nil
}

var lsCommand = command{
	Name: "ls", Args: "[PATH...]", PathArgs: cli.AllPaths, Short: "list files and folders in your drive",
	Long: `
Lists the contents of folders, or the named files, with size, modification time
and name. Folder names end in a slash. Without PATH, it lists the top level of your
drive or, inside a synced folder, the current folder. The folder "Attachments"
contains the files that you have sent by email.

Entries that outsiders can reach are marked; "valise access" shows the details. If
the output is redirected, the marks go to standard error.

This and the other drive commands use the account that you logged in to with
"valise login". Paths are relative to the top of the drive or, inside a synced
folder or mount, to the current directory. A path that starts with "drive:" is
always relative to the top. Paths can contain the wildcards * and ?, which you must
quote so that your shell does not expand them.

With --at, it lists the contents at any time in the last 30 days, or up to 180 days
if your organisation keeps deleted files longer. "valise cp --at" copies files from
that time, and "valise rewind" restores a whole folder.

Operators can list the files of any account with "valise files".`,
	Examples: `
valise ls Projects
valise ls 'Projects/*.pdf'

# List the folder as it was a week ago
valise ls --at 7d Projects`,
	Flags: func(c *call) {
		c.JSONFlag()
		atFlag(c)
		c.Flags.BoolVar(&c.opt.recursive, "r", false, "list subfolders recursively")
	},
	Run: func(ctx context.Context, c *call) error {
		client, err := c.clientAtTime()
		if err != nil {
			return err
		}

		client.Outsiders = true
		paths := c.Flags.Args()
		if len(paths) == 0 && foldersync.FindRoot(".") != "" {
			paths = []string{"."}
			if err := foldersync.ResolvePaths(ctx, cli.DriveClient, paths); err != nil {
				return err
			}
		}
		targets, err := client.Match(ctx, paths...)
		if err != nil {
			return err
		}
		if len(paths) == 0 {
			targets = []api.DriveEntry{{ID: api.DriveTop, Folder: true}}
		}

		listing, err := listEntries(ctx, client, targets, c.opt.recursive)
		if err != nil {
			return err
		}
		if c.JSON {
			return c.PrintJSON(listing)
		}
		isFolder := func(e api.DriveEntry) bool { return e.Folder }
		showsPaths := len(targets) > 1 || c.opt.recursive && slices.ContainsFunc(listing, isFolder)
		c.printEntries(listing, func(e api.DriveEntry) string {
			if showsPaths {
				return e.Path
			}
			return e.Name
		})
		if len(paths) == 0 {
			c.mentionSharedFiles(ctx, client)
		}
		return nil
	},
}

// listEntries returns the files among targets and the contents of the folders, and then those of any subfolders.
func listEntries(ctx context.Context, client *driveapi.Client, targets []api.DriveEntry, recursive bool) ([]api.DriveEntry, error) {
	var lookups []api.Lookup
	for _, e := range targets {
		if e.Folder {
			lookups = append(lookups, api.Lookup{In: e.ID, Recursive: recursive})
		}
	}
	children := map[string][]api.DriveEntry{}
	for folder, err := range client.ListAll(ctx, lookups...) {
		if err != nil {
			return nil, err
		}
		if len(children) == 0 { // the root of a restricted token has the ID of its folder
			children[lookups[0].In] = folder.Entries
		}
		children[folder.Entry.ID] = folder.Entries
	}

	listing := []api.DriveEntry{}
	for i := 0; i < len(targets); i++ {
		e := targets[i]
		if !e.Folder {
			listing = append(listing, e)
		}
		for _, child := range children[e.ID] {
			child.Path = path.Join(e.Path, child.Name)
			listing = append(listing, child)
			if child.Folder && recursive {
				targets = append(targets, child)
			}
		}
	}
	return listing, nil
}

// mentionSharedFiles points to "Shared with me". It is not listed, because scripts expect only entries that they can change.
func (c *call) mentionSharedFiles(ctx context.Context, client *driveapi.Client) {
	if shared, err := client.Lookup(ctx, api.DriveSharedWithMe, "", ""); err == nil && len(shared.Entries) > 0 {
		fmt.Fprintf(c.Stderr, "Colleagues have shared files with you. To list them, run: valise ls %q\n", "drive:"+shared.Entry.Name)
	}
}

// printEntries lists entries. Unless it writes to a terminal, the marks go to standard error, so that each line ends in a name.
func (c *call) printEntries(entries []api.DriveEntry, name func(api.DriveEntry) string) {
	var marked strings.Builder
	onTerminal := c.StdoutIsTerminal()
	t := tabwriter.NewWriter(c.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	for _, e := range entries {
		size := units.FormatBinary(e.Size)
		changed := cmp.Or(e.Modified, e.Changed).Local().Format("2006-01-02 15:04")
		slash := ""
		if e.Folder {
			size, slash = "-", "/"
		}
		if e.Changed.IsZero() {
			changed = "-"
		}
		label := name(e) + slash
		if mark := describeMark(e.Outsiders); mark != "" && onTerminal {
			label += "  (" + mark + ")"
		} else if mark != "" {
			fmt.Fprintf(&marked, "%s  (%s)\n", label, mark)
		}
		fmt.Fprintf(t, "%s\t%s\t  %s\n", size, changed, label)
	}
	t.Flush()
	fmt.Fprint(c.Stderr, marked.String())
}
