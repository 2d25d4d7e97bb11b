package foldersync

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/node/api"
)

const (
	debounceTime     = 5 * time.Millisecond // to collect all events of one save
	saveInterval     = 100 * time.Millisecond
	diskPollInterval = 10 * time.Second
	longPollWait     = 18 * time.Second // behind a local proxy, only the missing response reveals a broken connection
	slowResponseTime = 3 * time.Second  // after this, control requests no longer wait for the server
)

// An engine keeps one folder in sync. It records each item (a file or folder) in three trees:
//   - The local tree holds what was last observed on the disk.
//   - The remote tree holds what was last observed in the drive.
//   - The synced tree holds the last state on which both agreed.
//
// Package reconcile compares the trees and returns steps, such as a move or an upload.
//
// The engine runs on a single goroutine, in rounds: the scanner updates the local tree, the feed updates the remote
// tree, and then a batch of steps is executed. One pass over all items that need a step can take several rounds. Only
// content transfers run in the background. It must be safe to lose the engine's in-memory state at any moment.
type engine struct {
	*trees
	*folder
	scanner *scanner
	feed    *feed

	inFlight               map[itemID]*transfer
	pendingCreates         map[place]int // counts the running transfers of new files, by destination
	smallQueue, largeQueue queue         // for small and large files
	urgentQueue            queue         // for documents that overtake those
	priorities             priorities
	quota                  *quotaGate
	limitsWanted           chan struct{}
	reservedDisk           int64 // by the running downloads
	unfinishedUploads      map[itemID]time.Time
	documents              openDocuments
	locks                  fileLocks
	viewOnly               viewOnlyMarks
	done                   chan *transfer // finished transfers whose results are not recorded yet
	workers                sync.WaitGroup
	batching               batching
	uploadChecks           uploadChecks
	prefetching            prefetching

	pass            pass // progress through the items that need a step
	deletions       deletions
	delays          map[itemID]delay                  // backoff of failed items
	blockers        map[localfs.Event]map[itemID]bool // the delayed items that wait for each open file or lock file
	failedMatches   failures                          // see unmatched.go
	recentlyChanged map[itemID]bool
	reported        map[itemID]string // the last notification about each item
	reportedCauses  map[string][]itemID
	toSweep         map[string]time.Time // replaced or deleted files that are kept briefly, by name
	toEvict         []string             // on a mount, the files whose local content should be dropped
	kept            offlineFiles
	onDemand        onDemand
	summarising     summarising
	requests        []queuedRequest // control requests to serve in this round

	wakeup         chan struct{}
	longPolling    atomic.Bool   // a long poll is in flight
	pollPause      time.Duration // after the last failed one; only the long poll uses it
	remoteChanged  atomic.Bool
	polled         atomic.Pointer[pollResult]
	roundStarted   time.Time
	offline        delay // backoff of the connection; zero while the server is reachable
	hasUnsavedStep bool  // a step was executed since the last save
	savedAt        time.Time
	polledAt       time.Time // end of the last poll of unwatched folders
	nextPoll       time.Time

	changedBeforeStart map[itemID]bool // in the drive; see recordRemoteHash

	vacated      []string // paths whose rules have moved with their folder
	rulesMissing bool     // the ignore file is missing, but its rules still apply
}

// newEngine returns an engine that continues from the saved state s.
func newEngine(f *folder, s *state, client *driveapi.Client) *engine {
	t := &trees{state: s, rootDir: f.root, diskTraits: f.traits, dirtyDirs: map[localfs.Identity]*localfs.Dir{}}
	e := &engine{
		trees:  t,
		folder: f,
		feed: &feed{
			trees:            t,
			client:           client,
			virtual:          f.Virtual != nil,
			hasUnreadChanges: true,
			aheadOfCursor:    true,
			goneAt:           map[string]time.Time{},
			unconfirmed:      loadUnconfirmed(f.metaDir),
			failedLists:      failures{},
			maxListingDelay:  f.scaled(maxListingDelay),
		},
		inFlight:       map[itemID]*transfer{},
		pendingCreates: map[place]int{},
		done:           make(chan *transfer, maxSmallQueued+maxLargeQueued+maxUrgentRunning),
		urgentQueue:    queue{running: make(chan struct{}, maxUrgentRunning), free: maxUrgentRunning},
		limitsWanted:   make(chan struct{}, 1),
		documents:      openDocuments{lockFiles: map[localfs.Event]*lockFile{}, open: map[string]itemID{}},
		locks: fileLocks{
			listed: map[string]api.FileLock{}, wanted: map[string]itemID{}, readOnly: map[string]bool{}, warned: map[string]bool{},
			openedAt: map[localfs.Identity]time.Time{},
			keeper:   newLockKeeper(f, client), marks: map[string]mark{},
		},
		reportedCauses:  map[string][]itemID{},
		smallQueue:      queue{running: make(chan struct{}, maxSmallRunning), free: maxSmallQueued},
		largeQueue:      queue{running: make(chan struct{}, maxLargeRunning), free: maxLargeQueued},
		uploadChecks:    uploadChecks{pending: map[string]api.DriveEntry{}, added: make(chan struct{}, 1)},
		batching:        newBatching(),
		prefetching:     prefetching{active: map[string]*prefetch{}},
		delays:          map[itemID]delay{},
		blockers:        map[localfs.Event]map[itemID]bool{},
		failedMatches:   failures{},
		recentlyChanged: map[itemID]bool{},
		reported:        map[itemID]string{},
		toSweep:         map[string]time.Time{},
		wakeup:          make(chan struct{}, 1),
		nextPoll:        time.Now().Add(f.scaled(diskPollInterval)),
	}

	e.scanner = &scanner{
		trees:        t,
		watcher:      f.watch(),
		pendingScans: map[itemID]map[string]bool{},
		polled:       map[localfs.Identity]bool{},
		onChange:     e.onLocalChange,
		onLock:       e.documents.noteLockFile,
		onEvent:      e.retryAfterEvent,
		lockAt:       e.lockAt,
		setAside:     map[localfs.Event]time.Time{},
		findings:     newFindings(s.LastID),
	}
	e.scanner.foldersWithIgnored = map[localfs.Identity]bool{}
	e.scanner.wildcardFolders = map[place]bool{}
	e.scanner.ignoredBackups = map[itemID]place{}
	e.onDemand = onDemand{partial: f.Virtual.inFirstListing(), requested: map[*folderRequest][]itemID{}}
	e.nextPage = map[itemID]string{}
	e.feed.await = e.await
	e.feed.onChange = e.onRemoteChange
	e.onMove = e.copyRules
	e.onRemoteMove = e.moveRules
	e.scanner.report = e.report
	e.summarising.stuck = map[itemID]Stuck{}
	e.unfinishedUploads = loadUnfinishedUploads(f.Dir)
	e.quota = &quotaGate{
		limits: &driveLimits{client: client, root: f.marker.Folder, onChange: e.wakeUp, fetching: make(chan struct{}, 1)},
		usage:  map[string]*quotaUsage{},
	}
	e.feed.localCopies = map[string]reconcile.Drive{}
	e.changedBeforeStart = map[itemID]bool{}
	return e
}

// run returns when ctx is done, or when the engine has to restart from the saved state.
func (e *engine) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	e.loadPrefetches()
	defer func() {
		cancel()
		e.workers.Wait()
		e.scanner.watcher.Close()
		e.fsyncDirtyDirs()
	}()

	client := e.feed.client
	e.workers.Go(func() { e.runUploadChecks(ctx, client) })
	e.workers.Go(func() { e.locks.keeper.run(ctx) })
	e.workers.Go(func() { e.runLimitRefresh(ctx) })
	err := e.runRounds(ctx)

	// On an orderly exit, record the finished transfers and save.
	if ctx.Err() != nil || errors.Is(err, errRulesChanged) {
		cancel()
		e.workers.Wait()
		e.finishAll()
		e.setError(e.saveAndCompact())
	}
	if errors.Is(err, driveapi.ErrLoggedOut) {
		e.discardPrefetches()
	}
	if e.err != nil { // a failure of the state database takes precedence
		return e.err
	}
	return err
}

// runRounds runs rounds until one fails or ctx is done.
func (e *engine) runRounds(ctx context.Context) error {
	if err := e.prepare(); err != nil {
		return err
	}
	for ctx.Err() == nil {
		if err := e.round(ctx); err != nil {
			return err
		}
		e.summarise()
		if !e.hasReadyWork() {
			e.wait(ctx)
		}
	}
	return nil
}

// prepare loads the ignore rules, brings the saved state up to date, and schedules a full scan.
func (e *engine) prepare() error {
	rulesText, err := e.readRules()
	if err != nil {
		return err
	}
	e.rules, err = ignore.Parse(rulesText)
	if err != nil {
		return err
	}
	if e.Virtual != nil {
		e.Virtual.rules.Store(new(e.rules))
	}

	e.change(reconcile.Root, func(item *syncItem) {
		if item.Drive.ID == "" { // the state is new
			item.Drive.Unlisted = true
		}
		item.Folder = true
		item.Disk.Identity = e.root.Info.Identity
		item.Drive.ID = e.marker.Folder
	})
	e.upgrade()

	// e.Rules is the text of the rules with which the state was saved.
	e.updateMentioned(!bytes.Equal(rulesText, e.Rules))
	if !bytes.Equal(rulesText, e.Rules) {
		e.FormerRules = append(e.FormerRules, e.Rules)
		e.applyRules(reconcile.Root)
		e.Rules = rulesText
	}
	e.excludeSyncedTrash()
	e.substituteWaitingNames()
	e.publishAccess()

	// Finish the removals from the remote tree that a crash interrupted. limbo is their temporary parent.
	for _, id := range e.allChildren(remote, limbo) {
		e.feed.drop(id, true /* unsure */)
	}

	e.scanner.scheduleFolderScan(reconcile.Root)
	names, err := e.retired.Names()
	for _, name := range names {
		e.scheduleSweep(name)
	}
	return err
}

// upgrade adds what a state of an earlier format lacks. Its items are converted when they are next written.
func (e *engine) upgrade() {
	if e.Format == 1 {
		e.upgradeFormat1()
	}
	if e.Format != stateFormat || !e.IgnoresDrawingLocks {
		e.applyRules(reconcile.Root) // earlier releases synced "Desktop.ini" and ".dwl" files, which must not look deleted
		e.Format, e.IgnoresDrawingLocks = stateFormat, true
		e.unsaved++
	}
}

func (e *engine) upgradeFormat1() {
	// Format 1 did not record the names of the drive's ignored entries, so their folders are listed again.
	relistIfHasIgnored := func(item *syncItem) {
		if item.Drive.HasIgnored {
			item.Drive.Unlisted = true
		}
	}
	e.change(reconcile.Root, relistIfHasIgnored)
	e.changeAll(func(item *syncItem) {
		relistIfHasIgnored(item)
		e.markShared(item.ID)
	})
}

// round observes both sides and executes a batch of steps.
func (e *engine) round(ctx context.Context) error {
	e.rounds.Add(1)
	e.roundStarted = time.Now()
	e.requests = e.control.dequeueAll()
	defer func() { e.control.enqueue(e.requests) }()

	e.finishAll()
	e.takeFolderRequests()
	force := len(e.requests) > 0 // replies must be up to date
	if err := e.observe(ctx, force); err != nil {
		return err
	}

	if force {
		if err := e.observeUnreported(ctx); err != nil {
			return err
		}
	}

	e.reviewDelays()
	e.reportFailures()
	e.reviewDeletions()
	e.sweepRetired()
	e.publishAccess()
	e.reviewViewOnly()
	e.reviewLocks()
	e.serveRequests()

	if e.needsConfirmation() && !e.shouldDeferDeletions() {
		e.notifyOnce(reconcile.Root, deletionPrompt(e.displayDir(), e.Count[missingFiles]))
	}
	e.serveFolderRequests(ctx)
	if e.canPlan() {
		if err := e.work(ctx); err != nil {
			return err
		}
	}
	return e.saveIfDue()
}

// work executes steps, and does the other work that needs the whole remote tree.
func (e *engine) work(ctx context.Context) error {
	e.cancelAbandonedUploads(ctx)
	e.plan(ctx)
	if err := e.dropVacatedRules(ctx); err != nil {
		return err
	}
	e.startPrefetches(ctx)
	isPlanned := !e.hasReadyWork()
	if isPlanned {
		e.expirePrefetches()
		e.expireUnconfirmed()
	}
	e.evictSome(ctx)
	e.fetchOfflineFiles(ctx)
	if isPlanned && len(e.inFlight) == 0 {
		e.checkFirstListing()
	}
	return nil
}

func (e *engine) canPlan() bool { return e.isOnline() && !e.onDemand.partial }

func (e *engine) isOnline() bool { return e.offline.reason == "" }

func (e *engine) serveRequests() {
	for len(e.requests) > 0 {
		e.requests[0].serve(e)
		e.requests = e.requests[1:]
		e.pass.isNeeded = true
	}
}

var errNotResponding = errors.New("the server is not responding")

// await runs a server request. If the server is slow, control requests are served in the meantime as if the client were
// offline.
func (e *engine) await(ctx context.Context, request func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		request()
	}()

	savedReason := e.offline.reason
	defer func() { e.offline.reason = savedReason }()
	select {
	case <-done:
		return
	case <-time.After(slowResponseTime):
	}

	// The server is slow. The offline reason is restored on return.
	if e.isOnline() {
		e.offline.reason = errNotResponding.Error()
	}
	for {
		e.requests = append(e.requests, e.control.dequeueAll()...)
		// An error from observeDisk can be ignored here, because it recurs later in this round.
		if len(e.requests) > 0 && e.observeDisk(ctx, true /* force */) == nil {
			e.serveRequests()
		}
		select {
		case <-done:
			return
		case <-e.control.queued:
		}
	}
}

// finishAll records the results of all completed transfers.
func (e *engine) finishAll() {
	for range len(e.done) {
		e.finishTransfer(<-e.done)
	}
	e.pruneGoneIDs()
}

// observe updates the local and remote trees. With force, it polls both sides instead of relying on notifications.
func (e *engine) observe(ctx context.Context, force bool) error {
	changed := e.remoteChanged.Swap(false)
	polled := e.polled.Swap(nil)
	if polled != nil {
		e.prefetching.noteUploads(polled.Uploads)
		e.prefetching.contents = polled.Contents
		e.locks.apply(polled)
		changed = changed || polled.hasChanges() // the flag is set a moment later, and the locks must not get ahead
	}
	e.feed.polled = nil
	if changed && !force && !e.feed.hasUnreadChanges {
		e.feed.polled = polled
	}
	if changed || force {
		e.feed.hasUnreadChanges = true
	}
	if force || time.Now().After(e.offline.until) {
		catchUpErr := e.catchUp(ctx)
		if err := e.updateOffline(ctx, catchUpErr); err != nil {
			return err
		}
	}
	return e.observeDisk(ctx, force)
}

// observeDisk scans the folders with reported changes. It also polls the unwatched ones, if that is due or forced.
func (e *engine) observeDisk(ctx context.Context, force bool) error {
	if err := e.checkRules(); err != nil {
		if folderErr := e.checkMetaDir(); folderErr != nil { // the whole folder may be gone
			return folderErr
		}
		return err
	}

	shouldPoll := force || time.Now().After(e.pollTime())
	start := time.Now()
	if shouldPoll {
		e.scanner.poll()
	}
	scanErr := e.scanner.scan(ctx)
	if shouldPoll {
		// Spend at most about 5% of the time on polling.
		e.polledAt = time.Now()
		e.nextPoll = time.Now().Add(e.scaled(diskPollInterval) + 20*time.Since(start))
	}

	// A scan can be long, so check the folder and the ignore rules again.
	folderErr := e.checkMetaDir()
	rulesErr := e.checkRules()
	switch {
	case folderErr != nil:
		return folderErr
	case scanErr != nil:
		return scanErr
	}
	return rulesErr
}

// catchUp brings the remote tree up to date. The first time, it also matches that tree with the local one, which means
// linking local files with their counterparts in the drive.
func (e *engine) catchUp(ctx context.Context) error {
	e.feed.failedLists.releaseDue()
	e.failedMatches.releaseDue()
	if e.onDemand.partial {
		if err := e.listIncrementally(ctx); err != nil || e.onDemand.partial {
			return err
		}
	}
	if err := e.feed.catchUp(ctx); err != nil {
		return err
	}
	if e.feed.localCopies == nil && len(e.Postponed) == 0 { // the trees have been matched already
		return nil
	}
	if err := e.observeDisk(ctx, false /* force */); err != nil {
		return err
	}
	if err := e.matchAtStart(ctx); err != nil {
		return err
	}
	if err := e.matchPostponed(ctx); err != nil {
		return err
	}
	return e.feed.catchUp(ctx) // the history may be ahead of the remote tree
}

func (e *engine) matchAtStart(ctx context.Context) error {
	if e.feed.localCopies == nil {
		return nil
	}
	// A new state (Unmatched) needs a full match. A saved one can only lack the most recent steps.
	match := e.matchOutdated
	if e.Unmatched {
		match = e.match
	}
	if err := match(ctx); err != nil {
		return err
	}
	if err := e.matchIncluded(ctx); err != nil {
		return err
	}
	e.feed.localCopies = nil
	return nil
}

// updateOffline records the result of catchUp. It returns only errors that a retry does not fix.
func (e *engine) updateOffline(ctx context.Context, err error) error {
	if err == nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if !e.isOnline() {
			clear(e.delays)
			lifecycle.Wake(e.limitsWanted)
		}
		e.offline = delay{}
		e.reportPaused(nil)
		return nil
	}

	if stopsEngine(ctx, err) {
		return err
	}

	if errors.Is(err, context.DeadlineExceeded) && errhint.Of(err) == "" {
		err = errNotResponding
	}
	pause := backoff.Policy{First: minRetryDelay, Max: e.scaled(10 * time.Second)}.Next(e.offline.length)
	e.pass.lastID = 0
	e.pass.isNeeded = true
	e.offline = delay{until: time.Now().Add(pause), length: pause, reason: err.Error(), cause: Offline}
	if cause := CauseOf(err); cause == NotInDrive || cause == ServerTooOld {
		e.offline.cause = cause
	}
	if pause > time.Second {
		e.reportPaused(err)
	}
	return nil
}

func (e *engine) needsSave() bool { return e.unsaved > 0 || e.feed.unconfirmed.hasSurplus }

// saveTime returns when the state is next saved. Observations are saved less often than steps, because they can be
// repeated after a crash.
func (e *engine) saveTime() time.Time {
	if e.hasUnsavedStep {
		return e.savedAt.Add(saveInterval)
	}
	return e.savedAt.Add(10 * saveInterval)
}

// saveIfDue saves steps at once if the engine is idle, and observations only then.
func (e *engine) saveIfDue() error {
	if !e.needsSave() {
		return e.err
	}
	idle := len(e.inFlight) == 0 && !e.hasReadyWork()
	if idle {
		e.removePartialDownloads()
	}

	isLate := !time.Now().Before(e.saveTime())
	due := idle && isLate
	if e.hasUnsavedStep {
		due = idle || isLate
	}
	if !due {
		return e.err
	}

	err := e.saveAndCompact()
	e.hasUnsavedStep = false
	e.savedAt = time.Now()
	return err
}

// saveAndCompact saves the state, which then reflects the requests that are no longer unconfirmed.
func (e *engine) saveAndCompact() error {
	if err := e.save(); err != nil {
		return err
	}
	e.feed.unconfirmed.compact()
	return nil
}
