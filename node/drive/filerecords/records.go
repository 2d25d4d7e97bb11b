package filerecords

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// This file defines how files are stored in the ledger, the replicated key-value database. A root is the CID of a
// version's content, and a container is one of Attachments, Folders and Uploads.

// The drive's ledger records have keys that start with 'd'. Ids, container names and (sanitised) file names contain no
// NUL, so it serves as the separator. A root needs no separator, because a CID is self-delimiting. Integers are
// big-endian.
//
//	d f <file id>                                     file
//	d v <file id> 0 <number, 4 bytes>                 version
//	d r <file id> 0 <root>                            number of the latest version with that root
//	d l <account> 0 <container> 0 <name> 0 <file id>  listing
//	d c <account> 0 <container> 0 <root> <name>       the file of that name whose newest version has that root
//	d u <root> <file id>                              reference: some version of the file has that root
//	d x <file id>                                     permanent deletion, in progress or complete
//	d y <file id> 0 <root>                            a root that the deletion left unreferenced, or a recovered one (orphans.go)
//	d q <account>                                     counter of stored bytes
//	d s <account> 0 <root>                            size that a blob added to that counter, 8 bytes
//	d p <account> 0 <id>                              resumable upload (incoming.go)
//	d a <account> 0 <sample> <file id> <^number>      a version with a chunk whose name starts with sample (samples.go)
//	d h <account>                                     legal hold (holds.go)
//	d k                                               retention period of deleted files
//	d n <account> 0 <file id>                         pending notice about pinned links (pinnotices.go)
//	d g, d m, d o, d w, d z                           see tombstones.go and survivors.go
//	d t <file id>                                     time of the next pruning (prune.go): Unix seconds, 8 bytes
var (
	fileKeys            = []byte("df")
	versionKeys         = []byte("dv")
	versionByRootKeys   = []byte("dr")
	listKeys            = []byte("dl")
	fileByContentKeys   = []byte("dc")
	refKeys             = []byte("du")
	deletionKeys        = []byte("dx")
	orphanKeys          = []byte("dy")
	spaceKeys           = []byte("dq")
	chargedKeys         = []byte("ds")
	incomingKeys        = []byte("dp")
	pruneKeys           = []byte("dt")
	holdKeys            = []byte("dh")
	deletedRetentionKey = []byte("dk")
	sampleKeys          = []byte("da")
)

type fileRecord struct {
	Account     string    `cbor:"1,keyasint"`
	Container   string    `cbor:"2,keyasint"`
	Name        string    `cbor:"3,keyasint"`
	Created     time.Time `cbor:"4,keyasint"`
	Changed     time.Time `cbor:"5,keyasint"`
	Newest      uint32    `cbor:"6,keyasint"`           // number of the newest version
	SentMessage string    `cbor:"7,keyasint,omitempty"` // id of the sent message that created the file
	Inherited   uint32    `cbor:"8,keyasint,omitempty"` // the newest version when its owner was offboarded

	// The move that has brought it into its outermost drive.
	BroughtBy      authz.AccountID `cbor:"9,keyasint,omitempty"`
	BroughtAt      time.Time       `cbor:"10,keyasint,omitzero"`
	BroughtVersion uint32          `cbor:"11,keyasint,omitempty"`
	replication.Unknown
}

type versionRecord struct {
	Root      []byte    `cbor:"1,keyasint"`
	Size      int64     `cbor:"2,keyasint"`
	MediaType string    `cbor:"3,keyasint,omitempty"`
	KeyEpoch  uint32    `cbor:"4,keyasint"`
	Key       []byte    `cbor:"5,keyasint"` // root key, wrapped under the content key of KeyEpoch
	Created   time.Time `cbor:"6,keyasint"`
	By        string    `cbor:"7,keyasint,omitempty"` // the author's account, if not the owner
	With      string    `cbor:"8,keyasint,omitempty"` // the author's device
	Name      string    `cbor:"9,keyasint,omitempty"`
	Passing   bool      `cbor:"10,keyasint,omitempty"` // may be pruned
	Samples   []byte    `cbor:"11,keyasint,omitempty"`
	Mailed    uint32    `cbor:"12,keyasint,omitempty"` // see oldlinks.go
	OnlyFor   string    `cbor:"13,keyasint,omitempty"` // like PrivateTo, from release 0.5.0
	PrivateTo string    `cbor:"14,keyasint,omitempty"` // see history.go
	SharedIn  string    `cbor:"15,keyasint,omitempty"`

	Placeholder bool `cbor:"16,keyasint,omitempty"` // see MarkPlaceholder

	HadBy     drivetree.Teams    `cbor:"17,keyasint,omitempty"` // when it was replaced
	OfferedBy drivetree.Messages `cbor:"18,keyasint,omitempty"` // the folder links that have offered its content
	drivetree.Attributes
	replication.Unknown
}

type deletionRecord struct {
	Account  string    `cbor:"1,keyasint"`
	Name     string    `cbor:"2,keyasint"`
	At       time.Time `cbor:"3,keyasint"`
	By       string    `cbor:"4,keyasint"`
	Newest   uint32    `cbor:"5,keyasint"`           // versions the file had
	Next     uint32    `cbor:"6,keyasint,omitempty"` // the version to be cleared next; 0 when all are
	Versions uint32    `cbor:"7,keyasint,omitempty"` // cleared so far
	Created  time.Time `cbor:"8,keyasint,omitzero"`  // when the file was created

	Grantees []lastGrantee `cbor:"9,keyasint,omitempty"`
	replication.Unknown
}

// A lastGrantee is a user or a group with whom a file was shared when it was deleted. It has no address, which could not be erased.
type lastGrantee struct {
	Account authz.AccountID `cbor:"1,keyasint,omitempty"`
	Group   string          `cbor:"2,keyasint,omitempty"` // drivetree.Grantee.Ref
	Right   drivetree.Right `cbor:"3,keyasint"`
	replication.Unknown
}

type listRecord struct {
	Created time.Time `cbor:"1,keyasint"`
	replication.Unknown
}

func fileKey(id authz.FileID) []byte { return append(slices.Clone(fileKeys), id...) }

// VersionKey returns the ledger key of a version.
func VersionKey(id authz.FileID, n uint32) []byte {
	k := append(slices.Clone(versionKeys), id...)
	return binary.BigEndian.AppendUint32(append(k, 0), n)
}

// fileIDOfVersionKey is the file id in a version's key.
func fileIDOfVersionKey(key []byte) authz.FileID {
	const suffixLen = 1 + 4 // separator and version number
	return authz.FileID(key[len(versionKeys) : len(key)-suffixLen])
}

func versionByRootKey(id authz.FileID, root cid.Cid) []byte {
	k := append(slices.Clone(versionByRootKeys), id...)
	return append(append(k, 0), root.Bytes()...)
}

func listPrefix(account authz.AccountID, container string) []byte {
	k := append(slices.Clone(listKeys), account...)
	k = append(append(k, 0), container...)
	return append(k, 0)
}

func listKey(account authz.AccountID, container, name string, id authz.FileID) []byte {
	k := append(listPrefix(account, container), name...)
	return append(append(k, 0), id...)
}

// fileIDOfListKey is the file id in a listing's key.
func fileIDOfListKey(key []byte) authz.FileID {
	return authz.FileID(key[bytes.LastIndexByte(key, 0)+1:])
}

func fileByContentKey(account authz.AccountID, container string, root cid.Cid, name string) []byte {
	k := append(slices.Clone(fileByContentKeys), account...)
	k = append(append(k, 0), container...)
	k = append(append(k, 0), root.Bytes()...)
	return append(k, name...)
}

func refPrefix(root cid.Cid) []byte { return append(slices.Clone(refKeys), root.Bytes()...) }

func refKey(root cid.Cid, id authz.FileID) []byte { return append(refPrefix(root), id...) }

func deletionKey(id authz.FileID) []byte { return append(slices.Clone(deletionKeys), id...) }

func orphanPrefix(id authz.FileID) []byte { return append(append(slices.Clone(orphanKeys), id...), 0) }

func encodeNumber(n uint32) []byte { return binary.BigEndian.AppendUint32(nil, n) }

func decodeNumber(value []byte) uint32 {
	if len(value) != 4 {
		return 0
	}
	return binary.BigEndian.Uint32(value)
}

func save(tx authz.Writer, key []byte, record any) { tx.Put(key, encode(record)) }

func encode(record any) []byte {
	data, err := replication.Marshal(record)
	if err != nil {
		panic(fmt.Sprintf("drive: encode %T: %v", record, err)) // our own types always encode
	}
	return data
}

func loadFile(tx authz.Reader, id authz.FileID) (fileRecord, error) {
	data, ok := tx.Get(fileKey(id))
	if !ok {
		return fileRecord{}, fmt.Errorf("file %s: %w", id, ErrNoFile)
	}
	var f fileRecord
	if err := replication.Unmarshal(data, &f); err != nil {
		return fileRecord{}, fmt.Errorf("file %s: %w", id, err)
	}
	return f, nil
}

func (f fileRecord) file(id authz.FileID) File {
	return File{
		ID:          id,
		Account:     authz.AccountID(f.Account),
		Container:   f.Container,
		Name:        f.Name,
		Created:     f.Created,
		Changed:     f.Changed,
		Newest:      f.Newest,
		SentMessage: authz.SentMessageID(f.SentMessage),
	}
}

func loadVersion(tx authz.Reader, id authz.FileID, n uint32) (Version, error) {
	key := VersionKey(id, n)
	data, ok := tx.Get(key)
	if !ok {
		return Version{}, errkind.Errorf(ErrNoVersion, "the file has no version %d", n)
	}
	return decodeVersion(key, data)
}

// changeVersion rewrites the record of an existing version.
func changeVersion(tx authz.ReadWriter, id authz.FileID, number uint32, change func(*versionRecord)) error {
	key := VersionKey(id, number)
	data, ok := tx.Get(key)
	if !ok {
		return errkind.Errorf(ErrNoVersion, "the file has no version %d", number)
	}
	var r versionRecord
	if err := replication.Unmarshal(data, &r); err != nil {
		return fmt.Errorf("file %s, version %d: %w", id, number, err)
	}
	change(&r)
	save(tx, key, r)
	return nil
}

func decodeVersion(key, data []byte) (Version, error) {
	v, err := DecodeContent(data)
	if err != nil {
		return Version{}, fmt.Errorf("file %s: %w", fileIDOfVersionKey(key), err)
	}
	v.Number = decodeNumber(key[len(key)-4:])
	return v, nil
}

// DecodeContent reads what Content.Encode returned, as a version without a number.
func DecodeContent(data []byte) (Version, error) {
	var r versionRecord
	if err := replication.Unmarshal(data, &r); err != nil {
		return Version{}, err
	}
	root, err := cid.Cast(r.Root)
	if err != nil {
		return Version{}, err
	}
	return Version{
		Root:       root,
		Size:       r.Size,
		MediaType:  r.MediaType,
		Created:    r.Created,
		By:         authz.AccountID(r.By),
		With:       r.With,
		Name:       r.Name,
		Passing:    r.Passing,
		readers:    r.readers(),
		offeredBy:  r.OfferedBy,
		keyEpoch:   r.KeyEpoch,
		wrappedKey: r.Key,
		samples:    r.Samples,
		mailed:     r.Mailed,
		Attributes: r.Attributes,

		placeholder: r.Placeholder,
	}, nil
}
