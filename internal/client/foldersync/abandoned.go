package foldersync

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
)

// An unfinished upload counts against the quota. Each has a marker that is named after its item, so that it is cancelled
// when the file is deleted or excluded, even after a restart. If the file is changed or moved, its next upload does that.

func uploadsDir(dir string) string { return filepath.Join(dir, metaDirName, "uploads") }

func uploadMarker(dir string, id itemID) string {
	return filepath.Join(uploadsDir(dir), fmt.Sprint(id))
}

// loadUnfinishedUploads returns the items that have a marker, each with the earliest time to cancel its upload.
func loadUnfinishedUploads(dir string) map[itemID]time.Time {
	items := map[itemID]time.Time{}
	markers, _ := os.ReadDir(uploadsDir(dir))
	for _, marker := range markers {
		id, _ := strconv.ParseUint(marker.Name(), 10, 64)
		items[itemID(id)] = time.Time{}
	}
	return items
}

func (e *engine) noteResumableUpload(t *transfer) {
	if t.step.Side == remote && driveapi.IsResumable(t.item.Disk.Size) {
		e.unfinishedUploads[t.item.ID] = time.Time{}
	}
}

func (e *engine) cancelAbandonedUploads(ctx context.Context) {
	for id, notBefore := range e.unfinishedUploads {
		item, running := e.Get(id), e.inFlight[id]
		switch {
		case item.Has(local) && !item.Settled() && driveapi.IsResumable(item.Disk.Size):
		case running != nil:
			if !item.Has(local) && running.step.Side == remote {
				running.cancel()
			}
		case time.Now().Before(notBefore):
		case e.feed.client.CancelUpload(ctx, uploadMarker(e.Dir, id)) == nil:
			delete(e.unfinishedUploads, id)
		default:
			for id := range e.unfinishedUploads { // the other requests would fail too
				e.unfinishedUploads[id] = time.Now().Add(e.scaled(diskFullDelay))
			}
		}
	}
}

// CancelUploads frees the quota that the unfinished uploads of a stopped folder use. If that fails, the server does it
// after a week.
func CancelUploads(ctx context.Context, client *driveapi.Client, dir string) {
	ctx, cancel := context.WithTimeout(ctx, slowResponseTime)
	defer cancel()
	for id := range loadUnfinishedUploads(dir) {
		_ = client.CancelUpload(ctx, uploadMarker(dir, id))
	}
}
