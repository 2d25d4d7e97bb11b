//go:build long

package upgrade

import (
	"bufio"
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/base/release"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

const tooOldRelease = "a680b83df" // 0.5.0

// An operator skips a release, and restarts the nodes one by one although prepare-restart waits.
func TestOlderReleaseIsRefused(t *testing.T) {
	t.Parallel()
	old, previous, current := proctest.BinaryOf(t, tooOldRelease), proctest.BinaryOf(t, proctest.LatestRelease), proctest.Binary(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*clustertest.Timeout)
	defer cancel()
	c := proctest.StartWith(t, ctx, old, nil, threeSites, len(threeSites))
	user := c.AddUser(t, ctx, "sender@example.org")
	depot := proctest.New(t, old, nil)
	depot.Register(t, "depot", &proctest.Daemon{Dir: joinBlocksOnly(t, ctx, c, old), Binary: old})
	depot.StartNode(t, 0)

	if reason := firstReasonToWait(t, ctx, current, c.Daemons[0].Dir); !strings.Contains(reason, "runs Valise 0.5.0, which is too old") {
		t.Errorf("prepare-restart: got %q, want it to wait for an old node", reason)
	}

	// One upgraded node stays alone, and does not stop the others.
	restartWith(t, c, 0, current)
	waitForRefusal(t, ctx, c, "paris-2")
	waitForFormat(t, ctx, c, replication.PreviousFormat-1, 1, 2)
	c.SendRandom(t, ctx, 1, user, "old majority.bin", 1<<20)
	if c.Status(t, ctx, 0).Ledger.Quorum {
		t.Error("the upgraded node has a quorum with old ones")
	}

	restartWith(t, c, 1, current)
	waitForFormat(t, ctx, c, replication.PreviousFormat, 0, 1)
	waitForRefusal(t, ctx, c, "depot")
	must.OK(t, c.Wait(ctx, "the old node to lose its quorum", func() (bool, error) {
		s, err := api.Dial(c.Daemons[2].Dir).Status(ctx)
		return err != nil || !s.Ledger.Quorum, nil // it stops if it learns that the ledger's format has risen
	}))
	c.SendRandom(t, ctx, 0, user, "new majority.bin", 1<<20)

	join := exec.CommandContext(ctx, old, "join", "--dir", t.TempDir(), "--listen-base", strconv.Itoa(proctest.FreePorts(t)))
	join.Stdin = strings.NewReader(c.Run(t, ctx, "", current, "cluster", "invite", "--dir", c.Daemons[0].Dir, "--site", "oslo"))
	if out, err := join.CombinedOutput(); err == nil || !strings.Contains(string(out), "install Valise "+release.Version) {
		t.Errorf("joining: got %v, want a refusal that names the release:\n%s", err, out)
	}

	// The previous release is admitted, although the member records still name 0.5.0.
	c.KillNodes(2)
	c.Daemons[2].Binary = previous
	c.StartNode(t, 2)
	restartWith(t, depot, 0, previous)
	waitForFormat(t, ctx, c, replication.PreviousFormat, 0, 1, 2)
	c.WaitStatus(t, ctx, 0, "to reach all nodes", func(s api.Status) bool {
		return !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return !m.Self && !m.Connected })
	})

	restartWith(t, c, 2, current)
	waitForFormat(t, ctx, c, replication.NewestFormat, 0, 1, 2)
	c.Finish(t, ctx)
}

// joinBlocksOnly creates the data directory of a blocks-only node named depot.
func joinBlocksOnly(t *testing.T, ctx context.Context, c *proctest.Cluster, binary string) (dir string) {
	dir = filepath.Join(t.TempDir(), "depot")
	ticket := c.Run(t, ctx, "", binary, "cluster", "invite", "--dir", c.Daemons[0].Dir, "--site", "depot", "--blocks-only")
	c.Run(t, ctx, ticket, binary, "join", "--name", "depot", "--dir", dir, "--listen-base", strconv.Itoa(proctest.FreePorts(t)))
	return dir
}

// firstReasonToWait runs the command with which the Debian package waits, and returns its first message.
func firstReasonToWait(t *testing.T, ctx context.Context, binary, dir string) string {
	ctx, cancel := context.WithCancel(ctx)
	cmd := exec.CommandContext(ctx, binary, "node", "prepare-restart", "--dir", dir)
	stderr, err := cmd.StderrPipe()
	must.OK(t, err)
	must.OK(t, cmd.Start())
	line, _ := bufio.NewReader(stderr).ReadString('\n')
	cancel()
	_ = cmd.Wait() // it was killed
	return line
}

func restartWith(t *testing.T, c *proctest.Cluster, i int, binary string) {
	t.Helper()
	c.StopNode(t, i)
	c.Daemons[i].Binary = binary
	c.StartNode(t, i)
}

func waitForRefusal(t *testing.T, ctx context.Context, c *proctest.Cluster, name string) {
	t.Helper()
	c.WaitStatus(t, ctx, 0, "to refuse "+name, func(s api.Status) bool {
		isDown := slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == name && !m.Connected })
		return isDown && strings.Contains(strings.Join(s.Warnings, "\n"), "install Valise "+release.Version+" on "+name)
	})
}
