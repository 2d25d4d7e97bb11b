// Package export writes accounts and shared folders as plain files that can be read without Valise.
//
// Each drive gets a directory "accounts/ADDRESS ID" or "shared/NAME ID". The ID is part of the name because an address
// can have had several owners, and folders can have the same name. The directory contains:
//
//	files/                  the newest version of each file
//	versions/PATH/NUMBER/   older versions
//	deleted/TIME ID/        one entry of the trash, with its own files/ and versions/
//	messages/               original messages
//	closed/                 whatever a restore has closed, with its own files/, versions/, deleted/ and messages/
//	index.csv               the path of each CID
//	authors.csv             the author and the modification time of each version
//	members.csv             the members of each shared folder and shared file
//	scim.json               the attributes of a user whom a directory provisions
//	attach-for.txt          the user's list of recipients who get ordinary attachments
//	link-notes.json         the notes on the pages of the user's links
//	lost-links.json         the messages whose links a recent restore has lost
//
// A shared folder inside another has no directory of its own. It is at its place in files/. members.csv gives nobody
// anything in closed/.
//
// An export of one account includes the shared folders that inherited its legal hold or received its files in an offboarding.
//
// An export is not a snapshot. It reads the ledger in pages and holds no view while it reads file content, so it can
// miss a file that is moved meanwhile. The node refuses to start one during an offboarding that affects it. An
// unreadable file is reported and skipped; a full disk ends the run.
//
// An export can be resumed. Each file is written under a temporary name, synced and renamed. The microseconds of its
// modification time hold a checksum of its CID (for a message, of its ID), so a later run skips unchanged files without
// reading them. The directories are synced at the end. Files from earlier runs are never deleted. All paths are resolved
// by os.Root, so neither a name nor a symbolic link can lead outside the target directory.
package export

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/transfer"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

const (
	pageSize    = 500 // entries read per ledger view; no view is held while content is read
	maxProblems = 100

	// Small files are written concurrently, so that they share the flushes of the disk.
	smallFileSize   = 256 << 10
	concurrentFiles = 256
)

// An Export holds the configuration and state of one export.
type Export struct {
	Links    *links.Links
	Target   Target
	Progress func(api.BackupProgress)
	// Sample means that the node has all manifests but only some content, because it comes from a trial restore.
	Sample bool
	// AllClosed means that the cluster is waiting for its revocation journal.
	AllClosed bool

	smallWrites chan func() error
	authorNames map[authz.AccountID]string // a cache
	orphans     []drivetree.Entry

	mu     sync.Mutex // guards result and Progress
	result api.Exported

	// The tables of the current directory. Their errors are checked when they are closed.
	index, authors, members *table
}

// A driveDir is a drive and the directory that it is exported to.
type driveDir struct {
	drive authz.AccountID
	path  string

	// trashDir is the directory, below path, of the entry of the trash that is being exported; "" for live files.
	trashDir string
	// isClosed means that a restore has closed the item that is being exported, or a folder around it.
	isClosed bool
	// isHidden means that the item is history which some of those who can open the drive may not see.
	isHidden bool
}

// pathIn returns the path, below d.path, that the current item has in "files", "versions" or "messages".
func (d driveDir) pathIn(part string, elements ...string) string {
	name := path.Join(d.trashDir, part, path.Join(elements...))
	if d.isClosed {
		return path.Join("closed", name)
	}
	if d.isHidden {
		return path.Join("hidden", name)
	}
	return name
}

// isClosed reports whether a restore has closed a file or folder to anyone.
func (e *Export) isClosed(tx authz.Reader, r drivetree.Resource) bool {
	return e.AllClosed || drivetree.IsClosedBelow(tx, r, "")
}

// Run exports one account or shared folder, or all of them if only is empty. Unreadable files are skipped and listed in
// the result.
func (e *Export) Run(ctx context.Context, only authz.AccountID) (api.Exported, error) {
	e.result.Problems = []string{}
	e.authorNames = map[authz.AccountID]string{}
	e.smallWrites = make(chan func() error)
	group, ctx := errgroup.WithContext(transfer.Scan(ctx))
	for range concurrentFiles { // a new goroutine for each file would have to grow its stack
		group.Go(e.runSmallWrites)
	}
	group.Go(func() error {
		defer close(e.smallWrites)
		return e.exportDrives(ctx, only)
	})
	err := group.Wait()
	slices.Sort(e.result.Problems)
	return e.result, err
}

func (e *Export) runSmallWrites() error {
	for write := range e.smallWrites {
		if err := write(); err != nil {
			return err
		}
	}
	return nil
}

func (e *Export) exportDrives(ctx context.Context, only authz.AccountID) error {
	driveDirs, err := e.driveDirs(only)
	if err != nil {
		return err
	}
	if err := e.findOrphans(); err != nil {
		return err
	}
	for _, dir := range driveDirs {
		if err := e.exportDrive(ctx, dir); err != nil {
			return err
		}
		err := e.exportAccountFile(ctx, dir, "scim.json", encodeSCIMUser)
		if err == nil {
			err = e.exportAccountFile(ctx, dir, "attach-for.txt", encodeAttachList)
		}
		if err == nil {
			err = e.exportAccountFile(ctx, dir, "link-notes.json", e.encodeLinkNotes)
		}
		if err == nil {
			err = e.exportAccountFile(ctx, dir, "lost-links.json", encodeLostLinks)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// view runs fn in a read-only transaction of the ledger, the cluster's metadata database.
func (e *Export) view(fn func(*replication.Tx) error) error {
	return e.Links.Cluster.Ledger.View(fn)
}

// driveDirs lists the drives to export. Directory names include the ID, because neither addresses nor folder names are
// unique.
func (e *Export) driveDirs(only authz.AccountID) (dirs []driveDir, err error) {
	var selected []authz.AccountID
	isSelected := func(id authz.AccountID) bool { return only == "" || slices.Contains(selected, id) }
	add := func(tx authz.Reader, kind, name string, id authz.AccountID) {
		if isSelected(id) {
			isClosed := e.isClosed(tx, drivetree.Resource{Drive: id, ID: drivetree.SharedTop(id)})
			dirs = append(dirs, driveDir{drive: id, path: path.Join(kind, driveDirName(name, id)), isClosed: isClosed})
		}
	}

	err = e.view(func(tx *replication.Tx) (err error) {
		if only != "" {
			selected, err = drivesOf(tx, only)
			if err != nil {
				return err
			}
		}
		for account, err := range authz.Accounts(tx) {
			if err != nil {
				return err
			}
			if account.Status != authz.Gone {
				add(tx, "accounts", lastAddress(tx, account), account.ID)
			}
		}

		for s, err := range drivetree.SharedFolders(tx) {
			if err != nil {
				return err
			}
			isInExportedFolder := slices.ContainsFunc(drivetree.Enclosing(tx, s.Drive)[1:], isSelected)
			if !isInExportedFolder {
				add(tx, "shared", s.Name, s.Drive)
			}
		}
		return nil
	})
	return dirs, err
}

// driveDirName returns "NAME ID", with the name made safe for use as one path element.
func driveDirName(name string, id authz.AccountID) string {
	const maxNameLen = 200
	name = strings.ReplaceAll(name, "/", "_")
	name = strings.ToValidUTF8(name[:min(len(name), maxNameLen)], "")
	return strings.TrimSpace(name + " " + string(id))
}

// lastAddress returns an account's email address or, if it has none now, the last one that it had.
func lastAddress(tx *replication.Tx, account authz.Account) string {
	address := auditlog.AddressOf(tx, string(account.ID))
	if address == "" && len(account.Former) > 0 {
		return string(account.Former[len(account.Former)-1])
	}
	return address
}

// drivesOf returns a drive, and the shared folders that inherited its legal hold or received its files when its user
// was offboarded.
func drivesOf(tx authz.Reader, id authz.AccountID) ([]authz.AccountID, error) {
	holds, err := filerecords.InheritedHolds(tx, id)
	if err != nil {
		return nil, err
	}
	offboardings, err := drivetree.Offboardings(tx, id)
	if err != nil {
		return nil, err
	}

	drives := []authz.AccountID{id}
	for _, h := range holds {
		drives = append(drives, h.Drive)
	}
	for _, o := range offboardings {
		drives = append(drives, o.Folder)
	}
	return drives, nil
}

// exportDrive exports one drive and writes its tables, even after a failure.
func (e *Export) exportDrive(ctx context.Context, dir driveDir) error {
	e.index = e.createTable(dir, "index.csv", "cid", "path")
	e.authors = e.createTable(dir, "authors.csv", "path", "author", "modified")
	e.members = e.createTable(dir, "members.csv", "path", "restricted", "member", "right", "users in the group", "outside links")
	err := cmp.Or(e.index.err, e.authors.err, e.members.err)
	if err == nil {
		err = e.exportContents(ctx, dir)
	}
	return cmp.Or(err, e.index.close(), e.authors.close(), e.members.close())
}

// exportContents exports a drive's files, attachments, trash and messages.
func (e *Export) exportContents(ctx context.Context, dir driveDir) error {
	top := drivetree.Top
	if strings.HasPrefix(dir.path, "shared/") {
		top = drivetree.SharedTop(dir.drive)
		if err := e.listFolderMembers(dir, ""); err != nil {
			return err
		}
	}
	if err := e.exportFolder(ctx, dir, top, ""); err != nil {
		return err
	}
	if top == drivetree.Top { // only accounts have attachments
		if err := e.exportFolder(ctx, dir, drivetree.Attachments, drivetree.AttachmentsName); err != nil {
			return err
		}
	}
	if err := e.exportTrash(ctx, dir, ""); err != nil {
		return err
	}
	if err := e.exportOrphans(ctx, dir); err != nil {
		return err
	}
	return e.exportMessages(ctx, dir)
}

// exportTrash exports the deleted files of a drive. Each entry of the trash gets its own directory, because
// several may have had the same path. topPath is the path of a nested folder.
func (e *Export) exportTrash(ctx context.Context, dir driveDir, topPath string) error {
	return e.eachEntry(dir, drivetree.Trash, func(dir driveDir, entry drivetree.Entry) error {
		dir.trashDir = path.Join("deleted", entry.Deleted.Format("2006-01-02 150405 ")+string(entry.ID))
		var originalPath string
		err := e.view(func(tx *replication.Tx) (err error) {
			teams, err := drivetree.DeletedFor(tx, entry.ID)
			if err != nil {
				return err
			}
			isSeenByAll, err := teams.Cover(tx, entry.Drive, entry.Deleted)
			if err != nil {
				return err
			}
			dir.isHidden = dir.isHidden || !isSeenByAll
			originalPath, err = drivetree.Path(tx, entry)
			return err
		})
		if err != nil {
			return e.recordFailure(ctx, path.Join(dir.path, dir.trashDir), err)
		}
		return e.exportEntry(ctx, dir, entry, path.Join(topPath, originalPath))
	})
}

func (e *Export) exportFolder(ctx context.Context, dir driveDir, id authz.FileID, relPath string) error {
	target := path.Join(dir.path, dir.pathIn("files", relPath))
	if err := e.Target.Folder(target); err != nil {
		return e.recordFailure(ctx, target, err)
	}
	return e.eachEntry(dir, id, func(dir driveDir, entry drivetree.Entry) error {
		return e.exportEntry(ctx, dir, entry, path.Join(relPath, entry.Name))
	})
}

func (e *Export) exportEntry(ctx context.Context, dir driveDir, entry drivetree.Entry, relPath string) error {
	switch {
	case entry.Shared != "":
		return e.exportNested(ctx, dir, entry, relPath)
	case entry.Folder:
		return e.exportFolder(ctx, dir, entry.ID, relPath)
	}
	return e.exportFile(ctx, dir, entry, relPath)
}

// exportNested exports a shared folder at its entry in the folder above. It skips a member's own entry.
func (e *Export) exportNested(ctx context.Context, dir driveDir, entry drivetree.Entry, relPath string) error {
	var folder drivetree.SharedFolder
	err := e.view(func(tx *replication.Tx) error {
		folder, _ = drivetree.Nested(tx, entry.Shared)
		return nil
	})
	if err != nil || folder.Entry != entry.ID {
		return err
	}

	dir.drive = folder.Drive
	if err := e.listFolderMembers(dir, relPath); err != nil {
		return err
	}
	if err := e.exportFolder(ctx, dir, drivetree.SharedTop(dir.drive), relPath); err != nil {
		return err
	}
	return e.exportTrash(ctx, dir, relPath)
}

// eachEntry calls fn for every entry of a folder, outside any view of the ledger. fn also gets the entry's driveDir.
func (e *Export) eachEntry(dir driveDir, folder authz.FileID, fn func(driveDir, drivetree.Entry) error) error {
	after := ""
	for {
		var page []drivetree.Entry
		closed := map[authz.FileID]bool{}
		err := e.view(func(tx *replication.Tx) error {
			for entry, err := range drivetree.List(tx, dir.drive, folder, after) {
				page = append(page, entry)
				if err != nil {
					return err
				}
				closed[entry.ID] = e.isClosed(tx, entry.Resource())
				if len(page) == pageSize {
					break
				}
			}
			return nil
		})
		if err != nil {
			return err
		}

		for _, entry := range page {
			entryDir := dir
			entryDir.isClosed = dir.isClosed || closed[entry.ID]
			if err := fn(entryDir, entry); err != nil {
				return err
			}
		}
		if len(page) < pageSize {
			return nil
		}
		after = page[pageSize-1].Cursor()
	}
}

// exportFile exports every version of a file: the newest under files/, the others under versions/.
func (e *Export) exportFile(ctx context.Context, dir driveDir, entry drivetree.Entry, relPath string) error {
	var versions []filerecords.Version
	var authors []string
	isHidden := map[uint32]bool{}
	err := e.view(func(tx *replication.Tx) (err error) {
		versions, err = versionsOf(tx, entry)
		if err != nil || len(versions) == 0 { // it has just been deleted
			return err
		}
		file := filerecords.File{Account: entry.Drive, Newest: versions[len(versions)-1].Number}
		for _, v := range versions {
			if v.Number < file.Newest {
				isSeenByAll, err := filerecords.TeamsOf(tx, file, v).Cover(tx, entry.Drive, v.Created)
				if err != nil {
					return err
				}
				isHidden[v.Number] = !isSeenByAll
			}
			author := cmp.Or(v.By, dir.drive)
			if e.authorNames[author] == "" {
				e.authorNames[author] = driveview.DisplayName(tx, author)
			}
			authors = append(authors, e.authorNames[author])
		}
		if dir.isClosed {
			return nil
		}
		grantees, err := drivetree.FileGrantees(tx, entry.ID)
		if err != nil {
			return err
		}
		return e.listGrantees(tx, dir.pathIn("files", relPath), false, "", grantees)
	})
	if err != nil {
		return e.recordFailure(ctx, path.Join(dir.path, dir.pathIn("files", relPath)), err)
	}

	for i, v := range versions {
		name := dir.pathIn("files", relPath)
		count := &e.result.Files
		if dir.trashDir != "" {
			count = &e.result.Deleted
		}
		// Versions are listed oldest first, so all but the last are older versions.
		if i < len(versions)-1 {
			versionDir := dir
			versionDir.isHidden = dir.isHidden || isHidden[v.Number]
			name = versionDir.pathIn("versions", relPath, strconv.Itoa(int(v.Number)), entry.Name)
			count = &e.result.Versions
		}
		e.countIfClosed(dir)
		e.index.write(v.Root.String(), name)
		e.authors.writeText(name, authors[i], modifiedAt(v).UTC().Format(time.RFC3339))

		if err := e.exportVersion(ctx, v, path.Join(dir.path, name), count); err != nil {
			return err
		}
	}
	return nil
}

func (e *Export) countIfClosed(dir driveDir) {
	if dir.isClosed {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.result.Closed++
	}
}

func versionsOf(tx authz.Reader, file drivetree.Entry) (versions []filerecords.Version, _ error) {
	if file.Version == 1 { // a scan costs several times as much as a read
		if v, err := filerecords.VersionByNumber(tx, file.ID, 1); err == nil {
			return []filerecords.Version{v}, nil
		}
	}
	for v, err := range filerecords.Versions(tx, file.ID) {
		if err != nil {
			return nil, err
		}
		versions = append(versions, v)
	}
	return versions, nil
}

func modifiedAt(version filerecords.Version) time.Time {
	if version.Modified != 0 {
		return time.Unix(0, version.Modified)
	}
	return version.Created
}

// exportVersion writes one version of a file to filePath and increments *count.
func (e *Export) exportVersion(ctx context.Context, version filerecords.Version, filePath string, count *int) error {
	file := File{
		Path:       filePath,
		Size:       version.Size,
		Time:       modifiedAt(version),
		ContentID:  version.Root.Bytes(),
		Executable: version.Executable,
	}
	return e.writeIfChanged(ctx, file, count, func() (io.ReadCloser, error) {
		key, err := version.RootKey(e.Links.Cluster.Keys)
		if err != nil {
			return nil, err
		}
		return e.openBlob(ctx, version.Root, key)
	})
}

// exportMessages exports the stored originals of an account's sent messages.
func (e *Export) exportMessages(ctx context.Context, dir driveDir) error {
	prefix := blobs.MessageKey(dir.drive, "")
	var scanErr error
	for key := range e.Links.Cluster.Paged(prefix, nil, &scanErr) {
		messageID := authz.SentMessageID(bytes.TrimPrefix(key, prefix))
		if err := e.exportMessage(ctx, dir, messageID); err != nil {
			return err
		}
	}
	return scanErr
}

// exportMessage exports one message, unless its sender has deleted it or one of its attachments.
func (e *Export) exportMessage(ctx context.Context, dir driveDir, id authz.SentMessageID) error {
	var sentAt time.Time
	var original *links.SentOriginal
	err := e.view(func(tx *replication.Tx) error {
		if stored, err := blobs.HasOriginal(tx, dir.drive, id); err != nil || !stored {
			return err
		}
		message, err := authz.LoadSentMessage(tx, id)
		sentAt = message.Created
		if err != nil {
			return err
		}
		original, err = e.Links.OriginalForSender(tx, dir.drive, id)
		if errors.Is(err, drivetree.ErrWithheld) {
			dir.isClosed = true
			original, err = e.Links.Original(tx, dir.drive, id)
		}
		if err == nil {
			sentAt = cmp.Or(original.Date, sentAt)
		}
		return err
	})
	if errors.Is(err, links.ErrPartGone) {
		return nil
	}

	name := sentAt.UTC().Format("2006-01/2006-01-02 150405 ") + string(id) + ".eml"
	filePath := path.Join(dir.path, dir.pathIn("messages", name))
	if err != nil {
		return e.recordFailure(ctx, filePath, err)
	}
	if original == nil {
		return nil
	}

	e.countIfClosed(dir)
	file := File{Path: filePath, Size: original.Size(), Time: sentAt, ContentID: []byte(id)}
	return e.writeIfChanged(ctx, file, &e.result.Messages, func() (io.ReadCloser, error) {
		return original.Open(ctx, e.openBlob)
	})
}

// writeIfChanged writes a file unless the target already has it, and increments *count in either case. For a small
// file, that happens in the background.
func (e *Export) writeIfChanged(ctx context.Context, f File, count *int, open func() (io.ReadCloser, error)) error {
	if f.Size > smallFileSize {
		return e.writeAndCount(ctx, f, count, open)
	}
	select {
	case e.smallWrites <- func() error { return e.writeAndCount(ctx, f, count, open) }:
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (e *Export) writeAndCount(ctx context.Context, f File, count *int, open func() (io.ReadCloser, error)) error {
	isNew := !e.Target.Has(f)
	if isNew {
		if err := e.write(f, open); err != nil && !errors.Is(err, errNotSampled) {
			return e.recordFailure(ctx, f.Path, err)
		}
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	if isNew {
		e.result.Written++
		e.result.Bytes += f.Size
	}
	*count++
	e.Progress(api.BackupProgress{
		Contents: e.result.Files + e.result.Deleted + e.result.Versions + e.result.Messages,
		Bytes:    e.result.Bytes,
	})
	return ctx.Err()
}

func (e *Export) write(f File, open func() (io.ReadCloser, error)) error {
	content, err := open()
	if err != nil {
		return err
	}
	writeErr := e.Target.Write(f, content)
	return cmp.Or(writeErr, content.Close())
}

// recordFailure records a skipped file. It returns err only if continuing is pointless: the disk is full or ctx is done.
func (e *Export) recordFailure(ctx context.Context, name string, err error) error {
	if ctx.Err() != nil || isFull(err) {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.result.Failed++
	if e.result.Failed <= maxProblems {
		e.result.Problems = append(e.result.Problems, fmt.Sprintf("%s: %v", name, err))
	}
	return nil
}
