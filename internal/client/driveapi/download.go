package driveapi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/netio/httpcompress"
	"github.com/valise-mail/valise/node/api"
)

// Download copies files and folders from the drive to a local path, or to c.Out if that path is "-".
func (c *Copier) Download(ctx context.Context, from []string, to string) error {
	sources, err := c.Match(ctx, from...)
	if err != nil {
		return err
	}
	isSingleFile := len(sources) == 1 && !sources[0].Folder
	if (to == "-" || c.Version > 0) && !isSingleFile {
		return errors.New("standard output and --version require a single file")
	}
	if c.Version > 0 {
		sources[0], err = c.selectVersion(ctx, sources[0])
		if err != nil {
			return err
		}
	}

	if to == "-" {
		c.start(sources[0].Name, func() (api.DriveEntry, error) {
			return sources[0], c.fetch(ctx, sources[0], 0, c.Out, io.Discard)
		})
		return nil
	}
	return c.downloadAll(ctx, sources, to)
}

// downloadAll downloads the sources into the local folder to. If there is no such folder, to is the new name of
// the only source.
func (c *Copier) downloadAll(ctx context.Context, sources []api.DriveEntry, to string) error {
	info, err := os.Stat(to)
	intoFolder := err == nil && info.IsDir()
	endsInSlash := strings.HasSuffix(to, string(filepath.Separator))
	needsFolder := len(sources) > 1 || (endsInSlash && !sources[0].Folder)
	if needsFolder && !intoFolder {
		return fmt.Errorf("%s is not a folder", to)
	}

	// If an interrupted run has created the destination folder, continue that copy instead of nesting a new one in it.
	// Such a run leaves a marker file behind, and claimTarget then reports that the folder is the copy itself.
	marker := c.markerPath(to, "down", sources[0].ID)
	if len(sources) == 1 && c.Recursive && sources[0].Folder && c.claimTarget(marker, intoFolder) {
		intoFolder = false
	}

	taken := map[string]bool{}
	pending := folderCopies{}
	for _, e := range sources {
		target := to
		if intoFolder {
			target = filepath.Join(to, localName(e.Name))
		}
		if taken[target] {
			c.fail(e.Path, errDuplicateName(e.Name))
			continue
		}
		if err := c.download(ctx, e, target, pending); err != nil {
			return err
		}
		taken[target] = true
	}
	if err := c.downloadFolders(ctx, pending); err != nil {
		return err
	}

	c.removeMarkerIfDone(marker)
	return c.abortError(ctx)
}

// selectVersion returns e with the details of version c.Version.
func (c *Copier) selectVersion(ctx context.Context, e api.DriveEntry) (api.DriveEntry, error) {
	history, err := c.Versions(ctx, e.ID)
	for _, v := range history.Versions {
		if v.Version == c.Version {
			e.Version = v.Version
			e.CID = v.CID
			e.Size = v.Size
			e.Changed = v.Created
			return e, nil
		}
	}
	if err != nil {
		return e, err
	}
	return e, errhint.Add(fmt.Errorf("%q has no version %d", e.Path, c.Version), `run "valise versions" to list them`)
}

// localName sanitises a name from the server, so that it cannot escape the target directory.
func localName(name string) string {
	if name == ".." {
		return "__"
	}
	return strings.ReplaceAll(localfs.SystemNameRules().Substitute(name), "/", "_")
}

// folderCopies holds the local folders that wait for the listing of a folder in the drive, by the ID of that one. A
// folder has several if it is both a source and inside another.
type folderCopies map[string][]folderCopy

type folderCopy struct{ from, to string } // paths

// download starts downloading a file, or creates a folder and adds it to pending. It returns only errors that abort the
// whole copy.
func (c *Copier) download(ctx context.Context, e api.DriveEntry, to string, pending folderCopies) error {
	if !e.Folder {
		c.adjustTotal(e.Size)
		c.startFile(e.Path, e.Size, func() (api.DriveEntry, error) { return e, c.downloadFile(ctx, e, to) })
	} else if !c.Recursive {
		c.fail(e.Path, errNotRecursive(e.Path))
	} else if err := c.createLocalFolder(to); err != nil && !errors.Is(err, fs.ErrExist) {
		c.fail(e.Path, err)
	} else {
		pending[e.ID] = append(pending[e.ID], folderCopy{e.Path, to})
	}
	return c.abortError(ctx)
}

// downloadFolders starts downloading all that is inside the pending folders.
func (c *Copier) downloadFolders(ctx context.Context, pending folderCopies) error {
	var lookups []api.Lookup
	for _, id := range slices.Sorted(maps.Keys(pending)) {
		lookups = append(lookups, api.Lookup{In: id, Recursive: true})
	}
	for folder, err := range c.ListAll(ctx, lookups...) {
		if err != nil {
			return err
		}
		copies := pending[folder.Entry.ID]
		delete(pending, folder.Entry.ID)
		for _, local := range copies {
			if err := c.downloadChildren(ctx, folder.Entries, local, pending); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Copier) downloadChildren(ctx context.Context, children []api.DriveEntry, folder folderCopy, pending folderCopies) error {
	slices.SortFunc(children, func(a, b api.DriveEntry) int { return strings.Compare(a.Name, b.Name) })
	taken := map[string]bool{}
	for _, child := range children {
		child.Path = path.Join(folder.from, child.Name)
		name := localName(child.Name)
		if taken[foldName(name)] { // by a substitute
			c.fail(child.Path, errDuplicateName(name))
			continue
		}
		taken[foldName(name)] = true
		if err := c.download(ctx, child, filepath.Join(folder.to, name), pending); err != nil {
			return err
		}
	}
	return nil
}

// createLocalFolder creates a directory whose mode depends on c.Umask rather than on the process's umask.
func (c *Copier) createLocalFolder(name string) error {
	if err := os.Mkdir(name, 0o700); err != nil {
		return err
	}
	return os.Chmod(name, 0o777&^c.Umask)
}

// downloadModTime returns the modification time for a downloaded file. It keeps the whole seconds, and the fraction
// is derived from the content hash (CID). A local file with exactly this time and size is therefore an unmodified copy
// of the version, and is not downloaded again.
func downloadModTime(e api.DriveEntry) time.Time {
	const tick = 100 * time.Nanosecond
	const maxTicks = uint32(time.Second/tick) - 1
	ticks := 1 + crc32.ChecksumIEEE([]byte(e.CID))%maxTicks // never 0, and less than a second
	return cmp.Or(e.Modified, e.Changed).Truncate(time.Second).Add(time.Duration(ticks) * tick)
}

// downloadFile downloads to a partial file next to the target, and renames it when it is complete.
func (c *Copier) downloadFile(ctx context.Context, e api.DriveEntry, to string) error {
	mode := 0o666 &^ c.Umask
	info, err := os.Stat(to)
	switch {
	case err != nil: // the target is a new file
	case !info.Mode().IsRegular(): // write to a device or pipe instead of replacing it
		f, err := os.OpenFile(to, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		fetchErr := c.fetch(ctx, e, 0, f, c)
		return errors.Join(fetchErr, f.Close())
	case info.Size() == e.Size && info.ModTime().Equal(downloadModTime(e)):
		c.adjustTotal(-e.Size)
		return nil
	default:
		mode = info.Mode().Perm()
	}

	f, offset, err := openPartialFile(to, e)
	if err != nil {
		return err
	}
	defer f.Close()
	c.adjustTotal(-offset)
	err = localfs.CheckSpace(filepath.Dir(to), e.Size-offset)
	isUnused := err != nil && offset == 0
	if err == nil {
		err = c.fetch(ctx, e, offset, f, c)
	}
	if err != nil {
		// Keep the partial file only if a later run can resume it.
		if e.Size < minResumableSize || isClientError(err) || isUnused || errors.Is(err, httpcompress.ErrUndecodable) {
			_ = os.Remove(f.Name())
		}
		return err
	}

	if e.FromOutside {
		localfs.MarkFromInternet(f)
	}
	modTime := downloadModTime(e)
	modeErr := f.Chmod(mode)
	timeErr := os.Chtimes(f.Name(), modTime, modTime)
	syncErr := c.syncs.Sync(f, e.Size)
	closeErr := f.Close()
	if err := errors.Join(modeErr, timeErr, syncErr, closeErr); err != nil {
		return err
	}
	return os.Rename(f.Name(), to)
}

// openPartialFile opens and locks the partial file for a version. It seeks past the bytes that an earlier run wrote,
// and returns that offset.
func openPartialFile(to string, e api.DriveEntry) (f *os.File, offset int64, err error) {
	dir := filepath.Dir(to)
	prefix := fmt.Sprintf(".valise-%.8x-", sha256.Sum256([]byte(filepath.Base(to))))
	name := filepath.Join(dir, fmt.Sprintf("%s%.12x.part", prefix, sha256.Sum256([]byte(e.CID))))
	if e.Version > 1 && e.Size >= minResumableSize { // remove the partial files of other versions
		parts, _ := fs.Glob(os.DirFS(dir), prefix+"*.part")
		for _, part := range parts {
			if part != filepath.Base(name) {
				_ = os.Remove(filepath.Join(dir, part))
			}
		}
	}

	f, err = os.OpenFile(name, os.O_WRONLY|os.O_CREATE|localfs.NoFollow, 0o600)
	if err != nil {
		return nil, 0, &fs.PathError{Op: "write into", Path: dir, Err: errors.Unwrap(err)}
	}
	if !localfs.TryLock(f) {
		return nil, 0, errors.Join(fmt.Errorf("another process is downloading this file to %s", to), f.Close())
	}

	offset, err = f.Seek(0, io.SeekEnd)
	if err == nil && offset > e.Size {
		offset, _ = f.Seek(0, io.SeekStart)
		err = f.Truncate(0)
	}
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, offset, nil
}

// fetch copies a version, starting at offset, to both dst and progress. The Copier itself is a progress writer.
func (c *Copier) fetch(ctx context.Context, e api.DriveEntry, offset int64, dst, progress io.Writer) error {
	dst = io.MultiWriter(dst, progress)
	alone := func() error {
		content, err := c.Open(ctx, e.ID, e.Version, offset, e.CID)
		if err != nil {
			return err
		}
		defer content.Close()
		n, err := io.CopyBuffer(dst, content, make([]byte, min(e.Size, 256<<10)))
		offset += n
		if err == nil && offset != e.Size {
			err = io.ErrUnexpectedEOF
		}
		return err
	}
	return c.retry(ctx, func() (_ int64, err error) {
		switch offset {
		case e.Size:
		case 0:
			err = c.transfer(ctx, &smallTransfer{download: &smallDownload{e, dst}, alone: alone}, e.Size)
		default:
			err = alone()
		}
		return offset, err
	})
}
