package drivetree

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/replication"
)

// A single file can be shared with grantees: accounts, groups, and addresses that have no account yet. The file stays
// in its drive. One record lists its grantees, and an index finds the files of each grantee by name.
//
// The record outlives its last grantee, so that the revocation journal can tell that they were removed.

var (
	fileShareKeys      = []byte("tf")
	fileShareIndexKeys = []byte("tu")
)

// MaxFileGrantees limits the grantees of one file.
const MaxFileGrantees = 100

type fileShareRecord struct {
	Name     string          `cbor:"1,keyasint,omitempty"` // the name under which the index has the file
	Grantees []granteeRecord `cbor:"2,keyasint,omitempty"`
	replication.Unknown
}

func (r fileShareRecord) indexOf(g Grantee) int {
	identity := g.identity()
	return slices.IndexFunc(r.Grantees, func(other granteeRecord) bool { return other.grantee().identity() == identity })
}

func (r fileShareRecord) rightOf(g Grantee) Right {
	if i := r.indexOf(g); i >= 0 {
		return r.Grantees[i].Right
	}
	return 0
}

type granteeRecord struct {
	Account authz.AccountID `cbor:"1,keyasint,omitempty"`
	Name    string          `cbor:"2,keyasint"`
	Group   bool            `cbor:"3,keyasint,omitempty"`
	Right   Right           `cbor:"4,keyasint"`
	Since   time.Time       `cbor:"5,keyasint"`

	FirstVersion uint32 `cbor:"6,keyasint,omitempty"`
	replication.Unknown
}

func (r granteeRecord) grantee() Grantee {
	return Grantee{Account: r.Account, Name: r.Name, Group: r.Group, Right: r.Right, Since: r.Since.UTC(), FirstVersion: r.FirstVersion}
}

// FileSharePrefix returns the key prefix of the records that list grantees. It is followed by the file's id.
func FileSharePrefix() []byte { return slices.Clone(fileShareKeys) }

func fileShareKey(file authz.FileID) []byte { return append(FileSharePrefix(), file...) }

// identity distinguishes grantees, regardless of their rights.
func (g Grantee) identity() string {
	switch {
	case g.Group:
		return "g" + filename.Fold(g.Ref())
	case g.Account == "":
		return "i" + g.Name
	}
	return "a" + string(g.Account)
}

// Includes reports whether the grantee is an account or one of its groups.
func (g Grantee) Includes(tx authz.Reader, account authz.AccountID) bool {
	if g.Group {
		return IsInGroup(tx, g.Ref(), account)
	}
	return account != "" && g.Account == account
}

func (g Grantee) indexPrefix() []byte {
	return drivePrefix(fileShareIndexKeys, authz.AccountID(g.identity()))
}

// stemPrefix returns the prefix of the grantee's index keys for a name. It has only the start of the name, which
// filename.Marked does not change, so one scan finds all files that may be listed under that name.
func (g Grantee) stemPrefix(name string) []byte {
	const maxStemRunes = 40
	stem := filename.Fold(name)
	if end := strings.IndexAny(stem, ".("); end >= 0 {
		stem = stem[:end]
	}
	stem = strings.TrimSpace(fmt.Sprintf("%.*s", maxStemRunes, stem))
	return append(g.indexPrefix(), stem+"\x00"...)
}

func (g Grantee) indexKey(name string, file authz.FileID) []byte {
	return append(g.stemPrefix(name), file...)
}

func loadFileShare(tx authz.Reader, file authz.FileID) (fileShareRecord, error) {
	data, _ := tx.Get(fileShareKey(file))
	return decodeFileShare(file, data)
}

// decodeFileShare returns an empty record if data is empty.
func decodeFileShare(file authz.FileID, data []byte) (r fileShareRecord, err error) {
	if len(data) == 0 {
		return r, nil
	}
	if err := replication.Unmarshal(data, &r); err != nil {
		return r, fmt.Errorf("decode the grantees of file %s: %w", file, err)
	}
	return r, nil
}

// FileGrantees returns the grantees of a file, in the order in which they were added.
func FileGrantees(tx authz.Reader, file authz.FileID) (grantees []Grantee, err error) {
	r, err := loadFileShare(tx, file)
	for _, g := range r.Grantees {
		grantees = append(grantees, g.grantee().withCurrentName(tx))
	}
	return grantees, err
}

// SetFileGrantee gives a grantee the right g.Right to a file. A right of 0 removes the grantee. An existing one keeps the
// versions that they could see.
func SetFileGrantee(tx authz.ReadWriter, file authz.FileID, g Grantee) error {
	r, err := loadFileShare(tx, file)
	if err != nil {
		return err
	}

	if g.Group {
		g.Name = GroupRef(tx, g.Ref())
	}
	i := r.indexOf(g)
	switch {
	case i < 0 && g.Right == 0:
		return nil
	case i < 0:
		e, err := FindAny(tx, file)
		if err != nil {
			return err
		}
		r.Name = cmp.Or(r.Name, e.Name)
		r.Grantees = append(r.Grantees, granteeRecord{
			Account: g.Account, Name: g.Name, Group: g.Group, Right: g.Right, Since: g.Since, FirstVersion: g.FirstVersion,
		})
		tx.Put(g.indexKey(r.Name, file), []byte(r.Name))
	case g.Right == 0:
		r.Grantees = slices.Delete(r.Grantees, i, i+1)
		tx.Delete(g.indexKey(r.Name, file))
		if g.Group {
			DropUnusedGroup(tx, g.Name)
		}
	default:
		r.Grantees[i].Right = g.Right
		r.Grantees[i].FirstVersion = min(r.Grantees[i].FirstVersion, g.FirstVersion)
	}
	tx.Put(fileShareKey(file), encode(r))
	return nil
}

// renameFileShare updates the index after a user has renamed a file.
func renameFileShare(tx authz.ReadWriter, file authz.FileID, name string) error {
	r, err := loadFileShare(tx, file)
	if err != nil || r.Name == "" || r.Name == name {
		return err
	}
	for _, g := range r.Grantees {
		tx.Delete(g.grantee().indexKey(r.Name, file))
		tx.Put(g.grantee().indexKey(name, file), []byte(name))
	}
	r.Name = name
	tx.Put(fileShareKey(file), encode(r))
	return nil
}

// dropFileShare deletes the records of a file that is being permanently deleted.
func dropFileShare(tx authz.ReadWriter, file authz.FileID) {
	data, ok := tx.Get(fileShareKey(file))
	if !ok {
		return
	}
	r, _ := decodeFileShare(file, data) // an index key without this record gives no access
	for _, g := range r.Grantees {
		tx.Delete(g.grantee().indexKey(r.Name, file))
	}
	tx.Delete(fileShareKey(file))
}

// SharedFileRight returns the right that an account has as a grantee of a file, and the name under which grantees see
// the file. Grantees have no right while it is in the trash.
func SharedFileRight(tx authz.Reader, account authz.AccountID, file authz.FileID) (right Right, name string) {
	r, err := loadFileShare(tx, file)
	for _, g := range r.Grantees {
		if g.Right > right && g.grantee().Includes(tx, account) {
			right = g.Right
		}
	}
	if err != nil || right == 0 {
		return 0, ""
	}
	if live, _ := IsLive(tx, file); !live {
		return 0, ""
	}
	return min(right, LimitOf(tx, account, Resource{ID: file}).Right), r.Name
}

// IsVersionShared reports whether an account is a grantee of a file, and was added before a version was replaced.
func IsVersionShared(tx authz.Reader, account authz.AccountID, file authz.FileID, version uint32) bool {
	r, _ := loadFileShare(tx, file) // a damaged record shares nothing
	return slices.ContainsFunc(r.Grantees, func(g granteeRecord) bool {
		return g.FirstVersion <= version && g.grantee().Includes(tx, account)
	})
}

// ContentRight returns an account's right to a resource's content and versions, through its drive or as its grantee.
// Moving, deleting and sharing a file depend on RightTo alone.
func ContentRight(tx authz.Reader, account authz.AccountID, r Resource) Right {
	if IsHiddenInTrash(tx, account, r.ID) {
		return 0
	}
	right := RightOf(tx, account, r.Drive)
	if right < Write {
		fileRight, _ := SharedFileRight(tx, account, r.ID)
		right = max(right, fileRight)
	}
	return LimitOf(tx, account, r).Apply(right)
}

// FilesOfGrantee yields the ids of the files that are shared with a grantee, including those in the trash.
func FilesOfGrantee(tx authz.Reader, g Grantee) iter.Seq[authz.FileID] {
	return func(yield func(authz.FileID) bool) {
		for key := range tx.Scan(g.indexPrefix(), replication.PrefixEnd(g.indexPrefix())) {
			if !yield(indexedFile(key)) {
				return
			}
		}
	}
}

func indexedFile(key []byte) authz.FileID { return authz.FileID(key[bytes.LastIndexByte(key, 0)+1:]) }

// HasSharedFiles reports whether any file is shared with a grantee.
func HasSharedFiles(tx authz.Reader, g Grantee) bool { return hasKeyWithPrefix(tx, g.indexPrefix()) }

// FilesSharedWith yields the ids and names of the files that are shared with an account or its groups, including those
// in the trash. A file may be repeated. If similarTo is not empty, it yields only the files with a similar name, among
// them all that differ from it by a mark of filename.Marked.
func FilesSharedWith(tx authz.Reader, account authz.AccountID, similarTo string) iter.Seq2[authz.FileID, string] {
	return func(yield func(authz.FileID, string) bool) {
		grantees := []Grantee{{Account: account}}
		for _, group := range idsWithPrefix(tx, drivePrefix(accountGroupKeys, account)) {
			grantees = append(grantees, Grantee{Name: string(group), Group: true})
		}
		for _, g := range grantees {
			prefix := g.indexPrefix()
			if similarTo != "" {
				prefix = g.stemPrefix(similarTo)
			}
			for key, name := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
				if !yield(indexedFile(key), string(name)) {
					return
				}
			}
		}
	}
}
