// Package desktop integrates synced folders and mounts with the user's session. It keeps the list of them, manages
// their systemd services, and shows notifications.
package desktop

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/valise-mail/valise/internal/base/errhint"
)

// folderKey returns the name of a folder's service and of its files in the configuration directory. "bind" and "bound"
// in these stored names come from the former name of "valise sync".
func folderKey(dir string) string { return fmt.Sprintf("valise-bind-%.6x", sha256.Sum256([]byte(dir))) }

func configPath(names ...string) (string, error) {
	config, err := os.UserConfigDir()
	return filepath.Join(append([]string{config}, names...)...), err
}

// writeConfig writes a file below the user's configuration directory.
func writeConfig(text string, names ...string) error {
	name, err := configPath(names...)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	return os.WriteFile(name, []byte(text), 0o600)
}

// Remember adds a folder to the list that Folders returns.
func Remember(dir string) error { return writeConfig(dir, "valise", "bound", folderKey(dir)) }

// RememberMount adds a mount point to the list, and records its store directory, which holds the mount's local data.
func RememberMount(dir, store string) error {
	storeErr := writeConfig(store, "valise", "stores", folderKey(dir))
	listErr := Remember(dir)
	return cmp.Or(storeErr, listErr)
}

// StoreOf returns the store directory of a mount point, or "" if dir is not a known mount point.
func StoreOf(dir string) string {
	name, _ := configPath("valise", "stores", folderKey(dir))
	store, _ := os.ReadFile(name)
	return string(store)
}

// Forget removes a synced folder or mount point from the list.
func Forget(dir string) error {
	configDir, err := configPath("valise")
	if err != nil {
		return err
	}
	listErr := os.RemoveAll(filepath.Join(configDir, "bound", folderKey(dir)))
	storeErr := os.RemoveAll(filepath.Join(configDir, "stores", folderKey(dir)))
	return cmp.Or(listErr, storeErr, os.RemoveAll(filepath.Join(configDir, "stopped", folderKey(dir))))
}

// Folders returns the user's synced folders and mount points, sorted.
func Folders() (dirs []string) {
	list, _ := configPath("valise", "bound")
	entries, _ := os.ReadDir(list)
	for _, e := range entries {
		if dir, err := os.ReadFile(filepath.Join(list, e.Name())); err == nil {
			dirs = append(dirs, string(dir))
		}
	}
	slices.Sort(dirs)
	return dirs
}

// unitFile returns a systemd unit. % and $ are doubled, as systemd.service(5) requires. The service restarts on
// failure, so it keeps trying until the folder's disk is available.
func unitFile(program string, args []string) string {
	quotedArgs := strings.ReplaceAll(quoteArgs(args), "$", "$$")
	return fmt.Sprintf(`[Unit]
Description=Valise shows the drive in a folder

[Service]
ExecStart=%s
%sRestart=on-failure
RestartSec=30

[Install]
WantedBy=default.target
`, strings.ReplaceAll(strconv.Quote(program)+quotedArgs, "%", "%%"), strings.ReplaceAll(networkEnvironment(), "%", "%%"))
}

// networkEnvironment returns the unit's lines for the current proxy and certificate settings, which a service does not
// inherit from the shell.
func networkEnvironment() (lines string) {
	for name := range strings.FieldsSeq("HTTPS_PROXY https_proxy HTTP_PROXY http_proxy NO_PROXY no_proxy SSL_CERT_FILE SSL_CERT_DIR XDG_CURRENT_DESKTOP") {
		value := os.Getenv(name)
		if strings.HasPrefix(name, "SSL") {
			paths := filepath.SplitList(value)
			for i := range paths {
				paths[i], _ = filepath.Abs(paths[i])
			}
			value = strings.Join(paths, string(filepath.ListSeparator))
		}
		if value != "" {
			lines += "Environment=" + strconv.Quote(name+"="+value) + "\n"
		}
	}
	return lines
}

func quoteArgs(args []string) (line string) {
	for _, arg := range args {
		line += " " + strconv.Quote(arg)
	}
	return line
}

func systemctl(ctx context.Context, args ...string) error {
	out, err := exec.CommandContext(ctx, "systemctl", append([]string{"--user"}, args...)...).CombinedOutput()
	if err == nil {
		return nil
	}
	message := strings.TrimSpace(string(out))
	if message == "" {
		message = err.Error()
	}
	return fmt.Errorf("run systemctl --user: %s", message)
}

// InstallService installs and starts a user service that runs this binary with args and dir at every login. It returns
// the service's name.
func InstallService(ctx context.Context, dir string, args ...string) (string, error) {
	if runtime.GOOS == "windows" {
		return "", errhint.Add(errors.New("--service needs systemd, which Windows does not have"),
			"the folder is set up; start the Valise desktop app, which syncs it in the background")
	}
	args = append(args, dir)
	hint := "configure your desktop to run this command at login: valise" + quoteArgs(args)
	program, err := os.Executable()
	if err != nil {
		return "", errhint.Add(err, hint)
	}
	if err := systemctl(ctx, "show-environment"); err != nil { // checks that systemd is available
		return "", errhint.Add(err, hint)
	}

	name := folderKey(dir) + ".service"
	unit := unitFile(program, args)
	path, _ := configPath("systemd", "user", name)
	previous, _ := os.ReadFile(path)
	writeErr := writeConfig(unit, "systemd", "user", name)
	enableErr := systemctl(ctx, "enable", "--now", name)
	if enableErr == nil && previous != nil && string(previous) != unit {
		enableErr = systemctl(ctx, "restart", name)
	}
	return name, cmp.Or(writeErr, enableErr)
}

// HasService reports whether a service is installed for dir.
func HasService(dir string) bool {
	name, _ := configPath("systemd", "user", folderKey(dir)+".service")
	_, err := os.Stat(name)
	return err == nil
}

// RemoveService stops and removes the service for dir, if there is one.
func RemoveService(ctx context.Context, dir string) error {
	name, _ := configPath("systemd", "user", folderKey(dir)+".service")
	if !HasService(dir) {
		return nil
	}
	if err := systemctl(ctx, "disable", "--now", filepath.Base(name)); err != nil {
		return err
	}
	return os.Remove(name)
}
