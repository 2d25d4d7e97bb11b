package foldersync

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/valise-mail/valise/internal/client/driveapi"
)

// ResolvePaths replaces each path inside a synced folder with the corresponding drive path. Other paths are taken to be
// drive paths already.
func ResolvePaths(ctx context.Context, newClient func() (*driveapi.Client, error), paths []string) error {
	drivePaths := map[string]string{} // of the synced folders
	for i, path := range paths {
		if strings.HasPrefix(path, driveapi.PathPrefix) {
			continue
		}
		dir := FindRoot(path)
		if dir == "" {
			relativeToSyncedFolder := !filepath.IsAbs(path) && FindRoot(".") != ""
			if !relativeToSyncedFolder {
				continue
			}
			return fmt.Errorf(
				"%s is outside the synced folder; to name a path from the top of the drive, start it with %s",
				path, driveapi.PathPrefix)
		}

		if _, isKnown := drivePaths[dir]; !isKnown {
			client, err := newClient()
			if err != nil {
				return err
			}
			drivePaths[dir], err = drivePathOf(ctx, client, dir)
			if err != nil {
				return err
			}
		}
		// Reject symbolic links, or a command would move or delete their target.
		info, err := os.Lstat(path)
		if err == nil && info.Mode()&os.ModeSymlink != 0 && RealPath(path) != dir {
			return fmt.Errorf("%s is a symbolic link, and symbolic links are not synced", path)
		}

		rel, _ := filepath.Rel(dir, RealPath(path))
		paths[i] = driveapi.PathPrefix + driveapi.Path(drivePaths[dir]+"/"+filepath.ToSlash(rel))
		if strings.HasSuffix(path, "/") {
			paths[i] += "/"
		}
	}
	return nil
}

// drivePathOf returns the current path of a synced folder in the drive.
func drivePathOf(ctx context.Context, client *driveapi.Client, dir string) (string, error) {
	marker, err := readMarker(dir)
	if err != nil {
		return "", err
	}
	if err := marker.checkAccount(ctx, client, dir); err != nil {
		return "", err
	}
	syncedFolder, err := client.Stat(ctx, marker.Folder, "")
	if err == nil && syncedFolder.Deleted != nil { // another folder may have its path by now
		err = fmt.Errorf("the drive's folder for %s is in the trash", dir)
	}
	return syncedFolder.Path, err
}
