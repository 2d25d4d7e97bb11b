package filerecords

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// A Tx is a transaction of the ledger, the replicated metadata database.
type Tx interface {
	authz.ReadWriter
	// Add adds to a counter. It never conflicts with other transactions.
	Add(key []byte, delta int64)
}

// An account's storage usage is updated in the transaction that changes it. Each blob, identified by its root CID, is
// charged once, however many files and versions refer to it. A record for each blob stores the charged size, so that
// nothing is charged or refunded twice.

// SpaceKey returns the key of an account's usage counter, so that callers can enforce a quota on it.
func SpaceKey(account authz.AccountID) []byte { return append(slices.Clone(spaceKeys), account...) }

// AddSpace adds to the usage of a drive's drivetree.QuotaHolder.
func AddSpace(tx Tx, drive authz.AccountID, bytes int64) {
	tx.Add(SpaceKey(drivetree.QuotaHolder(tx, drive)), bytes)
}

// Space returns how many bytes an account stores.
func Space(tx authz.Reader, account authz.AccountID) int64 {
	v, _ := tx.Get(SpaceKey(drivetree.QuotaHolder(tx, account)))
	return decodeCounter(v)
}

func decodeCounter(value []byte) int64 {
	if len(value) != 8 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(value))
}

// Stores reports whether the account is already charged for a blob, in which case another file with it uses no quota.
func Stores(tx authz.Reader, account authz.AccountID, root cid.Cid) bool {
	_, ok := tx.Get(chargedKey(account, root))
	return ok
}

// IsReferenced reports whether a version of any file has this root.
func IsReferenced(tx authz.Reader, root cid.Cid) bool {
	referenced, _ := findRefs(tx, "", root, 0)
	return referenced
}

func chargedKey(account authz.AccountID, root cid.Cid) []byte {
	k := append(slices.Clone(chargedKeys), account...)
	return append(append(k, 0), root.Bytes()...)
}

// charge adds a blob to the account's usage, unless it is already included.
func charge(tx Tx, account authz.AccountID, root cid.Cid, size int64) {
	if Stores(tx, account, root) {
		return
	}
	tx.Put(chargedKey(account, root), binary.BigEndian.AppendUint64(nil, uint64(size)))
	AddSpace(tx, account, size)
}

// refund subtracts a blob from the account's usage.
func refund(tx Tx, account authz.AccountID, root cid.Cid) {
	v, ok := tx.Get(chargedKey(account, root))
	if !ok {
		return // old data, which was never charged
	}
	tx.Delete(chargedKey(account, root))
	AddSpace(tx, account, -decodeCounter(v))
}

// RefundNested refunds the files of a nested folder whose deletion is unfinished. Once the folder is deleted, nothing records
// where they were charged. It does nothing for a drive with a quota of its own.
func RefundNested(tx Tx, drive authz.AccountID) {
	if drivetree.QuotaHolder(tx, drive) == drive {
		return
	}
	prefix := chargedKey(drive, cid.Undef)
	for key, size := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		AddSpace(tx, drive, -decodeCounter(size))
		tx.Delete(slices.Clone(key))
	}
}

// A Miscount is a blob that an account has but is not charged for, or the reverse. Old data has such blobs.
type Miscount struct {
	Account             authz.AccountID
	Root                cid.Cid
	file                authz.FileID // a file of the account that has the uncharged blob; empty if the blob is wrongly charged
	version             uint32
	usedByOtherAccounts bool // files of other accounts have the wrongly charged blob
}

// Miscounts returns up to limit accounting errors.
func Miscounts(tx authz.Reader, limit int) (miscounts []Miscount, err error) {
	// Find versions that are not charged.
	var file authz.FileID
	var owner authz.AccountID
	for k, v := range tx.Scan(versionKeys, replication.PrefixEnd(versionKeys)) {
		if id := fileIDOfVersionKey(k); id != file {
			file = id
			owner, err = ownerOf(tx, id)
			if err != nil {
				return nil, err
			}
		}
		if owner == "" {
			continue // unfinished uploads are charged separately
		}
		version, err := decodeVersion(k, v)
		if err != nil {
			return nil, err
		}
		if !Stores(tx, owner, version.Root) {
			miscounts = append(miscounts, Miscount{Account: owner, Root: version.Root, file: file, version: version.Number})
			if len(miscounts) == limit {
				return miscounts, nil
			}
		}
	}

	// Find charges for blobs that the account no longer has.
	owners := blobOwners{}
	for k := range tx.Scan(chargedKeys, replication.PrefixEnd(chargedKeys)) {
		m, err := parseChargedKey(k)
		if err != nil {
			return nil, err
		}
		if referenced, ownedByAccount := owners.find(tx, m.Account, m.Root); !ownedByAccount {
			m.usedByOtherAccounts = referenced
			miscounts = append(miscounts, m)
			if len(miscounts) == limit {
				return miscounts, nil
			}
		}
	}
	return miscounts, nil
}

// blobOwners caches the owners of blobs with many references, such as a file that every user has copied. Reading those
// references again for each owner would take quadratic time.
type blobOwners map[cid.Cid]map[authz.AccountID]bool

// find is like findRefs without a limit.
func (cache blobOwners) find(tx authz.Reader, account authz.AccountID, root cid.Cid) (referenced, ownedByAccount bool) {
	const minCached = 32
	const unreadable = "?"
	owners, ok := cache[root]
	if !ok {
		owners = map[authz.AccountID]bool{}
		prefix, refs := refPrefix(root), 0
		for key := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
			owner, err := ownerOf(tx, authz.FileID(key[len(prefix):]))
			if err != nil {
				owner = unreadable
			}
			owners[owner] = true
			refs++
			if refs >= minCached {
				cache[root] = owners
			} else if owner == account {
				break
			}
		}
	}
	return len(owners) > 0, owners[account] || owners[unreadable]
}

// ownerOf returns the owner of an existing or deleted file. It returns "" for an unfinished upload.
func ownerOf(tx authz.Reader, id authz.FileID) (authz.AccountID, error) {
	f, err := loadFile(tx, id)
	if err != nil {
		deletion, err := loadDeletion(tx, id)
		return authz.AccountID(deletion.Account), err
	}
	if f.Container == Uploads {
		return "", nil
	}
	return authz.AccountID(f.Account), nil
}

func parseChargedKey(key []byte) (m Miscount, err error) {
	rest := key[len(chargedKeys):]
	separator := slices.Index(rest, 0)
	if separator < 0 {
		return m, fmt.Errorf("usage record %x has no account", key)
	}
	m.Account = authz.AccountID(rest[:separator])
	m.Root, err = cid.Cast(slices.Clone(rest[separator+1:]))
	return m, err
}

// FilesWithRoot returns the account's files that have a version with the given root.
func FilesWithRoot(tx authz.Reader, account authz.AccountID, root cid.Cid) (files []authz.FileID, err error) {
	prefix := refPrefix(root)
	for key := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		id := authz.FileID(key[len(prefix):])
		f, err := loadFile(tx, id)
		if errors.Is(err, ErrNoFile) {
			continue // it was deleted, and its references have not been cleared yet
		}
		if err != nil {
			return nil, err
		}
		if f.Account == string(account) && f.Container != Uploads {
			files = append(files, id)
		}
	}
	return files, nil
}

// maxRefsChecked limits how many files of other accounts an update examines for one blob. If there are more, the refund
// is left to Miscounts.
const maxRefsChecked = 6

// findRefs reports whether any file refers to a blob, and whether one of the account's files does. The two differ when
// a file was copied to another account. If there are more than limit references, or an owner cannot be read, it assumes
// that the account has the blob, so that nothing is wrongly refunded.
func findRefs(tx authz.Reader, account authz.AccountID, root cid.Cid, limit int) (referenced, ownedByAccount bool) {
	prefix := refPrefix(root)
	for key := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		referenced = true
		owner, err := ownerOf(tx, authz.FileID(key[len(prefix):]))
		limit--
		if err != nil || owner == account || limit < 0 {
			return true, true
		}
	}
	return referenced, false
}

// Correct fixes the accounting error. It is a no-op if the error was fixed in the meantime.
func (m Miscount) Correct(tx Tx) error {
	if m.file == "" {
		m.refundUnused(tx)
		return nil
	}
	return m.chargeMissing(tx)
}

// refundUnused refunds a blob that none of the account's files had.
func (m Miscount) refundUnused(tx Tx) {
	// Other accounts may have too many references to check their owners again, so ask only whether there is any (a
	// limit of 0). If Miscounts saw none and there is one now, it may be this account's, so keep the charge. If the
	// refund turns out to be wrong, the next run of Miscounts finds the missing charge.
	referenced, _ := findRefs(tx, m.Account, m.Root, 0)
	if !referenced || m.usedByOtherAccounts {
		refund(tx, m.Account, m.Root)
	}
}

// chargeMissing charges for a version's blob, if the version still exists.
func (m Miscount) chargeMissing(tx Tx) error {
	data, ok := tx.Get(VersionKey(m.file, m.version))
	if !ok {
		return nil
	}
	v, err := DecodeContent(data)
	if err != nil {
		return err
	}
	if v.Root.Equals(m.Root) {
		charge(tx, m.Account, m.Root, v.Size)
	}
	return nil
}
