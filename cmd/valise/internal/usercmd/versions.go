package usercmd

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/format/units"
	"github.com/valise-mail/valise/node/api"
)

var versionsCommand = command{
	Name: "versions", Args: "PATH", PathArgs: 1, Short: "list, restore, name or delete the versions of a file",
	Long: `
Lists the versions of a file, newest first, with number, size, time, author and
device.

With --restore, a copy of an older version becomes the newest version. A link gets it
only if it shows the latest version, and has offered that content before. No version
is lost. To download an older version without restoring it, use
"valise cp --version NUMBER".

Old versions are pruned automatically. Valise keeps every version for a day, then
one per hour until it is a week old, one per day until it is 30 days old, and one
per week after that. The first version, named versions, versions that you have sent
and those that a WebDAV app may have replaced unseen are never pruned.`,
	Examples: `
valise versions Projects/plan.pdf

# Restore version 3
valise versions --restore 3 Projects/plan.pdf

# Name version 5, so that it is never pruned
valise versions --name '5=Signed contract' Projects/plan.pdf`,
	RemovesAccess: true,
	Flags: func(c *call) {
		c.JSONFlag()
		c.Flags.UintVar(&c.opt.version, "restore", 0, "restore the version with this `NUMBER`")
		c.Flags.StringVar(&c.opt.nameVersion, "name", "",
			"name a version so that it is kept, as `NUMBER=NAME`; an empty name allows pruning again")
		c.Flags.UintVar(&c.opt.deleteVersion, "delete", 0, "permanently delete the older version with this `NUMBER`")
	},
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() != 1 {
			return c.UsageError("expected one file")
		}

		client, err := cli.DriveClient()
		if err != nil {
			return err
		}
		file, err := client.Find(ctx, c.Flags.Arg(0))
		if err != nil {
			return err
		}
		if file.Folder {
			return fmt.Errorf(`%q is a folder; use "valise rewind" to restore a folder`, file.Path)
		}

		switch {
		case c.opt.version > 0:
			file, err = client.Restore(ctx, file.ID, uint32(c.opt.version))
			if err != nil || c.JSON {
				return c.PrintResult(file, err)
			}
			c.Noticef("Restored version %d of %q.", c.opt.version, file.Name)
			return nil
		case c.opt.deleteVersion > 0:
			return client.DeleteVersion(ctx, file.ID, uint32(c.opt.deleteVersion))
		case c.opt.nameVersion != "":
			text, name, _ := strings.Cut(c.opt.nameVersion, "=")
			number, err := strconv.ParseUint(text, 10, 32)
			if err != nil {
				return c.UsageError(`--name %q: expected NUMBER=NAME, such as 3="Signed contract"`, c.opt.nameVersion)
			}
			return client.NameVersion(ctx, file.ID, uint32(number), name)
		}

		history, err := client.Versions(ctx, file.ID)
		if err != nil {
			return err
		}
		if c.JSON {
			return c.PrintJSON(history)
		}

		t := c.Table("VERSION", "SIZE", "CREATED", "AUTHOR", "NAME")
		for _, v := range history.Versions {
			author := v.By
			// With is the device or app that stored the version.
			if v.With != "" {
				author += ", " + v.With
			}
			fmt.Fprintf(t, "%d\t%s\t%s\t%s\t%s\n", v.Version, units.FormatBinary(v.Size),
				v.Created.Local().Format("2006-01-02 15:04"), author, v.Name)
		}
		for _, v := range history.Hidden {
			fmt.Fprintf(t, "%d\t%s\t\t(another team)\t\n", v.Version, units.FormatBinary(v.Size))
		}
		return t.Flush()
	},
}

var rewindCommand = command{
	Name: "rewind", Args: "PATH", PathArgs: 1, Short: "restore a folder to an earlier state",
	Long: `
Restores a folder to its state at the time given with --at. You can go back 30
days, or up to 180 days if your organisation keeps deleted files longer. Files that
were deleted, moved or renamed since then are put back, and changed files are
reverted to their version at that time.

Nothing is lost: files added since then are kept, and newer versions remain in
each file's history. If a new file has taken an old file's name, the old file is
restored as "name (2)". To preview the result, use "valise ls --at TIME".`,
	Examples: `
# Restore the folder to its state a week ago
valise rewind --at 7d Projects

valise rewind --at '2026-12-01 14:30' Projects`,
	RemovesAccess: true,
	Flags: func(c *call) {
		c.JSONFlag()
		atFlag(c)
	},
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() != 1 || c.opt.at == "" {
			return c.UsageError("expected one folder and --at TIME")
		}
		at, err := parsePast("--at", c.opt.at, time.Now())
		if err != nil {
			return err
		}

		client, err := cli.DriveClient()
		if err != nil {
			return err
		}
		e, err := client.Find(ctx, c.Flags.Arg(0))
		if driveapi.Status(err) == http.StatusNotFound { // it may be in the trash itself
			past := *client
			past.At = at
			e, err = past.Find(ctx, c.Flags.Arg(0))
		}
		if err != nil {
			return err
		}

		if !e.Folder {
			return errhint.Add(fmt.Errorf("%q is a file, not a folder", e.Path),
				`run "valise versions" to list and restore the versions of a file`)
		}

		warnings := c.sideEffects(ctx, client, api.AccessAction{ID: e.ID, Rewind: at.Truncate(time.Second)})
		result, err := client.Rewind(ctx, e.ID, at)
		if err != nil {
			return err
		}
		c.warn(warnings)
		if c.JSON {
			return c.PrintJSON(result)
		}
		_, err = fmt.Fprintf(c.Stdout, "Restored %s.\n", output.Plural(result.Back, "file or folder", "files and folders"))
		return err
	},
}
