package usercmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
)

// listTrash returns the trash of the user's drive and shared folders, most recently deleted first.
func listTrash(ctx context.Context, client *driveapi.Client) ([]api.DriveEntry, error) {
	shared, err := client.Shared(ctx)
	if err != nil {
		return nil, err
	}
	lookups := []api.Lookup{{In: api.DriveTop, Trash: true}}
	for _, f := range shared.Folders {
		if f.Path != "" { // an empty path means that the login is confined to this folder, so DriveTop covers it
			lookups = append(lookups, api.Lookup{In: f.ID, Trash: true})
		}
	}

	trash := []api.DriveEntry{}
	for listing, err := range client.ListAll(ctx, lookups...) {
		if err != nil {
			return nil, err
		}
		trash = append(trash, listing.Entries...)
	}
	slices.SortStableFunc(trash, func(a, b api.DriveEntry) int { return b.Deleted.Compare(*a.Deleted) })
	return trash, nil
}

// findInTrash returns the ID of the most recently deleted entry with the given ID or path or, failing that, name.
func findInTrash(trash []api.DriveEntry, arg string) (string, error) {
	wanted := driveapi.Path(arg)
	i := slices.IndexFunc(trash, func(e api.DriveEntry) bool { return e.ID == wanted || strings.EqualFold(e.Path, wanted) })
	if i < 0 {
		i = slices.IndexFunc(trash, func(e api.DriveEntry) bool { return strings.EqualFold(e.Name, wanted) })
	}
	if i < 0 {
		return "", &errhint.Error{
			Err:  fmt.Errorf("%q is not in the trash", arg),
			Hint: `"valise trash" lists the trash; to restore a file from a deleted folder, restore the folder`,
		}
	}
	return trash[i].ID, nil
}

var trashCommand = command{
	Name: "trash", Short: "list the files in the trash",
	Long: `
Lists the trash of your drive and of your shared folders, most recently deleted
first. Each line shows an ID, the time of deletion and the original path. On a
terminal, and with --json, it also shows who deleted the item. Deleted files stay in
the trash for 30 days, unless your organisation keeps them longer.`,
	Examples: `
valise trash`,
	Flags: (*call).JSONFlag,
	Run: func(ctx context.Context, c *call) error {
		client, err := cli.DriveClient()
		if err != nil {
			return err
		}
		trash, err := listTrash(ctx, client)
		if err != nil || c.JSON {
			return c.PrintResult(trash, err)
		}
		if len(trash) == 0 {
			c.Noticef("The trash is empty.")
			return nil
		}

		t := c.Table("ID", "DELETED", "PATH")
		for _, e := range trash {
			deleted := e.Deleted.Local().Format("2006-01-02 15:04")
			if e.DeletedBy != "" && c.StdoutIsTerminal() { // scripts expect the path after the time
				deleted += " by " + e.DeletedBy
			}
			fmt.Fprintf(t, "%s\t%s\t%s\n", e.ID, deleted, e.Path)
		}
		return t.Flush()
	},
}

var trashRestoreCommand = command{
	Name: "trash restore", Args: "PATH|NAME|ID...", Short: "restore deleted files and folders",
	Long: `
Restores files and folders from the trash to their original location. If several
items have the same name, the most recently deleted one is restored. To choose
another one, use its ID from "valise trash".`,
	Examples: `
valise trash restore Projects/draft.pdf`,
	Flags: (*call).JSONFlag,
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() == 0 {
			return c.UsageError("expected a path, a name or an ID")
		}

		client, err := cli.DriveClient()
		if err != nil {
			return err
		}
		trash, err := listTrash(ctx, client)
		if err != nil {
			return err
		}

		var steps []api.DriveStep
		for _, arg := range c.Flags.Args() {
			id, err := findInTrash(trash, arg)
			if err != nil {
				return err
			}
			steps = append(steps, api.DriveStep{Undelete: id})
		}

		return c.applyBatch(ctx, steps, func(result api.BatchResult) {
			for _, e := range result.Entries {
				fmt.Fprintln(c.Stdout, e.Path)
				if hasUnrestoredEntries(trash, e.Path, steps) {
					fmt.Fprintf(c.Stderr,
						"valise: hint: files that were deleted from %s earlier are still in the trash; "+
							"\"valise rewind\" restores them all\n", e.Path)
				}
			}
		})
	},
}

// hasUnrestoredEntries reports whether the trash has entries that were deleted from folder separately, and that
// steps do not restore.
func hasUnrestoredEntries(trash []api.DriveEntry, folder string, steps []api.DriveStep) bool {
	for _, e := range trash {
		if strings.HasPrefix(e.Path, folder+"/") && !slices.Contains(steps, api.DriveStep{Undelete: e.ID}) {
			return true
		}
	}
	return false
}

var trashEmptyCommand = command{
	Name: "trash empty", Args: "[ID|SHARED-FOLDER...]", Short: "permanently delete the files in the trash",
	Long: `
Permanently deletes everything in the trash of your own drive and frees the space.
With the path of a shared folder that you manage, it empties that folder's trash.
With an ID from "valise trash", it deletes only that item. If one argument fails, the
others are still deleted.

This cannot be undone, so the command requires --yes.`,
	Examples: `
valise trash empty --yes

# Empty the trash of the shared folder Team
valise trash empty --yes Team`,
	RemovesAccess: true,
	Flags: func(c *call) {
		c.Flags.BoolVar(&c.opt.yes, "yes", false, "confirm the permanent deletion")
		c.Flags.BoolVar(&c.opt.force, "force", false, "delete even the only copies of slimmed messages' attachments")
	},
	Run: func(ctx context.Context, c *call) error {
		client, err := cli.DriveClient()
		if err != nil {
			return err
		}
		if !c.opt.yes {
			return c.UsageError("permanent deletion cannot be undone; confirm with --yes")
		}

		var lookups []api.Lookup
		for _, arg := range c.Flags.Args() {
			lookups = append(lookups, api.Lookup{Path: driveapi.Path(arg)})
		}
		entries, err := client.StatAll(ctx, lookups)
		if err != nil {
			return err
		}

		var purges []api.Action
		var messages []string
		add := func(id, message string) {
			purges = append(purges, api.Action{ID: id, Purge: true, Force: c.opt.force})
			messages = append(messages, message)
		}
		if c.Flags.NArg() == 0 {
			add(api.DriveTrash, "Emptied the trash of your own drive. Each shared folder has its own trash.")
		}
		for i, arg := range c.Flags.Args() {
			if id := entries[i].ID; id != "" { // Purge accepts a path outside the trash only for a shared folder
				add(id, fmt.Sprintf("Emptied the trash of %q.", arg))
			} else {
				add(arg, "Permanently deleted "+arg+".")
			}
		}

		var failure error
		for _, err := range client.Do(ctx, purges...) {
			if err == nil {
				fmt.Fprintln(c.Stdout, messages[0])
			}
			failure = cmp.Or(failure, err)
			messages = messages[1:]
		}
		return failure
	},
}
