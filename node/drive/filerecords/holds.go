package filerecords

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/schema"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// An organisation may be required to retain deleted data: all of it for a retention period, or one drive's until a
// legal hold is released. Users can still move files to the trash, which disables their links, but the content stays.

// A Hold is a legal hold. It prevents permanent deletion of anything in a drive.
type Hold struct {
	Drive authz.AccountID
	Since time.Time
	Why   string
	// Origin is the drive on which the operator placed the hold. It differs from Drive if a shared folder inherited
	// the hold of an account. It is empty in old records.
	Origin authz.AccountID
}

type holdRecord struct {
	Since     time.Time     `cbor:"1,keyasint,omitzero"`
	Why       string        `cbor:"2,keyasint,omitempty"`
	Retention time.Duration `cbor:"3,keyasint,omitempty"` // used only in the record at deletedRetentionKey
	Origin    string        `cbor:"4,keyasint,omitempty"`
	replication.Unknown
}

// ErrHeld means that a legal hold or a retention period prevents permanent deletion.
var ErrHeld = errkind.Errorf(errkind.Blocked, "permanent deletion is blocked")

func holdKey(drive authz.AccountID) []byte { return append(slices.Clone(holdKeys), drive...) }

// PutHold places a legal hold.
func PutHold(tx authz.Writer, h Hold) {
	save(tx, holdKey(h.Drive), holdRecord{Since: h.Since, Why: h.Why, Origin: string(h.Origin)})
}

// ReleaseHold releases the legal hold on a drive.
func ReleaseHold(tx authz.Writer, drive authz.AccountID) { tx.Delete(holdKey(drive)) }

// Holds returns all legal holds.
func Holds(tx authz.Reader) (holds []Hold, err error) {
	for k, data := range tx.Scan(holdKeys, replication.PrefixEnd(holdKeys)) {
		h, err := decodeHold(authz.AccountID(k[len(holdKeys):]), data)
		if err != nil {
			return nil, err
		}
		holds = append(holds, h)
	}
	return holds, nil
}

// LoadHold returns the hold on a drive, if there is one.
func LoadHold(tx authz.Reader, drive authz.AccountID) (h Hold, held bool, err error) {
	data, ok := tx.Get(holdKey(drive))
	if !ok {
		return Hold{}, false, nil
	}
	h, err = decodeHold(drive, data)
	return h, true, err
}

func decodeHold(drive authz.AccountID, data []byte) (Hold, error) {
	var r holdRecord
	if err := replication.Unmarshal(data, &r); err != nil {
		return Hold{}, fmt.Errorf("hold on %s: %w", drive, err)
	}
	return Hold{Drive: drive, Since: r.Since.UTC(), Why: r.Why, Origin: authz.AccountID(r.Origin)}, nil
}

// InheritedHolds returns the holds that shared folders inherited from a drive. It reads all holds, so it needs a
// read-only transaction.
//
// In old data, a shared folder has a copy of an account's hold, without Origin. Such a hold counts as inherited if
// it has the same time and reason as the account's, and the folder was shared after that time. If it matches the holds
// of several accounts, it is returned for none of them until only one of those holds remains, so that it is never
// released too early.
func InheritedHolds(tx authz.Reader, origin authz.AccountID) ([]Hold, error) {
	holds, err := Holds(tx)
	if err != nil {
		return nil, err
	}

	// Without an origin, the time and reason are all that links a copy to its original.
	type holdTerms struct {
		since  time.Time
		reason string
	}
	var inherited, possibleCopies []Hold
	accountsByTerms := map[holdTerms][]authz.AccountID{}
	for _, h := range holds {
		if h.Origin != "" {
			if h.Origin == origin && h.Drive != origin {
				inherited = append(inherited, h)
			}
			continue
		}

		folder, err := drivetree.LoadShared(tx, h.Drive)
		switch {
		case errors.Is(err, drivetree.ErrNotFound): // the drive is an account's, so this is an original
			terms := holdTerms{h.Since, h.Why}
			accountsByTerms[terms] = append(accountsByTerms[terms], h.Drive)
		case err != nil:
			return nil, err
		case !folder.Created.Before(h.Since):
			possibleCopies = append(possibleCopies, h)
		}
	}

	for _, h := range possibleCopies {
		accounts := accountsByTerms[holdTerms{h.Since, h.Why}]
		if len(accounts) == 1 && accounts[0] == origin {
			inherited = append(inherited, h)
		}
	}
	return inherited, nil
}

// Held reports whether permanent deletion is blocked in a drive, for any of these reasons:
//   - The drive, or a shared folder around it, is under a legal hold. Use LoadHold to check for this alone.
//   - The cluster was restored from a backup, and has not yet recovered the holds that were placed since.
//   - A restore has closed a retention period, or a legal hold on a drive that the backup lacks.
//   - Files are being moved between the drive and a shared folder.
func Held(tx authz.Reader, drive authz.AccountID) bool { return CheckNotHeld(tx, drive) != nil }

// CheckNotHeld returns ErrHeld with the reason if a drive is Held.
func CheckNotHeld(tx authz.Reader, drive authz.AccountID) error {
	if slices.ContainsFunc(drivetree.Enclosing(tx, drive), func(id authz.AccountID) bool { return hasKey(tx, holdKey(id)) }) {
		return errhint.Add(fmt.Errorf("%w by a legal hold", ErrHeld),
			"files cannot be permanently deleted until an operator releases the hold")
	}
	if deletionPaused(tx) {
		return errhint.Add(fmt.Errorf("%w until the restore of the cluster is complete", ErrHeld),
			`an operator completes the restore with "valise links open"`)
	}
	if closure.Any(tx, closure.Hold) {
		return errhint.Add(fmt.Errorf("%w by a legal hold on a drive that the restored backup lacks", ErrHeld),
			`an operator reviews it with "valise reopen"`)
	}
	if err := closure.CheckPolicy(tx, schema.RetentionPolicy, ErrHeld); err != nil {
		return err
	}
	moving, err := drivetree.IsMovingEntries(tx, drive)
	if moving {
		return errhint.Add(errkind.Errorf(errkind.Unavailable, "%w while files are moved to a shared folder", ErrHeld), "try again in a minute")
	}
	return err
}

// SetDeletedRetention sets how long deleted files are retained before they can be permanently deleted. Zero leaves the
// decision to the owner.
func SetDeletedRetention(tx authz.Writer, retention time.Duration) {
	save(tx, deletedRetentionKey, holdRecord{Retention: retention})
}

// DeletedRetention returns the period that SetDeletedRetention set.
func DeletedRetention(tx authz.Reader) (time.Duration, error) {
	data, ok := tx.Get(deletedRetentionKey)
	if !ok {
		return 0, nil
	}
	var r holdRecord
	err := replication.Unmarshal(data, &r)
	return r.Retention, err
}

// MayDelete returns ErrHeld if a file must not be permanently deleted yet.
func MayDelete(tx authz.Reader, drive authz.AccountID, id authz.FileID, now time.Time) error {
	if err := CheckNotHeld(tx, drive); err != nil {
		return err
	}
	retention, err := DeletedRetention(tx)
	if err != nil || retention == 0 {
		return err
	}

	trashedAt, err := drivetree.DeletedAt(tx, id)
	if err != nil && !errors.Is(err, drivetree.ErrNotFound) { // an attachment may have no tree entry yet
		return err
	}
	if trashedAt.IsZero() {
		days := retention / (24 * time.Hour)
		return fmt.Errorf("%w until the file has been in the trash for %d days: move it to the trash first", ErrHeld, days)
	}
	if retainUntil := timeline.Load(tx).AgeFrom(trashedAt, now).Add(retention); now.Before(retainUntil) {
		return fmt.Errorf("%w until %s", ErrHeld, i18n.English.Day(retainUntil))
	}
	return nil
}

// MayDeleteAll is MayDelete for a whole drive.
func MayDeleteAll(tx authz.Reader, drive authz.AccountID, now time.Time) error {
	if err := CheckNotHeld(tx, drive); err != nil {
		return err
	}
	if retention, err := DeletedRetention(tx); err != nil || retention == 0 {
		return err
	}
	for f, err := range Files(tx, drive) {
		if err != nil {
			return err
		}
		if err := MayDelete(tx, drive, f.ID, now); err != nil {
			return err
		}
	}
	return nil
}

// MayDeleteVersion is MayDelete for one version of a file.
func MayDeleteVersion(tx authz.Reader, drive authz.AccountID, v Version, now time.Time) error {
	if err := CheckNotHeld(tx, drive); err != nil {
		return err
	}
	retention, err := DeletedRetention(tx)
	if err != nil {
		return err
	}
	if retainUntil := timeline.Load(tx).AgeFrom(v.Created, now).Add(retention); retention > 0 && now.Before(retainUntil) {
		return fmt.Errorf("%w until %s", ErrHeld, i18n.English.Day(retainUntil))
	}
	return nil
}
