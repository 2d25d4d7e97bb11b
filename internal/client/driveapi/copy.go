package driveapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/connection"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/netio/httpcompress"
	"github.com/valise-mail/valise/node/api"
)

const (
	// Concurrency is the number of files that a Copier copies in parallel, apart from small ones.
	Concurrency = 8

	maxAttempts       = 7 // per file without progress; about a minute with backoff
	initialRetryDelay = time.Second
)

// A Copier copies files between this machine and a drive concurrently. Set its fields before use, and call its methods
// from one goroutine.
type Copier struct {
	*Client
	Recursive bool
	KeepBoth  bool                // uploads never replace existing files
	CountOnly bool                // Wait returns no entries, so memory does not grow with the number of files
	Version   uint32              // version to copy from the drive; 0 for the newest
	Progress  io.Writer           // receives the transferred bytes
	AddTotal  func(bytes int64)   // optional; adjusts the expected total, possibly downwards
	OnError   func(string, error) // called with the path of each file that fails
	OnRetry   func(error)         // optional; called once, before the first delayed retry
	In        io.Reader           // the source "-"
	Out       io.Writer           // the destination "-"
	Umask     fs.FileMode         // applied to downloaded files

	// Preview is optional, and may be called concurrently. It returns the warnings for a copy within the drive, for the
	// destination of an upload, or for an existing entry below that which is shared or, with Client.Outsiders, linked.
	Preview    func(...api.AccessAction) []string
	OnWarnings func([]string) // required with Preview; called before the action, so that the user can interrupt it

	overwritePreviews int
	foldersToUpload   []folderUpload

	transfers         sync.WaitGroup
	slots, smallSlots chan struct{}
	syncs             *localfs.SyncGroup
	retryReported     sync.Once
	unreachable       atomic.Bool // no response for a minute, so the other files fail fast

	mu              sync.Mutex       // guards the fields below, Progress and the callbacks
	results         []api.DriveEntry // one for each transfer, in start order; a failed one has no ID
	started, failed int
	aborted         int // transfers that failed because the whole copy did
}

// Wait waits for all transfers, and returns the copied entries and the number of failures.
func (c *Copier) Wait() (copied []api.DriveEntry, failed int) {
	c.transfers.Wait()
	copied = slices.DeleteFunc(append([]api.DriveEntry{}, c.results...), func(e api.DriveEntry) bool {
		return e.ID == ""
	})
	return copied, c.failed
}

// Started returns the number of transfers so far, including failed ones.
func (c *Copier) Started() int { return c.started }

// start waits for a free slot, and runs copy in a new goroutine.
func (c *Copier) start(name string, copy func() (api.DriveEntry, error)) {
	c.startFile(name, math.MaxInt64, copy)
}

// startFile is like start for a file of known size. Small files have many more slots, so that they fill batches.
func (c *Copier) startFile(name string, size int64, copy func() (api.DriveEntry, error)) {
	if c.slots == nil {
		c.slots = make(chan struct{}, Concurrency)
		c.smallSlots = make(chan struct{}, SmallConcurrency())
		c.syncs = localfs.NewSyncGroup()
		c.Client = c.WithBatcher(NewBatcher(Concurrency + concurrentBatches))
	}
	slots := c.slots
	if IsSmall(size) {
		slots = c.smallSlots
	}
	slots <- struct{}{}

	c.mu.Lock()
	i := c.started
	c.started++
	if !c.CountOnly {
		c.results = append(c.results, api.DriveEntry{})
	}
	c.mu.Unlock()

	c.transfers.Go(func() {
		defer func() { <-slots }()
		e, err := copy()
		c.mu.Lock()
		defer c.mu.Unlock()
		if err != nil {
			c.reportFailure(name, err)
		} else if !c.CountOnly {
			c.results[i] = e
		}
	})
}

// reportFailure counts and reports a failed transfer. The caller holds mu.
func (c *Copier) reportFailure(name string, err error) {
	c.failed++
	if c.unreachable.Load() || errors.Is(err, context.Canceled) || errors.Is(err, ErrLoggedOut) {
		c.aborted++
		if c.aborted > Concurrency { // hundreds of small files fail for the same reason
			return
		}
	}
	c.OnError(name, err)
}

// fail records a failure for one file, without affecting the others.
func (c *Copier) fail(name string, err error) {
	c.start(name, func() (api.DriveEntry, error) { return api.DriveEntry{}, err })
}

// abortError returns the reason why no more transfers should start, or nil.
func (c *Copier) abortError(ctx context.Context) error {
	err := context.Cause(ctx)
	if c.unreachable.Load() {
		err = errors.New("the server has not responded for a minute")
	}
	if err != nil {
		return errhint.Add(err, "run the same command again to resume")
	}
	return nil
}

// Write reports transferred bytes to c.Progress.
func (c *Copier) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Progress.Write(b)
}

// adjustTotal adds to the number of bytes that the progress display expects. It is negative for skipped data.
func (c *Copier) adjustTotal(bytes int64) {
	if c.AddTotal == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.AddTotal(bytes)
}

// retry calls op until it succeeds, fails permanently or runs out of attempts. op returns the offset that it reached,
// and any progress resets the attempt count.
func (c *Copier) retry(ctx context.Context, op func() (reached int64, err error)) error {
	var furthest int64
	for attempt := 1; ; attempt++ {
		reached, err := op()
		if err == nil || ctx.Err() != nil || isPermanent(err) {
			return err
		}
		if reached > furthest {
			attempt, furthest = 0, reached
			continue
		}

		if attempt == maxAttempts || c.unreachable.Load() {
			if Status(err) == 0 { // there was no response at all
				c.unreachable.Store(true)
			}
			return err
		}
		if c.OnRetry != nil {
			c.retryReported.Do(func() {
				c.mu.Lock()
				defer c.mu.Unlock()
				c.OnRetry(err)
			})
		}
		select {
		case <-time.After(backoff.Policy{First: initialRetryDelay}.Delay(attempt - 1)):
		case <-ctx.Done():
			return err
		}
	}
}

// isPermanent reports whether a retry would fail in the same way.
func isPermanent(err error) bool {
	if p, ok := errors.AsType[*api.Problem](err); ok && p.Title == api.TitleDamaged {
		return true
	}
	if _, isLocal := errors.AsType[*fs.PathError](err); isLocal {
		return true
	}
	if errors.Is(err, ErrLoggedOut) || errors.Is(err, errModified) || errors.Is(err, httpcompress.ErrUndecodable) {
		return true
	}
	status := max(Status(err), connection.ForeignStatus(err))
	rejected := status != 0 && status < http.StatusInternalServerError
	return rejected || status == http.StatusInsufficientStorage
}

func errNotRecursive(name string) error {
	return fmt.Errorf("%q is a folder; use -r to copy it recursively", name)
}

func errDuplicateName(name string) error {
	return fmt.Errorf("more than one source is named %q", name)
}

// CopyInDrive copies files and folders on the server, without transferring their content.
func (c *Copier) CopyInDrive(ctx context.Context, from []string, to string) error {
	sources, err := c.Match(ctx, from...)
	if err != nil {
		return err
	}

	// The sources may be from a past state of the drive, but the destination is in the current one.
	current := *c.Client
	current.At = time.Time{}
	folder, name, err := current.Destination(ctx, to, len(sources) > 1)
	if err != nil {
		return err
	}

	// If an interrupted run has created the destination folder, continue that copy instead of nesting a new one in it.
	// Such a run leaves a marker file behind, whose name is a hash of these arguments.
	marker := c.markerPath("/", "within", sources[0].ID, Path(to))
	if len(sources) == 1 && c.Recursive && sources[0].Folder {
		targetExists := name == ""
		targetIsTheCopy := c.claimTarget(marker, targetExists)
		if targetExists && targetIsTheCopy {
			folder.ID = folder.Parent
			name = folder.Name
		}
	}
	defer c.removeMarkerIfDone(marker)

	taken := map[string]bool{}
	sources = slices.DeleteFunc(sources, func(e api.DriveEntry) bool {
		isDuplicate := taken[foldName(e.Name)]
		if isDuplicate {
			c.fail(e.Path, errDuplicateName(e.Name))
		}
		taken[foldName(e.Name)] = true
		return isDuplicate
	})
	copies := c.copyNewFiles(ctx, &current, sources, folder.ID)
	var rest []api.DriveEntry
	var previews []api.AccessAction
	var actions []api.Action
	for _, e := range sources {
		if copied, isDone := copies[e.ID]; isDone {
			c.start(e.Path, func() (api.DriveEntry, error) { return copied, nil })
		} else if e.Folder && !c.Recursive {
			c.fail(e.Path, errNotRecursive(e.Path))
		} else {
			request := &api.CopyRequest{In: folder.ID, Name: name, Version: c.Version, At: c.At, Replace: true}
			rest = append(rest, e)
			previews = append(previews, api.AccessAction{ID: e.ID, Copy: request})
			actions = append(actions, api.Action{ID: e.ID, Copy: request})
		}
	}
	c.announce(previews...)
	for result, err := range c.Do(ctx, actions...) {
		c.start(rest[0].Path, func() (api.DriveEntry, error) {
			if err != nil {
				return api.DriveEntry{}, err
			}
			return result.Copy.Entries[0], nil
		})
		rest = rest[1:]
	}
	return nil
}

// copyNewFiles copies, in batches, the files among several sources whose names are free in folder. It returns the copies
// by the IDs of their sources, including those that exist already. After an error, it leaves the rest to single requests.
func (c *Copier) copyNewFiles(ctx context.Context, current *Client, sources []api.DriveEntry, folder string) map[string]api.DriveEntry {
	if len(sources) < 2 || c.Version > 0 {
		return nil
	}
	var lookups []api.Lookup
	for _, e := range sources {
		lookups = append(lookups, api.Lookup{In: folder, Path: e.Name})
	}
	targets, _ := current.StatAll(ctx, lookups)

	copies := map[string]api.DriveEntry{}
	var steps []api.DriveStep
	for i, target := range targets {
		switch e := sources[i]; {
		case e.Folder:
		case target.ID == "":
			steps = append(steps, api.DriveStep{Copy: e.ID, Version: e.Version, In: folder, Name: e.Name})
		case !target.Folder && target.CID == e.CID:
			copies[e.ID] = target
		}
	}
	const stepsPerRequest = 250
	for batch := range slices.Chunk(steps, stepsPerRequest) {
		c.announce(api.AccessAction{Steps: batch})
		result, _ := c.BatchUpdate(ctx, batch...)
		for i, copied := range result.Entries {
			copies[batch[i].Copy] = copied
		}
	}
	return copies
}
