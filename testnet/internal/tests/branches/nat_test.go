//go:build long

package branches

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// A branch joins with the manual's commands, through a firewall that allows only the two cluster ports.
func TestBranchBehindNAT(t *testing.T) {
	t.Parallel()
	o := startOffices(t, layout{nodes: []string{"hq"}, otherSites: []string{"lyon"}, nat: []string{"lyon"}, voters: 1})
	listen := o.Host(0).Config().Listen
	_, dataPort, _ := net.SplitHostPort(listen.Libp2p)
	_, ledgerPort, _ := net.SplitHostPort(listen.Ledger)
	o.lab.Firewall(t, "hq", dataPort, ledgerPort)

	ports := proctest.FreePorts(t)
	o.lab.AddNode(t, "lyon", ports)
	must.OK(t, os.Symlink(o.Daemons[0].Dir, filepath.Join(o.LogDir, "hq")))
	adapt := strings.NewReplacer("valise ", `"$0" `,
		"192.168.1.10", fmt.Sprintf("%s --listen-base %d", o.lab.Address("lyon"), ports))
	steps := codeBlocks(manualSection(t, "Connect a branch behind NAT"), "sh")
	for i, site := range []string{"hq", "lyon"} {
		cmd := exec.Command("ip", "netns", "exec", o.lab.Namespace(site), "sh", "-ec", adapt.Replace(steps[i]), o.Binary)
		cmd.Dir = o.LogDir
		_, err := proctest.Output(cmd)
		must.OK(t, err)
	}
	o.Register(t, "lyon", &proctest.Daemon{Dir: filepath.Join(o.LogDir, "lyon"), Binary: o.Binary})
	o.StartNode(t, 1)
	o.WaitReady(t, t.Context())

	exchangeFiles := func() {
		for from, to := range []int{1, 0} {
			f := mustStore(t, o.mail, from, 300_000)
			eventually(t, "download", func(ctx context.Context) error { return o.download(ctx, to, f) })
			o.revoke(t, from, f.link)
			eventually(t, "revoke", func(ctx context.Context) error { return o.denies(ctx, to, f.link) })
		}
	}
	exchangeFiles()
	o.lab.RestartRouter(t, "lyon")
	exchangeFiles()

	o.Run(t, t.Context(), "", o.Binary, "cluster", "primary-site", "--dir", o.Daemons[0].Dir, "hq")
	o.WaitStatus(t, t.Context(), 0, "to hold the majority", func(s api.Status) bool {
		return s.Ledger.Voters == 1 && s.Ledger.State == "leader"
	})
}
