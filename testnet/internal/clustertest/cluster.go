// Package clustertest has the helpers that tests of an in-process cluster share: starting one, sending mail, downloading
// links, and inspecting disks and backups. Unless they return an error, they end the test when something fails.
package clustertest

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/smtptest"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
)

// Timeout limits one cluster test. It is generous, because the machine may be busy.
const Timeout = 3 * time.Minute

// startedTimeout also covers tests that drive a browser, which can take minutes of CPU time.
const startedTimeout = 4 * Timeout

// ThreeNodesTwoSites is the usual value of testnet.Config.Sites.
var ThreeNodesTwoSites = []string{"berlin", "berlin", "paris"}

// TwoReplicas is a value for testnet.Config.Adjust. With three nodes, it leaves one without a replica.
func TwoReplicas(_ int, c *node.Config) {
	c.Replication.Wanted = 2 // replicas of each file
	c.Replication.Ack = 2    // write quorum
}

// Start starts a cluster, and closes it when the test ends. The context expires after 12 minutes. Nodes log warnings to
// the test's output, or everything if VALISE_TEST_LOG is set. Password hashes are cheap, unless c.Adjust changes that.
func Start(t testing.TB, c testnet.Config) (*testnet.Cluster, context.Context) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), startedTimeout)
	t.Cleanup(cancel)

	level := slog.LevelWarn
	if os.Getenv("VALISE_TEST_LOG") != "" {
		level = slog.LevelDebug
	}
	c.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: level}))

	adjust := c.Adjust
	c.Adjust = func(i int, cfg *node.Config) {
		cfg.TestHooks.InsecureHashes = true // TestHooks holds the node's test hooks
		if adjust != nil {
			adjust(i, cfg)
		}
	}

	cluster, err := testnet.Open(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cluster.Close(); errors.Is(err, lifecycle.ErrPanic) {
			t.Error(err)
		}
		cluster = nil // the testing package keeps this function, and with it the disks, until the process exits
	})
	cluster.Mail.RequireSenderLogin(smtptest.Password)
	cluster.LabelGoroutine()
	return cluster, ctx
}

// Verify runs the cluster's final checks, which also close it.
func Verify(t *testing.T, ctx context.Context, cluster *testnet.Cluster) {
	t.Helper()
	if err := cluster.Verify(ctx); err != nil {
		t.Error(err)
	}
}

// VerifyFiles downloads every acknowledged file through every node, and leaves the cluster running.
func VerifyFiles(t *testing.T, ctx context.Context, cluster *testnet.Cluster) {
	t.Helper()
	must.OK(t, cluster.WaitSettled(ctx))
	must.OK(t, cluster.VerifyFiles(ctx))
}

// AddUser adds an account with a mailbox.
func AddUser(t testing.TB, ctx context.Context, cluster *testnet.Cluster, address string) testnet.User {
	t.Helper()
	user, err := cluster.AddUser(ctx, 0, address)
	if err != nil {
		t.Fatal(err)
	}
	return user
}

// NewNodeConfig returns the configuration of a node that has not joined the cluster yet.
func NewNodeConfig(t *testing.T, cluster *testnet.Cluster, site string) node.Config {
	t.Helper()
	h, err := cluster.NewHost(len(cluster.Hosts), site)
	if err != nil {
		t.Fatal(err)
	}
	return h.Config()
}

// NodeNamed returns the node with this name.
func NodeNamed(t *testing.T, cluster *testnet.Cluster, name string) *testnet.Host {
	t.Helper()
	for _, h := range cluster.Hosts {
		if h.Name == name {
			return h
		}
	}
	t.Fatalf("no node named %q", name)
	return nil
}

// RemoveNode removes a member through node i.
func RemoveNode(t *testing.T, ctx context.Context, cluster *testnet.Cluster, i int, r api.RemoveRequest) api.Removal {
	t.Helper()
	removal, err := cluster.Node(i).Admin().Remove(ctx, r)
	if err != nil || !removal.Done {
		t.Fatalf("remove %s: %+v, %v, hint %q", r.Node, removal, err, errhint.Of(err))
	}
	return removal
}

// MemberStatus returns what node i reports about a member.
func MemberStatus(t *testing.T, ctx context.Context, cluster *testnet.Cluster, i int, name string) api.MemberStatus {
	t.Helper()
	s, err := cluster.Node(i).Admin().Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	index := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == name })
	if index < 0 {
		t.Fatalf("%s does not know %s", cluster.Host(i).Name, name)
	}
	return s.Members[index]
}

// VerifyAuditLog verifies the audit log through node i. heads, if not empty, holds previously saved hashes of the log's
// latest entries, which the log must still match.
func VerifyAuditLog(t *testing.T, ctx context.Context, cluster *testnet.Cluster, i int, heads string) api.AuditVerified {
	t.Helper()
	result, err := cluster.Node(i).Admin().AuditVerify(ctx, api.AuditVerifyRequest{Heads: heads},
		func(api.BackupProgress) {})
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// AdvanceClocks moves the clocks of all nodes forward.
func AdvanceClocks(cluster *testnet.Cluster, by time.Duration) {
	for _, h := range cluster.Hosts {
		h.AdvanceClock(by)
	}
}
