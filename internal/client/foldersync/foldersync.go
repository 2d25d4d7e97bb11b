// Package foldersync keeps a local folder in sync with a folder in the drive. DESIGN.md explains how it works.
package foldersync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
)

// Config configures the sync of one folder.
type Config struct {
	Dir     string                           // a folder returned by Init
	Client  func() (*driveapi.Client, error) // called again after a logout, to pick up a new token
	Host    string                           // appears in the names of conflict copies
	Umask   fs.FileMode                      // applied to downloaded files
	Notify  func(string)                     // shows a message to the user; called concurrently
	Warn    func(string)                     // if set, logs a change's side effect on access; called concurrently
	Started func(Marker)                     // called once this process has locked the folder
	Speedup int                              // for tests: divides all delays
	Virtual *Virtual                         // if set, files are downloaded as placeholders

	Observer Observer // optional
}

// A folder is a synced folder that this process has opened and locked. It outlives restarts of the engine, the
// goroutine that does the syncing.
type folder struct {
	Config
	marker    Marker         // identifies the account and the folder in the drive
	root      *localfs.Dir   // the synced folder itself
	metaDir   *localfs.Dir   // its .valise directory
	incoming  *localfs.Dir   // holds downloads in progress
	retired   *localfs.Dir   // holds files that were recently replaced or deleted
	traits    localfs.Traits // what the file system supports
	db        *bbolt.DB      // the sync state
	watch     func() *localfs.Watcher
	control   *controlServer
	rounds    atomic.Int64 // of all engines; it does not grow while the folder is idle
	startedAt time.Time
	settings  Settings // as they were when the engine started
	pausedBy  []string // the causes of the current pause that the user has been told
}

// Run syncs the folder until ctx is done, the folder disappears, or its state turns out to be damaged.
func Run(ctx context.Context, c Config) error {
	f, err := openFolder(c)
	if err != nil {
		return err
	}
	defer f.close()

	f.control, err = openControl(f)
	if err != nil {
		return err
	}
	defer f.control.close()

	if c.Virtual != nil {
		c.Virtual.folder = f
		c.Virtual.control.Store(f.control)
		if s, _ := readSettings(c.Dir); len(s.KeepOffline) > 0 { // until the engine knows the paths, any file may be among them
			c.Virtual.offlinePaths.Store(&[]string{"."})
		}
	}

	f.Started(f.marker)
	return f.superviseEngine(ctx)
}

// openFolder opens and locks a synced folder.
func openFolder(c Config) (f *folder, err error) {
	// Cut the host name at the first character that is not a letter, digit, "_" or "-", and limit it to 30 characters.
	c.Host = fmt.Sprintf("%.30s", regexp.MustCompile(`[^\pL\pN_-].*`).ReplaceAllString(c.Host, ""))
	f = &folder{Config: c, watch: localfs.Watch, startedAt: time.Now()}
	f.marker, err = readMarker(c.Dir)
	if err != nil {
		return nil, err
	}
	if f.marker.Virtual != (c.Virtual != nil) {
		return nil, fmt.Errorf(`%s belongs to "valise mount"`, c.Dir)
	}

	err = f.openDirs()
	if err == nil {
		f.db, err = f.openDatabase()
	}
	if err != nil {
		f.close()
		return nil, err
	}
	f.recoverPartialDownloads()
	f.removeMarks()
	return f, nil
}

// openDirs opens the synced folder and its metadata directories, and creates those that are missing.
func (f *folder) openDirs() (err error) {
	f.root, err = f.openOrCreateDir(".")
	if err != nil {
		return err
	}
	f.metaDir, err = f.openOrCreateDir(metaDirName)
	if err != nil {
		return err
	}
	localfs.Hide(f.metaDir.Name())
	f.incoming, err = f.openOrCreateDir(metaDirName + "/incoming")
	if err != nil {
		return err
	}
	f.retired, err = f.openOrCreateDir(metaDirName + "/retired")
	return err
}

func (f *folder) openOrCreateDir(name string) (*localfs.Dir, error) {
	dir := filepath.Join(f.Dir, name)
	_ = os.Mkdir(dir, 0o700) // it may exist; Open reports any real problem
	return localfs.Open(dir)
}

// close releases whatever openFolder has opened.
func (f *folder) close() {
	if f.db != nil {
		f.db.Close()
	}
	for _, dir := range []*localfs.Dir{f.retired, f.incoming, f.metaDir, f.root} {
		if dir != nil {
			dir.Close()
		}
	}
}

// superviseEngine runs the engine. After a recoverable error, it starts a new one from the saved state.
func (f *folder) superviseEngine(ctx context.Context) error {
	for ctx.Err() == nil {
		err := f.runWithSettings(ctx, f.runEngine)
		switch {
		case err == nil:
		case errors.Is(err, errGone):
			return err
		case errors.Is(err, errDamaged):
			return f.withDamageHint(err)
		case errors.Is(err, errRolledBack):
			f.report(Notice{Key: i18n.Key("desktop.notice.rolled_back")})
		case errors.Is(err, errRulesChanged):
			lifecycle.Sleep(ctx, f.scaled(renameDelay)) // an editor may be in the middle of saving
		case ctx.Err() == nil:
			f.reportPaused(err)
			f.summariseStop(CauseOf(err), err.Error())
			f.control.rejectFor(ctx, f.scaled(5*time.Second), err)
		}
	}
	return nil
}

func (f *folder) withDamageHint(err error) error {
	return errhint.Add(err,
		fmt.Sprintf(`delete %s and run "valise sync" again; both sides are compared, and no content is lost`,
			filepath.Join(f.metaDir.Name(), stateName)))
}

func (f *folder) openDatabase() (*bbolt.DB, error) {
	db, err := bbolt.Open(filepath.Join(f.metaDir.Name(), stateName), 0o600,
		&bbolt.Options{Timeout: time.Second, FreelistType: bbolt.FreelistMapType})
	if errors.Is(err, bolterrors.ErrTimeout) {
		err = causedError{fmt.Errorf("another valise process is already syncing %s", f.Dir), SyncedElsewhere}
		return nil, errhint.Add(err, `run "valise status" to see its progress`)
	}
	if localfs.IsDiskFull(err) {
		return nil, err
	}
	if err != nil {
		return nil, f.withDamageHint(causedError{err, StateDamaged})
	}
	_ = f.metaDir.Chmod(stateName, 0o600)
	f.traits = f.metaDir.Probe(stateName)
	return db, nil
}

// runEngine loads the saved state, and runs one engine until it fails or ctx is done.
func (f *folder) runEngine(ctx context.Context) error {
	base, clientErr := f.Client()
	file, statErr := f.metaDir.Lookup(stateName)
	if err := f.checkMetaDir(); err != nil { // a missing folder takes precedence over other errors
		return err
	}
	if clientErr != nil {
		return clientErr
	}
	if statErr != nil {
		return statErr
	}

	client := *base
	client.Account = f.marker.Account
	client.Fresh = true
	client.Agent = cmp.Or(base.Agent, api.SyncAgent)
	client.HTTP = driveapi.WithBandwidth(driveapi.WithGrowingStallTimeout(base.HTTP, driveapi.StallTimeout),
		f.settings.UploadLimit, f.settings.DownloadLimit)

	s, err := openState(f.db, file.Identity)
	if err != nil {
		return err
	}
	defer s.close()

	err = newEngine(f, s, &client).run(ctx)
	f.removeMarks()
	if errors.Is(err, driveapi.ErrLoggedOut) {
		// The cause may be a login to a different account, which needs a different message.
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		if accountErr := f.marker.checkAccount(ctx, base, f.displayDir()); accountErr != nil {
			return accountErr
		}
	}
	return err
}

// removeMarks ends the effects of other users' locks, which only a running engine can follow.
func (f *folder) removeMarks() {
	if f.Virtual != nil {
		f.Virtual.locked.Store(nil)
	}
	if err := clearMarks(f.Dir); err != nil {
		f.reportf("Cannot make the files writable that were locked: %v.", err)
	}
}

var errGone = errhint.Add(errors.New("the folder was moved or deleted, or its disk is gone"),
	`nothing was deleted in the drive; to resume, run "valise sync" with the folder's current path, or mount the drive again`)

// checkMetaDir fails if the path no longer leads to the folder that was opened. Missing files must then not be taken
// for deletions.
func (f *folder) checkMetaDir() error {
	byPath, err := os.Stat(filepath.Join(f.Dir, metaDirName, stateName))
	byHandle, handleErr := f.metaDir.Stat(stateName)
	if errors.Is(err, fs.ErrPermission) {
		return err
	}
	if err != nil || handleErr != nil || !os.SameFile(byPath, byHandle) {
		return fmt.Errorf("%s: %w", f.Dir, errGone)
	}
	return nil
}

// recoverPartialDownloads renames the downloads that a killed process left behind, so that they can be resumed.
func (f *folder) recoverPartialDownloads() {
	names, _ := f.incoming.Names()
	for _, name := range names {
		if part, cut := strings.CutSuffix(name, ".new"); cut {
			_ = f.incoming.Move(name, f.incoming, part)
		}
	}
}

// scaled shortens a delay by the Speedup that tests set.
func (f *folder) scaled(d time.Duration) time.Duration { return d / time.Duration(max(f.Speedup, 1)) }

func (f *folder) reportf(format string, args ...any) { f.Notify(fmt.Sprintf(format, args...)) }

func errorWithHint(err error) string {
	if h := errhint.Of(err); h != "" {
		return fmt.Sprintf("%v (%s)", err, h)
	}
	return err.Error()
}
