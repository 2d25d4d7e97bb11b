// Package nodetest is the fixture for tests that need a running node.
//
// New starts a one-node cluster on an in-memory file system, and closes it when the test ends. To change a setting,
// pass an edited Config to InitAndStart. The other files have the clients and fake servers that the tests of several
// packages share. A helper that only one package needs belongs in that package.
//
// The fixture imports every component, so a component's tests use it from an external test package, such as links_test.
package nodetest

import (
	"context"
	"sync"
	"time"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/cluster/operator"
)

// A Node is a running node with access to its components.
type Node struct {
	*node.Node
	Config node.Config // as passed to Open

	Addrs api.ListenersStatus // the addresses that the servers are bound to

	// AllowPanics is for tests that cause a panic on purpose.
	AllowPanics bool
	// AllowUndeclaredKeys is for tests that write the records of a newer release.
	AllowUndeclaredKeys bool
	// AllowOrphans is for tests that put an entry into no folder on purpose.
	AllowOrphans bool
	ledgerCheck  sync.Once
	ledgerErr    error
}

// Open is like node.Open. It does not wait for a quorum, and the caller closes the node.
func Open(ctx context.Context, c node.Config) (*Node, error) {
	n, err := node.Open(ctx, c)
	if err != nil {
		return nil, err
	}
	return &Node{Node: n, Config: c, Addrs: n.Reporter.Config.Servers()}, nil
}

// Health returns the report of "valise check".
func (n *Node) Health(ctx context.Context) (api.Health, error) { return n.Collector.Report(ctx) }

// Operator returns the actor of the operator's commands.
func (n *Node) Operator() operator.Operator { return operator.Operator{Cluster: n.Cluster} }

// Now returns the node's time as ledger records store it, in UTC and whole seconds.
func (n *Node) Now() time.Time { return n.Cluster.MachineClock().UTC().Truncate(time.Second) }

// KeyFile describes the file with the private key of the node that c configures.
func KeyFile(c node.Config) keyring.File {
	return keyring.File{
		FS: c.TestHooks.FS, Dir: c.Dir, Passphrase: c.Passphrase, NewPassphrase: c.NewPassphrase, ScryptWorkFactor: 10,
	}
}
