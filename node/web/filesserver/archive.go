package filesserver

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/format/zipstream"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/web"
)

// A transferPart is the portion of a download that one Request authorises: a file, or a folder tree. An archive of a
// message's attachments has one part for each attachment.
type transferPart struct {
	req       linktypes.Request
	file      *linktypes.Opened
	bytesSent int64
}

// serveArchive serves a folder as a ZIP archive.
func (g *Gateway) serveArchive(w http.ResponseWriter, r *http.Request, req linktypes.Request, opened *linktypes.Opened) {
	if opened.Changed {
		g.reject(w, r, cannotResume)
		return
	}
	files, err := opened.Folder.All()
	if err != nil {
		g.fail(w, r, err)
		return
	}

	if !g.awaitScans(w, r, files...) {
		return
	}
	archive := *opened
	archive.Name += ".zip"
	g.newTransfer(w, r, req, &archive).sendArchive(files, nil)
}

// serveMessageArchive serves all files of a message as a ZIP archive. recordDownloads is set if a person pressed the
// button; each file is then recorded as downloaded.
func (g *Gateway) serveMessageArchive(w http.ResponseWriter, r *http.Request, req linktypes.Request, recordDownloads bool) {
	// The landing lists the message's files. It is Limited if the number of downloads is limited.
	landing, err := g.config.Library.Landing(r.Context(), req)
	if err != nil {
		g.fail(w, r, err)
		return
	}
	if landing.Limited || len(landing.Files) == 0 {
		g.reject(w, r, archiveUnavailable)
		return
	}

	resumes := web.ResumesBlindly(r)
	var files []linktypes.ArchiveFile
	var parts []*transferPart
	usedNames := map[string]bool{}
	for _, f := range sortedByName(landing.Files) {
		p := &transferPart{req: linktypes.Request{Token: req.Token, CID: f.CID, Name: f.Name, Verification: req.Verification, Unlock: req.Unlock}}
		p.req.ForDownload = g.config.Partner != nil && r.Method != http.MethodHead
		p.req.Resumes = resumes
		p.req.CanWait = req.CanWait
		entries, err := g.openPart(r.Context(), p)
		if err != nil {
			g.fail(w, r, err)
			return
		}
		if resumes && (landing.Withdrawn || p.file.Withdrawn || p.file.Changed) {
			g.reject(w, r, cannotResume)
			return
		}

		name := reserveUniqueName(usedNames, f.Name)
		for _, entry := range entries {
			entry.Path = name + entry.Path
			files = append(files, entry)
			parts = append(parts, p)
		}
		if len(files) > zipstream.MaxEntries {
			g.reject(w, r, archiveTooLarge)
			return
		}
	}

	if !g.awaitScans(w, r, files...) {
		return
	}
	if recordDownloads {
		if err := g.claimParts(r.Context(), parts); err != nil {
			g.fail(w, r, err)
			return
		}
	}
	archive := &linktypes.Opened{Name: "attachments-" + landing.Sent.UTC().Format(time.DateOnly) + ".zip"}
	g.newTransfer(w, r, parts[0].req, archive).sendArchive(files, parts)
}

// claimParts records that a person has requested each part.
func (g *Gateway) claimParts(ctx context.Context, parts []*transferPart) (err error) {
	for _, p := range slices.Compact(slices.Clone(parts)) {
		p.req.Claim, err = g.config.Library.Take(ctx, p.req)
		if err != nil {
			return err
		}
		p.file.Claimed = true
	}
	return nil
}

// reserveUniqueName adds a name to used and returns it. It first numbers the name if it would collide with another
// on a case-insensitive file system.
func reserveUniqueName(used map[string]bool, original string) string {
	name := original
	for n := 2; used[filename.Fold(name)]; n++ {
		name = filename.Numbered(original, n)
	}
	used[filename.Fold(name)] = true
	return name
}

// openPart authorises a part and returns its archive entries. The caller must prepend the part's name to their paths.
func (g *Gateway) openPart(ctx context.Context, p *transferPart) (files []linktypes.ArchiveFile, err error) {

	p.file, err = g.open(ctx, p.req)
	if err != nil {
		return nil, err
	}
	if p.file.Folder == nil {
		return []linktypes.ArchiveFile{{Size: p.file.Size, Changed: p.file.Modified, Content: p.file.Content, Scan: p.file.Scan}}, nil
	}

	files, err = p.file.Folder.All()
	for i := range files {
		files[i].Path = "/" + files[i].Path
	}
	return append([]linktypes.ArchiveFile{{Path: "/"}}, files...), err
}

// sendArchive streams files as a ZIP archive. The archive is generated on the fly, so a range gets all of it. If the
// files belong to several requests, parts[i] is the part of files[i]; otherwise parts is nil.
func (t *transfer) sendArchive(files []linktypes.ArchiveFile, parts []*transferPart) {
	defer t.close()

	entries := make([]zipstream.Entry, len(files))
	for i, f := range files {
		entries[i] = zipstream.Entry{Path: f.Path, Size: f.Size, Changed: f.Changed}
		if f.Content == nil { // a directory
			continue
		}
		entries[i].Open = func(ctx context.Context) (io.ReadCloser, error) {
			if parts != nil {
				if err := t.beginPart(parts[i]); err != nil {
					return nil, err
				}
			}
			t.body = t.g.files.File(ctx, f.Size, f.Content)
			current := t.parts[len(t.parts)-1]
			return countingFile{t.body, &current.bytesSent}, nil
		}
	}
	if parts != nil {
		// beginPart adds the parts as their files are opened.
		t.parts = nil
	}
	t.file.Size = zipstream.Length(entries)

	h := t.Header()
	h.Set("Cache-Control", "private, no-store")
	h.Set("Content-Disposition", dispositionFor(t.r, t.file.Name))
	h.Set("Content-Length", strconv.FormatInt(t.file.Size, 10))
	h.Set("Content-Security-Policy", "sandbox; default-src 'none'")
	h.Set("Content-Type", "application/zip")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Vary", web.Vary)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Robots-Tag", "noindex, nofollow")
	t.status = http.StatusOK
	t.ResponseWriter.WriteHeader(t.status)
	if t.r.Method == http.MethodHead {
		return
	}

	t.watcher.Go(t.watchAccess)
	if err := zipstream.Write(t.ctx, t, entries); err != nil && t.err == nil {
		t.err = err
	}
	t.finish()
}

// beginPart checks that access to p is still allowed, and makes it the current part.
func (t *transfer) beginPart(p *transferPart) error {
	if n := len(t.parts); n > 0 && t.parts[n-1] == p {
		return nil
	}
	// Still fails if the link is no longer valid.
	req := linktypes.Running(p.req, p.file.AsSent)
	if err := t.g.config.Library.Still(t.ctx, req); err != nil {
		return err
	}
	t.parts = append(t.parts, p)
	t.currentRequest.Store(&req)
	return nil
}

// A countingFile counts the bytes that are read from an archive entry.
type countingFile struct {
	io.ReadCloser
	sent *int64
}

// Read reads from the entry and adds to the byte count.
func (f countingFile) Read(b []byte) (int, error) {
	n, err := f.ReadCloser.Read(b)
	*f.sent += int64(n)
	return n, err
}
