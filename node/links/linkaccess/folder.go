package linkaccess

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/zipstream"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/dlp"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// A link to a folder serves the folder's current contents under their current names. It excludes the shared folders
// inside it that have only their own members. A grant is the record behind a link, and an authz.Decision is an authorised request: its File is the
// linked folder, and Inside is the requested path within it.

// A linkedEntry is a linked folder, or an entry inside it.
type linkedEntry struct {
	drivetree.Entry
	access linkstate.Access
	path   []drivetree.Step // from the linked folder
}

// resolveInFolder returns the entry that a request's path selects within a linked folder.
func resolveInFolder(tx authz.Reader, d *authz.Decision) (linkedEntry, error) {
	state, err := linkstate.Served(tx, &d.Grant, d.File)
	e := linkedEntry{Entry: state.Folder, access: state.Access}
	if err != nil {
		return e, err
	}
	if err := checkComplete(tx, e.Entry); err != nil {
		return e, err
	}

	e.Name = d.File.Name
	for name := range strings.SplitSeq(d.Inside, "/") {
		if name == "" {
			continue
		}
		parent := e.Entry
		e.Entry, err = visibleChild(tx, e.access, parent, name)
		if errors.Is(err, drivetree.ErrNotFound) {
			return e, fmt.Errorf("%w: the folder has no such entry", authz.ErrInvalidAccess)
		}
		if err != nil {
			return e, err
		}
		e.path = append(e.path, drivetree.Step{In: parent.Resource(), Name: name, ID: e.ID})
	}
	return e, nil
}

// visibleChild returns a child of parent as a link shows it, or drivetree.ErrNotFound.
func visibleChild(tx authz.Reader, allowed linkstate.Access, parent drivetree.Entry, name string) (drivetree.Entry, error) {
	if !parent.Folder {
		return parent, drivetree.ErrNotFound
	}
	child, err := drivetree.Child(tx, parent.Drive, parent.ID, name)
	if err != nil {
		return child, err
	}
	child, err = allowed.VisibleEntry(tx, child)
	if err == nil && child.Folder {
		err = checkComplete(tx, child)
	}
	return child, err
}

// checkComplete fails while files are being moved into the drive of e, because a listing would silently lack some.
func checkComplete(tx authz.Reader, e drivetree.Entry) error {
	if drivetree.IsReceivingEntries(tx, e.Drive) || drivetree.CheckNotInTransfer(tx, e.ID) != nil {
		return fmt.Errorf("%w: %w", errkind.ErrUnavailable, drivetree.ErrMoving)
	}
	return nil
}

const folderPageSize = 1000

// resolveFolder opens a linked folder, or an entry inside it.
func (l *Library) resolveFolder(tx *replication.Tx, r linktypes.Request, d *authz.Decision) (*linktypes.Opened, error) {
	e, err := resolveInFolder(tx, d)
	if err != nil {
		return nil, err
	}

	opened := &linktypes.Opened{
		Name:         e.Name,
		Size:         e.Size,
		Newest:       true,
		Inside:       d.Inside != "",
		Reshare:      d.Claims.Reshare, // the link may be reshared
		Sender:       string(d.Sender),
		SenderName:   senderName(tx, &d.Grant),
		PageNote:     l.pageNoteFor(tx, r, &d.Grant),
		AllowsReply:  linkstate.UploadsOf(tx, &d.Grant).Allowed,
		AddsFiles:    d.Grant.UploadsToFolder,
		Sent:         d.Sent,
		LinkSettings: servedSettings(d.Claims, d.Grant),
		Modified:     e.Changed,
	}
	if claim, _, ok := l.readClaim(r); ok {
		opened.Claimed = claim.covers(d) // the recipient has pressed the download button
	}
	if r.Resumes && (e.Folder || !l.claimNames(r, d.Inside, e.Root)) {
		opened.Changed, err = linkstate.HasChangedInside(tx, &d.Grant, d.File, e.path, e.Entry)
		if err != nil {
			return nil, err
		}
	}

	if !e.Folder {
		v, err := filerecords.VersionByNumber(tx, e.ID, e.Version)
		if err != nil {
			return nil, err
		}
		if err := l.requirePassed(tx, r, &d.Grant, l.toCheck(&d.Grant, e.ID, e.Name, v)); err != nil {
			return nil, err
		}
		opened.File, opened.Version = e.ID, v.Number
		opened.MediaType = v.MediaType
		opened.Root = v.Root.String()
		opened.Content = l.contentOf(v)
		opened.RootKey = l.keyOf(v)
		return opened, nil
	}

	opened.Root = links.FolderRoot(d.File.File).String()
	opened.Folder = &linktypes.Folder{} // Open sets All
	for child, err := range children(tx, e.Entry, r) {
		if err == nil {
			child, err = e.access.VisibleEntry(tx, child)
		}
		if errors.Is(err, drivetree.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}

		if n := len(opened.Folder.Entries); n == folderPageSize {
			last := opened.Folder.Entries[n-1]
			opened.Folder.Next = last.Name
			if r.ForPage && last.Folder {
				opened.Folder.Next += "/"
			}
			break
		}
		opened.Folder.Entries = append(opened.Folder.Entries, linktypes.FolderEntry{
			Name:    child.Name,
			Folder:  child.Folder,
			Size:    child.Size,
			Changed: child.Changed,
		})
	}
	return opened, nil
}

// children yields the entries of a folder after r.After, sorted by name. For a page, all subfolders come first, and a
// cursor that ends in a slash is among those.
func children(tx authz.Reader, folder drivetree.Entry, r linktypes.Request) iter.Seq2[drivetree.Entry, error] {
	if !r.ForPage {
		return drivetree.List(tx, folder.Drive, folder.ID, r.After)
	}
	return func(yield func(drivetree.Entry, error) bool) {
		after, amongFolders := strings.CutSuffix(r.After, "/")
		if amongFolders || after == "" {
			for e, err := range drivetree.List(tx, folder.Drive, folder.ID, after) {
				if (e.Folder || err != nil) && !yield(e, err) {
					return
				}
			}
			after = ""
		}
		for e, err := range drivetree.List(tx, folder.Drive, folder.ID, after) {
			if (!e.Folder || err != nil) && !yield(e, err) {
				return
			}
		}
	}
}

// keyOf returns a function that decrypts a version's root key on demand.
func (l *Library) keyOf(v filerecords.Version) func() ([32]byte, error) {
	return func() ([32]byte, error) {
		key, err := v.RootKey(l.Core.Cluster.Keys)
		if err != nil {
			return key, fmt.Errorf("%w: %w", errkind.ErrUnavailable, err) // nodes that hold the key can serve it
		}
		return key, nil
	}
}

// contentOf returns a function that opens a version's content on demand.
func (l *Library) contentOf(v filerecords.Version) func(context.Context) (io.ReadSeekCloser, error) {
	return func(ctx context.Context) (io.ReadSeekCloser, error) {
		key, err := l.keyOf(v)()
		if err != nil {
			return nil, err
		}
		return l.Core.Blobs.Open(ctx, v.Root, key)
	}
}

// archive lists a linked folder recursively. Each file is audited when its content or its key is requested.
func (l *Library) archive(ctx context.Context, r linktypes.Request) (files []linktypes.ArchiveFile, err error) {
	event := auditchain.Event{Via: string(authtypes.ViaLink)}
	l.describeLink(&event, r)
	record := func(action string, read auditlog.Read) {
		e := event
		e.Action = action
		l.Core.AuditLog.RecordRead(e, read)
	}
	err = l.viewChecked(ctx, r, func(tx *replication.Tx) error {
		files = nil
		var versions []dlp.Version
		d, err := l.decide(tx, r)
		if err != nil {
			return err
		}
		top, err := resolveInFolder(tx, &d)
		if err != nil {
			return err
		}

		for e, err := range top.access.Walk(tx, top.Entry) {
			if err != nil {
				return err
			}
			if len(files) == zipstream.MaxEntries {
				return zipstream.ErrTooManyEntries
			}

			f := linktypes.ArchiveFile{Path: e.Path, Size: e.Size, Changed: e.Changed}
			if e.Folder {
				f.Path += "/"
			} else {
				v, err := filerecords.VersionByNumber(tx, e.ID, e.Version)
				if err != nil {
					return err
				}
				versions = append(versions, l.toCheck(&d.Grant, e.ID, e.Name, v))
				read := auditlog.Read{File: e.ID, Version: v.Number}
				f.Root = v.Root.String()
				f.Content = func(ctx context.Context) (io.ReadSeekCloser, error) {
					record(adminlog.FileDownloaded, read)
					return l.contentOf(v)(ctx)
				}
				f.RootKey = func() ([32]byte, error) {
					record(adminlog.PartnerApproved, read)
					return l.keyOf(v)()
				}
			}
			files = append(files, f)
		}
		return l.requirePassed(tx, r, &d.Grant, versions...)
	})
	if err != nil {
		return nil, err
	}
	return files, nil
}

// recheckFolder checks during a download that the entry is still in the linked folder.
func recheckFolder(tx authz.Reader, d *authz.Decision) error {
	_, err := resolveInFolder(tx, d)
	return err
}
