package proctest

import (
	"context"
	"os/exec"
	"testing"
)

// InUnstable returns a command that runs a program from the Debian unstable root file system that
// scripts/install-test-tools.sh creates. The program can write only to dir, which is its home and working directory.
func InUnstable(t *testing.T, ctx context.Context, dir string, command ...string) *exec.Cmd {
	t.Helper()
	root := InstalledPath(t, "VALISE_UNSTABLE")
	sandbox := []string{
		"--die-with-parent", "--unshare-pid", "--ro-bind", root + "/usr", "/usr", "--ro-bind", root + "/etc", "/etc",
		"--symlink", "usr/bin", "/bin", "--symlink", "usr/lib", "/lib", "--symlink", "usr/lib64", "/lib64",
		"--dev", "/dev", "--proc", "/proc", "--tmpfs", "/tmp", "--bind", dir, dir, "--chdir", dir,
	}
	cmd := exec.CommandContext(ctx, "bwrap", append(sandbox, command...)...)
	cmd.Env = []string{"PATH=/usr/bin", "LANG=C.UTF-8", "HOME=" + dir}
	return cmd
}
