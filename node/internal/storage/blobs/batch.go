package blobs

import (
	"context"
	"errors"
	"io"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/internal/state/keyring"
	"github.com/valise-mail/valise/node/store"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/copies"
)

// A Batch stores the files of one request with one disk sync and one push per replica. One goroutine uses it.
type Batch struct {
	// Body replaces the reader that was passed to BeginBatch.
	Body io.Reader

	service *Service
	release func()
	upload  *copies.Upload // nil before the first file
	files   []batchFile
}

type batchFile struct {
	scope  string
	sealed store.SealedContent
	placed *PlacedContent
}

// BeginBatch waits for an upload slot for the files in body. The caller must close the batch.
func (svc *Service) BeginBatch(ctx context.Context, body io.Reader) (*Batch, error) {
	body, release, err := svc.UploadSlots.acquire(ctx, body)
	if err != nil {
		return nil, err
	}
	return &Batch{Body: body, service: svc, release: release}, nil
}

// Add is like Service.Upload, but its result is complete only after Commit. The batch remains usable if r fails.
func (b *Batch) Add(ctx context.Context, account authz.AccountID, mediaType string, r io.Reader) (*PlacedContent, error) {
	svc := b.service
	r, err := svc.LimitToQuota(account, r)
	if err != nil {
		return nil, err
	}
	if b.upload == nil {
		b.upload, err = svc.Copies.BeginBatch(ctx)
		if err != nil {
			return nil, err
		}
	}

	seal := func(key store.ScopeKey, add emit) (store.SealedContent, error) { return store.Seal(ctx, r, key, add) }
	placed, sealed, err := svc.sealInto(ctx, b.upload, string(account), mediaType, svc.Scanner, seal)
	if err != nil {
		return nil, err
	}
	b.files = append(b.files, batchFile{string(account), sealed, placed})
	return placed, nil
}

// Commit returns once the write quorum has all added files on disk.
func (b *Batch) Commit(ctx context.Context) error {
	if len(b.files) == 0 {
		return nil
	}
	roots := make([]cid.Cid, len(b.files))
	for i, file := range b.files {
		roots[i] = file.sealed.Root
	}
	placed, err := b.upload.CommitBatch(ctx, roots)
	if err != nil {
		return err
	}
	for i, file := range b.files {
		file.placed.Placed = placed[i]
		b.service.repairFromUpload(ctx, file.scope, file.sealed)
	}
	return nil
}

// Close frees the batch's slot, and aborts the batch unless it was committed.
func (b *Batch) Close() {
	if b.upload != nil {
		b.upload.Abort()
	}
	b.release()
}

// A Reference is an upload, and the function that creates the record that refers to it.
type Reference struct {
	Placed *PlacedContent
	Create func(tx *replication.Tx) error
}

// RecordEach is like RecordContent for many uploads, which share transactions. It returns the error of each.
func (svc *Service) RecordEach(ctx context.Context, refs []Reference) []error {
	errs := svc.Cluster.Ledger.UpdateEach(ctx, len(refs), func(tx *replication.Tx, i int) error {
		return svc.recordIn(tx, refs[i].Placed, refs[i].Create)
	})
	for i, err := range errs {
		switch {
		case err == nil:
			svc.repairReplaced(ctx, refs[i].Placed)
		case errors.Is(err, keyring.ErrChanged), errors.Is(err, copies.ErrLapsed):
			errs[i] = svc.RecordContent(ctx, refs[i].Placed, refs[i].Create) // recovers from both
		}
	}
	return errs
}
