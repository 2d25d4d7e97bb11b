package admincmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/internal/format/shelltext"
	"github.com/valise-mail/valise/node/api"
)

type deleteCall struct {
	driveCall
	yes        bool
	everywhere bool
	force      bool
}

var deleteCommand = cli.Spec[*deleteCall]{
	Name: "delete", Args: "FILE|LINK", Short: "permanently delete a file in any account",
	Long: `
Permanently deletes a file with all its versions and links. When the command
returns, its links no longer work on any node that is in contact with the majority,
and no node can serve the file. Each node then removes its keys and its encrypted
data from the disk, usually within ten minutes. "valise receipt" shows the progress.

If you give a link, the file is deleted only for the recipients of that link.
Recipients of other messages with the same content keep it, and its data stays on
disk, unless you add --everywhere.

For a file in a shared folder, give the folder with --folder, or give one of its
members or the link's sender with --account. The file is deleted for all members.

This is an operator command, and it bypasses the trash. Users move their own files
to the trash with "valise rm".`,
	Examples: `
valise delete --account ann@example.org --yes FILE-ID`,
	RemovesAccess: true,
	Flags: func(c *deleteCall) {
		c.DirFlag()
		c.Flags.StringVar(&c.account, "account", "",
			"the `ACCOUNT` that owns the file: one of its addresses, or its ID")
		c.folderFlag()
		c.Flags.BoolVar(&c.yes, "yes", false, "confirm the permanent deletion")
		c.Flags.BoolVar(&c.force, "force", false, "delete even a locked file, or the only copy of a slimmed message's attachment")
		c.Flags.BoolVar(&c.everywhere, "everywhere", false,
			"with a link, also delete the same content from all other messages")
		c.Flags.BoolVar(&c.JSON, "json", false, "print the current state of the deletion receipt as JSON")
	},
	Run: func(ctx context.Context, c *deleteCall) error {
		owner, err := c.accountOrFolder()
		switch {
		case err != nil:
			return err
		case c.Flags.NArg() != 1:
			return c.UsageError("expected one file")
		case !c.yes:
			return c.UsageError("permanent deletion cannot be undone; confirm with --yes")
		}

		resp, err := c.Client().Delete(ctx, api.DeleteRequest{
			Account:    owner,
			File:       c.Flags.Arg(0),
			Everywhere: c.everywhere,
			Force:      c.force,
		})
		if err != nil {
			return err
		}

		if resp.Others > 0 {
			fmt.Fprintf(c.Stderr,
				"The same content was sent in %s, and is still available there. To delete it there too, run:\n",
				output.Plural(resp.Others, "other message"))
			sameContentFiles := resp.Also
			for _, file := range sameContentFiles {
				fmt.Fprintf(c.Stderr, "    valise delete --dir %s --account %s --yes %s\n",
					shelltext.Argument(c.Dir), shelltext.Argument(c.account), shelltext.Argument(file))
			}
		}
		return c.printReceipt(resp)
	},
}

type receiptCall struct {
	call
	signed bool
}

var receiptCommand = cli.Spec[*receiptCall]{
	Name: "receipt", Args: "FILE-ID", Short: "show the deletion receipt for a file",
	Long: `
Lists every place that may still have the keys or the encrypted data of a
permanently deleted file: nodes, removed nodes, backups, partners, and files that
have its content again after a recovery or an upload. The receipt is complete when
none is left. It does not cover decrypted copies, such as downloads and exports.

With --signed, it prints the receipt as a JSON Web Signature (RFC 7515), signed
with the organisation's key. Any JWS tool can verify it.`,
	Examples: `
valise receipt --signed FILE-ID > receipt.jws`,
	Flags: func(c *receiptCall) {
		c.DirFlag()
		c.JSONFlag()
		c.Flags.BoolVar(&c.signed, "signed", false, "print only the signed receipt")
	},
	Run: func(ctx context.Context, c *receiptCall) error {
		if c.Flags.NArg() != 1 {
			return c.UsageError("expected the ID of one deleted file")
		}
		resp, err := c.Client().Receipt(ctx, api.ReceiptRequest{File: c.Flags.Arg(0)})
		if err != nil {
			return err
		}
		if c.signed {
			_, err := fmt.Fprintln(c.Stdout, resp.Signed)
			return err
		}
		return c.printReceipt(resp)
	},
}

func (c *call) printReceipt(resp api.ReceiptResponse) error {
	if c.JSON {
		return c.PrintJSON(resp)
	}
	return writeReceiptText(c.Stdout, resp.Receipt)
}

// describeKeys describes whether a deleted file's content can still be decrypted.
func describeKeys(r api.Receipt) string {
	versions := output.Plural(r.Versions, "version")
	mayHaveKeys := len(r.Backups) > 0 ||
		slices.ContainsFunc(r.Nodes, func(n api.ReceiptNode) bool { return n.Dropped == nil }) ||
		slices.ContainsFunc(r.Elsewhere, func(p api.ReceiptPlace) bool {
			return p.Kind != api.PlaceBackupBlocks && p.Kind != api.PlacePartner
		})
	// Contents omits a version whose content another file also uses.
	switch {
	case !r.KeysGone:
		return fmt.Sprintf("being deleted; %s done, %s left", versions, output.Plural(r.Grants, "grant"))
	case r.Versions == 0:
		return "not in this cluster, which was restored from a state without the file"
	case len(r.Contents) == 0:
		return fmt.Sprintf("deleted for %s: other files have the same content, and can still read it", versions)
	case len(r.Contents) < r.Versions:
		return fmt.Sprintf("deleted for %s: content shared with other files is still readable with their keys", versions)
	case mayHaveKeys:
		return fmt.Sprintf("deleted for %s, but not yet from all the places below", versions)
	}
	return fmt.Sprintf("destroyed for %s: the stored data can no longer be decrypted", versions)
}

var placeFormats = map[string]string{
	api.PlaceOtherFile:       "Copy:    file %s has the same content, or had it and is not yet erased everywhere\n",
	api.PlaceRemovedNode:     "Removed: node %s left the cluster without erasing the file; its disk or bucket may have the keys and the data\n",
	api.PlaceReplacedCluster: "Restore: the nodes that the restore of %s replaced may have the keys and the data\n",
	api.PlaceBackupBlocks:    "Backup:  block files in folder %s: may contain the encrypted data, without its keys\n",
	api.PlacePartner:         "Partner: the cache of %s may contain the encrypted data, without its keys\n",
}

// writeReceiptText prints the state of a deleted file's keys, and the places that may still have them or its data.
func writeReceiptText(w io.Writer, r api.Receipt) error {
	status := "open"
	if r.Complete {
		status = "complete"
	}
	fmt.Fprintf(w, "Deleted:  %s, %s by %s\nFile:     %s\nKeys:     %s\nReceipt:  %s\n", r.Name,
		r.DeletedAt.Local().Format("2006-01-02 15:04:05 MST"), r.DeletedBy, r.File, describeKeys(r), status)

	t := tabwriter.NewWriter(w, 0, 4, 2, ' ', 0)
	fmt.Fprintf(t, "\nNODE\tSITE\tDATA\n")
	for _, n := range r.Nodes {
		state := n.State
		switch {
		case n.Dropped != nil:
			state = "removed " + n.Dropped.Local().Format("2006-01-02 15:04:05 MST")
		case n.State == "waiting":
			state = "still on disk, waiting for garbage collection"
		case n.State == "unreachable":
			state = "still on disk, waiting for the node to reconnect"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\n", n.Name, n.Site, state)
	}
	if err := t.Flush(); err != nil {
		return err
	}

	for _, b := range r.Backups {
		if b.Changes {
			fmt.Fprintf(w, "Backup:  changes since %s by %s, folder %s: may contain the file; kept until the next backup prunes them\n",
				b.At.Local().Format("2006-01-02 15:04:05 MST"), b.Node, b.Backup)
			continue
		}
		until := "indefinitely"
		if b.Until != nil {
			until = "until " + b.Until.Local().Format("2006-01-02")
		} else if b.PruneAt != nil {
			until = "until it is pruned, due about " + b.PruneAt.Local().Format("2006-01-02")
		}
		fmt.Fprintf(w, "Backup:  made %s by %s, folder %s, backup %d: may contain the file; kept %s\n",
			b.At.Local().Format("2006-01-02 15:04:05 MST"), b.Node, b.Backup, b.State, until)
	}
	for _, p := range r.Elsewhere {
		fmt.Fprintf(w, placeFormats[p.Kind], p.Name)
	}
	_, err := fmt.Fprintln(w, "\nThis receipt does not cover decrypted copies, such as downloads and exports.")
	return err
}
