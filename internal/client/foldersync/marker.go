package foldersync

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/node/api"
)

// All sync metadata is stored inside the synced folder. If the folder's disk is absent, so is the state, and missing
// files cannot be mistaken for deletions.
const (
	metaDirName = ".valise"
	markerName  = "folder.json"
	stateName   = "state"
)

// A Marker is the content of folder.json. It identifies the drive folder with which a local folder is synced.
type Marker struct {
	Account string `json:"account"`
	Folder  string `json:"folder"`            // ID of the drive folder
	Path    string `json:"path"`              // its path when the sync was set up
	Virtual bool   `json:"virtual,omitempty"` // the folder backs a mount, so files may be placeholders
}

// String describes the drive folder for messages.
func (m Marker) String() string {
	if m.Path == "" {
		return "your drive"
	}
	return driveapi.PathPrefix + m.Path
}

func readMarker(dir string) (m Marker, err error) {
	data, err := os.ReadFile(filepath.Join(dir, metaDirName, markerName))
	if err == nil {
		err = json.Unmarshal(data, &m)
	}
	if err != nil || m.Folder == "" {
		return m, causedError{fmt.Errorf("%s is not a synced folder, or its disk is not mounted", dir), FolderMissing}
	}
	return m, nil
}

// IsSynced reports whether dir is the root of a synced folder. It is false for a mount.
func IsSynced(dir string) bool {
	m, err := readMarker(dir)
	return err == nil && !m.Virtual
}

// DriveFolderOf returns the ID of the drive folder with which dir is synced. For any other directory, it returns that of
// the whole drive.
func DriveFolderOf(dir string) string {
	m, _ := readMarker(dir)
	return cmp.Or(m.Folder, api.DriveTop)
}

// RealPath makes path absolute, and resolves the symbolic links in the part of it that exists.
func RealPath(path string) string {
	path, _ = filepath.Abs(path)
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if filepath.Dir(path) == path { // the root directory
		return path
	}
	return filepath.Join(RealPath(filepath.Dir(path)), filepath.Base(path))
}

// FindRoot returns the synced folder or mount that is or contains path, or "" if there is none.
func FindRoot(path string) string {
	dir := RealPath(path)
	for {
		if _, err := readMarker(dir); err == nil {
			return dir
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return ""
		}
		dir = parent
	}
}

var errOtherAccount = errors.New("another account")

// checkAccount fails if the logged-in account is not the one that set up the folder.
func (m Marker) checkAccount(ctx context.Context, client *driveapi.Client, dir string) error {
	// The list of shared folders also contains the ID of the logged-in account.
	shared, err := client.Shared(ctx)
	if err != nil {
		return err
	}
	if shared.Account == m.Account {
		return nil
	}
	if m.Virtual {
		return errhint.Add(fmt.Errorf("%s is the mount of %w", dir, errOtherAccount),
			`run "valise mount --store FOLDER" to use a separate store`)
	}
	return errhint.Add(fmt.Errorf("%s is synced by %w", dir, errOtherAccount),
		`run "valise unsync" and then "valise sync" to upload all its files to your own account`)
}

// Init sets up dir for syncing with a path in the drive, creates either folder if it is missing, and returns the real
// path of dir. If path is empty, an existing setup is kept, and a new one syncs the whole drive.
func Init(ctx context.Context, client *driveapi.Client, dir, path string) (string, error) {
	return initFolder(ctx, client, dir, path, false /* virtual */)
}

// InitVirtual sets up dir as the backing folder of a mount of the whole drive. An existing setup works offline; if the
// server is reachable, its account is checked.
func InitVirtual(ctx context.Context, client *driveapi.Client, dir string) (string, error) {
	m, err := readMarker(dir)
	if err != nil {
		return initFolder(ctx, client, dir, "", true /* virtual */)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if err := m.checkAccount(ctx, client, dir); errors.Is(err, errOtherAccount) {
		return "", err
	}
	return RealPath(dir), nil
}

// initFolder validates both folders, creates them if necessary, and writes the marker.
func initFolder(ctx context.Context, client *driveapi.Client, dir, drivePath string, virtual bool) (string, error) {
	dir = RealPath(dir)
	existing, markerErr := readMarker(dir)
	alreadySynced := markerErr == nil
	if alreadySynced && (drivePath == "" || driveapi.Path(drivePath) == existing.Path) { // works offline
		return dir, nil
	}
	if err := CheckFolder(dir); err != nil {
		return "", err
	}

	driveFolder, err := client.Find(ctx, drivePath)
	missing := driveapi.Status(err) == http.StatusNotFound
	switch {
	case err != nil && !missing:
		return "", err
	case alreadySynced && driveFolder.ID != existing.Folder:
		return "", errhint.Add(fmt.Errorf("%s is already synced with %s", dir, existing), `run "valise unsync" first`)
	case alreadySynced:
		return dir, nil
	case missing && looksLocal(drivePath):
		return "", errhint.Add(fmt.Errorf("%s looks like a local folder, and does not exist in the drive", drivePath),
			"give the local folder first, and the drive folder second")
	case driveFolder.ID == api.DriveSharedWithMe:
		return "", errhint.Add(errors.New("files that are shared individually cannot be synced"),
			`copy them with "valise cp", or ask their owner for a shared folder`)
	case !missing && !driveFolder.Folder:
		return "", fmt.Errorf("drive:%s is a file", driveFolder.Path)
	}

	metaDir := filepath.Join(dir, metaDirName)
	if err := os.MkdirAll(metaDir, 0o700); err != nil {
		return "", err
	}
	if missing {
		created, err := client.BatchUpdate(ctx, api.DriveStep{Make: driveapi.Path(drivePath)})
		if err != nil {
			return "", err
		}
		driveFolder = created.Entries[0]
	}

	// The list of shared folders is requested only for the account ID that it contains.
	shared, err := client.Shared(ctx)
	// A leftover state is meaningless without its marker.
	removeErr := os.RemoveAll(filepath.Join(metaDir, stateName))
	if err != nil {
		return "", err
	}
	if removeErr != nil {
		return "", removeErr
	}
	return dir, writeJSON(filepath.Join(metaDir, markerName), Marker{
		Account: shared.Account,
		Folder:  driveFolder.ID,
		Path:    driveFolder.Path,
		Virtual: virtual,
	})
}

// looksLocal reports whether path is absolute, and its parent exists locally and is not the root directory.
func looksLocal(path string) bool {
	parent := filepath.Dir(path)
	_, err := os.Stat(parent)
	return err == nil && filepath.IsAbs(path) && parent != filepath.Dir(parent)
}

// CheckFolder returns an error if dir cannot become a synced folder because of its location.
func CheckFolder(dir string) error {
	if enclosing := FindRoot(dir); enclosing != "" && enclosing != dir {
		return fmt.Errorf("%s is inside the synced folder %s", dir, enclosing)
	}
	return checkNoCredentials(dir)
}

// checkNoCredentials rejects a folder that contains the user's configuration directory, as the home directory does.
// Syncing it would upload the access token.
func checkNoCredentials(dir string) error {
	config, err := os.UserConfigDir()
	if rel, _ := filepath.Rel(dir, RealPath(config)); err == nil && filepath.IsLocal(rel) {
		return errhint.Add(fmt.Errorf("%s contains your logins and settings", dir), "sync one of its subfolders instead")
	}
	return nil
}

// writeJSON overwrites a file in place, which works even on a full disk.
func writeJSON(name string, v any) error {
	text, _ := json.Marshal(v) // cannot fail for the types that are stored
	return writeSynced(name, text)
}

func writeSynced(name string, text []byte) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if _, err := f.Write(text); err != nil { // truncating would now append zeros
		return errors.Join(err, f.Close())
	}
	truncateErr := f.Truncate(int64(len(text)))
	syncErr := f.Sync()
	closeErr := f.Close()
	return errors.Join(truncateErr, syncErr, closeErr)
}

// Unsync removes a folder's sync metadata. The files are kept on both sides.
func Unsync(ctx context.Context, dir string) error {
	if _, err := readMarker(dir); err != nil {
		return err
	}
	if StatusOf(ctx, dir).Running {
		return fmt.Errorf(`"valise sync" is running for %s; stop it with Ctrl-C first`, dir)
	}

	// "retired" holds files that the sync has recently replaced or deleted. One that was modified since must not be
	// lost.
	metaDir := filepath.Join(dir, metaDirName)
	retired, err := localfs.Open(filepath.Join(metaDir, "retired"))
	if err == nil {
		names, _ := retired.Names()
		modified := slices.ContainsFunc(names, func(name string) bool { return !isDisposable(retired, name) })
		retired.Close()
		if modified {
			return fmt.Errorf("%s contains a file that was saved while it was being replaced; move it out first",
				retired.Name())
		}
	}
	if err := clearMarks(dir); err != nil {
		return fmt.Errorf("make locked files writable: %w", err)
	}
	if err := clearViewOnly(dir); err != nil {
		return fmt.Errorf("make read-only files writable: %w", err)
	}
	return os.RemoveAll(metaDir)
}
