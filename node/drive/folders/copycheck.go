package folders

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// A destination is a folder that a copy writes into.
type destination struct {
	drive  authz.AccountID
	folder authz.FileID // empty: the copy will create it
	right  drivetree.Right
	depth  int
}

func destinationAt(tx authz.Reader, folder driveview.Entry) (destination, error) {
	d := destination{right: folder.Right}
	d.drive, d.folder = folder.ChildLocation()
	if folder.Shared != "" {
		return d, nil
	}
	depth, err := drivetree.Depth(tx, folder.ID)
	d.depth = depth
	return d, err
}

// A copyCheck finds the reasons to refuse a copy before the first of its transactions changes anything.
type copyCheck struct {
	*copyJob
	view    view
	folders map[authz.FileID]destination          // by the id of the source folder
	added   map[authz.AccountID]map[cid.Cid]int64 // the sizes of the blobs that each drive does not store yet
}

// check returns the error that the copy would meet if nothing else changed meanwhile. If replacing is set,
// it ignores an entry that has the copy's name.
func (c *copyJob) check(tx *replication.Tx, replacing bool) error {
	parent, _, err := findWritable(tx, c.caller, c.In)
	if err != nil {
		return err
	}
	top, err := destinationAt(tx, parent)
	if err != nil {
		return err
	}

	checker := copyCheck{
		copyJob: c,
		view:    viewOf(tx, c.caller),
		folders: map[authz.FileID]destination{},
		added:   map[authz.AccountID]map[cid.Cid]int64{},
	}
	if err := checker.checkEntry(c.sourceEntries[0], top, cmp.Or(c.Name, c.sourceEntries[0].Name), replacing); err != nil {
		return err
	}
	for _, e := range c.sourceEntries[1:] {
		if err := checker.checkEntry(e, checker.folders[e.Parent], e.Name, false /* replacing */); err != nil {
			return err
		}
	}
	return checker.checkQuotas()
}

// checkEntry checks that e can be copied into dest under the given name.
func (c *copyCheck) checkEntry(e drivetree.Entry, dest destination, name string, replacing bool) error {
	parent := driveview.Entry{Right: dest.right}
	if err := parent.Require(drivetree.Write); err != nil {
		return err
	}
	if err := filename.Check(name); err != nil {
		return err
	}

	var existing *drivetree.Entry
	if dest.folder != "" && !replacing {
		child, err := drivetree.Child(c.view.Tx, dest.drive, dest.folder, name)
		if err == nil && !c.view.Sees(child) {
			return fmt.Errorf("%q: %w", name, drivetree.ErrNameTaken)
		} else if err == nil {
			existing = &child
		} else if !errors.Is(err, drivetree.ErrNotFound) {
			return err
		}
	}

	if e.Folder {
		return c.checkFolder(e, dest, existing)
	}
	return c.checkFile(e, dest, existing)
}

// checkFolder checks the copy of a folder, which merges into an existing one, and records the destination of its children.
func (c *copyCheck) checkFolder(e drivetree.Entry, dest destination, existing *drivetree.Entry) error {
	switch {
	case dest.folder == drivetree.Attachments:
		return drivetree.ErrFilesOnly
	case existing == nil && dest.depth >= drivetree.MaxDepth:
		return drivetree.ErrDeep
	case existing == nil:
		c.folders[e.ID] = destination{drive: dest.drive, right: dest.right, depth: dest.depth + 1}
		return nil
	case !existing.Folder:
		return fmt.Errorf("%q: %w", existing.Name, drivetree.ErrNameTaken)
	}

	merged, err := destinationAt(c.view.Tx, c.view.WithRight(*existing))
	c.folders[e.ID] = merged
	return err
}

// checkFile checks the copy of a file, and records the storage that it would add.
func (c *copyCheck) checkFile(e drivetree.Entry, dest destination, existing *drivetree.Entry) error {
	v, err := filerecords.VisibleVersion(c.view.Tx, c.caller.Account, e.ID, e.Version)
	if err != nil {
		return err
	}
	if existing != nil {
		sameContent := bytes.Equal(existing.Root, v.Root.Bytes()) // Root is the hash of the content
		if existing.Folder || (!sameContent && !c.Replace) {
			return fmt.Errorf("%q: %w", existing.Name, drivetree.ErrNameTaken)
		}
	}

	if filerecords.Stores(c.view.Tx, dest.drive, v.Root) {
		return nil
	}
	if c.added[dest.drive] == nil {
		c.added[dest.drive] = map[cid.Cid]int64{}
	}
	c.added[dest.drive][v.Root] = v.Size
	return nil
}

// checkQuotas checks that the added storage fits each drive's quota.
func (c *copyCheck) checkQuotas() error {
	for owner, sizes := range c.added {
		quota, err := blobs.QuotaOf(c.view.Tx, owner)
		if err != nil {
			return err
		}
		total := filerecords.Space(c.view.Tx, owner)
		for _, size := range sizes {
			total += size
		}
		if quota > 0 && total > quota {
			return blobs.QuotaErrorFor(c.view.Tx, owner, replication.ErrBound)
		}
	}
	return nil
}
