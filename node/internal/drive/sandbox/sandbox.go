// Package sandbox isolates the document converters, which are large C++ programs that parse untrusted input.
package sandbox

import (
	"context"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// isolation holds bubblewrap's arguments: read-only system programs and fonts, a tmpfs, no network, and none of the
// node's files.
var isolation = strings.Fields(`
	--unshare-all --unshare-user --uid 65534 --gid 65534 --cap-drop ALL --die-with-parent
	--ro-bind /usr /usr --tmpfs /usr/local --remount-ro /usr/local
	--ro-bind-try /bin /bin --ro-bind-try /lib /lib --ro-bind-try /lib64 /lib64
	--ro-bind-try /etc/fonts /etc/fonts --ro-bind-try /var/cache/fontconfig /var/cache/fontconfig
	--ro-bind-try /etc/libreoffice /etc/libreoffice
	--ro-bind-try /etc/alternatives /etc/alternatives --ro-bind-try /etc/ld.so.cache /etc/ld.so.cache
	--proc /proc --dev /dev --remount-ro /dev --size 402653184 --tmpfs /tmp --remount-ro / --chdir /tmp`)

// Run runs a fixed shell script in the sandbox, until it exits or ctx ends.
func Run(ctx context.Context, out io.Writer, in io.Reader, script string, args ...string) error {
	return runWithoutCapabilities(command(ctx, out, in, script, args))
}

func command(ctx context.Context, out io.Writer, in io.Reader, script string, args []string) *exec.Cmd {
	// Allow no core dumps and 1 GiB of memory, and make the OOM killer pick the converter before the node.
	const limits = "ulimit -c 0; ulimit -d 1048576; echo 1000 >/proc/self/oom_score_adj; "
	cmd := exec.CommandContext(ctx, "bwrap",
		slices.Concat(isolation, []string{"/bin/sh", "-c", limits + script, "sh"}, args)...)
	cmd.WaitDelay = time.Second // a leftover process must not block all further conversions by holding the pipes
	cmd.Stdin = in
	cmd.Stdout = out
	cmd.Env = []string{"PATH=/usr/bin:/bin", "HOME=/tmp", "LANG=C.UTF-8"}
	return cmd
}
