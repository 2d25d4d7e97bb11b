package api

import (
	"context"
	"io"
	"time"
)

// Limits of batch uploads and downloads.
const (
	MaxBatchFiles        = 1000
	MaxBatchDownloadSize = 256 << 10 // bytes of one file
	MaxBatchHeaderBytes  = 1 << 20   // of all files of an upload, whose headers stay in memory until the response
)

// An UploadHeader precedes a file in a batch upload. Its fields correspond to the parameters of a single upload.
type UploadHeader struct {
	Size   int64      `json:"size"`
	In     string     `json:"in,omitempty"`
	Path   string     `json:"path,omitempty"`
	If     *Condition `json:"if,omitempty"`
	Beside bool       `json:"beside,omitempty"`
	SHA256 string     `json:"sha256,omitempty"` // in base64
	Attributes
}

// ContentSize implements filebatch.Header.
func (h UploadHeader) ContentSize() int64 { return h.Size }

// UploadResults has one result for each file of a batch upload, in the same order.
type UploadResults struct {
	Files []UploadResult `json:"files"`
}

// An UploadResult has either the stored file or the error that a single upload would have returned.
type UploadResult struct {
	Entry *DriveEntry `json:"entry,omitempty"`
	Error *Problem    `json:"error,omitempty"`
}

// A DownloadRequest lists the files of a batch download.
type DownloadRequest struct {
	Files []WantedVersion `json:"files"`
}

// A WantedVersion is one file of a DownloadRequest.
type WantedVersion struct {
	ID      string `json:"id"`
	Version uint32 `json:"version,omitempty"` // 0: the newest
	CID     string `json:"cid,omitempty"`     // if set, the version must have this CID
}

// A DownloadHeader precedes a file in a batch download. With an Error, there is no content.
type DownloadHeader struct {
	Size   int64    `json:"size"`
	ID     string   `json:"id"`
	CID    string   `json:"cid,omitempty"`
	SHA256 []byte   `json:"sha256,omitempty"`
	Error  *Problem `json:"error,omitempty"`
}

// ContentSize implements filebatch.Header.
func (h DownloadHeader) ContentSize() int64 { return h.Size }

// A Lookup selects one listing of a LookupBatch. Its fields correspond to the parameters of a single listing.
type Lookup struct {
	In        string `json:"in,omitempty"`         // id of a folder or file; absent: the root folder
	Path      string `json:"path,omitempty"`       // relative to In
	After     string `json:"after,omitempty"`      // Next of the previous page
	Trash     bool   `json:"trash,omitempty"`      // list the trash of the folder's drive instead of the folder
	EntryOnly bool   `json:"entry_only,omitempty"` // omit the children of a folder
	Recursive bool   `json:"recursive,omitempty"`  // also list each subfolder, after its parent
}

// A LookupBatch requests many listings at once.
type LookupBatch struct {
	Lookups   []Lookup  `json:"lookups"`
	At        time.Time `json:"at,omitzero"`         // list the state at this time
	Fresh     bool      `json:"fresh,omitempty"`     // fail unless the result includes every committed change
	Outsiders bool      `json:"outsiders,omitempty"` // set DriveEntry.Outsiders, unless At is set
}

// Listings answers the first lookups of a LookupBatch, or all of them.
type Listings struct {
	Results []LookupResult `json:"results"` // in the order of the lookups, followed by those of subfolders
	// the lookups for the next request; the first continues the last listing if that has Next
	Remaining []Lookup `json:"remaining,omitempty"`
}

// A LookupResult is one page of a listing.
type LookupResult struct {
	Listing *Listing `json:"listing,omitempty"` // absent if the entry does not exist
}

// Add appends the result of the first remaining lookup, and queues its next page and its subfolders.
func (l *Listings) Add(page *Listing) {
	lookup := l.Remaining[0]
	l.Results = append(l.Results, LookupResult{page})
	if page != nil && lookup.EntryOnly {
		page.Entries, page.Next = []DriveEntry{}, ""
	}
	if page == nil || page.Next == "" {
		l.Remaining = l.Remaining[1:]
	} else {
		l.Remaining[0] = Lookup{In: page.Entry.ID, After: page.Next, Trash: lookup.Trash, Recursive: lookup.Recursive}
	}
	if page == nil || !lookup.Recursive {
		return
	}
	for _, e := range page.Entries {
		if e.Folder {
			l.Remaining = append(l.Remaining, Lookup{In: e.ID, Recursive: true})
		}
	}
}

// An UploadBatch receives the files of a batch upload. Each call leads to one StoreResult.
type UploadBatch interface {
	// Add reads a file. It may leave content unread if it rejects the file.
	Add(ctx context.Context, r StoreRequest, content io.Reader)
	// Reject records that a file is invalid.
	Reject(err error)
}

// A StoreResult is the outcome for one file of an UploadBatch.
type StoreResult struct {
	Entry DriveEntry
	Err   error
}
