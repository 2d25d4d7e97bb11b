// Package app holds the desktop app's state, and performs the user's actions. The tray icon and the pages only display
// and call it.
package app

import (
	"context"
	"io/fs"
	"log"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/client/credentials"
	"github.com/valise-mail/valise/internal/client/driveapi"
)

// Config connects an App with the desktop.
type Config struct {
	Host            string // the computer's name
	Umask           fs.FileMode
	CacheDir        string
	PageURL         string // of the status page
	Server          string // suggested for the first login; may be empty
	SystemLanguages string // as in an Accept-Language header

	Open   func(target string) error // opens a URL, a file or a folder
	Copy   func(text string) error   // to the clipboard
	Notify func(text string)         // must not block
}

// An App is safe for concurrent use.
type App struct {
	Config
	ctx   context.Context // of all background work
	stop  context.CancelFunc
	tasks sync.WaitGroup

	mu       sync.Mutex
	version  int
	changed  chan struct{} // closed and replaced with each new version
	cache    cache
	login    credentials.Login
	client   *driveapi.Client // nil unless logged in
	pending  []*credentials.BrowserLogin
	folders  []*folder
	recent   []Change
	notices  []Notice
	requests map[shareKind][]string // paths that wait for others from the same selection
	uploads  int                    // running requests from the file manager
	authors  map[savedFile]string
	survey   *survey
	tidy     *time.Timer
}

// New starts syncing the user's folders. Call Run next.
func New(c Config) *App {
	a := &App{Config: c, version: 1, changed: make(chan struct{}), requests: map[shareKind][]string{}, authors: map[savedFile]string{}}
	a.ctx, a.stop = context.WithCancel(context.Background())
	a.cache = readCache(c.CacheDir)
	a.tidy = time.AfterFunc(tidyDelay, debug.FreeOSMemory)
	a.loadLogin()
	a.adoptFolders()
	return a
}

const (
	refreshInterval = 15 * time.Minute
	tidyDelay       = 5 * time.Second // after the last change, unused memory is returned to the system
)

// Run returns when ctx is done, and all folders have saved their state.
func (a *App) Run(ctx context.Context) {
	refresh := time.NewTicker(refreshInterval)
	defer refresh.Stop()
	for ctx.Err() == nil {
		a.spawn(a.fetchLanguage)
		select {
		case <-ctx.Done():
		case <-refresh.C:
			a.adoptFolders()
		}
	}
	a.mu.Lock()
	a.stop()
	a.mu.Unlock()
	a.tasks.Wait()
	a.tidy.Stop()
}

// Refresh picks up what has changed elsewhere: the command line's folders and login, the drive's folders, and the language.
func (a *App) Refresh() {
	if a.State().NeedsLogin() {
		a.loadLogin()
	}
	a.adoptFolders()
	a.forgetFinishedSurvey()
	a.spawn(a.fetchLanguage)
}

// spawn runs a task in the background, unless the app is ending.
func (a *App) spawn(task func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ctx.Err() == nil {
		a.tasks.Go(task)
	}
}

// update changes the state under the lock, and wakes the callers of Await.
func (a *App) update(change func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change()
	a.version++
	close(a.changed)
	a.changed = make(chan struct{})
	a.tidy.Reset(tidyDelay)
}

// Await returns the state once its version differs from the given one, or ctx is done.
func (a *App) Await(ctx context.Context, version int) State {
	a.mu.Lock()
	changed, isCurrent := a.changed, a.version == version
	a.mu.Unlock()
	if isCurrent {
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return a.State()
}

// ShowPage opens the status page or, at first, the setup.
func (a *App) ShowPage() { a.OpenPath(a.PageURL) }

// OfferSetup opens the setup at the first start. A user who ignores it is not asked at each login.
func (a *App) OfferSetup() {
	var wasOffered bool
	a.updateCache(func(c *cache) { wasOffered, c.WasSetupOffered = c.WasSetupOffered, true })
	if !wasOffered && len(a.State().Folders) == 0 {
		a.ShowPage()
	}
}

// OpenWebApp opens the user's drive in the browser.
func (a *App) OpenWebApp() { a.OpenPath(a.State().Site + "/drive") }

// OpenPath opens a file, a folder or a URL.
func (a *App) OpenPath(target string) { a.Report(a.Open(target)) }

// Report notifies the user if an action has failed.
func (a *App) Report(err error) {
	if err != nil && a.ctx.Err() == nil {
		log.Print(err)
		a.announce(Notice{Text: Explain(err, a.State().Lang), Detail: err.Error()})
	}
}

const maxHistory = 30 // recent changes, and notices

// announce shows a notification, and keeps it for the status page.
func (a *App) announce(n Notice) {
	n.At = time.Now()
	a.update(func() { a.notices = prepend(a.notices, n) })
	a.Notify(n.Text)
}

// UpdateEmail gives the message that has a link the newest version of a file, and removes the notices that offered that.
func (a *App) UpdateEmail(ctx context.Context, file, link string) error {
	client, err := a.driveClient()
	if err == nil {
		_, err = client.UpdateMessage(ctx, file, link, "", driveapi.LinkVersion{})
	}
	if err == nil {
		isDone := func(n Notice) bool { return n.File == file && n.Link == link }
		a.update(func() { a.notices = slices.DeleteFunc(slices.Clone(a.notices), isDone) })
	}
	return err
}

// DismissNotices empties the list of notices.
func (a *App) DismissNotices() { a.update(func() { a.notices = nil }) }

// prepend returns a new slice, so that earlier States are not affected.
func prepend[T any](history []T, newest T) []T {
	return slices.Concat([]T{newest}, history[:min(len(history), maxHistory-1)])
}
