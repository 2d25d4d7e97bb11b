//go:build long

package membership

import (
	"context"
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// The only voter is reverted to a snapshot. The operator runs the commands that Valise prints, and nothing else.
func TestPrintedStepsReuniteOffices(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*clustertest.Timeout)
	defer cancel()
	c := proctest.Start(t, ctx, []string{"hq", "paris"})
	hq, paris := c.Daemons[0], c.Daemons[1]
	shell := func(dir, command string) string {
		return c.Run(t, ctx, "", "sh", "-c", `cd `+dir+`; valise() { `+c.Binary+` "$@"; }; `+command)
	}
	user := c.AddUser(t, ctx, "sender@example.org")
	shell(hq.Dir, "valise cluster primary-site hq")
	c.WaitStatus(t, ctx, 1, "to lose its vote", func(s api.Status) bool { return s.Ledger.Voters == 1 })
	revoked := c.Put(t, ctx, user, "revoked.bin", []byte("revoked")).Link
	c.StopNode(t, 0)
	shell(c.LogDir, "cp -a "+hq.Dir+" snapshot")
	c.StartNode(t, 0)
	c.WaitReady(t, ctx)
	newer := c.SendRandom(t, ctx, 1, user, "newer.bin", 400_000)
	shell(paris.Dir, "valise revoke '"+revoked+"'")
	wantLinks := func(i int) {
		for link, want := range map[string]bool{revoked: false, newer: true} {
			if got := clustertest.Get(t, ctx, c.Cluster, i, link, nil).Status; (got == http.StatusOK) != want {
				t.Errorf("node %d answers %d to %s", i, got, link)
			}
		}
	}

	c.KillNodes(0)
	shell(c.LogDir, "rm -r "+hq.Dir+" && mv snapshot "+hq.Dir)
	oneLine := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	for _, command := range []string{"! valise serve 2>&1", "! valise check"} {
		if said := oneLine(shell(hq.Dir, command)); !strings.Contains(said, `run "valise check" on a node that is still running`) {
			t.Fatalf("%s: %s", command, said)
		}
	}
	wantLinks(1)

	said := oneLine(shell(paris.Dir, "! valise check"))
	remedy := regexp.MustCompile(`stop all nodes, run "([^"]+)" on this one`).FindStringSubmatch(said)
	if remedy == nil {
		t.Fatal(said)
	}
	c.StopNode(t, 1)
	newDir := filepath.Join(c.LogDir, "new")
	fillIn := strings.NewReplacer("SITE", "hq", "OLD", hq.Dir, "NEW", newDir,
		"valise join", "valise join --listen-base "+strconv.Itoa(proctest.FreePorts(t)))
	for line := range strings.Lines(shell(paris.Dir, remedy[1])) {
		switch command, isCommand := strings.CutPrefix(line, "  "); {
		case strings.HasPrefix(command, "valise serve"):
			c.StartNode(t, 1)
			c.WaitStatus(t, ctx, 1, "to lead", func(s api.Status) bool { return s.Ledger.Quorum })
		case isCommand:
			shell(paris.Dir, fillIn.Replace(command))
		}
	}

	c.Daemons, c.Houses = c.Daemons[1:], c.Houses[1:]
	c.Register(t, "hq", &proctest.Daemon{Dir: newDir, Binary: c.Binary})
	c.StartNode(t, 1)
	c.WaitReady(t, ctx)
	wantLinks(1)
	c.Finish(t, ctx)
}
