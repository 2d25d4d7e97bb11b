package driveapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/valise-mail/valise/node/api"
)

// Upload copies local files and folders to a path in the drive.
func (c *Copier) Upload(ctx context.Context, from []string, to string) error {
	folder, name, err := c.Destination(ctx, to, len(from) > 1)
	if err != nil {
		return err
	}

	// If an interrupted run has created the destination folder, continue that copy instead of nesting a new one in it.
	// Such a run leaves a marker file behind, whose name is a hash of these arguments.
	marker := c.markerPath(from[0], "up", Path(to))
	if len(from) == 1 && c.Recursive && isFolder(from[0]) {
		targetExists := name == ""
		targetIsTheCopy := c.claimTarget(marker, targetExists)
		if targetExists && targetIsTheCopy {
			folder.ID = folder.Parent
			name = folder.Name
		}
	}

	c.announce(api.AccessAction{ID: folder.ID, Upload: true})
	if err := c.uploadAll(ctx, from, folder, name); err != nil {
		return err
	}
	c.removeMarkerIfDone(marker)
	return c.abortError(ctx)
}

// uploadAll starts uploading local paths into folder. If name is "", each keeps its own name. The path "-" is c.In.
func (c *Copier) uploadAll(ctx context.Context, from []string, folder api.DriveEntry, name string) error {
	var lookups []api.Lookup
	for _, source := range from {
		if source == "-" && name == "" {
			return errors.New("standard input needs a destination file name, such as drive:notes.txt")
		}
		full, err := filepath.Abs(source)
		if err != nil {
			return err
		}
		lookups = append(lookups, api.Lookup{In: folder.ID, Path: cmp.Or(name, filepath.Base(full))})
	}
	existing, err := c.StatAll(ctx, lookups)
	if err != nil {
		return err
	}

	taken := map[string]bool{}
	for i, source := range from {
		t := targetIn(folder, lookups[i].Path)
		if taken[t.name] && !c.KeepBoth {
			c.fail(source, errDuplicateName(t.name))
			continue
		}
		taken[t.name] = true
		// A name that differs only in case belongs to another file. Do not replace it; the server will reject the
		// upload.
		if name != "" || existing[i].Name == t.name {
			t.existing = existing[i]
		}

		if source == "-" {
			c.announceOverwrite(t)
			c.start(source, func() (api.DriveEntry, error) {
				const unknownSize = 0
				return c.Store(ctx, t.folder, t.name, c.baseCID(t), io.TeeReader(c.In, c), unknownSize)
			})
		} else if err := c.upload(ctx, source, t); err != nil {
			return err
		}
	}

	// Each round adds the subfolders that it finds.
	for len(c.foldersToUpload) > 0 && err == nil {
		round := c.foldersToUpload[:min(len(c.foldersToUpload), foldersPerRound)]
		c.foldersToUpload = c.foldersToUpload[len(round):]
		err = c.uploadFolders(ctx, round)
	}
	return err
}

// A target is the destination of an upload.
type target struct {
	folder, name string
	existing     api.DriveEntry // the current file at the destination, if any
	attributes   api.Attributes // not sent if zero
	drive        string         // identifies the drive of folder, if that is known
	marker       string         // see File.Marker
}

func targetIn(folder api.DriveEntry, name string) target {
	return target{folder: folder.ID, name: name, drive: cmp.Or(DriveIn(folder), api.DriveTop)}
}

// query adds the target's attributes to q.
func (t target) query(q url.Values) url.Values {
	if !t.attributes.Modified.IsZero() {
		q.Set("modified", t.attributes.Modified.UTC().Format(time.RFC3339Nano))
		q.Set("executable", strconv.FormatBool(t.attributes.Executable))
	}
	if t.attributes.Recreated {
		q.Set("recreated", "true")
	}
	return q
}

// baseCID returns the content hash (CID) of the version that an upload replaces, in the form that Store expects.
func (c *Copier) baseCID(t target) string {
	if c.KeepBoth {
		return KeepBoth
	}
	return t.existing.CID
}

// upload starts uploading a file, or queues a folder. It returns only errors that abort the whole copy.
func (c *Copier) upload(ctx context.Context, source string, t target) error {
	info, err := os.Stat(source)
	switch {
	case err != nil: // reported below
	case info.Mode().IsRegular():
		c.announceOverwrite(t)
		c.adjustTotal(info.Size())
		c.startFile(source, info.Size(), func() (api.DriveEntry, error) {
			stored, err := c.uploadFile(ctx, source, t)
			c.warnIfOmitted(stored)
			return stored, err
		})
	case !info.IsDir():
		err = errors.New("not a regular file")
	case !c.Recursive:
		err = errNotRecursive(source)
	default:
		c.foldersToUpload = append(c.foldersToUpload, folderUpload{source: source, target: t})
	}
	if err != nil {
		c.fail(source, err)
	}
	return c.abortError(ctx)
}

// foldersPerRound is the number of folders that share the requests that create or list them.
const foldersPerRound = 250

// A folderUpload is a local folder with its destination.
type folderUpload struct {
	source string
	target
	children []fs.DirEntry
}

// uploadFolders lists or creates the targets of some folders, and uploads their children. It returns only errors that
// abort the whole copy.
func (c *Copier) uploadFolders(ctx context.Context, folders []folderUpload) error {
	var present, missing []folderUpload
	var previews []api.AccessAction
	var lookups []api.Lookup
	for _, f := range folders {
		var err error
		f.children, err = os.ReadDir(f.source)
		if err == nil && (f.existing.Shared || f.existing.Outsiders.IsLinked()) {
			previews = append(previews, api.AccessAction{ID: f.existing.ID, Upload: true})
		}
		switch {
		case err != nil:
			c.fail(f.source, err)
		case f.existing.Folder && f.existing.Name == f.name:
			present = append(present, f)
			lookups = append(lookups, api.Lookup{In: f.existing.ID})
		case !utf8.ValidString(f.name): // JSON encoding would alter the name
			c.fail(f.source, errors.New("the name is not valid UTF-8"))
		default:
			missing = append(missing, f)
		}
	}

	c.announce(previews...)
	for listing, err := range c.ListAll(ctx, lookups...) {
		if err := c.uploadChildren(ctx, present[0], listing, err); err != nil {
			return err
		}
		present = present[1:]
	}
	return c.uploadNewFolders(ctx, missing)
}

// uploadNewFolders creates the targets of some folders, and uploads their children. If the request fails, it
// tries each half, to find the folder at fault.
func (c *Copier) uploadNewFolders(ctx context.Context, folders []folderUpload) error {
	if len(folders) == 0 {
		return c.abortError(ctx)
	}
	var steps []api.DriveStep
	for _, f := range folders {
		steps = append(steps, api.DriveStep{Make: f.name, In: f.folder})
	}
	var created api.BatchResult
	create := func() (_ int64, err error) {
		created, err = c.BatchUpdate(ctx, steps...)
		return 0, err
	}
	var err error
	if half := len(folders) / 2; half == 0 {
		err = c.retry(ctx, create)
	} else if _, err := create(); err != nil {
		if err := c.uploadNewFolders(ctx, folders[:half]); err != nil {
			return err
		}
		return c.uploadNewFolders(ctx, folders[half:])
	}

	for i, f := range folders {
		var folder api.Listing
		folderErr := err
		if err == nil {
			folder.Entry = created.Entries[i]
		}
		if err == nil && folder.Entry.Name != f.name {
			folderErr = fmt.Errorf("the name conflicts with the existing folder %q", folder.Entry.Name)
		}
		if err := c.uploadChildren(ctx, f, folder, folderErr); err != nil {
			return err
		}
	}
	return nil
}

// uploadChildren uploads the children of f to a folder, or reports folderErr. It returns only errors that abort the
// whole copy.
func (c *Copier) uploadChildren(ctx context.Context, f folderUpload, folder api.Listing, folderErr error) error {
	if folderErr != nil {
		c.fail(f.source, folderErr)
		return c.abortError(ctx)
	}
	existing := map[string]api.DriveEntry{}
	for _, e := range folder.Entries {
		existing[e.Name] = e
	}
	for _, e := range f.children {
		child := filepath.Join(f.source, e.Name())
		t := targetIn(folder.Entry, e.Name())
		t.existing = existing[t.name]
		if e.Type()&fs.ModeSymlink != 0 && isFolder(child) {
			c.fail(child, errors.New("symbolic links to folders are not followed"))
		} else if err := c.upload(ctx, child, t); err != nil {
			return err
		}
	}
	return nil
}

func isFolder(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// uploadFile uploads the chunks of a file that the drive lacks, or nothing if the target is identical.
func (c *Copier) uploadFile(ctx context.Context, source string, t target) (api.DriveEntry, error) {
	f, err := openStable(source)
	if err != nil {
		return api.DriveEntry{}, err
	}
	defer f.Close()

	t.attributes = api.Attributes{Modified: time.Unix(0, f.stamp.Modified), Executable: t.existing.Executable}
	e, err := c.planAndStore(ctx, f, t)
	// An earlier attempt may have succeeded, and its response been lost.
	if Status(err) == http.StatusPreconditionFailed {
		t.existing, _ = c.Stat(ctx, t.folder, t.name)
		if t.existing.Name == t.name && c.compare(ctx, f, t).identical {
			return t.existing, nil
		}
	}
	return e, err
}

// planAndStore plans which parts of a file to upload, and uploads them.
func (c *Copier) planAndStore(ctx context.Context, f *stableFile, t target) (api.DriveEntry, error) {
	size := f.stamp.Size
	uploadPlan := plan{file: f}
	// An empty file is never skipped as identical. It has no chunks, so the comparison could not reveal that the
	// server's copy is damaged and must be uploaded again.
	mayBeIdentical := size > 0 && t.existing.CID != "" && t.existing.Size == size
	if size >= minDeltaSize || mayBeIdentical {
		uploadPlan = c.compare(ctx, f, t)
	}
	if uploadPlan.identical {
		c.adjustTotal(-size)
		return t.existing, nil
	}

	e, err := c.store(ctx, uploadPlan, t)
	if uploadPlan.mayLackSource(err) {
		e, err = c.store(ctx, plan{file: f}, t)
	}
	return e, err
}

func (c *Copier) store(ctx context.Context, uploadPlan plan, t target) (api.DriveEntry, error) {
	if uploadPlan.file.stamp.Size >= minResumableSize {
		return c.storeResumable(ctx, uploadPlan, t)
	}
	return c.storeSmall(ctx, uploadPlan, t)
}

// storeSmall uploads a file in one request, which starts over on each retry.
func (c *Copier) storeSmall(ctx context.Context, uploadPlan plan, t target) (entry api.DriveEntry, err error) {
	c.adjustTotal(uploadPlan.bytesToSend(0) - uploadPlan.file.stamp.Size)
	alone := func() error {
		if err := uploadPlan.prepare(ctx, c.Client, t); err != nil {
			return err
		}
		request := storeRequest(t.folder, t.name, c.baseCID(t))
		request.Query = t.query(request.Query)
		return c.Call(ctx, uploadPlan.setBody(request, 0, c), nil, &entry)
	}
	err = c.retry(ctx, func() (int64, error) {
		// A batch has no deltas, and JSON would alter the name.
		if uploadPlan.parts != nil || !utf8.ValidString(t.name) {
			return 0, alone()
		}
		size := uploadPlan.file.stamp.Size
		upload := &smallUpload{uploadHeader(t, c.baseCID(t), size), uploadPlan.file, c, &entry}
		return 0, c.transfer(ctx, &smallTransfer{upload: upload, alone: alone}, size)
	})
	return entry, err
}
