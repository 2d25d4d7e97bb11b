//go:build external

package drive

import (
	"context"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/apptest"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// davMounts mount $URL at mnt. Both upload a file some seconds after it is closed.
var davMounts = map[string]string{
	"davfs2": `
		echo delay_upload 3 >conf
		printf '%s\n' "$TOKEN" | mount -t davfs -o "username=$USER,conf=$PWD/conf" "$URL" mnt`,
	"rclone": rcloneConfig + `
		rclone mount --vfs-cache-mode writes v: mnt >log 2>&1 &
		until mountpoint -q mnt; do kill -0 $!; sleep 0.1; done`,
}

// mountDAV mounts a folder of the drive until the test ends, and returns the mount point.
func mountDAV(t *testing.T, ctx context.Context, client *driveapi.Client, address, folder, script string) string {
	dir := t.TempDir()
	mountPoint := filepath.Join(dir, "mnt")
	must.OK(t, os.Mkdir(mountPoint, 0o700))
	cmd := exec.CommandContext(ctx, "sh", "-ec", script)
	cmd.Dir = dir
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH") + ":/usr/sbin", "HOME=" + dir, "LANG=C.UTF-8",
		"URL=" + client.Site + "/dav/" + folder + "/", "USER=" + address, "TOKEN=" + client.Token,
	}
	cmd.WaitDelay = time.Second // the daemon outlives the script
	if out, err := cmd.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		t.Fatalf("mount: %v\n%s", err, out)
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", "-l", "-i", mountPoint).CombinedOutput(); err != nil {
			t.Errorf("unmount: %v\n%s", err, out)
		}
	})
	return mountPoint
}

// Vim renames a document away and creates it again, and LibreOffice renames a temporary file over it.
func TestEditorsSaveOnWebDAVMounts(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	user := clustertest.AddUser(t, ctx, cluster, "you@example.org")
	client := clustertest.DriveClients(t, ctx, cluster, user)[0]
	office := apptest.StartLibreOffice(t)

	vim := func(path, command string) {
		// The default of backupskip would exempt the test's folder.
		cmd := exec.CommandContext(ctx, "vim.tiny", "-u", "NONE", "-N", "-es",
			"-c", "set backupskip= backupcopy=no writebackup", "-c", command, "-c", "wq", path)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("vim: %v\n%s", err, out)
		}
	}
	editors := map[string]func(path string){
		"vim.rtf":     func(path string) { vim(path, "%s/first/second/") },
		"emptied.rtf": func(path string) { vim(path, "%d") },
		"office.rtf": func(path string) {
			office("open file://"+path, "first")
			office("save second", "done")
			office("close", "done")
		},
	}

	const original = `{\rtf1 first}`
	type document struct{ path, id, link string }
	var documents []document
	for mount, script := range davMounts {
		folder := must.Value[api.BatchResult](t)(client.BatchUpdate(ctx, api.DriveStep{Make: mount})).Entries[0]
		for name := range editors {
			file := must.Value[api.DriveEntry](t)(client.Store(ctx, folder.ID, name, "", strings.NewReader(original), 0))
			request := api.ShareRequest{Account: user.Address, File: file.ID, Terms: api.Terms{Newest: true}}
			shared := must.Value[api.ShareResponse](t)(cluster.Node(0).Admin().Share(ctx, request))
			documents = append(documents, document{mount + "/" + name, file.ID, shared.Links[0].Link})
		}
		mountPoint := mountDAV(t, ctx, client, user.Address, mount, script)
		for name, edit := range editors {
			edit(filepath.Join(mountPoint, name))
		}
	}

	isSaved := func(d document) bool {
		saved, err := client.Find(ctx, d.path)
		isUploaded := err == nil && saved.Size != int64(len(original))
		served := clustertest.Get(t, ctx, cluster, 0, d.link, nil)
		isEmptied := strings.HasSuffix(d.path, "/emptied.rtf")
		isNew := strings.Contains(served.Body, "second") || isEmptied && served.Body == ""
		if served.Status < http.StatusBadRequest && served.Body != original && !isNew {
			t.Fatalf("%s: during the save, the link serves %q", d.path, served.Body)
		}
		if !isUploaded {
			return false
		}

		if saved.ID != d.id {
			t.Errorf("%s: the ID has changed from %s to %s", d.path, d.id, saved.ID)
		}
		// rclone passes on the deletion of Vim's backup before the upload, and a deletion pins links.
		isPinned := strings.HasPrefix(d.path, "rclone/") && d.path != "rclone/office.rtf"
		if served.Status != http.StatusOK || isNew == isPinned {
			t.Errorf("%s: after the save, the link has status %d, and serves %q", d.path, served.Status, served.Body)
		}
		return true
	}
	deadline, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for len(documents) > 0 {
		if !clustertest.Sleep(deadline, 200*time.Millisecond) {
			t.Fatalf("these saves have not arrived: %v", documents)
		}
		documents = slices.DeleteFunc(documents, isSaved)
	}
}
