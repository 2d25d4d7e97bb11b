package driveapi

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"sync"

	"github.com/valise-mail/valise/internal/base/bufpool"
	"github.com/valise-mail/valise/internal/format/filebatch"
	"github.com/valise-mail/valise/internal/format/httpdigest"
	"github.com/valise-mail/valise/node/api"
)

var errBatchResponse = errors.New("the response does not match the files of the batch")

type smallUpload struct {
	header   api.UploadHeader
	file     *stableFile
	progress io.Writer
	entry    *api.DriveEntry // receives the result
}

// uploadHeader returns the equivalent of storeRequest for a batch.
func uploadHeader(t target, baseCID string, size int64) api.UploadHeader {
	h := api.UploadHeader{Size: size, In: t.folder, Path: t.name, Attributes: t.attributes}
	h.Modified = h.Modified.UTC()
	switch baseCID {
	case KeepBoth:
		h.Beside = true
	case "":
		h.If = &api.Condition{IsNot: []string{"*"}}
	default:
		h.If = &api.Condition{Is: []string{baseCID}}
	}
	return h
}

// uploadBatch is a batchSender.
func (c *Client) uploadBatch(ctx context.Context, batch []*smallTransfer) error {
	body, out := io.Pipe()
	var sent []*smallTransfer
	var writer sync.WaitGroup
	writer.Go(func() {
		var err error
		sent, err = writeUploads(out, batch)
		out.CloseWithError(err)
	})

	header := map[string]string{"Content-Type": filebatch.MediaType}
	var results api.UploadResults
	request := Request{Method: http.MethodPost, Path: "batch/upload", Header: header, Body: body, sendsContent: true}
	err := c.Call(ctx, request, nil, &results)
	body.Close()
	writer.Wait()
	if err != nil {
		return err
	}
	if len(results.Files) != len(sent) {
		return errBatchResponse
	}

	for i, result := range results.Files {
		switch {
		case result.Error != nil:
			sent[i].finish(problemError(result.Error))
		case result.Entry == nil:
			return errBatchResponse
		default:
			*sent[i].upload.entry = *result.Entry
			sent[i].finish(nil)
		}
	}
	return nil
}

// writeUploads writes the body of a batch. It omits and fails the files that have changed or cannot be read.
func writeUploads(w io.Writer, batch []*smallTransfer) (sent []*smallTransfer, err error) {
	out := bufio.NewWriterSize(w, 64<<10)
	buffer := bufpool.Get(api.MaxBatchDownloadSize)
	defer bufpool.Put(buffer)
	for _, t := range batch {
		content := buffer[:t.upload.header.Size]
		_, err := t.upload.file.ReadAt(content, 0)
		if t.upload.file.changed() {
			err = errModified
		}
		if err != nil {
			t.finish(err)
			continue
		}
		if err := filebatch.Write(out, t.upload.header, content); err != nil {
			return nil, err
		}
		_, _ = t.upload.progress.Write(content) // only a display
		sent = append(sent, t)
	}
	return sent, out.Flush()
}

type smallDownload struct {
	version api.DriveEntry
	dst     io.Writer
}

// downloadBatch is a batchSender. It writes a file only after verifying all of it.
func (c *Client) downloadBatch(ctx context.Context, batch []*smallTransfer) error {
	var wanted api.DownloadRequest
	for _, t := range batch {
		v := t.download.version
		wanted.Files = append(wanted.Files, api.WantedVersion{ID: v.ID, Version: v.Version, CID: v.CID})
	}
	text, _ := json.Marshal(wanted) // cannot fail for this type
	header := map[string]string{"Content-Type": "application/json"}
	resp, err := c.Send(ctx, Request{
		Method: http.MethodPost, Path: "batch/download", Header: header, Body: bytes.NewReader(text), receivesContent: true,
	})
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	files := filebatch.NewReader(resp.Body)
	for _, t := range batch {
		if err := receiveFile(files, t); err != nil {
			return err
		}
	}
	if err := files.Next(new(api.DownloadHeader)); err != io.EOF { // reading to the end keeps the connection open
		return cmp.Or(err, errBatchResponse)
	}
	return nil
}

// receiveFile finishes a download with the next file of a batch, or returns an error that ends the batch.
func receiveFile(files *filebatch.Reader, t *smallTransfer) error {
	var h api.DownloadHeader
	switch err := files.Next(&h); {
	case err != nil:
		return err
	case h.ID != t.download.version.ID:
		return errBatchResponse
	case h.Error != nil:
		t.finish(problemError(h.Error))
		return nil
	case h.Size != t.download.version.Size:
		return errBatchResponse
	}

	content := bufpool.Get(int(h.Size))
	defer bufpool.Put(content)
	if _, err := io.ReadFull(files, content); err != nil {
		return err
	}
	if sum := sha256.Sum256(content); !bytes.Equal(sum[:], h.SHA256) {
		return httpdigest.ErrMismatch
	}
	_, err := t.download.dst.Write(content)
	t.finish(err)
	return nil
}

type smallComparison struct {
	names api.FileChunkNames
	known *api.KnownChunks // receives the result
}

// compareBatch is a batchSender.
func (c *Client) compareBatch(ctx context.Context, batch []*smallTransfer) error {
	var query api.ChunkBatch
	for _, t := range batch {
		query.Files = append(query.Files, t.comparison.names)
	}
	var result api.KnownChunkBatch
	err := c.Call(ctx, Request{Method: http.MethodPost, Path: "batch/chunks"}, query, &result)
	if err != nil || len(result.Files) != len(batch) {
		return cmp.Or(err, errBatchResponse)
	}
	for i, known := range result.Files {
		*batch[i].comparison.known = known
		batch[i].finish(nil)
	}
	return nil
}
