// Package proctest runs the real valise binary in tests: single commands, shell scripts, and clusters of processes.
package proctest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/netio/freeport"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/smtptest"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/datadir"
	"github.com/valise-mail/valise/node/drive/treecheck"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// StartTimeout is how long a node may take to start serving on a busy machine.
const StartTimeout = 90 * time.Second

// A Cluster is a cluster whose nodes are processes of the real binary. Each node is at a site (a location that can fail
// as a whole), and the nodes share the ledger, a metadata database that Raft replicates. Methods identify a node by its
// index in Daemons.
type Cluster struct {
	*testnet.Cluster             // provides the clients and the mail sink; no node runs in this process
	network          SiteNetwork // nil if all nodes are on loopback
	Binary           string
	// LogDir holds the nodes' logs, and also their data directories.
	LogDir      string
	Daemons     []*Daemon
	FirstPort   int           // of the first node; zero means any free ports
	WaitTimeout time.Duration // timeout of WaitStatus; zero means StartTimeout
	StopDelay   time.Duration // how long Finish waits before it stops the nodes
	// AllowOrphans skips the check of the folder trees with which the test otherwise ends.
	AllowOrphans bool
}

// SiteNetwork puts each site into a network namespace of its own.
type SiteNetwork interface {
	// Namespace returns the name of the site's network namespace.
	Namespace(site string) string
	// Address returns the IP address that the site's nodes advertise.
	Address(site string) string
	// AddNode makes a node whose ports start at base reachable for the test.
	AddNode(t testing.TB, site string, base int)
	// ExposeMail makes the test's mail server at addr reachable from every site.
	ExposeMail(t testing.TB, addr string)
}

// A Daemon is the "valise serve" process of one node.
type Daemon struct {
	Dir    string
	Binary string   // path of the executable
	Env    []string // added to the test's environment
	Cmd    *exec.Cmd
	log    *os.File
	exited chan struct{}
	err    error // valid once exited is closed
}

// Start creates a cluster with "valise init" and "valise join", with one node for each entry in sites.
func Start(t testing.TB, ctx context.Context, sites []string) *Cluster {
	t.Helper()
	return StartWith(t, ctx, Binary(t), nil, sites, len(sites))
}

// StartWith is like Start, but takes the binary, an optional network, and the number of Raft voters to wait for.
func StartWith(t testing.TB, ctx context.Context, binary string, network SiteNetwork, sites []string, voters int) *Cluster {
	t.Helper()
	c := New(t, binary, network)
	for _, site := range sites {
		c.AddNode(t, ctx, site, c.Binary)
	}
	c.WaitStatus(t, ctx, 0, "to see all voters", func(s api.Status) bool { return s.Ledger.Voters == voters })
	return c
}

// New returns a cluster with a mail server, but without nodes.
func New(t testing.TB, binary string, network SiteNetwork) *Cluster {
	t.Helper()
	c := &Cluster{Cluster: &testnet.Cluster{}, network: network, LogDir: t.TempDir(), Binary: binary}
	var err error
	c.Mail, err = testnet.NewMailSink()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Mail.Close() })
	c.Mail.RequireSenderLogin(smtptest.Password)
	if network != nil {
		network.ExposeMail(t, c.Mail.Addr())
	}

	t.Cleanup(func() {
		if t.Failed() {
			c.ShowLogs(t)
		}
	})
	return c
}

// daemonPorts hands out blocks with a port for each of a node's six listeners, and one that holds the reservation.
var daemonPorts = freeport.NewRange(10_000, 19_000, 7)

// FreePorts returns the first of six consecutive free ports. They are reserved until the test ends, because other tests
// cannot see that they belong to a stopped node, or to one in a site's network namespace.
func FreePorts(t testing.TB) int {
	t.Helper()
	base, release, err := daemonPorts.Reserve(freeport.Localhost)
	must.OK(t, err)
	t.Cleanup(release)
	return base
}

// AddNode creates the cluster or adds a node to it, and starts that node.
func (c *Cluster) AddNode(t testing.TB, ctx context.Context, site, binary string) {
	t.Helper()
	i := len(c.Daemons)
	d := &Daemon{Dir: filepath.Join(c.LogDir, "n"+strconv.Itoa(i+1)), Binary: binary}
	basePort := c.FirstPort + 10*i
	if c.FirstPort == 0 {
		basePort = FreePorts(t)
	}
	name := fmt.Sprintf("%s-%d", site, i+1)
	flags := []string{"--name", name, "--dir", d.Dir, "--listen-base", strconv.Itoa(basePort)}
	if c.network != nil {
		flags = append(flags, "--advertise", c.network.Address(site))
		c.network.AddNode(t, site, basePort)
	}

	if i == 0 {
		c.Run(t, ctx, "", binary, append([]string{"init", "--org", "example.org", "--site", site}, flags...)...)
	} else {
		invitation := c.Run(t, ctx, "", c.Daemons[0].Binary, "cluster", "invite", "--dir", c.Daemons[0].Dir, "--site", site)
		join := c.inSite(site, append([]string{binary, "join"}, flags...)...)
		c.Run(t, ctx, invitation, join[0], join[1:]...)
	}

	c.Register(t, name, d)
	c.StartNode(t, i)
	c.WaitReady(t, ctx)
}

// Register adds an existing data directory to the cluster, without starting the node. When the test ends, the node is killed,
// and its folder trees are checked.
func (c *Cluster) Register(t testing.TB, name string, d *Daemon) {
	t.Helper()
	cfg, err := node.LoadConfig(filepath.Join(d.Dir, node.ConfigName))
	if err != nil {
		t.Fatal(err)
	}
	i := len(c.Daemons)
	c.Daemons = append(c.Daemons, d)
	// Hosts is the embedded cluster's list of hosts.
	c.Hosts = append(c.Hosts, testnet.ExternalHost(name, cfg))

	t.Cleanup(func() {
		c.KillNodes(i)
		if err := d.VerifyTree(); errors.Is(err, treecheck.ErrOrphans) && !c.AllowOrphans {
			t.Errorf("%s: %v", name, err)
		}
	})
}

// VerifyTree runs treecheck.Verify on the ledger of a stopped node. It also fails if the node has no readable ledger.
func (d *Daemon) VerifyTree() error {
	config := replication.Config{Dir: filepath.Join(d.Dir, datadir.Ledger), Logger: slog.New(slog.DiscardHandler)}
	return replication.ViewStopped(config, treecheck.Verify)
}

// inSite returns the command line that runs command in a site's network namespace.
func (c *Cluster) inSite(site string, command ...string) []string {
	if c.network == nil {
		return command
	}
	return append([]string{"ip", "netns", "exec", c.network.Namespace(site)}, command...)
}

// Run runs a command that must succeed, and returns its standard output.
func (c *Cluster) Run(t testing.TB, ctx context.Context, stdin, binary string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(ctx, binary, args...)
	var out, errs bytes.Buffer
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stdout = &out
	cmd.Stderr = &errs
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s %s: %v\n%s", filepath.Base(binary), args[0], err, errs.Bytes())
	}
	return out.String()
}

// StartNode starts the process of node i.
func (c *Cluster) StartNode(t testing.TB, i int) {
	t.Helper()
	d := c.Daemons[i]
	var err error
	d.log, err = os.OpenFile(c.LogFile(i), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}

	serve := c.inSite(c.Host(i).Config().Site, d.Binary, "serve", "--dir", d.Dir)
	d.Cmd = exec.Command(serve[0], serve[1:]...)
	d.Cmd.Env = append(os.Environ(), d.Env...)
	d.Cmd.Stdout = d.log
	d.Cmd.Stderr = d.log
	if err := d.Cmd.Start(); err != nil {
		t.Fatal(err)
	}

	d.exited = make(chan struct{})
	d.err = nil
	go func() {
		d.err = d.Cmd.Wait()
		close(d.exited)
	}()
}

// LogFile returns the path of node i's log.
func (c *Cluster) LogFile(i int) string { return filepath.Join(c.LogDir, c.Host(i).Name+".log") }

// ShowLogs writes the end of each node's log to the test's output.
func (c *Cluster) ShowLogs(t testing.TB) {
	for i, h := range c.Hosts {
		data, _ := os.ReadFile(c.LogFile(i))
		t.Logf("end of the log of %s:\n%s", h.Name, data[max(0, len(data)-64<<10):])
	}
}

// KillNodes sends SIGKILL to all these nodes, and then waits for them.
func (c *Cluster) KillNodes(nodes ...int) {
	for _, i := range nodes {
		if d := c.Daemons[i]; d.Cmd != nil {
			_ = d.Cmd.Process.Kill() // it may have exited already
		}
	}
	for _, i := range nodes {
		if d := c.Daemons[i]; d.Cmd != nil {
			<-d.exited
			d.log.Close()
			d.Cmd = nil
		}
	}
}

// WaitReady waits until every node serves requests, knows all members and has a current ledger.
func (c *Cluster) WaitReady(t testing.TB, ctx context.Context) {
	t.Helper()
	start := time.Now()
	for i := range c.Daemons {
		c.WaitStatus(t, ctx, i, "to be up", func(s api.Status) bool {
			knowsAllNodes := len(s.Members) == len(c.Daemons) && s.Replication.Nodes == len(c.Daemons)
			// The ledger's age is negative until the node has first caught up with the leader.
			ledgerCurrent := s.Ledger.Quorum && s.Ledger.Age >= 0
			return knowsAllNodes && ledgerCurrent
		})
	}
	t.Logf("%d nodes up after %s", len(c.Daemons), time.Since(start).Round(time.Millisecond))
}

// WaitStatus waits until the status of node i satisfies cond. It fails the test if the process exits.
func (c *Cluster) WaitStatus(t testing.TB, ctx context.Context, i int, description string, cond func(api.Status) bool) {
	t.Helper()
	timeout := cmp.Or(c.WaitTimeout, StartTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("timed out after %s", timeout))
	defer cancel()

	d := c.Daemons[i]
	client := api.Dial(d.Dir)
	err := c.Wait(ctx, c.Host(i).Name+" "+description, func() (bool, error) {
		select {
		case <-d.exited:
			cancel()
			return false, fmt.Errorf("the daemon exited: %w", errors.Join(d.err, errors.New("see its log")))
		default:
		}
		s, err := client.Status(ctx)
		if err != nil {
			return false, err
		}
		if !cond(s) {
			return false, fmt.Errorf("status %+v", s)
		}
		return true, nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// AddUser adds an account and its mailbox from the command line.
func (c *Cluster) AddUser(t testing.TB, ctx context.Context, address string) testnet.User {
	t.Helper()
	var account api.AccountAdded
	out := c.Run(t, ctx, "", c.Binary, "account", "add", "--json", "--dir", c.Daemons[0].Dir, address)
	if err := json.Unmarshal([]byte(out), &account); err != nil {
		t.Fatal(err)
	}
	c.Run(t, ctx, smtptest.Password, c.Binary, "mailbox", "add", "--dir", c.Daemons[0].Dir,
		"--next-hop", c.Mail.Addr(), "--tls", "none", "--user", address, address)
	return testnet.User{Account: account.Account, Address: address, Password: account.AppPassword}
}

// SendRandom sends a file of random bytes through node i and returns its link, which Finish will check.
func (c *Cluster) SendRandom(t testing.TB, ctx context.Context, i int, user testnet.User, name string, size int) string {
	t.Helper()
	return clustertest.SendFile(t, ctx, c.Cluster, i, user, name, clustertest.RandomBytes(size))
}

// Finish downloads every acknowledged file through every node, waits for missing replicas, and checks that each node
// shuts down cleanly.
func (c *Cluster) Finish(t testing.TB, ctx context.Context) {
	t.Helper()
	if err := c.VerifyFiles(ctx); err != nil {
		t.Error(err)
	}
	for i := range c.Daemons {
		c.WaitStatus(t, ctx, i, "to report no missing replicas", func(s api.Status) bool { return s.Replication.Missing == 0 })
	}

	time.Sleep(c.StopDelay)
	for i := range c.Daemons {
		c.StopNode(t, i)
	}
}

// StopNode stops node i as a service manager does.
func (c *Cluster) StopNode(t testing.TB, i int) {
	t.Helper()
	d := c.Daemons[i]
	if err := d.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
	select {
	case <-d.exited:
		if d.err != nil {
			t.Errorf("%s did not shut down cleanly: %v", c.Host(i).Name, d.err)
		}
	case <-time.After(StartTimeout):
		t.Errorf("%s did not stop in time; its log has the stack traces", c.Host(i).Name)
		_ = d.Cmd.Process.Signal(syscall.SIGQUIT) // writes its goroutines into the log
		<-d.exited
	}
	d.log.Close()
	d.Cmd = nil
}

// LeaderIndex returns the number of the node that leads the ledger.
func (c *Cluster) LeaderIndex(t testing.TB, ctx context.Context) (leader int) {
	t.Helper()
	c.WaitStatus(t, ctx, 0, "to know a leader", func(s api.Status) bool {
		for _, m := range s.Members {
			if !m.Leader {
				continue
			}
			for i, h := range c.Hosts {
				if h.Name == m.Name {
					leader = i
					return true
				}
			}
		}
		return false
	})
	return leader
}

// DriveClient returns a client of the user's drive at the first node.
func (c *Cluster) DriveClient(t testing.TB, ctx context.Context, user testnet.User) *driveapi.Client {
	t.Helper()
	return &driveapi.Client{
		Site:  "http://" + c.Host(0).Config().Listen.App,
		Token: clustertest.TokenOf(t, ctx, c.Cluster, api.Dial(c.Daemons[0].Dir), user.Address),
		HTTP:  &http.Client{Transport: http.DefaultTransport},
	}
}

// Put stores a file with "valise put".
func (c *Cluster) Put(
	t *testing.T, ctx context.Context, user testnet.User, name string, content []byte, flags ...string,
) (done api.PutDone) {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, content, 0o600); err != nil {
		t.Fatal(err)
	}
	args := append([]string{"put", "--json", "--dir", c.Daemons[0].Dir, "--account", user.Address}, flags...)
	out := c.Run(t, ctx, "", c.Binary, append(args, file)...)
	if err := json.Unmarshal([]byte(out), &done); err != nil {
		t.Fatal(err)
	}
	return done
}

// Status returns the status of node i.
func (c *Cluster) Status(t testing.TB, ctx context.Context, i int) api.Status {
	t.Helper()
	s, err := api.Dial(c.Daemons[i].Dir).Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return s
}
