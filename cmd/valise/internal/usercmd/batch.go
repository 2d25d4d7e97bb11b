package usercmd

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
)

// The commands in this file send a batch of steps to the node. Each api.DriveStep creates (Make), moves or deletes one
// entry. Its field In is the destination folder, and If is the content ID that the entry must still have.

var mkdirCommand = command{
	Name: "mkdir", Args: "PATH...", PathArgs: cli.AllPaths, Short: "create folders in your drive",
	Long: `
Creates folders in your drive, including any missing parent folders. It is not an
error if a folder already exists.`,
	Examples: `
valise mkdir Projects/2027/Plans`,
	Flags: func(c *call) {
		c.JSONFlag()
		c.Flags.Bool("p", false, "ignored; parent folders are always created")
	},
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() == 0 {
			return c.UsageError("expected at least one path")
		}
		var steps []api.DriveStep
		for _, arg := range c.Flags.Args() {
			steps = append(steps, api.DriveStep{Make: "/" + driveapi.Path(arg)})
		}
		return c.applyBatch(ctx, steps, nil)
	},
}

// applyBatch sends steps to the node in batches of at most api.MaxSteps, and prints the combined result. report may be
// nil.
func (c *call) applyBatch(ctx context.Context, steps []api.DriveStep, report func(api.BatchResult)) error {
	client, err := cli.DriveClient()
	if err != nil {
		return err
	}

	total := api.BatchResult{Entries: []api.DriveEntry{}}
	for batch := range slices.Chunk(steps, api.MaxSteps) {
		var warnings []string
		if batch[0].Make == "" { // a new folder is empty
			warnings = c.sideEffects(ctx, client, api.AccessAction{Steps: batch})
		}
		result, err := client.BatchUpdate(ctx, batch...)
		if err != nil {
			if len(total.Entries) > 0 {
				fmt.Fprintf(c.Stderr, "%d of %d operations were completed before the error.\n",
					len(total.Entries), len(steps))
			}
			return err
		}
		c.warn(warnings)
		mergeResults(&total, result)
	}
	return c.printBatchResult(total, report)
}

// mergeResults adds more to total. Besides the changed entries, a result describes who lost access:
//   - Links counts the links that lost a file, and To lists their recipients.
//   - MoreLinks means that the count may be incomplete.
//   - Members lists the affected members of a shared folder.
func mergeResults(total *api.BatchResult, more api.BatchResult) {
	union := func(a, b []string) []string { return slices.Compact(slices.Sorted(slices.Values(append(a, b...)))) }
	total.Entries = append(total.Entries, more.Entries...)
	total.Links += more.Links
	total.MoreLinks = total.MoreLinks || more.MoreLinks
	total.To = union(total.To, more.To)
	total.Members = union(total.Members, more.Members)
	if total.Slimmed == nil {
		total.Slimmed = more.Slimmed
	} else if more.Slimmed != nil {
		total.Slimmed.Count += more.Slimmed.Count
	}
}

// printLostAccess reports the members and links that lost access to entries that were moved to the trash.
func (c *call) printLostAccess(result api.BatchResult) {
	if len(result.Members) > 0 {
		fmt.Fprintf(c.Stderr, "It was shared, so it was also removed for %s.\n", strings.Join(result.Members, ", "))
	}
	if result.Links > 0 {
		recipients := ""
		if len(result.To) > 0 {
			recipients = " (sent to " + strings.Join(result.To, ", ") + ")"
		}
		fmt.Fprintf(c.Stderr, "It is no longer available through %s%s. To undo this, run \"valise trash restore\".\n",
			output.Plural(result.Links, "link", "links"), recipients)
	}
	if result.Slimmed != nil {
		fmt.Fprintf(c.Stderr, "This is the only copy of attachments of %s.\n"+
			"They do not expire in the trash, but their links work only after \"valise trash restore\".\n", result.Slimmed)
	}
	if result.MoreLinks {
		fmt.Fprintln(c.Stderr, "There were too many files to check them all, so more links may be affected.")
	}
}

func (c *call) printBatchResult(total api.BatchResult, report func(api.BatchResult)) error {
	if c.JSON {
		return c.PrintJSON(total)
	}
	if report != nil {
		report(total)
	}
	return nil
}

var mvCommand = command{
	Name: "mv", Args: "SOURCE... DESTINATION", PathArgs: cli.AllPaths,
	Short: "move or rename files and folders in your drive",
	Long: `
Moves files and folders into the folder DESTINATION, or renames a single file or
folder to DESTINATION. Existing links keep working. Nothing is overwritten.

A file keeps its versions. Those who gain access to a private or restricted file
see only its newest one. If an editor takes a colleague's file out of a shared
folder, that folder's trash keeps a copy.`,
	Examples: `
valise mv plan.pdf budget.ods Projects

# Rename a file
valise mv Projects/draft.pdf Projects/final.pdf`,
	RemovesAccess: true,
	Flags:         (*call).JSONFlag,
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() < 2 {
			return c.UsageError("expected a source and a destination")
		}

		client, err := cli.DriveClient()
		if err != nil {
			return err
		}
		last := c.Flags.NArg() - 1
		sources, err := client.Match(ctx, c.Flags.Args()[:last]...)
		if err != nil {
			return err
		}
		// destination is the folder to move into. name is the entry's new name, or empty if it keeps its name.
		destination, name, err := client.Destination(ctx, c.Flags.Arg(last), len(sources) > 1)
		if err != nil {
			return err
		}

		// Paths ignore case, so in "valise mv plans Plans" the destination resolves to the source folder itself. Treat
		// that as a rename.
		if len(sources) == 1 && destination.ID == sources[0].ID && name == "" {
			newName := path.Base(driveapi.Path(c.Flags.Arg(last)))
			return c.applyBatch(ctx, []api.DriveStep{{Move: destination.ID, Name: newName}}, nil)
		}
		var steps []api.DriveStep
		for _, e := range sources {
			steps = append(steps, api.DriveStep{Move: e.ID, In: destination.ID, Name: name, If: e.CID})
		}
		return c.applyBatch(ctx, steps, nil)
	},
}

var rmCommand = command{
	Name: "rm", Args: "PATH...", PathArgs: cli.AllPaths, Short: "move files and folders to the trash",
	Long: `
Moves files and folders to the trash, and reports whose links stop working as a
result. A folder is always deleted with its contents.

For 30 days, "valise trash restore" restores the files and their links. Files in
the trash count towards your quota until they are permanently deleted.

Operators can permanently delete any account's files with "valise delete".`,
	Examples: `
valise rm Projects/draft.pdf 'Projects/*.tmp'`,
	RemovesAccess: true,
	Flags: func(c *call) {
		c.JSONFlag()
		c.Flags.Bool("r", false, "ignored; a folder is always deleted with its contents")
	},
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() == 0 {
			return c.UsageError("expected at least one path")
		}

		client, err := cli.DriveClient()
		if err != nil {
			return err
		}
		sources, err := client.Match(ctx, c.Flags.Args()...)
		if err != nil {
			return err
		}

		var steps []api.DriveStep
		for _, e := range sources {
			steps = append(steps, api.DriveStep{Delete: e.ID, If: e.CID})
		}
		return c.applyBatch(ctx, steps, func(result api.BatchResult) {
			for _, e := range result.Entries {
				fmt.Fprintf(c.Stdout, "Moved to the trash: %s\n", e.Path)
			}
			c.printLostAccess(result)
		})
	},
}
