package keyring

import (
	"cmp"
	"context"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/hpke"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/dht"
	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/release"
)

// Names of the identity files in the data directory. The private key is the only secret that is not in the ledger; all
// others are stored there, wrapped with it.
const (
	FileName        = "node.key"     // PKCS #8 in PEM, Ed25519; or an age file with that inside
	ClusterFileName = "cluster.json" // which cluster the key belongs to
)

// An Identity is a node's key pair and the keys derived from it.
type Identity struct {
	Key       ed25519.PrivateKey
	P2P       crypto.PrivKey
	ID        peer.ID
	unwrapKey hpke.PrivateKey // derived X25519 key; unwraps the organisation's secrets
}

// A ClusterFile is the content of cluster.json: the facts about the cluster that are needed before the ledger is open.
type ClusterFile struct {
	Version      int    `json:"version"`
	Cluster      string `json:"cluster"`
	Organisation string `json:"organisation"`
	OrgKey       []byte `json:"organisation_key"` // Ed25519 public key
	Node         string `json:"node"`             // peer ID, to detect a swapped key
	Class        string `json:"class,omitempty"`  // "blocks-only", or empty for a full node
	Trial        *Trial `json:"trial,omitempty"`
}

// BlocksOnly reports whether the file belongs to a blocks-only node, which stores encrypted data but has no keys.
func (c ClusterFile) BlocksOnly() bool { return c.Class == dht.BlocksOnly.String() }

// SealKey returns the X25519 public key with which secrets are wrapped for this node.
func (i *Identity) SealKey() []byte { return i.unwrapKey.PublicKey().Bytes() }

// NewIdentity generates a node key.
func NewIdentity() (*Identity, error) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	return IdentityOf(key)
}

// IdentityOf derives an Identity from a private key.
func IdentityOf(key ed25519.PrivateKey) (*Identity, error) {
	p2p, err := crypto.UnmarshalEd25519PrivateKey(key)
	if err != nil {
		return nil, err
	}
	id, err := peer.IDFromPrivateKey(p2p)
	if err != nil {
		return nil, err
	}
	ikm, err := hkdf.Key(sha256.New, key.Seed(), nil, "valise node sealing key 1", 32)
	if err != nil {
		return nil, err
	}
	seal, err := hpke.DHKEM(ecdh.X25519()).DeriveKeyPair(ikm)
	if err != nil {
		return nil, err
	}
	return &Identity{Key: key, P2P: p2p, ID: id, unwrapKey: seal}, nil
}

// A File reads and writes a node's private key file.
type File struct {
	FS               vfs.FS
	Dir              string                                // the data directory
	Passphrase       func(context.Context) (string, error) // prompts for the current passphrase; may be nil
	NewPassphrase    string                                // encrypts the key on Save; empty stores it unencrypted
	ScryptWorkFactor int                                   // base-2 logarithm of the scrypt work factor; 0 means the default
}

// Save writes the node's key. If NewPassphrase is set, the key is encrypted before it reaches the disk.
func (f File) Save(i *Identity) error {
	der, err := x509.MarshalPKCS8PrivateKey(i.Key)
	if err != nil {
		return err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	if f.NewPassphrase != "" {
		text, err = encryptKeyFile(text, f.NewPassphrase, cmp.Or(f.ScryptWorkFactor, defaultScryptWork))
		if err != nil {
			return fmt.Errorf("encrypt node key: %w", err)
		}
	}
	return atomicfile.Write(f.FS, f.path(), text)
}

func (f File) path() string { return f.FS.PathJoin(f.Dir, FileName) }

// Load reads the node's key, asking for the passphrase if it is encrypted.
func (f File) Load(ctx context.Context) (*Identity, error) {
	name := f.path()
	data, err := f.readPEM(ctx)
	if errors.Is(err, os.ErrNotExist) {
		return nil, errhint.Add(fmt.Errorf("%s: %w", name, err),
			`this is not a node's data directory; create one with "valise init", "valise join" or "valise backup restore"`)
	}
	if err != nil {
		return nil, fmt.Errorf("read node key: %w", err)
	}

	block, _ := pem.Decode(data)
	if block == nil {
		return nil, fmt.Errorf("node key %s: no PEM block", name)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("node key %s: %w", name, err)
	}
	key, ok := parsed.(ed25519.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("node key %s: %T is not Ed25519", name, parsed)
	}
	return IdentityOf(key)
}

// Save writes cluster.json to a data directory.
func (c ClusterFile) Save(fs vfs.FS, dir string) error {
	data, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Write(fs, fs.PathJoin(dir, ClusterFileName), append(data, '\n'))
}

// PeekCluster reads a directory's cluster.json without checking it. The result is zero if the file does not exist.
func PeekCluster(fs vfs.FS, dir string) (c ClusterFile, _ error) {
	data, err := atomicfile.Read(fs, fs.PathJoin(dir, ClusterFileName))
	if errors.Is(err, os.ErrNotExist) {
		return c, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &c)
	}
	if err != nil {
		return c, fmt.Errorf("read %s: %w", ClusterFileName, err)
	}
	return c, nil
}

// LoadCluster reads cluster.json and checks it against the key beside it and
// the organisation of the config.
func LoadCluster(fs vfs.FS, dir string, id *Identity, organisation string) (ClusterFile, error) {
	name := fs.PathJoin(dir, ClusterFileName)
	data, err := atomicfile.Read(fs, name)
	if errors.Is(err, os.ErrNotExist) {
		return ClusterFile{}, errhint.Add(fmt.Errorf("%s: %w", name, err),
			"the init, join or restore that was creating this node did not finish; run that same command again. "+
				"A restore resumes, and a join that got no response can reuse its ticket")
	}
	if err != nil {
		return ClusterFile{}, err
	}

	var file ClusterFile
	if err := json.Unmarshal(data, &file); err != nil {
		return ClusterFile{}, fmt.Errorf("%s: %w", name, err)
	}
	if file.Version != 1 && (file.Version != trialVersion || file.Trial == nil) {
		return ClusterFile{}, errhint.Add(fmt.Errorf("%s has version %d: it was written by a newer valise", name, file.Version),
			release.Hint(data))
	}
	if len(file.OrgKey) != ed25519.PublicKeySize || dht.ClusterID(file.OrgKey) != file.Cluster {
		return ClusterFile{}, fmt.Errorf("%s: the organisation's key does not match cluster %s", name, file.Cluster)
	}
	if file.Node != id.ID.String() {
		return ClusterFile{}, errhint.Add(fmt.Errorf("%s belongs to node %s, but %s is the key of %s",
			name, file.Node, FileName, id.ID),
			"the data directory has files from two nodes: restore this node's own key file")
	}
	if file.Organisation != organisation {
		return ClusterFile{},
			errhint.Add(fmt.Errorf("data directory %s belongs to organisation %q, but the config has %q",
				dir, file.Organisation, organisation),
				"point --dir at the right directory, or correct organisation in the config")
	}
	return file, nil
}
