package foldersync

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
)

const settingsName = "settings"

// Settings are the user's choices for one synced folder or mount. They are stored as JSON in its metadata directory, so
// they can be changed while it is not being synced. A change restarts the engine.
type Settings struct {
	Format        int      `json:"format,omitempty"` // absent in format 1
	Paused        bool     `json:"paused,omitempty"`
	UploadLimit   int64    `json:"upload_limit,omitempty"`   // bytes per second; 0: none
	DownloadLimit int64    `json:"download_limit,omitempty"` // likewise
	KeepOffline   []string `json:"keep_offline,omitempty"`   // on a mount: drive IDs of files and folders
}

const pausedProblem = `syncing is paused until you run "valise resume"`

func readSettings(dir string) (s Settings, err error) {
	name := filepath.Join(dir, metaDirName, settingsName)
	data, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(data) == 0 { // a full disk leaves an empty file
		return s, nil
	}
	if err == nil {
		if err = json.Unmarshal(data, &s); err != nil {
			err = causedError{err, StateDamaged}
		}
	}
	if s.Format > 1 {
		err = errors.New("it was written by a newer version of Valise")
	}
	if err != nil {
		return s, errhint.Add(fmt.Errorf("read %s: %w", name, err), "delete that file to return to the default settings")
	}
	return s, nil
}

// ChangeSettings edits the settings of a synced folder, or of a mount's backing folder. If the folder is being synced,
// transfers with the old settings have stopped when it returns.
func ChangeSettings(ctx context.Context, dir string, change func(*Settings)) (Settings, error) {
	if _, err := readMarker(dir); err != nil {
		return Settings{}, err
	}
	s, err := readSettings(dir)
	if err != nil {
		return s, err
	}
	before := fmt.Sprint(s)
	change(&s)
	if fmt.Sprint(s) == before {
		return s, nil
	}

	name := filepath.Join(dir, metaDirName, settingsName)
	if writeJSON(name+".new", s) == nil {
		err = os.Rename(name+".new", name)
	} else {
		err = writeJSON(name, s) // a full disk must not keep syncing paused
	}
	if err != nil {
		return s, err
	}
	var r reply
	err = post(ctx, request{Dir: RealPath(dir), Reload: true}, &r)
	if os.IsTimeout(err) || err == nil && !r.Reloaded { // any other error means that the folder is not being synced
		return s, errhint.Add(fmt.Errorf("the process that syncs %s did not confirm the new settings", dir), "restart it to apply them")
	}
	return s, nil
}

// firstScanWait is how long a pause waits for the first scan of the paused folder.
const firstScanWait = 5 * time.Second

// runWithSettings runs one engine. It returns nil when the settings change.
func (f *folder) runWithSettings(ctx context.Context, runEngine func(context.Context) error) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	defer close(stopped)
	defer cancel()
	f.control.reload.Store(new(func() {
		watching := make(chan struct{}, 1)
		f.control.watching.Store(&watching)
		cancel()
		<-stopped
		if s, _ := readSettings(f.Dir); s.Paused { // a save before the first scan would count as one while the client was stopped
			select {
			case <-watching:
			case <-time.After(firstScanWait):
			}
		}
	}))

	wasPaused := f.settings.Paused
	f.settings, err = readSettings(f.Dir)
	if err != nil {
		return err
	}
	if f.settings.Paused {
		f.reportf("Note: %s.", pausedProblem)
		f.summariseStop(Paused, "")
		f.control.downReason.Store(new(pausedProblem))
		defer f.control.downReason.Store(nil)
		return f.watchWhilePaused(ctx)
	}
	if wasPaused {
		f.summariseStop(0, "")
	}
	if err := runEngine(ctx); ctx.Err() == nil || errors.Is(err, errDamaged) {
		return err
	}
	return nil
}
