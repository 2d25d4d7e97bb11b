package driveapi

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/format/chunking"
	"github.com/valise-mail/valise/internal/format/delta"
	"github.com/valise-mail/valise/node/api"
)

// This file plans delta uploads. The client splits a file into chunks, asks the server which of them it already has,
// and sends only the others. A chunk's name is a keyed hash of its content.

// minDeltaSize is the file size from which chunks are compared to avoid transferring them.
const minDeltaSize = 256 << 10

// A stableFile is an open file with its stamp (size, times and inode) at the time of opening. If the file is modified,
// its upload is aborted; otherwise the drive would store a mix of old and new content.
type stableFile struct {
	*os.File
	stamp   localfs.Stamp
	content io.ReaderAt
}

func newStableFile(f *os.File, stamp localfs.Stamp) *stableFile {
	return &stableFile{File: f, stamp: stamp, content: localfs.Content(f)}
}

// ReadAt also works for the result of localfs.Yield.
func (f *stableFile) ReadAt(p []byte, offset int64) (int, error) { return f.content.ReadAt(p, offset) }

func openStable(name string) (*stableFile, error) {
	f, err := os.Open(name)
	if err == nil {
		f, err = localfs.Yield(f)
	}
	if err != nil {
		return nil, err
	}
	info, err := localfs.Describe(f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return newStableFile(f, info.Stamp), nil
}

var errModified = errhint.Add(errors.New("the file is being written to"),
	"it was not stored; copy it again when it is complete")

func (f *stableFile) changed() bool { return !localfs.Unchanged(f.File, f.stamp) }

// A stableBody is a request body that fails instead of returning its last bytes if its file has changed.
type stableBody struct {
	r         io.Reader
	file      *stableFile
	remaining int64
}

// Read returns errModified if the file has changed by the time the body ends, whether completely or early.
func (b *stableBody) Read(p []byte) (int, error) {
	n, err := b.r.Read(p)
	b.remaining -= int64(n)
	reachedEnd := b.remaining == 0 && n > 0
	endedEarly := b.remaining > 0 && err != nil
	if (reachedEnd || endedEarly) && b.file.changed() {
		return 0, errModified
	}
	return n, err
}

// A plan divides a file into ranges that are uploaded and ranges that the server copies from existing versions.
type plan struct {
	file *stableFile
	// parts covers the file in order. The server copies a part from the version that its embedded Source names. If
	// part.File is empty, there is no source, and the part is uploaded from its Offset in the local file. If parts is
	// nil, the whole file is uploaded.
	parts []delta.Part

	identical   bool // the file is identical to the target's newest version
	compared    bool // the plan is the result of a successful compare
	interrupted bool // compare failed for a temporary reason
	sent        bool // a request has already used the plan
}

// compare asks the server which chunks it already has. On any error it plans a full upload, which will report the
// problem if it persists.
func (c *Client) compare(ctx context.Context, f *stableFile, t target) plan {
	// Fetch the keys that determine chunk boundaries and names, and split the file as the server would.
	entryID := cmp.Or(t.existing.ID, t.folder, api.DriveTop)
	request := Request{Method: http.MethodGet, Path: drivePath(entryID) + "/chunks"}
	serverKeys, err := c.chunkKeys(ctx, request, t.drive)
	if err != nil {
		return plan{file: f, interrupted: !isClientError(err)}
	}

	var chunks []chunking.Chunk
	var names [][]byte
	for chunk, err := range keysOf(serverKeys).Chunks(io.NewSectionReader(f, 0, f.stamp.Size)) {
		if err != nil || ctx.Err() != nil {
			return plan{file: f}
		}
		chunks = append(chunks, chunk)
		names = append(names, chunk.Name[:])
	}

	var known []api.KnownChunk
	request.Method = http.MethodPost
	for batch := range slices.Chunk(names, api.MaxChunkNames) {
		var resp api.KnownChunks
		query := &smallComparison{api.FileChunkNames{ID: entryID, Names: batch}, &resp}
		alone := func() error { return c.Call(ctx, request, query.names.ChunkNames, &resp) }
		if err := c.transfer(ctx, &smallTransfer{comparison: query, alone: alone}, f.stamp.Size); err != nil {
			return plan{file: f, interrupted: !isClientError(err)}
		}
		if f.changed() {
			return plan{file: f}
		}
		known = append(known, resp.Chunks...)
	}
	return buildPlan(f, chunks, known, t.existing)
}

// chunkKeys requests the keys of a drive, once for all files of a Batcher. Outdated keys only cause a full upload.
func (c *Client) chunkKeys(ctx context.Context, request Request, drive string) (api.ChunkKeys, error) {
	fetch := sync.OnceValues(func() (keys api.ChunkKeys, err error) {
		err = c.Call(ctx, request, nil, &keys)
		return keys, err
	})
	if c.batcher == nil || drive == "" {
		return fetch()
	}
	shared, isForOtherFile := c.batcher.chunkKeys.LoadOrStore(drive, fetch)
	keys, err := shared.(func() (api.ChunkKeys, error))()
	if err != nil && isForOtherFile { // the error may concern only that file
		return fetch()
	}
	if err != nil {
		c.batcher.chunkKeys.Delete(drive)
	}
	return keys, err
}

// buildPlan turns a file's chunks into a plan that copies the known ones on the server, and uploads the others.
func buildPlan(f *stableFile, chunks []chunking.Chunk, known []api.KnownChunk, existing api.DriveEntry) plan {
	p := plan{file: f, compared: true, identical: existing.CID != "" && existing.Size == f.stamp.Size}
	byName := map[string]api.KnownChunk{}
	existingByOffset := map[int64]string{}
	for _, k := range known {
		byName[string(k.Name)] = k
		if k.File == existing.ID && k.Version == existing.Version {
			existingByOffset[k.Offset] = string(k.Name)
		}
	}

	for _, c := range chunks {
		name := string(c.Name[:])
		part := delta.Part{Offset: c.Offset, Length: c.Size}
		p.identical = p.identical && existingByOffset[c.Offset] == name
		if k, ok := byName[name]; ok {
			part.Source = delta.Source{File: k.File, Version: k.Version}
			part.Offset = k.Offset
		}
		p.appendPart(part)
	}

	if len(known) == 0 {
		p.parts = nil
	}
	return p
}

// appendPart adds a part, or extends the last one if the two are adjacent ranges of the same source.
func (p *plan) appendPart(part delta.Part) {
	if len(p.parts) > 0 {
		last := &p.parts[len(p.parts)-1]
		if last.Source == part.Source && last.Offset+last.Length == part.Offset {
			last.Length += part.Length
			return
		}
	}
	p.parts = append(p.parts, part)
}

// prepare is called before each request that sends the plan. Before a retry it compares again: parts refer to
// versions by number, and if the node was rolled back in the meantime, those numbers may belong to other content.
func (p *plan) prepare(ctx context.Context, c *Client, t target) error {
	if p.interrupted { // a brief outage should not cause a full upload
		*p = c.compare(ctx, p.file, t)
	}
	if p.sent && p.compared && p.parts != nil {
		current := c.compare(ctx, p.file, t)
		if p.file.changed() {
			return errModified
		}
		if !current.compared {
			return errors.New("the node did not report which chunks it has")
		}
		*p = current
	}
	p.sent = true
	return nil
}

// mayLackSource reports whether err may mean that one of the plan's source versions is deleted or unreadable.
func (p plan) mayLackSource(err error) bool {
	return p.parts != nil && Status(err) == http.StatusNotFound
}

// partsFrom returns the parts that cover the file from offset to its end.
func (p plan) partsFrom(offset int64) (remaining []delta.Part) {
	if p.parts == nil {
		return []delta.Part{{Offset: offset, Length: p.file.stamp.Size - offset}}
	}
	for _, part := range p.parts {
		skipped := min(offset, part.Length)
		offset -= skipped
		part.Offset += skipped
		part.Length -= skipped
		if part.Length > 0 {
			remaining = append(remaining, part)
		}
	}
	return remaining
}

// bytesToSend returns the number of content bytes to upload, starting at offset.
func (p plan) bytesToSend(offset int64) (n int64) {
	for _, part := range p.partsFrom(offset) {
		if part.File == "" {
			n += part.Length
		}
	}
	return n
}

// setBody makes the file, starting at offset, the body of the request. Uploaded content is also written to progress.
func (p plan) setBody(request Request, offset int64, progress io.Writer) Request {
	var readers []io.Reader
	for _, part := range p.partsFrom(offset) {
		if p.parts != nil {
			request.Header["Content-Type"] = delta.MediaType
			partHeader := part.String()
			readers = append(readers, strings.NewReader(partHeader))
			request.Size += int64(len(partHeader))
		}
		if part.File == "" { // the server has no file to copy this part from
			content := io.NewSectionReader(p.file, part.Offset, part.Length)
			readers = append(readers, io.TeeReader(content, progress))
			request.Size += part.Length
		}
	}
	request.Body = &stableBody{r: io.MultiReader(readers...), file: p.file, remaining: request.Size}
	request.sendsContent = true
	return request
}

func keysOf(serverKeys api.ChunkKeys) (keys chunking.ChunkKeys) {
	copy(keys.Cut[:], serverKeys.Cut)
	copy(keys.Name[:], serverKeys.Name)
	return keys
}
