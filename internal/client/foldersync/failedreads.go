package foldersync

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A mount downloads content when a program reads it, without the engine. This file lets the status name the files for which that
// has failed. Each read is a new attempt.

// failedReadRetention ends the note about a file that no program has tried to read since.
const failedReadRetention = time.Hour

type failedRead struct {
	offset int64
	reason string
	at     time.Time
}

type failedReads struct {
	hasAny atomic.Bool

	mu     sync.Mutex
	byPath map[string]failedRead
}

// NoteRead records the result of reading size bytes of a placeholder's content. path is called only if it is needed.
func (v *Virtual) NoteRead(path func() string, offset int64, size int, err error) {
	r := &v.failedReads
	if err == nil && !r.hasAny.Load() {
		return
	}
	relPath := path()
	r.mu.Lock()
	defer r.mu.Unlock()
	earlier, hasFailed := r.byPath[relPath]
	switch {
	case err == nil && offset <= earlier.offset && earlier.offset < offset+int64(size):
		delete(r.byPath, relPath)
	case err == nil:
	case r.byPath == nil:
		r.byPath = map[string]failedRead{relPath: {offset, errorReason(err), time.Now()}}
	case hasFailed || len(r.byPath) < maxListed:
		r.byPath[relPath] = failedRead{offset, errorReason(err), time.Now()}
	}
	r.hasAny.Store(len(r.byPath) > 0)
}

// listFailedReads returns the files of a mount that could not be read when a program last tried.
func (e *engine) listFailedReads() (notes []Note) {
	if e.Virtual == nil {
		return nil
	}
	r := &e.Virtual.failedReads
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.byPath, func(relPath string, read failedRead) bool {
		isGone := e.localByPath(relPath).ID == 0 && !e.Virtual.inFirstListing()
		return isGone || time.Since(read.at) > failedReadRetention
	})
	for _, relPath := range slices.Sorted(maps.Keys(r.byPath)) {
		notes = append(notes, Note{relPath, r.byPath[relPath].reason})
	}
	return notes
}
