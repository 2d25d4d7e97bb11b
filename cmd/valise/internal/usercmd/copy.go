package usercmd

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/cmd/valise/internal/progress"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
)

var cpCommand = command{
	Name: "cp", Args: "SOURCE... DESTINATION", Short: "copy files to, from or within your drive",
	Long: `
Uploads, downloads or copies files and, with -r, folders. A path that starts with
"drive:" is in your drive, and any other path is local. "-" means standard input
or standard output.

Uploading to an existing file creates a new version and keeps the older ones (see
"valise versions"). If the file changes in the drive during the copy, it is not
overwritten; run the command again. Data that is already in your drive, even as
part of another file, is not uploaded again.

If the connection is lost, the command retries for one minute. After that, or after
Ctrl-C, run the same command again to resume.

Names, contents and modification times are copied, but permissions and owners are
not. A symbolic link to a file is copied as that file.

Operators can upload a file to any account with "valise put".`,
	Examples: `
# Upload a file, and a folder
valise cp plan.pdf drive:Projects
valise cp -r photos drive:2026

# Download files, and an older version of a file
valise cp 'drive:Projects/*.pdf' .
valise cp --version 3 drive:Projects/plan.pdf plan-old.pdf

# Upload from standard input
tar c notes | valise cp - drive:notes.tar`,
	Flags: func(c *call) {
		c.JSONFlag()
		c.Flags.BoolVar(&c.opt.recursive, "r", false, "copy folders recursively")
		c.Flags.UintVar(&c.opt.version, "version", 0,
			"copy the version with this `NUMBER` from the drive instead of the newest")
		atFlag(c)
	},
	Run: runCopy,
}

// runCopy uploads, downloads or copies within the drive, depending on which paths start with "drive:".
func runCopy(ctx context.Context, c *call) error {
	if c.Flags.NArg() < 2 {
		return c.UsageError("expected a source and a destination")
	}

	last := c.Flags.NArg() - 1
	from, to := c.Flags.Args()[:last], c.Flags.Arg(last)
	toDrive := strings.HasPrefix(to, driveapi.PathPrefix)
	driveSources := 0
	for _, path := range from {
		if strings.HasPrefix(path, driveapi.PathPrefix) {
			driveSources++
		}
	}
	if !toDrive && driveSources == 0 {
		// Suggest the prefix for the source if that does not exist locally, and otherwise for the destination.
		if _, err := os.Lstat(from[0]); err != nil {
			to = from[0]
		}
		return c.UsageError(`the source or the destination must be in the drive, such as "drive:%s"`, to)
	}
	if driveSources != 0 && driveSources != len(from) {
		return c.UsageError(`the sources must be either all local or all in the drive ("drive:PATH")`)
	}

	client, err := c.clientAtTime()
	if err != nil {
		return err
	}
	readsHistory := !client.At.IsZero() || c.opt.version > 0
	if readsHistory && driveSources == 0 {
		return c.UsageError("--at and --version only apply when copying from the drive")
	}

	bar := progress.New(c.Stderr.Writer, 0)
	client.Outsiders = toDrive && driveSources == 0
	if !toDrive || driveSources == 0 {
		client = withStallTimeout(client, c.Flags.Args())
	}
	copier := c.newCopier(client, bar)
	copier.Preview = func(actions ...api.AccessAction) []string { return c.sideEffects(ctx, client, actions...) }
	switch {
	case toDrive && driveSources > 0:
		err = copier.CopyInDrive(ctx, from, to)
	case toDrive:
		err = copier.Upload(ctx, from, to)
	default:
		err = copier.Download(ctx, from, to)
	}
	copied, failed := copier.Wait()
	bar.End()
	if err != nil {
		return err
	}

	if c.JSON {
		if err := c.PrintJSON(copied); err != nil {
			return err
		}
	}
	if failed > 0 {
		return fmt.Errorf("%d of %s could not be copied", failed, output.Plural(copier.Started(), "file"))
	}
	return nil
}

// withStallTimeout lets a copy recover from a broken connection that a proxy keeps open. A pipe may pause for any time, so
// it gets no timeout.
func withStallTimeout(client *driveapi.Client, paths []string) *driveapi.Client {
	for _, path := range paths {
		if info, err := os.Stat(path); path == "-" || err == nil && !info.IsDir() && !info.Mode().IsRegular() {
			return client
		}
	}
	watched := *client
	watched.HTTP = driveapi.WithGrowingStallTimeout(client.HTTP, driveapi.StallTimeout)
	return &watched
}

// newCopier returns a Copier that shows its progress on bar, and prints the error for each file that fails.
func (c *call) newCopier(client *driveapi.Client, bar *progress.Progress) *driveapi.Copier {
	return &driveapi.Copier{
		Client:    client,
		Recursive: c.opt.recursive,
		CountOnly: !c.JSON,
		Version:   uint32(c.opt.version),
		Progress:  bar,
		In:        c.Stdin,
		Out:       c.Stdout.(output.Terminal).Writer, // file contents must not be escaped
		Umask:     c.Umask,
		AddTotal:  func(bytes int64) { bar.Total += bytes },
		OnRetry:   func(err error) { fmt.Fprintf(c.Stderr, "valise: %v; retrying for up to a minute\n", err) },
		OnWarnings: func(warnings []string) {
			bar.End()
			c.warn(warnings)
		},
		OnError: func(name string, err error) {
			bar.End()
			if pathErr, ok := err.(*os.PathError); ok && pathErr.Path == name {
				err = pathErr.Err // do not print the name twice
			}
			fmt.Fprintf(c.Stderr, "%s: %v\n", name, err)
			if hint := cli.HintOf(err); hint != "" {
				fmt.Fprintf(c.Stderr, "    %s\n", hint)
			}
		},
	}
}
