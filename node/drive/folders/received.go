package folders

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// This file marks the files that outsiders upload, which folder links omit.

// markNewFile records the folder that received a new file, which is empty unless an outsider uploaded it.
func markNewFile(tx authz.ReadWriter, file, receivedIn authz.FileID, actor drivetree.Actor) error {
	if receivedIn == "" && actor.With != "" { // the device's name shows that a user stored it
		return nil
	}
	return drivetree.SetReceivedIn(tx, file, cmp.Or(receivedIn, drivetree.NotReceived))
}

// markIfDerived marks a user's file that was made from a received one, such as a conflict copy.
func markIfDerived(tx *replication.Tx, e *drivetree.Entry, previousName string) error {
	if e.Folder || isReceived(*e) {
		return nil
	}
	var receiver authz.FileID
	// The original was committed before the user could open it. A later change of its mark calls drivetree.RerunSavesBeside.
	err := tx.WithoutConflictDetection(func() (err error) {
		receiver, err = linkstate.ReceiverOfOriginal(tx, *e, previousName)
		return err
	})
	if err != nil || receiver == "" {
		return err
	}
	e.ReceivedIn = receiver
	return drivetree.SetReceivedIn(tx, e.ID, receiver)
}

func isReceived(e drivetree.Entry) bool {
	return e.ReceivedIn != "" && e.ReceivedIn != drivetree.NotReceived
}

// reportOmission tells a user whether links omit the file that they have stored, which they may have meant to publish.
func (nv *newVersion) reportOmission(tx *replication.Tx, e drivetree.Entry) error {
	if !isReceived(e) || nv.caller.IsOutsider() {
		return nil
	}
	return tx.WithoutConflictDetection(func() (err error) { // nothing that is stored depends on it
		nv.entry.Outsiders, err = nv.folders.newMarker(tx, nv.caller, nv.Now).mark(nv.entry.ID)
		return err
	})
}

// receiverOf returns the folder that received a file, if any. It needs a read-only transaction, because it may scan all
// links to the enclosing folders.
func receiverOf(tx authz.Reader, file authz.FileID) (authz.FileID, error) {
	e, err := drivetree.FindAny(tx, file)
	if errors.Is(err, drivetree.ErrNotFound) { // a new attachment
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return linkstate.ReceivedIn(tx, e)
}

// markCopy gives a new file the mark of its source.
func (tx *Tx) markCopy(source, copied authz.FileID, actor drivetree.Actor) error {
	// The mark is in the source's entry, which the copy has read. Only that of an old upload depends on links, and never changes.
	receiver, err := drivetree.ReadUnchecked(tx, func(tx authz.Reader) (authz.FileID, error) { return receiverOf(tx, source) })
	if err != nil {
		return err
	}
	return markNewFile(tx, copied, receiver, actor)
}

// withReceivers sets the ReceivedIn field of files, which is missing from past states and from old uploads.
func withReceivers(tx authz.Reader, entries []drivetree.Entry) (_ []drivetree.Entry, err error) {
	for i, e := range entries {
		entries[i].ReceivedIn, err = receiverOf(tx, e.ID)
		if err != nil {
			return nil, err
		}
	}
	return entries, nil
}

// markOldUploads marks the old uploads, which have no mark. Until then, they are recognised by their file request,
// whose record is deleted with its owner's account or after a retention period.
func (f *Folders) markOldUploads(ctx context.Context) error {
	uploads, err := records.Read(f.Cluster.Ledger, func(tx *replication.Tx) (map[authz.FileID]authz.FileID, error) {
		return unmarkedUploads(ctx, tx)
	})
	if err != nil {
		return err
	}
	// Derived files come first, because a later run finds them only through an unmarked upload.
	if err := f.markDerived(ctx, uploads); err != nil {
		return err
	}
	if err := f.markReceived(ctx, uploads); err != nil {
		return err
	}
	return f.markDerived(ctx, uploads) // those that were saved meanwhile
}

func (f *Folders) markDerived(ctx context.Context, uploads map[authz.FileID]authz.FileID) error {
	derived := map[authz.FileID]authz.FileID{}
	err := f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		return tx.DryRun(func(marked *replication.Tx) error { return addDerived(ctx, marked, uploads, derived) })
	})
	if err != nil {
		return err
	}
	return f.markReceived(ctx, derived)
}

func (f *Folders) markReceived(ctx context.Context, receivers map[authz.FileID]authz.FileID) error {
	for batch := range slices.Chunk(slices.Collect(maps.Keys(receivers)), batchSize) {
		err := f.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
			for _, file := range batch {
				err := drivetree.SetReceivedIn(tx, file, receivers[file])
				if err == nil {
					err = drivetree.RerunSavesBeside(tx, file)
				}
				if err != nil && !errors.Is(err, drivetree.ErrNotFound) {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// addDerived adds to receivers the files that were made from uploads, in the same folders. It needs a dry run.
func addDerived(ctx context.Context, tx *replication.Tx, uploads, receivers map[authz.FileID]authz.FileID) error {
	firstUpload := map[drivetree.Resource]time.Time{}
	for file, receiver := range uploads {
		e, err := drivetree.FindAny(tx, file)
		if errors.Is(err, drivetree.ErrNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		if err := drivetree.SetReceivedIn(tx, file, receiver); err != nil {
			return err
		}
		folder := drivetree.Resource{Drive: e.Drive, ID: e.OriginalParent()}
		if first, found := firstUpload[folder]; !found || e.Created.Before(first) {
			firstUpload[folder] = e.Created
		}
	}

	for folder, first := range firstUpload {
		for e, err := range drivetree.List(tx, folder.Drive, folder.ID, "") {
			if err := cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			if e.Folder || isReceived(e) || e.Created.Before(first) {
				continue
			}
			receiver, err := linkstate.ReceiverOfOriginal(tx, e, "")
			if err != nil {
				return err
			}
			if receiver != "" {
				receivers[e.ID] = receiver
			}
		}
	}
	return nil
}

// unmarkedUploads maps the received files that have no mark to the folders that received them.
func unmarkedUploads(ctx context.Context, tx authz.Reader) (map[authz.FileID]authz.FileID, error) {
	folders := map[drivetree.Resource]bool{}
	for _, data := range tx.Scan(authz.GrantPrefix(), replication.PrefixEnd(authz.GrantPrefix())) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		g, err := authz.DecodeGrant(data)
		if err != nil { // an unreadable grant must not stop maintenance
			continue
		}
		if !g.UploadOnly {
			if g.MaxUploadBytes > 0 && authz.LoadUploadUsage(tx, g.ID).Finished > 0 { // the replies may have been moved
				folders[drivetree.Resource{Drive: g.Account, ID: drivetree.Top}] = true
			}
			continue
		}
		folder, err := drivetree.FindAny(tx, g.Files[0].File)
		if err != nil {
			folder = driveview.SharedRoot(authz.AccountID(g.Files[0].File))
		}
		folders[folder.Resource()] = true
		folders[drivetree.Resource{Drive: folder.Drive, ID: drivetree.Trash}] = true
	}

	receivers := map[authz.FileID]authz.FileID{}
	for folder := range folders {
		for e, err := range drivetree.Walk(tx, folder.Drive, folder.ID) {
			if err := cmp.Or(err, ctx.Err()); err != nil {
				return nil, err
			}
			receiver, err := linkstate.ReceivedIn(tx, e.Entry)
			if err != nil {
				return nil, err
			}
			if receiver != "" && e.ReceivedIn == "" {
				receivers[e.ID] = receiver
			}
		}
	}
	return receivers, nil
}
