package nodecmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/backupflags"
	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/cmd/valise/internal/progress"
	"github.com/valise-mail/valise/internal/format/shelltext"
	"github.com/valise-mail/valise/internal/format/units"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/restore"
)

var backupRestoreCommand = command{
	Name: "backup restore", Short: "restore the whole cluster from a backup",
	CreatesNode: true,
	Long: `
Creates a new single-node cluster from a backup, with all its accounts, mailboxes,
files, versions and links. The organisation's keys stay the same, so links that
were already sent work again. Other nodes can then join as usual. All users must
log in again, existing join tickets are invalid, and the node gets a default
valise.toml.

A scheduled backup also has the changes since its newest generation. They are
restored unless you use --at or --revocations-only.

DO NOT START THE NODES OF THE OLD CLUSTER AGAIN. They have a different ledger.

For a drill while the real cluster keeps running, add --trial. A trial serves its
files and pages, but makes no backups, sends no mail, and contacts no mail server
or partner, whatever its valise.toml says. It cannot become a real cluster.

--revocations compares the backup with the revocation journal. What was revoked,
removed or deleted after the backup stays so, and what differs is closed until
someone reopens it; see "valise reopen". The journal is written by
"valise revocations", or continuously if "journal" is set in the [backup] section.
--revocations-from-backup uses the journal in the backup instead. It is current
if the backup was scheduled, and otherwise ends with the last backup.
If the journal is lost, confirm that with --revocations-lost. An older generation
(--at) needs one of these three flags. If you restore the newest without any,
links, logins and mail stay disabled until you run "valise links open". Until then,
nothing can be permanently deleted, because later legal holds are not known.

After an attack, select a generation from before it and add --revocations-only.
Links then serve the content in the backup, even if it was permanently deleted.

If the content does not fit on the disk, --store-s3-url moves it to an empty prefix
of a bucket as it arrives. If --dir already has a valise.toml, the restore uses and
keeps its [store] section.

If the restore is interrupted, run it again, and it resumes. To restore individual
files into a running cluster, use "valise restore-file".`,
	Examples: `
valise backup restore --dir /var/lib/valise --org example.org --site berlin \
    --from /mnt/backup/valise --keys valise-keys.age --revocations revocations.log`,
	Flags: backupRestoreFlags,
	Run:   restoreCluster,
}

var messageRestoreCommand = command{
	Name: "message restore", Short: "restore an email to its original form, with attachments",
	Long: `
Reads, from standard input, a message that was sent with links. It writes the
original message to standard output, byte for byte, with its attachments and
signatures. The node must be running, and records the access in the audit log.

The input only has to contain one link from this cluster. It does not matter how
later mail servers changed the message, or whether its links were revoked. If a
mail server changed the message before it reached Valise, as in a filter setup,
the result includes those changes.

If a security gateway has replaced the links, the message is found by its
Message-ID instead.

Originals are available only if "restore" is enabled in the [mail] section.`,
	Examples: `
valise message restore < delivered.eml > original.eml`,
	Flags: (*call).DirFlag,
	Run:   restoreMessage,
}

func backupRestoreFlags(c *call) {
	c.DirFlag()
	backupSourceFlags(c)
	c.Flags.StringVar(&c.opt.org, "org", "", "the organisation's `NAME`, which must match the backup")
	c.Flags.StringVar(&c.opt.site, "site", "", "the `SITE` (physical location) of this node, such as berlin")
	nodeFlags(c)
	c.Flags.StringVar(&c.opt.publicFiles, "public-files", "",
		"the public `URL` for links (default: as in the backup)")
	c.Flags.StringVar(&c.opt.publicApp, "public-app", "",
		"the public `URL` for login and the drive (default: as in the backup)")
	revocationFlags(c)
	c.Flags.BoolVar(&c.opt.backup.journalFromBackup, "revocations-from-backup", false,
		"use the revocation journal that is stored with the backup")
	c.Flags.BoolVar(&c.opt.backup.revocationsOnly, "revocations-only", false,
		"after an attack: repeat the journal's revocations, but not its deletions")
	c.Flags.BoolVar(&c.opt.backup.damaged, "damaged", false,
		"skip damaged parts of the backup; the affected files will be unreadable")
	c.Flags.BoolVar(&c.opt.backup.trial, "trial", false, "for a drill: create a cluster that has no effect on other systems")
	c.Flags.StringVar(&c.opt.backup.storeURL, "store-s3-url", "",
		"store the restored content at this empty `LOCATION`, given as s3://BUCKET/PREFIX")
}

// restoreCluster creates the data directory of a new single-node cluster from a backup.
func restoreCluster(ctx context.Context, c *call) error {
	opts := c.opt.backup
	if c.opt.org == "" || c.opt.site == "" || opts.from == "" || opts.keysFile == "" {
		return c.UsageError("--org, --site, --from and --keys are required")
	}
	if opts.journalLost && opts.journalFile != "" {
		return c.UsageError("--revocations and --revocations-lost cannot be used together")
	}
	if opts.journalFromBackup && (opts.journalLost || opts.journalFile != "") {
		return c.UsageError("--revocations-from-backup cannot be used with --revocations or --revocations-lost")
	}
	if err := c.validateNodeFlags(); err != nil {
		return err
	}

	// Lost confirms that there is no revocation journal. Damaged allows skipping damaged parts of the backup.
	r := restore.Options{From: opts.from, Lost: opts.journalLost, Damaged: opts.damaged}
	r.At = opts.at
	r.RevocationsOnly = opts.revocationsOnly
	r.Trial = opts.trial
	r.JournalFromBackup = opts.journalFromBackup
	if opts.journalFile != "" {
		f, err := os.Open(opts.journalFile)
		if err != nil {
			return fmt.Errorf("cannot read the revocation journal: %w", err)
		}
		defer f.Close()
		r.Journal = f
	}
	var err error
	r.Keys, err = c.readKeysFile(ctx)
	if err != nil {
		return err
	}

	cfg := c.baseConfig()
	cfg.Organisation = c.opt.org
	cfg.Site = c.opt.site
	cfg.Public.Files = c.opt.publicFiles
	cfg.Public.App = c.opt.publicApp
	if err := configureRestoredStore(&cfg, opts.storeURL); err != nil {
		return err
	}
	if opts.trial { // a bucket in a copied config is that of the real cluster
		cfg.Store.S3URL = opts.storeURL
	}

	bar := progress.New(c.Stderr.Writer, 0)
	r.Progress = cli.BackupProgress(bar)
	c.warnOfMissingParent(cfg.Dir)
	restored, err := node.Restore(ctx, cfg, r)
	bar.End()
	if err != nil {
		return err
	}
	c.printRestored(cfg, restored)
	if restored, err := node.LoadConfig(filepath.Join(cfg.Dir, node.ConfigName)); err == nil && !opts.trial {
		c.printSetupNotes(restored)
	}
	return nil
}

// restoreMessage writes the original of the message on standard input.
func restoreMessage(ctx context.Context, c *call) error {
	if c.StdinIsTerminal() {
		return c.UsageError(`expected a message on standard input; to restore a cluster, use "valise backup restore"`)
	}
	out := c.Stdout
	if t, ok := out.(output.Terminal); ok && !cli.IsTerminal(t.Writer) {
		out = t.Writer // bypass escaping, so that the output is byte-exact
	}

	var input, original headerBuffer
	rewritten := io.TeeReader(c.Stdin, &input)
	message, err := c.Client().Original(ctx, rewritten)
	if err != nil {
		return err
	}
	defer message.Close()
	if _, err := io.Copy(io.MultiWriter(out, &original), message); err != nil {
		return fmt.Errorf("the output is incomplete: %w", err)
	}
	inputID, originalID := input.messageID(), original.messageID()
	if inputID != "" && originalID != "" && inputID != originalID {
		fmt.Fprintf(c.Stderr,
			"That message had no attachments replaced, but it quotes a link. "+
				"The output is the original of the message with that link: %s\n", originalID)
	}
	return nil
}

// A headerBuffer keeps the first 64 KiB of a message, in order to parse its header.
type headerBuffer struct{ data []byte }

// Write keeps as much of p as fits, and discards the rest.
func (b *headerBuffer) Write(p []byte) (int, error) {
	const maxSize = 64 << 10
	free := maxSize - len(b.data)
	b.data = append(b.data, p[:min(len(p), free)]...)
	return len(p), nil
}

var messageIDPattern = regexp.MustCompile(`(?im)^message-id:\s*(<[^>\s]+>)`)

func (b *headerBuffer) messageID() string {
	header := b.data
	for _, end := range []string{"\r\n\r\n", "\n\n"} {
		header, _, _ = bytes.Cut(header, []byte(end))
	}
	if m := messageIDPattern.FindSubmatch(header); m != nil {
		return string(m[1])
	}
	return ""
}

func (c *call) printRestoreReminders(r restore.Result) {
	if r.Compared.Lost == 0 {
		fmt.Fprintln(c.Stdout, "If any links were sent after the backup, they are lost. Senders are notified only about those recorded in the journal.")
	}
	fmt.Fprintln(c.Stdout, "All users must log in again. The nodes of the old cluster must not be started again.")
	fmt.Fprintln(c.Stdout, "SCIM needs a new token, and slimming needs its master login and schedule again, if you use them.")
	c.printOldConfigs(r.OldConfigs)
	fmt.Fprintln(c.Stdout, "\nIf this is only a drill, do not start this node: delete its directory, and restore with --trial.")
}

// printRestored summarises the restore of a cluster, and lists the steps that are left to the operator.
func (c *call) printRestored(cfg node.Config, r restore.Result) {
	fmt.Fprintf(c.Stdout, "Restored %s as of %s, with one node, %s, at site %s.\n", cfg.Organisation,
		r.At.Local().Format("2006-01-02 15:04:05 MST"), nodeName(cfg), cfg.Site)
	fmt.Fprintf(c.Stdout, "Restored %s in %s (%s).\n",
		output.Plural(r.Contents, "stored file"), output.Plural(r.Blocks, "block"), units.FormatBinary(r.Bytes))
	fmt.Fprintln(c.Stdout, output.AuditGap(r.AuditGap))
	if r.SkippedChanges != nil {
		fmt.Fprintf(c.Stdout, "Warning: the backup has later changes, which could not be restored: %v\n", r.SkippedChanges)
		fmt.Fprintln(c.Stdout, "The next backup to this target removes them. If you have newer keys or another copy, restore again first.")
	}
	for i, bad := range r.Damaged {
		if i == 0 || bad.Error() != r.Damaged[i-1].Error() {
			fmt.Fprintf(c.Stdout, "Skipped because of damage: %v\n", bad)
		}
	}
	if r.Lacking > 0 {
		fmt.Fprintf(c.Advice(),
			"%s cannot be read because blocks are missing:\n  %s\n"+
				`Delete these files permanently with "valise delete". `+
				"Until then, their links ask recipients to try again, and all backups are incomplete.\n",
			output.Plural(r.Lacking, "stored file"), strings.Join(r.Unreadable, "\n  "))
	}

	switch {
	// Links stay disabled if the operator gave neither a journal nor --revocations-lost.
	case r.Closed:
		fmt.Fprintf(c.Advice(),
			"All links are disabled, and logins and mail are refused, until you run \"valise links open\", which applies later revocations.\n")
		if r.SavedJournal != "" {
			fmt.Fprintf(c.Stdout, "Unless you have a newer journal, use the one from the backup: --revocations %s\n",
				r.SavedJournal)
		}
	case c.opt.backup.journalLost:
		fmt.Fprintf(c.Stdout,
			"Links are enabled. Links that were revoked after the backup work again, "+
				"and files that were deleted after it are back.\n")
	default:
		c.printCompared(r.Compared)
	}
	if c.opt.backup.trial {
		fmt.Fprintln(c.Stdout, "This is a trial: it makes no backups, sends no mail and contacts no partner.")
		fmt.Fprintln(c.Stdout, "The real cluster can keep running. When you have finished, stop this node and delete its directory.")
	} else {
		c.printRestoreReminders(r)
	}
	if cfg.Store.S3URL != "" {
		fmt.Fprintf(c.Stdout, "The content is stored in %s.\n", cfg.Store.S3URL)
		if cfg.Store.S3CredentialsFile == "" {
			fmt.Fprintln(c.Stdout, "Give the node the same AWS credentials, or set s3-credentials-file under [store].")
		}
	}
	fmt.Fprintf(c.Stdout, "\nStart the node:  valise serve --dir %s\n", shelltext.Argument(cfg.Dir))
}

// printCompared summarises the comparison with the revocation journal.
func (c *call) printCompared(r api.OpenResult) {
	fmt.Fprintf(c.Stdout, "Links are enabled. Repeated from the journal: %s revoked, %s deleted",
		output.Plural(len(r.Revoked), "link"), output.Plural(r.Deleted, "file"))
	if r.Accounts > 0 {
		fmt.Fprintf(c.Stdout, ", with %s", output.Plural(r.Accounts, "account"))
	}
	if !r.Until.IsZero() {
		fmt.Fprintf(c.Stdout, "; the journal ends at %s", r.Until.Local().Format("2006-01-02 15:04:05 MST"))
	}
	fmt.Fprintln(c.Stdout, ".")
	if r.Versions > 0 {
		fmt.Fprintf(c.Stdout, "Deleted %s.\n", output.Plural(r.Versions, "version"))
	}

	list := func(heading string, lines []string) {
		if len(lines) > 0 {
			fmt.Fprintf(c.Stdout, "%s\n  %s\n", heading, strings.Join(lines, "\n  "))
		}
	}
	describe := func(links []api.RevokedLink) (lines []string) {
		for _, link := range links {
			lines = append(lines, fmt.Sprintf("%s  from %s: %s", link.Link, link.Sender, strings.Join(link.Files, ", ")))
		}
		return lines
	}
	list("Revoked again:", describe(r.Revoked))
	list("Restricted again:", describe(r.Restricted))
	list("Removed again:", r.Removed)
	list("These permanent deletions were not repeated. Repeat any that were intended:", r.Undeleted)
	if len(r.Closed) > 0 {
		fmt.Fprintf(c.Stdout, "Closed %s that changed after the backup. Owners and managers can reopen theirs in the web app.\n",
			output.Plural(len(r.Closed), "item"))
		fmt.Fprintln(c.Stdout, `On the running node, "valise reopen" lists them with their differences.`)
	}

	if r.Lost > 0 {
		fmt.Fprintf(c.Stdout, "Lost %s from after the backup. Each active sender gets a list by email and in the web app.\n",
			output.Plural(r.Lost, "link"))
	}
	if r.LostSenders > 0 {
		fmt.Fprintf(c.Stdout, "%s cannot be told, because accounts from after the backup are lost too.\n",
			output.Plural(r.LostSenders, "sender"))
		fmt.Fprintln(c.Advice(), `Search your mail server's log for the Message-IDs of the link.lost events in "valise audit list".`)
	}
}

func backupSourceFlags(c *call) {
	c.Flags.StringVar(&c.opt.backup.from, "from", "", "the backup `TARGET`: a directory or s3://BUCKET/PREFIX")
	backupflags.Generation(c.Call, &c.opt.backup.at)
	c.Flags.StringVar(&c.opt.backup.keysFile, "keys", "", "the keys `FILE` written by \"valise backup keys\"")
	passphraseFlag(c)
}

func revocationFlags(c *call) {
	c.Flags.StringVar(&c.opt.backup.journalFile, "revocations", "",
		"use the revocation journal in this `FILE`, which records changes made after the backup")
	c.Flags.BoolVar(&c.opt.backup.journalLost, "revocations-lost", false,
		"continue without a journal; links that were revoked after the backup will work again")
}

// readKeysFile reads the keys file, and decrypts it with its passphrase.
func (c *call) readKeysFile(ctx context.Context) ([]byte, error) {
	encrypted, err := os.ReadFile(c.opt.backup.keysFile)
	if err != nil {
		return nil, err
	}
	passphrase, err := c.ReadSecret(ctx, c.opt.backup.passphraseFile, "Passphrase for the keys file: ")
	if err != nil {
		return nil, fmt.Errorf("read passphrase: %w", err)
	}
	return backup.UnsealKeys(encrypted, passphrase)
}

var revocationsCommand = command{
	Name: "revocations", Args: "FILE", Short: "export the revocation journal",
	Long: `
Writes the revocation journal to FILE: an encrypted copy of the records that decide
who has access, without the keys of files. A restore compares its backup with it,
so that nothing returns that was revoked or deleted after the backup.

Export it often, and store it separately from the backup. Alternatively, set
"journal" in the [backup] section, and the node appends each change to that file
shortly after it is committed.`,
	Examples: `
valise revocations /mnt/journal/revocations.log`,
	Flags: (*call).DirFlag,
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() != 1 {
			return c.UsageError("expected one file")
		}
		name := c.Flags.Arg(0)
		write := func(w io.Writer) error { return c.Client().Revocations(ctx, w) }
		if err := writeFileAtomically(name, write); err != nil {
			return err
		}
		fmt.Fprintf(c.Stdout, "Wrote the revocation journal to %s. Keep it apart from the backup.\n", name)
		return nil
	},
}

var linksOpenCommand = command{
	Name: "links open", Short: "enable links again after restoring a cluster",
	Long: `
Enables links, logins and mail in a cluster that was restored without its journal.
With --revocations, the cluster is first compared with that journal.
--revocations-lost confirms that there is no journal. One of the two is required.

After a rollback to a snapshot, --revocations-lost keeps the permanently deleted data
that came back, without its links. All other changes in the journal are applied.

Until you run this command, nothing can be permanently deleted.`,
	Examples: `
valise links open --revocations /mnt/journal/revocations.log`,
	Flags: func(c *call) {
		c.DirFlag()
		revocationFlags(c)
	},
	Run: func(ctx context.Context, c *call) error {
		opts := c.opt.backup
		hasJournal := opts.journalFile != ""
		if hasJournal == opts.journalLost {
			return c.UsageError("exactly one of --revocations FILE and --revocations-lost is required")
		}

		var journal io.Reader
		if hasJournal {
			f, err := os.Open(opts.journalFile)
			if err != nil {
				return fmt.Errorf("cannot read the revocation journal: %w", err)
			}
			defer f.Close()
			journal = f
		}

		resp, err := c.Client().OpenLinks(ctx, api.OpenRequest{Lost: opts.journalLost}, journal)
		if err != nil {
			return err
		}
		c.printCompared(resp)
		return nil
	},
}

var restoreFileCommand = command{
	Name: "restore-file", Short: "restore or repair files and folders from a backup",
	Long: `
Restores an account's or a shared folder's files from a backup into the running
cluster, using the newest version of each file in the backup.

Files return to their original paths, and missing folders are created. Nothing is
overwritten. A single file that has changed since the backup gets a new version,
and the replaced version is kept. If it is locked, or if you restore a folder or
use --all, the backed-up content becomes a separate file, with the time of the
backup in its name. Permanently deleted files and versions stay deleted. No links
are created. If a file is still in the trash, use "valise trash restore" instead,
which also restores its links and versions.

To recover from an attack, --include-deleted also restores permanently deleted
files. They become new files in a folder named "Recovered (TIME)", no link serves
them, and each is recorded in the audit log.

The path can be inside a shared folder. Shared folders below the selected folder
are skipped, because their files do not belong to the account. The files of an
offboarded user are restored to the shared folder that received them, and never to
a new account with the same address.

Damaged versions of the selected files are repaired in place, so that links that
were already sent work again. --damaged repairs everything that
"valise scrub --list" reports as lost, and restores nothing else.`,
	Examples: `
# Restore one file
valise restore-file --from /mnt/backup/valise --keys valise-keys.age \
    --account ann@example.org --path Projects/plan.pdf

# Restore a whole shared folder
valise restore-file --from /mnt/backup/valise --keys valise-keys.age \
    --shared-folder Team --all`,
	Flags: func(c *call) {
		c.DirFlag()
		backupSourceFlags(c)
		c.Flags.StringVar(&c.opt.account, "account", "",
			"the `ACCOUNT` that owns the files: one of its addresses, or its ID")
		c.Flags.StringVar(&c.opt.backup.sharedFolder, "shared-folder", "",
			"the `NAME` or ID of a shared folder, instead of --account")
		c.Flags.StringVar(&c.opt.backup.path, "path", "", "the `PATH` of a file or folder at the time of the backup")
		c.Flags.StringVar(&c.opt.backup.file, "file", "", "the `ID` of a file at the time of the backup")
		c.Flags.BoolVar(&c.opt.backup.all, "all", false, "restore all files of the account or shared folder")
		c.Flags.BoolVar(&c.opt.backup.damaged, "damaged", false, "repair everything that this node reports as lost")
		c.Flags.BoolVar(&c.opt.backup.includeDeleted, "include-deleted", false,
			"also restore permanently deleted files, into a separate folder")
		c.JSONFlag()
	},
	Run: func(ctx context.Context, c *call) error {
		opts := c.opt.backup
		if opts.from == "" || opts.keysFile == "" {
			return c.UsageError("--from and --keys are required")
		}
		r := api.RestoreFileRequest{
			Account: c.opt.account, SharedFolder: opts.sharedFolder,
			File: opts.file, Path: opts.path, All: opts.all, Damaged: opts.damaged,
			At: api.BackupSelector(opts.at), IncludeDeleted: opts.includeDeleted,
		}
		if err := r.Validate(); err != nil {
			return c.UsageError("%v", err)
		}

		var err error
		r.Dir, err = backup.CanonicalLocation(opts.from)
		if err != nil {
			return err
		}
		r.Keys, err = c.readKeysFile(ctx)
		if err != nil {
			return err
		}

		bar := progress.New(c.Stderr.Writer, 0)
		resp, err := c.Client().RestoreFile(ctx, r, cli.BackupProgress(bar))
		bar.End()
		// ErrPartial comes with a result, which is still printed.
		if err != nil && !errors.Is(err, api.ErrPartial) {
			return err
		}

		if c.JSON {
			return errors.Join(err, c.PrintJSON(resp))
		}
		if opts.damaged && err == nil && len(resp.Repaired) == 0 {
			fmt.Fprintln(c.Advice(), `No lost files have been detected. "valise scrub" checks every block.`)
		}
		if !opts.damaged && err == nil && len(resp.Files) == 0 {
			fmt.Fprintln(c.Stdout,
				"The backup has no files at that location. To select a shared folder, use --shared-folder.")
		}
		c.printRestoredFiles(resp)
		return err
	},
}

// printRestoredFiles prints the outcome (Did) for each file. File is its ID in the backup, and Into is the ID of the
// file that now has the content.
func (c *call) printRestoredFiles(resp api.RestoreFileDone) {
	anyRepaired := len(resp.Repaired) > 0
	for _, f := range resp.Files {
		name := cmp.Or(f.Path, f.Name)
		if f.Repaired > 0 {
			anyRepaired = true
			fmt.Fprintf(c.Stdout, "repaired     %s  %s (%s)\n", f.File, name, output.Plural(f.Repaired, "version"))
		}
		switch f.Did {
		case "new":
			if f.Locked {
				name += " (the original is locked, and stays as it is)"
			}
			fmt.Fprintf(c.Stdout, "new file     %s  %s\n", f.Into, name)
		case "version":
			fmt.Fprintf(c.Stdout, "version %-4d %s  %s (the newer content is kept as version %d)\n",
				f.Version, f.Into, name, f.Version-1)
		case "same":
			// Do not call a file unchanged if it was just reported as repaired.
			if f.Repaired == 0 || f.Into != f.File {
				fmt.Fprintf(c.Stdout, "unchanged    %s  %s\n", f.Into, name)
			}
		case "hidden":
			fmt.Fprintf(c.Stdout, "not restored %s  %s (it was or is in a place that not all members can open)\n", f.File, name)
		default:
			fmt.Fprintf(c.Stdout, "stays deleted %s  %s\n", f.File, name)
		}
	}

	for _, folder := range resp.Folders {
		fmt.Fprintf(c.Stdout, "new folder   %s\n", folder)
	}
	for _, content := range resp.Repaired {
		fmt.Fprintf(c.Stdout, "repaired     %s\n", content)
	}
	if resp.SharedFolder != "" {
		fmt.Fprintf(c.Stdout, "Paths are in the shared folder %q.\n", resp.SharedFolder)
	}
	if anyRepaired {
		fmt.Fprintln(c.Stdout, "Links to the repaired files work again.")
	}
	fmt.Fprintf(c.Stdout, "From the backup of %s.\n", resp.At.Local().Format("2006-01-02 15:04:05 MST"))
}
