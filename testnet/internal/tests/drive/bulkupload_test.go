//go:build external

package drive

import (
	"os"
	"os/exec"
	"testing"
)

// bulkScript uploads enough small files for a bulk upload, one of them empty, and downloads them again.
const bulkScript = `
	mkdir a b
	for i in $(seq 100 219); do echo $i >a/$i; done
	touch a/150-empty
	sync_dir a; sync_dir b
	diff -r -x '.*' a b`

func TestNextcloudUploadsManyFilesWithAnEmptyOne(t *testing.T) {
	t.Parallel()
	script := desktopApps["Nextcloud"] + bulkScript
	t.Run("stable", func(t *testing.T) {
		_, ctx, client := startForDesktop(t)
		cmd := exec.CommandContext(ctx, "sh", "-exc", script)
		cmd.Dir = t.TempDir()
		cmd.Env = []string{
			"PATH=" + os.Getenv("PATH"), "HOME=" + cmd.Dir, "LANG=C.UTF-8",
			"SITE=" + client.Site, "USER=" + desktopUser, "TOKEN=" + client.Token,
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out[max(0, len(out)-8000):])
		}
	})
	t.Run("unstable", func(t *testing.T) {
		_, ctx, client := startForDesktop(t)
		runInUnstable(t, ctx, t.TempDir(), client.Site, client.Token, script)
	})
}
