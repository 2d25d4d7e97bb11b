package foldersync

import (
	"context"
	"errors"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
)

// While syncing is paused, the local tree is still kept up to date. Otherwise, a file that is renamed and then saved
// through a temporary one could not be told from a new file, and its links would serve the next file with its old name.

// watchWhilePaused returns when ctx is done. It changes none of the user's files, and sends no request.
func (f *folder) watchWhilePaused(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := f.scanWhilePaused(ctx); !errors.Is(err, errRulesChanged) {
			break // the next engine meets the same error, and reports it
		}
		lifecycle.Sleep(ctx, f.scaled(renameDelay))
	}
	if ctx.Err() == nil {
		f.control.noteWatching()
	}
	<-ctx.Done()
	return nil
}

func (f *folder) scanWhilePaused(ctx context.Context) error {
	file, err := f.metaDir.Lookup(stateName)
	if err != nil {
		return err
	}
	s, err := openState(f.db, file.Identity)
	if err != nil {
		return err
	}
	defer s.close()
	e := newEngine(f, s, nil /* client */)
	defer e.scanner.watcher.Close()

	if err := e.prepare(); err != nil {
		return err
	}
	for {
		if err := e.observeDisk(ctx, false /* force */); err != nil {
			return err
		}
		if err := e.saveIfChanged(); err != nil {
			return err
		}
		if ctx.Err() == nil { // otherwise, a reload is waiting for the next scanner
			f.control.noteWatching()
		}
		if !e.awaitLocalChange(ctx) {
			return e.scanRemainingEvents(ctx)
		}
	}
}

// scanRemainingEvents records the events that would be lost with the watcher. It gives up after a second.
func (e *engine) scanRemainingEvents(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if err := e.observeDisk(ctx, false /* force */); err != nil {
		return err
	}
	return e.saveIfChanged()
}

// awaitLocalChange returns false if ctx is done.
func (e *engine) awaitLocalChange(ctx context.Context) bool {
	const interval = time.Second // between scans, each of which saves the state
	var poll <-chan time.Time
	if len(e.scanner.pendingScans) > 0 {
		poll = time.After(0)
	} else if len(e.scanner.polled) > 0 {
		poll = time.After(time.Until(e.nextPoll))
	}
	select {
	case <-ctx.Done():
		return false
	case <-poll:
	case <-e.scanner.watcher.Ready:
	}
	return lifecycle.Sleep(ctx, e.scaled(interval))
}
