// Package node assembles a Valise server. It opens the components in dependency order, wires them together, runs the
// network servers, and closes everything in reverse order.
package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/node/accounts"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/cluster/service"
	"github.com/valise-mail/valise/node/directory"
	"github.com/valise-mail/valise/node/directory/ldapsync"
	"github.com/valise-mail/valise/node/drive/folders"
	"github.com/valise-mail/valise/node/drive/treecheck"
	"github.com/valise-mail/valise/node/health"
	"github.com/valise-mail/valise/node/health/status"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/linkaccess"
	"github.com/valise-mail/valise/node/links/linknotices"
	"github.com/valise-mail/valise/node/links/publisher"
	"github.com/valise-mail/valise/node/mail/heldmail"
	"github.com/valise-mail/valise/node/mail/mailstats"
	"github.com/valise-mail/valise/node/mail/outbox"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/retention"
	"github.com/valise-mail/valise/node/slim"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/node/storage/blocksonly"
	"github.com/valise-mail/valise/node/web/session"
)

// A Node is one running daemon. Its methods may be called concurrently.
//
// A node keeps its data in two places, and has a separate network to the other nodes for each:
//   - The ledger is the Raft-replicated metadata database. It uses the control network.
//   - The store holds the contents of files (blobs), split into blocks. It uses the data network.
//
// The exported fields are the components, for tests. They must not be replaced, and can change in any release.
type Node struct {
	cfg       Config    // as at start-up
	settings  *settings // the config after reloads
	lifecycle *lifecycle.Group
	Cluster   *cluster.Cluster

	trial *keyring.Trial // nil unless this is a trial restore
	// dialReadOnly is for the virus scanner and the identity providers, which a trial may use too.
	dialReadOnly func(ctx context.Context, network, addr string) (net.Conn, error)

	Blobs       *blobs.Service
	Mailboxes   *mailbox.Mailboxes
	Links       *links.Links
	Library     *linkaccess.Library
	Publisher   *publisher.Publisher
	Fallback    *publisher.Fallback
	LinkNotices *linknotices.Notifier
	Folders     *folders.Folders
	TreeCheck   *treecheck.Checker
	Accounts    *accounts.Accounts
	AuditLog    *auditlog.Log

	Outbox     *outbox.Outbox
	HeldMail   *heldmail.Service
	MailStats  *mailstats.Service
	Retention  *retention.Retention
	federation federation

	Slimming  *slim.Service
	Directory directory.Service
	LDAP      ldapsync.Service
	Backups   *backup.Backups
	Schedule  *backup.Schedule
	Reporter  *status.Reporter
	Collector *health.Collector

	services      service.List
	servers       servers
	Authenticator *session.Authenticator // set when the servers open
}

// Open starts the node whose data directory is c.Dir. If it returns an error, nothing is left running. Each component
// is opened after those that it depends on, and Close reverses that order.
func Open(ctx context.Context, c Config) (*Node, error) {
	n, err := newNode(c)
	if err != nil {
		return nil, err
	}

	err = n.runSteps(ctx, []step{
		{"open the data directory", n.openIdentity}, // locks it, and reads the node's key
		{"check the node type", n.requireFullNode},
		{"listen for other nodes", n.openNetwork}, // admits peers by the stored member list
		{"open the ledger", n.openLedger},         // needs the control network
		{"look for nodes that have moved", n.Cluster.ApplyAddressOverrides},
		{"open the store", n.openStore},
		{"prepare the search index", n.Folders.Searcher.Indexer.Init},
		{"start block replication", n.Blobs.OpenReplication}, // from here on other nodes may send blocks
		{"load the cluster state", n.loadClusterState},       // keys and members, from the local ledger
		{"start moving pack files", n.startPackMover},
		{"open the audit log", n.AuditLog.Open},
		{"open the virus scanner", n.Blobs.OpenScanner},
		{"start data loss prevention", n.startDLP},
		{"open the drives", n.Folders.Open},
		{"start indexing", n.Folders.Searcher.Start},
		{"open the mail statistics", n.MailStats.Open},
		{"open the list of held mail", n.openHeldMail},
		{"open the outbox", n.startOutbox},
		{"start federation", n.startFederation},
		{"list the services", n.listServices},
		{"open the servers", n.openServers}, // clients are served only once everything else is open
		{"start the services", n.startServices},
	})
	if errors.Is(err, syscall.ENOSPC) && errhint.Of(err) == "" {
		err = errhint.Add(err, "free up space on the node's disk and start it again; no acknowledged data is lost")
	}
	if err != nil {
		return nil, err
	}

	if warning := n.Reporter.Config.DescriptorWarning; warning != "" {
		n.Cluster.Log.WarnContext(ctx, warning)
	}
	n.Cluster.Log.InfoContext(ctx, "node is up", "site", n.Cluster.Site(), "smtp", n.servers.smtp, "files", n.servers.files)
	return n, nil
}

func (n *Node) startDLP(context.Context) error {
	n.Links.DLP.Start(n.Cluster.Ledger)
	return nil
}

// BlocksOnly reports whether c.Dir belongs to a blocks-only node, which must be started with OpenBlocksOnly instead of
// Open. If there is no node in c.Dir it returns false, and leaves it to Open to report that.
func BlocksOnly(c Config) (bool, error) {
	file, err := keyring.PeekCluster(c.fs(), c.Dir)
	return file.BlocksOnly(), err
}

// OpenBlocksOnly starts the blocks-only node whose data directory is c.Dir. Such a node stores encrypted blocks, and
// has neither the cluster's metadata nor its keys. If OpenBlocksOnly returns an error, nothing is left running.
func OpenBlocksOnly(ctx context.Context, c Config) (*blocksonly.Node, error) {
	n, err := newNode(c)
	if err != nil {
		return nil, err
	}
	b := &blocksonly.Node{
		Cluster:      n.Cluster,
		Contents:     n.Blobs,
		Life:         n.lifecycle,
		Organisation: c.Organisation,
		Reserve:      int64(c.Store.Reserve),
		Free:         c.freeSpace,
		Explain:      n.Cluster.Explain,
		CloseAll:     n.Close,
	}
	err = n.runSteps(ctx, []step{
		{"open the data directory", n.openIdentity},
		{"check the node type", b.CheckDataDir},
		{"listen for other nodes", n.openNetwork},
		{"open the store", n.openStore},
		{"start block replication", b.OpenReplication}, // from here on members may send blocks
		{"load the cluster state", b.StartServing},
		{"open the admin socket", func(context.Context) error { return n.serveSocket(b.Handler()) }},
	})
	if err != nil {
		return nil, err
	}
	n.Cluster.Log.InfoContext(ctx, "blocks-only node is up", "site", n.Cluster.Site())
	return b, nil
}

// A step is one stage of start-up. Its name prefixes its error.
type step struct {
	name string
	run  func(context.Context) error
}

// runSteps runs the steps in order. If one fails, it closes everything that has been opened.
func (n *Node) runSteps(ctx context.Context, steps []step) error {
	for _, s := range steps {
		if err := s.run(ctx); err != nil {
			n.lifecycle.Stop(err)
			_ = n.lifecycle.Close(n.closeServers) // err matters more
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

// ErrLeft is the error with which a node stops after leaving the cluster at its operator's request.
var ErrLeft = cluster.ErrLeft

// Done returns a channel that is closed when the node has failed or been closed.
func (n *Node) Done() <-chan struct{} { return n.lifecycle.Context().Done() }

// Err returns the error that stopped the node. It is nil while the node runs and after a normal Close.
func (n *Node) Err() error { return n.lifecycle.Err() }

// Close stops the servers and then closes the other components in reverse order. If a backup target does not respond,
// it returns an error after 30 seconds, and the data directory stays locked until the target does.
func (n *Node) Close() error {
	n.lifecycle.Stop(nil)
	if err := n.lifecycle.Close(n.closeServers); err != nil {
		return errhint.Add(err, "check that the backup's disk or network share responds; no acknowledged data is lost")
	}
	return nil
}

// Run opens the node and runs it until ctx is cancelled or the node fails.
func Run(ctx context.Context, c Config) error {
	n, err := Open(ctx, c)
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case <-n.Done():
	}
	err = n.Err()
	return errors.Join(err, n.Close())
}
