package sitecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/backupflags"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/cmd/valise/internal/progress"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/format/units"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/restore"
)

var exportCommand = command{
	Name: "export", Args: "DIR", Short: "export files and messages as plain, unencrypted files",
	Long: `
Makes the node write the users' data to DIR on this machine, in a form that can be
read without Valise. The export is NOT ENCRYPTED, and is recorded in the audit log.
Each account and each shared folder gets a directory with:

  files/      the newest version of each file, in its folder
  versions/   older versions, by path and version number
  messages/   messages that were sent with links, in their original form (.eml)
  deleted/    files in the trash and their older versions
  closed/     whatever a restore has closed, in the same layout, without members
  index.csv   the file for each content identifier (CID) that appears in a link

authors.csv has the author and the modification time of each version, and
members.csv has the members of shared folders and files. A shared folder inside
another is exported at its place in files/, even if it is restricted.

--account also exports the shared folders that inherited the account's legal hold,
or received its files when it was offboarded.

Running the command again writes only new and changed files, and deletes nothing.
The exit status is 1 if something could not be read.`,
	Examples: `
valise export /srv/export
valise export --account ann@example.org /srv/export-ann`,
	Flags: func(c *call) {
		c.DirAndJSONFlags()
		c.Flags.StringVar(&c.opt.account, "account", "", "export only this `ACCOUNT`: one of its addresses, or its ID")
		c.Flags.StringVar(&c.opt.folder, "folder", "", "export only the shared folder with this `ID`")
	},
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() != 1 {
			return c.UsageError("expected one directory")
		}
		if c.opt.account != "" && c.opt.folder != "" {
			return c.UsageError("--account and --folder cannot be used together")
		}
		dir, err := filepath.Abs(c.Flags.Arg(0))
		if err != nil {
			return err
		}

		bar := progress.New(c.Stderr.Writer, 0)
		request := api.ExportRequest{Dir: dir, Account: cmp.Or(c.opt.account, c.opt.folder)}
		result, err := c.Client().Export(ctx, request, fileProgress(bar))
		bar.End()
		if err != nil && ctx.Err() != nil {
			return errhint.Add(errors.New("the export was interrupted"), "run the command again to resume")
		}
		if err != nil {
			return err
		}

		if c.JSON {
			err = c.PrintJSON(result)
		} else {
			c.printLine("%s contains %s. This run wrote %d of them (%s).",
				dir, formatExportCounts(result), result.Written, units.FormatBinary(result.Bytes))
		}
		if result.Closed > 0 {
			fmt.Fprintf(c.Stderr, "A restore has closed %d of these items, so they are in the directories named closed. "+
				"\"valise check\" says how to reopen them.\n", result.Closed)
		}
		for _, problem := range result.Problems {
			fmt.Fprintln(c.Stderr, "Skipped:", problem)
		}
		if result.Failed > 0 {
			return fmt.Errorf("%s could not be exported", output.Plural(result.Failed, "item"))
		}
		return err
	},
}

func fileProgress(bar *progress.Progress) func(api.BackupProgress) {
	return func(p api.BackupProgress) {
		bar.Show(fmt.Sprintf("%s, %s", output.Plural(p.Contents, "file"), units.FormatBinary(p.Bytes)))
	}
}

func formatExportCounts(e api.Exported) string {
	files := output.Plural(e.Files, "file")
	if e.Deleted > 0 {
		files += ", " + output.Plural(e.Deleted, "deleted file")
	}
	return fmt.Sprintf("%s, %s and %s", files, output.Plural(e.Versions, "older version"),
		output.Plural(e.Messages, "message"))
}

var testRestoreCommand = command{
	Name: "backup test-restore", Args: "TARGET",
	Short: "test that a backup can be restored",
	Long: `
Restores a backup into a temporary directory, decrypts all content, applies the
revocation journal, and then removes the directory. This proves that the backup, the
keys file and the passphrase work together. It needs free space for the metadata,
but not for the content.

The test sends no mail and does not modify the backup. A successful test is
recorded on the node in --dir, which shows it in the console.`,
	Examples: `
valise backup test-restore --keys valise-keys.age /mnt/backup/valise`,
	Flags: func(c *call) {
		c.DirFlag()
		backupflags.Generation(c.Call, &c.opt.generation)
		c.Flags.StringVar(&c.opt.keys, "keys", "", "the keys `FILE` written by \"valise backup keys\"")
		c.Flags.StringVar(&c.opt.passphrase, "passphrase", "",
			"read the keys file's passphrase from this `FILE` (default: the terminal or standard input)")
		c.Flags.StringVar(&c.opt.scratch, "scratch", "",
			"create the temporary directory in this `DIRECTORY` (default: the data directory)")
	},
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() != 1 || c.opt.keys == "" {
			return c.UsageError("expected one backup directory and --keys")
		}

		encryptedKeys, err := os.ReadFile(c.opt.keys)
		if err != nil {
			return err
		}
		passphrase, err := c.ReadSecret(ctx, c.opt.passphrase, "Passphrase for the keys file: ")
		if err != nil {
			return fmt.Errorf("read passphrase: %w", err)
		}

		bar := progress.New(c.Stderr.Writer, 0)
		o := restore.Options{From: c.Flags.Arg(0), At: c.opt.generation, Progress: fileProgress(bar)}
		o.ReportDir = backupflags.ReportDir(c.Call)
		o.Trial = backupflags.IsTrial(c.Call)
		o.S3, err = backupflags.S3(c.Call, o.From)
		if err != nil {
			return err
		}
		o.Keys, err = backup.UnsealKeys(encryptedKeys, passphrase)
		if err != nil {
			return err
		}
		tempDir := filepath.Join(cmp.Or(c.opt.scratch, c.Dir), "rehearsal")
		backupTime, counts, err := node.RunRestoreTest(ctx, tempDir, o)
		bar.End()
		if err != nil {
			return err
		}

		c.printLine("Restore test passed: restored the backup of %s and read %s. The temporary copy was removed.",
			backupTime.Local().Format(time.DateTime), formatExportCounts(counts))
		// Record the successful test on the node.
		if err = c.Client().RestoreTested(ctx); errors.Is(err, api.ErrNotRunning) {
			c.printLine("No node is running in %s, so the test was not recorded for the console.", c.Dir)
			return nil
		}
		return err
	},
}
