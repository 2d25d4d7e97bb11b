package filerecords

import (
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// Versions yields the versions of a file, the oldest first.
func Versions(tx authz.Reader, id authz.FileID) iter.Seq2[Version, error] {
	return func(yield func(Version, error) bool) {
		from := VersionKey(id, 0)
		prefix := from[:len(from)-4] // without the version number
		for k, data := range tx.Scan(from, replication.PrefixEnd(prefix)) {
			if !yield(decodeVersion(k, data)) {
				return
			}
		}
	}
}

// VersionByNumber returns one version of a file.
func VersionByNumber(tx authz.Reader, id authz.FileID, number uint32) (Version, error) {
	return loadVersion(tx, id, number)
}

// RestoreVersion adds a copy of an older version as the newest version of the owner's file.
func RestoreVersion(tx Tx, owner authz.AccountID, id authz.FileID, number uint32, actor drivetree.Actor) error {
	v, err := loadVersion(tx, id, number)
	if err != nil {
		return err
	}
	c, err := versionContent(tx, id, v, actor.At)
	if err != nil {
		return err
	}
	if _, err := ReplaceBy(tx, owner, id, c, actor); err != nil {
		return fmt.Errorf("restore version %d: %w", number, err)
	}
	return nil
}

// versionContent returns the content of a file's version, for a new version or a new file.
func versionContent(tx authz.Reader, id authz.FileID, v Version, now time.Time) (Content, error) {
	f, err := loadFile(tx, id)
	if err != nil || v.Number == f.Newest && !inTrash(tx, id) {
		return v.content(), err
	}
	offeredBy, err := OfferedBy(tx, id, v.Root, now)
	return v.content().Restored(v.Root, offeredBy.With(v.offeredBy)), err
}

func (v Version) content() Content {
	return Content{
		Root:       v.Root,
		Size:       v.Size,
		MediaType:  v.MediaType,
		keyEpoch:   v.keyEpoch,
		wrappedKey: v.wrappedKey,
		samples:    v.samples,
		Attributes: v.Attributes,
	}
}

// ErrNewest is returned for an attempt to delete only the newest version of a file.
var ErrNewest = errkind.Errorf(errkind.Blocked, "the newest version cannot be deleted")

// NameVersion labels a version, which exempts it from pruning. An empty name removes the label.
func NameVersion(tx authz.ReadWriter, id authz.FileID, number uint32, name string) error {
	return changeVersion(tx, id, number, func(r *versionRecord) { r.Name = name })
}

// SetAttributes changes the attributes of a file's newest version. It does not add a version, because clients routinely
// set the modification time after writing a file.
func SetAttributes(tx authz.ReadWriter, id authz.FileID, a drivetree.Attributes, actor drivetree.Actor) error {
	_, v, err := Newest(tx, id)
	a.FromOutside = v.FromOutside
	if err != nil || v.Attributes == a {
		return err
	}

	if err := changeVersion(tx, id, v.Number, func(r *versionRecord) { r.Attributes = a }); err != nil {
		return err
	}
	return drivetree.SetNewest(tx, id, drivetree.Newest{
		Version:    v.Number,
		Size:       v.Size,
		Root:       v.Root.Bytes(),
		Attributes: a,
	}, actor)
}

// DropPlan holds the information that Drop needs to delete an older version.
type DropPlan struct {
	Number    uint32
	duplicate uint32 // number of the latest other version with the same content, or 0
}

// PlanDrop prepares a call to Drop. It scans all versions, so it needs a read-only transaction.
func PlanDrop(tx authz.Reader, id authz.FileID, number uint32) (plan DropPlan, err error) {
	target, loadErr := loadVersion(tx, id, number)
	plan.Number = number
	for v, err := range Versions(tx, id) {
		if err != nil {
			return plan, err
		}
		if v.Number != number && v.Root.Equals(target.Root) {
			plan.duplicate = v.Number
		}
	}
	return plan, loadErr
}

// Drop deletes a version, if it still exists. If nothing refers to its content any more, Drop returns the content's
// root CID; the caller must delete its replica record in the same transaction.
func Drop(tx Tx, id authz.FileID, plan DropPlan) (orphan cid.Cid, err error) {
	f, err := loadFile(tx, id)
	if err != nil {
		return cid.Undef, err
	}
	if plan.Number == f.Newest {
		return cid.Undef, fmt.Errorf("version %d: %w", plan.Number, ErrNewest)
	}
	v, err := loadVersion(tx, id, plan.Number)
	if errors.Is(err, ErrNoVersion) {
		return cid.Undef, nil
	}
	if err != nil {
		return cid.Undef, err
	}

	// An index maps each root to the file's latest version with that content. If it points to the version being
	// dropped, it must be redirected to the duplicate, or removed if there is none.
	indexKey := versionByRootKey(id, v.Root)
	latest, _ := tx.Get(indexKey)
	if decodeNumber(latest) == plan.Number {
		if plan.duplicate == 0 { // no other version has the content, so release it
			return removeVersion(tx, id, f, plan.Number, removalPermanent)
		}
		err := changeVersion(tx, id, plan.duplicate, func(r *versionRecord) { r.OfferedBy = r.OfferedBy.With(v.offeredBy) })
		if err != nil {
			return cid.Undef, err // the plan is out of date
		}
		tx.Put(indexKey, encodeNumber(plan.duplicate))
	}
	deleteVersion(tx, f.Account, id, v)
	return cid.Undef, nil
}
