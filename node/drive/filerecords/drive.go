// Package filerecords manages the records of files and their versions in the ledger, the replicated metadata database. It
// stores no file content: a version only refers to an encrypted blob in the block store.
//
//   - The root is the CID of the blob's manifest, the block that lists its other blocks.
//   - The root key decrypts that manifest. A version stores it wrapped, that is, encrypted with the content key.
//   - The content key is a secret of the organisation. Each replacement of it has a new number, its epoch.
//
// All functions run in a ledger transaction that the caller owns, so that a file is committed together with the records
// that grant access to it and track its replicas.
package filerecords

import (
	"bytes"
	"crypto/rand"
	"encoding/base32"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/storage/blockstore"
	"github.com/valise-mail/valise/replication"
)

// Attachments is the container for files that were sent by mail, and the only one that mail clients can see. Every file
// is in one container; the others are Folders and Uploads.
const Attachments = "Attachments"

var (
	// ErrNoFile means that a file does not exist, or does not belong to the account.
	ErrNoFile = errkind.Errorf(errkind.NotFound, "no such file")
	// ErrNoVersion means that a file does not have the requested version.
	ErrNoVersion = errkind.Errorf(errkind.NotFound, "no such version")
)

// Keys wraps root keys for the ledger.
type Keys interface {
	Wrap(aad, plain []byte) (epoch uint32, sealed []byte, err error)
	Unwrap(epoch uint32, aad, sealed []byte) (plain []byte, err error)
}

// A Content is a stored blob that a version can refer to. Create it before the transaction, because the transaction's
// function may run twice.
type Content struct {
	Root      cid.Cid
	Size      int64 // bytes of plaintext
	MediaType string
	drivetree.Attributes
	keyEpoch   uint32
	wrappedKey []byte
	samples    []byte // for finding similar content; see samples.go

	author string // the author's account; empty for the owner
	device string // label of the author's device
	// prunable allows the version to be deleted as it ages. A Version calls these three fields By, With and Passing.
	prunable bool

	restored *restoration // nil for a new save
}

// withAuthor returns a copy of c that records actor as the author.
func (c Content) withAuthor(owner authz.AccountID, actor drivetree.Actor) Content {
	c.device = actor.With
	if actor.Account != owner {
		c.author = string(actor.Account)
	}
	return c
}

// NewContent returns the Content for a newly stored blob, with its root key wrapped.
func NewContent(k Keys, s blockstore.SealedContent, mediaType string) (Content, error) {
	epoch, wrappedKey, err := k.Wrap(rootAAD(s.Root), s.Key[:])
	if err != nil {
		return Content{}, fmt.Errorf("wrap root key: %w", err)
	}
	return Content{
		Root:       s.Root,
		Size:       s.Size,
		MediaType:  mediaType,
		keyEpoch:   epoch,
		wrappedKey: wrappedKey,
		samples:    samplesOf(s),
	}, nil
}

// Epoch returns the epoch of the content key that wraps the root key. The transaction that refers to the content must
// check that this epoch is current.
func (c Content) Epoch() uint32 { return c.keyEpoch }

// RootKey unwraps the key that opens the content's manifest.
func (c Content) RootKey(k Keys) ([32]byte, error) {
	return Version{Root: c.Root, keyEpoch: c.keyEpoch, wrappedKey: c.wrappedKey}.RootKey(k)
}

// Rewrap wraps the root key under the newest content key. The blocks need not change: a root key is derived from the
// manifest's plaintext, so an older content key alone cannot decrypt the manifest.
func (c Content) Rewrap(k Keys) (Content, error) {
	key, err := k.Unwrap(c.keyEpoch, rootAAD(c.Root), c.wrappedKey)
	if err != nil {
		return c, fmt.Errorf("root key of %s: %w", c.Root, err)
	}
	c.keyEpoch, c.wrappedKey, err = k.Wrap(rootAAD(c.Root), key)
	if err != nil {
		return c, fmt.Errorf("wrap root key: %w", err)
	}
	return c, nil
}

// Encode returns a version record for content that belongs to no file. The caller stores it under its own key.
func (c Content) Encode(now time.Time) []byte { return encode(c.record(now)) }

func (c Content) record(now time.Time) versionRecord {
	r := versionRecord{
		Root:       c.Root.Bytes(),
		Size:       c.Size,
		MediaType:  c.MediaType,
		KeyEpoch:   c.keyEpoch,
		Key:        c.wrappedKey,
		Created:    now,
		By:         c.author,
		With:       c.device,
		Passing:    c.prunable,
		Samples:    c.samples,
		Attributes: c.Attributes,
	}
	if c.restored != nil {
		r.OfferedBy = c.restored.offeredBy
	}
	return r
}

// rootAAD returns the additional authenticated data that binds a wrapped key to its root.
func rootAAD(root cid.Cid) []byte { return append([]byte("valise root key 1\x00"), root.Bytes()...) }

// A File is a named sequence of versions. Its id never changes.
type File struct {
	ID        authz.FileID
	Account   authz.AccountID
	Container string
	Name      string
	Created   time.Time
	Changed   time.Time
	Newest    uint32 // number of the newest version, from 1
	// SentMessage identifies the sent message that created the file, if any.
	SentMessage authz.SentMessageID
}

// A Version is one revision of a file's content.
type Version struct {
	Number    uint32
	Root      cid.Cid
	Size      int64
	MediaType string
	Created   time.Time
	By        authz.AccountID // the author; empty for the owner
	With      string          // label of the author's device
	Name      string          // optional label; named versions are not pruned
	Passing   bool            // the version may be pruned as it ages
	drivetree.Attributes
	keyEpoch   uint32
	wrappedKey []byte
	samples    []byte
	mailed     uint32 // see oldlinks.go
	readers    readers
	offeredBy  drivetree.Messages

	placeholder bool // see MarkPlaceholder
}

// RootKey unwraps the key that opens the version's manifest.
func (v Version) RootKey(k Keys) (key [32]byte, err error) {
	plain, err := k.Unwrap(v.keyEpoch, rootAAD(v.Root), v.wrappedKey)
	if err != nil {
		return key, fmt.Errorf("root key of %s: %w", v.Root, err)
	}
	if len(plain) != len(key) {
		return key, fmt.Errorf("root key of %s has invalid length %d", v.Root, len(plain))
	}
	copy(key[:], plain)
	return key, nil
}

// NewFileID returns 128 random bits as 26 lower-case letters and digits.
func NewFileID() authz.FileID {
	var b [16]byte
	rand.Read(b[:])
	return authz.FileID(strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(b[:])))
}

// Attach adds content to the Attachments container of the account that sent a message, and returns the file's id. If a
// file with this name already has c as its newest version, Attach reuses that file. Otherwise it creates a file with
// the given id. A match with an older version is not enough, because the link must show what the sender attached.
// A file that is shared with colleagues, or closed, is not reused.
func Attach(tx Tx, id authz.FileID, sent authz.SentMessage, name string, c Content) (authz.FileID, error) {
	account, now := sent.Account, sent.Created
	existingID, ok := tx.Get(fileByContentKey(account, Attachments, c.Root, name))
	existing := drivetree.Resource{Drive: account, ID: authz.FileID(existingID)}
	if ok && !hasMembers(tx, existing.ID) && !drivetree.IsClosedBelow(tx, existing, "") {
		return authz.FileID(bytes.Clone(existingID)), nil
	}

	f := fileRecord{Account: string(account), Container: Attachments, Name: name, Created: now, SentMessage: string(sent.ID)}
	save(tx, listKey(account, Attachments, name, id), listRecord{Created: now})
	addVersion(tx, id, &f, c, now)
	drivetree.QueueAttachment(tx, id)
	return id, nil
}

// Replace makes c the newest version of a file of the account. Content
// equal to the newest version changes nothing. It first pins the links that must not follow the change.
func Replace(tx Tx, account authz.AccountID, id authz.FileID, c Content, now time.Time) (File, error) {
	return replace(tx, account, id, c, drivetree.Actor{Account: account, At: now})
}

// ReplaceBy is like Replace, for edits by any user with write access. The version that it adds may be pruned as it
// ages.
func ReplaceBy(tx Tx, owner authz.AccountID, id authz.FileID, c Content, actor drivetree.Actor) (File, error) {
	c.prunable = true
	f, err := replace(tx, owner, id, c, actor)
	if err != nil {
		return f, err
	}
	schedulePruneIfUnset(tx, id, actor.At.Add(pruneStages[0].after))
	return f, nil
}

func replace(tx Tx, owner authz.AccountID, id authz.FileID, c Content, actor drivetree.Actor) (File, error) {
	f, err := loadFile(tx, id)
	if err != nil {
		return File{}, err
	}
	if authz.AccountID(f.Account) != owner {
		return File{}, fmt.Errorf("file %s: %w", id, ErrNoFile)
	}

	newest, err := loadVersion(tx, id, f.Newest)
	if err != nil {
		return File{}, err
	}
	if c.Modified == 0 { // the client sent no attributes, so a script stays executable
		c.Executable = newest.Executable
	}
	c.FromOutside = c.FromOutside || newest.FromOutside // an edit does not remove a document's macros
	if newest.Root.Equals(c.Root) && newest.Executable == c.Executable {
		return f.file(id), nil
	}
	if err := pinLinks(tx, f.file(id), &saving{c, actor}); err != nil {
		return File{}, err
	}
	if err := retireNewest(tx, id, f, c, actor.At); err != nil {
		return File{}, err
	}
	c.Recreated = false
	deleteContentIndex(tx, id, f, newest.Root)
	addVersion(tx, id, &f, c.withAuthor(owner, actor), actor.At)
	err = drivetree.SetNewest(tx, id, newestSummary(&f, c), actor)
	return f.file(id), err
}

// retireNewest records who has had the version that c is about to replace, and decides which folder links get c.
func retireNewest(tx Tx, id authz.FileID, f fileRecord, c Content, now time.Time) error {
	offeredBy, err := offersOfEntry(tx, id, now)
	if err != nil {
		return err
	}
	err = changeVersion(tx, id, f.Newest, func(r *versionRecord) {
		r.setTeams(drivetree.TeamsOf(tx, authz.AccountID(f.Account)))
		r.OfferedBy = r.OfferedBy.With(offeredBy)
	})
	if err != nil || c.restored == nil {
		return err
	}
	return withhold(tx, id, c.restored.offeredBy, keepServedVersion, now)
}

// addVersion stores c as the file's next version, updates the indexes and charges the owner's quota.
func addVersion(tx Tx, id authz.FileID, f *fileRecord, c Content, now time.Time) {
	f.Newest++
	f.Changed = now
	save(tx, fileKey(id), *f)
	save(tx, VersionKey(id, f.Newest), c.record(now))
	tx.Put(versionByRootKey(id, c.Root), encodeNumber(f.Newest))
	// Record that this file refers to the root.
	tx.Put(refKey(c.Root, id), []byte{1})
	indexSamples(tx, f.Account, id, f.Newest, c.samples)
	if f.Container == Attachments {
		tx.Put(fileByContentKey(authz.AccountID(f.Account), f.Container, c.Root, f.Name), []byte(id))
	}
	charge(tx, authz.AccountID(f.Account), c.Root, c.Size)
}

// deleteContentIndex removes the entry that Attach uses to find a file by content, if it points to this file.
func deleteContentIndex(tx authz.ReadWriter, id authz.FileID, f fileRecord, root cid.Cid) {
	key := fileByContentKey(authz.AccountID(f.Account), f.Container, root, f.Name)
	if indexedID, ok := tx.Get(key); ok && string(indexedID) == string(id) {
		tx.Delete(key)
	}
}

// Newest returns a file and its newest version. It returns ErrNoFile for a file in the trash, which only its owner may
// access.
func Newest(tx authz.Reader, id authz.FileID) (File, Version, error) {
	f, v, err := NewestIncludingTrash(tx, id)
	if err == nil && inTrash(tx, id) {
		return File{}, Version{}, fmt.Errorf("file %s: %w: it is in the trash", id, ErrNoFile)
	}
	return f, v, err
}

// NewestIncludingTrash is like Newest, but also finds files in the trash.
func NewestIncludingTrash(tx authz.Reader, id authz.FileID) (File, Version, error) {
	f, err := loadFile(tx, id)
	if err != nil {
		return File{}, Version{}, err
	}
	if f.Container == Uploads {
		return File{}, Version{}, fmt.Errorf("file %s: %w: its upload is not complete", id, ErrNoFile)
	}
	v, err := loadVersion(tx, id, f.Newest)
	return f.file(id), v, err
}

// WithRoot returns a file and its latest version that has this root.
func WithRoot(tx authz.Reader, id authz.FileID, root cid.Cid) (File, Version, error) {
	f, err := loadFile(tx, id)
	if err != nil {
		return File{}, Version{}, err
	}
	n, ok := tx.Get(versionByRootKey(id, root))
	if !ok {
		return File{}, Version{}, fmt.Errorf("file %s, root %s: %w", id, root, ErrNoVersion)
	}
	v, err := loadVersion(tx, id, decodeNumber(n))
	return f.file(id), v, err
}

// Page returns up to limit files of a container, starting at the cursor from. next is the cursor of the following page,
// or nil on the last one.
func Page(
	tx authz.Reader, account authz.AccountID, container string, from []byte, limit int,
) (files []File, next []byte, err error) {
	prefix := listPrefix(account, container)
	for k := range tx.Scan(slices.Concat(prefix, from), replication.PrefixEnd(prefix)) {
		if len(files) == limit {
			return files, slices.Clone(k[len(prefix):]), nil
		}
		id := fileIDOfListKey(k)
		f, err := loadFile(tx, id)
		if err != nil {
			return nil, nil, err
		}
		files = append(files, f.file(id))
	}
	return files, nil, nil
}

// List yields the files of a container in the order of their names.
func List(tx authz.Reader, account authz.AccountID, container string) iter.Seq2[File, error] {
	return func(yield func(File, error) bool) {
		prefix := listPrefix(account, container)
		for k := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
			id := fileIDOfListKey(k)
			f, err := loadFile(tx, id)
			if !yield(f.file(id), err) {
				return
			}
		}
	}
}

// Resource returns the file's identity in the folder tree.
func (f File) Resource() drivetree.Resource { return drivetree.Resource{Drive: f.Account, ID: f.ID} }

// hasMembers reports whether colleagues may have access to a file.
func hasMembers(tx authz.Reader, id authz.FileID) bool {
	members, err := drivetree.FileGrantees(tx, id)
	return err != nil || len(members) > 0
}
