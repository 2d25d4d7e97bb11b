package node

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/dht"
	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/node/internal/state/keyring"
	"github.com/valise-mail/valise/node/internal/state/orgsettings"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

// ledgerDir is the subdirectory of the data directory that holds the ledger, the replicated metadata database.
const ledgerDir = "ledger"

// Init creates the first node of a new cluster in c.Dir. It writes, in this order:
//   - the node's private key and the config;
//   - a ledger with this node as its only Raft voter, holding the organisation's secrets wrapped (encrypted) for this
//     node's key;
//   - cluster.json. A directory without this file is incomplete and may be initialised again.
func Init(ctx context.Context, c Config) error {
	if err := c.Validate(); err != nil {
		return err
	}
	fs, err := c.createDataDir()
	if err != nil {
		return err
	}

	identity, err := keyring.NewIdentity()
	if err != nil {
		return err
	}
	if err := c.keyFile().Save(identity); err != nil {
		return fmt.Errorf("save node key: %w", err)
	}
	if err := c.save(fs); err != nil {
		return err
	}

	orgPublic, orgKey, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	clusterFile := keyring.ClusterFile{
		Version:      1,
		Cluster:      dht.ClusterID(orgPublic),
		Organisation: c.Organisation,
		OrgKey:       orgPublic,
		Node:         identity.ID.String(),
	}
	if err := c.bootstrapLedger(ctx, fs, identity, clusterFile, orgKey); err != nil {
		return fmt.Errorf("bootstrap ledger: %w", err)
	}
	return clusterFile.Save(fs, c.Dir)
}

// createDataDir creates the data directory, or removes the ledger from an incomplete one. It fails if the directory
// already belongs to a node.
func (c *Config) createDataDir() (vfs.FS, error) {
	fs := c.fs()
	if err := c.checkDataDirUnused(fs); err != nil {
		return nil, err
	}

	if err := fs.MkdirAll(c.Dir, 0o700); err != nil {
		return nil, errhint.Add(fmt.Errorf("create directory %s: %w", c.Dir, err),
			"choose a --dir that this user may write to")
	}
	if err := fs.RemoveAll(fs.PathJoin(c.Dir, ledgerDir)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	return fs, atomicfile.SyncDir(fs, fs.PathDir(c.Dir))
}

// checkDataDirUnused returns an error unless it is certain that the data directory belongs to no node.
func (c *Config) checkDataDirUnused(fs vfs.FS) error {
	// Either of these files shows that the directory is in use.
	markers := []struct {
		name        string
		errIfExists error
	}{
		{
			name: keyring.ClusterFileName,
			errIfExists: errhint.Add(fmt.Errorf("%s is already a node's data directory", c.Dir),
				`"valise serve" starts it; choose another --dir for a new one`),
		},
		{
			name: networkDir, // package dht creates this directory when a node first runs
			errIfExists: errhint.Add(
				fmt.Errorf("%s contains a node's data, but its %s is missing", c.Dir, keyring.ClusterFileName),
				"restore that file from a backup, or choose another --dir for a new node"),
		},
	}
	for _, marker := range markers {
		_, err := fs.Stat(fs.PathJoin(c.Dir, marker.name))
		if err == nil {
			return marker.errIfExists
		}
		if !errors.Is(err, os.ErrNotExist) {
			return errhint.Add(fmt.Errorf("check whether %s is a node's data directory: %w", c.Dir, err),
				"choose a --dir that this user may read and write")
		}
	}
	return nil
}

// save writes c to the config file in the data directory.
func (c *Config) save(fs vfs.FS) error {
	var buf bytes.Buffer
	if err := c.WriteWithRules(&buf); err != nil {
		return err
	}
	if err := atomicfile.Write(fs, fs.PathJoin(c.Dir, ConfigName), buf.Bytes()); err != nil {
		return fmt.Errorf("save config: %w", err)
	}
	return nil
}

// newLedger creates and opens an empty single-voter ledger, which needs no network. It waits until the ledger has the
// newest format, so that all features are available from the first start.
func (c *Config) newLedger(ctx context.Context, fs vfs.FS, identity *keyring.Identity) (*replication.DB, error) {
	ledgerConfig := replication.Config{
		Dir:    fs.PathJoin(c.Dir, ledgerDir),
		FS:     fs,
		ID:     identity.ID,
		Site:   c.Site,
		Lane:   noNetwork{},
		Logger: c.log(),
	}
	const bootstrap = true // this node starts as the only voter
	if err := replication.Create(ledgerConfig, bootstrap); err != nil {
		return nil, err
	}
	db, err := replication.Open(ctx, ledgerConfig)
	if err != nil {
		return nil, err
	}

	for db.Status().Format < replication.NewestFormat {
		select {
		case <-time.After(time.Millisecond):
		case err := <-db.Fatal():
			db.Close()
			return nil, err
		case <-ctx.Done():
			db.Close()
			return nil, ctx.Err()
		}
	}
	return db, nil
}

// bootstrapLedger creates the ledger and writes its first records.
func (c *Config) bootstrapLedger(
	ctx context.Context,
	fs vfs.FS,
	identity *keyring.Identity,
	clusterFile keyring.ClusterFile,
	orgKey ed25519.PrivateKey,
) error {
	db, err := c.newLedger(ctx, fs, identity)
	if err != nil {
		return err
	}
	defer db.Close()

	// Generate one secret of each kind. They are stored wrapped for this node's key, as generation 1.
	secrets := map[string][]byte{keyring.Organisation: orgKey.Seed()}
	for _, kind := range keyring.Kinds {
		if secrets[kind] == nil {
			s := make([]byte, 32)
			rand.Read(s)
			secrets[kind] = s
		}
	}

	dataAddrs, controlAddrs, err := c.advertisedAddrs()
	if err != nil {
		return err
	}
	now := c.now()
	wrapped := map[string][]byte{}
	for kind, secret := range secrets {
		wrapped[kind], err = keyring.WrapTo(clusterFile.Cluster, kind, 1, identity.ID, identity.SealKey(), secret)
		if err != nil {
			return err
		}
	}

	signing := ed25519.NewKeyFromSeed(secrets[keyring.Signing])
	return db.Update(ctx, func(tx *replication.Tx) error {
		records.Put(tx, cluster.OrganisationKey, cluster.OrganisationRecord{
			Name:        c.Organisation,
			PublicFiles: c.Public.Files,
			PublicApp:   c.Public.App,
			Created:     now,
		})
		records.Put(tx, cluster.PolicyKey, c.Copies.record())
		records.Put(tx, orgsettings.PolicyKey, orgsettings.Policy{MailFallback: true})
		// The class dht.Member is a full node. Bulk and Ledger are its addresses for file data and for ledger
		// replication.
		records.Put(tx, cluster.MemberKey(identity.ID), cluster.MemberRecord{
			Name: c.name(), Site: c.Site, Class: uint8(dht.Member),
			SealKey: identity.SealKey(), Joined: now, Bulk: dataAddrs, Ledger: controlAddrs,
		})
		for kind, sealed := range wrapped {
			records.Put(tx, keyring.WrappedKey(kind, 1, identity.ID), keyring.WrappedRecord{Sealed: sealed, Created: now})
		}
		// Signal that the member list has changed.
		cluster.BumpMembers(tx)
		return authz.PutSigningKey(tx, authz.SigningKey{ID: 1, Public: signing.Public().(ed25519.PublicKey), Created: now})
	})
}

// noNetwork is the transport of a ledger that has no peers.
type noNetwork struct{}

var _ replication.Lane = noNetwork{}

func (noNetwork) Handle(string, func(network.Stream)) {}
func (noNetwork) Dial(context.Context, peer.ID, string) (network.Stream, error) {
	return nil, net.ErrClosed
}
