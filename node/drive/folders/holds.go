package folders

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
)

// A legal hold prevents anything in a drive from being permanently deleted. A drive belongs to an account or to a
// shared folder, and has an account ID in both cases.

// Hold places a legal hold on the drive r.Of, or releases it if r.End is set. The hold on an account also covers the
// shared folders that received its files, so those inherit it and are released with it. Repeating a failed request
// resumes it.
func (a Admin) Hold(ctx context.Context, r api.HoldRequest) error {
	id, err := a.Drive(ctx, r.Of)
	if err != nil {
		return err
	}
	if err := a.Cluster.CatchUp(ctx); err != nil {
		return records.WithHint(err)
	}
	if err := a.markInherited(ctx, id); err != nil {
		return records.WithHint(err)
	}

	if r.End {
		return records.WithHint(a.releaseHold(ctx, id, r.Of))
	}
	return records.WithHint(a.placeHold(ctx, filerecords.Hold{Drive: id, Since: a.Cluster.Now(), Why: r.Why, Origin: id}))
}

// placeHold stores a hold and those that are inherited from it, each with an audit event.
func (a Admin) placeHold(ctx context.Context, h filerecords.Hold) error {
	placedEvent := a.NewEvent(adminlog.HoldChanged).WithDetail("%s", strings.TrimSuffix("placed: "+h.Why, ": ")).Of(h.Drive)
	inheritedEvent := a.NewEvent(adminlog.HoldChanged).WithDetail("placed with the hold on account %s", h.Drive)
	return a.Update(ctx, func(tx *replication.Tx) error {
		adminlog.Record(tx, placedEvent)
		if err := putOrAmendHold(tx, h); err != nil {
			return err
		}

		// The shared folders that received the account's files in an offboarding inherit the hold.
		offboardings, err := drivetree.Offboardings(tx, h.Drive)
		if err != nil {
			return err
		}
		for _, o := range offboardings {
			if _, err := drivetree.LoadShared(tx, o.Folder); errors.Is(err, drivetree.ErrNotFound) {
				continue
			}
			_, held, err := filerecords.LoadHold(tx, o.Folder)
			if err != nil {
				return err
			}
			if !held {
				filerecords.PutHold(tx, filerecords.Hold{Drive: o.Folder, Since: h.Since, Why: h.Why, Origin: h.Drive})
				adminlog.Record(tx, inheritedEvent.WithNewKey().Of(o.Folder))
			}
		}
		return nil
	})
}

// putOrAmendHold stores a hold. If the drive already has a hold of its own, that keeps its start date, which may matter
// legally. It also keeps its reason unless h has a new one.
func putOrAmendHold(tx *replication.Tx, h filerecords.Hold) error {
	existing, held, err := filerecords.LoadHold(tx, h.Drive)
	if err != nil {
		return err
	}
	inherited := existing.Origin != "" && existing.Origin != h.Drive
	if held && !inherited {
		h.Since = existing.Since
		h.Why = cmp.Or(h.Why, existing.Why)
	}
	filerecords.PutHold(tx, h)
	return nil
}

// releaseHold releases the hold on a drive, and then those that shared folders inherited from it. In that order, a
// folder that is being shared at this moment cannot inherit the hold unnoticed.
func (a Admin) releaseHold(ctx context.Context, id authz.AccountID, name string) error {
	err := a.Cluster.Ledger.View(func(tx *replication.Tx) error {
		if err := checkHoldNotOnPredecessor(tx, id, name); err != nil {
			return err
		}
		return checkHoldNotFurtherOut(tx, id)
	})
	if err != nil {
		return err
	}

	releasedEvent := a.NewEvent(adminlog.HoldChanged).WithDetail("released").Of(id)
	err = a.Update(ctx, func(tx *replication.Tx) error {
		if _, held, err := filerecords.LoadHold(tx, id); err != nil || !held {
			return err
		}
		adminlog.Record(tx, releasedEvent)
		filerecords.ReleaseHold(tx, id)
		return nil
	})
	if err != nil {
		return err
	}

	return a.changeInherited(ctx, id, func(tx *replication.Tx, h filerecords.Hold) error {
		_, heldAgain, err := filerecords.LoadHold(tx, id)
		if err != nil || heldAgain {
			return err
		}
		adminlog.Record(tx, releasedEvent.WithNewKey().WithDetail("released with the hold on account %s", id).Of(h.Drive))
		filerecords.ReleaseHold(tx, h.Drive)
		return nil
	})
}

// checkHoldNotOnPredecessor handles an address that was reassigned to another user. It fails if the hold is on the
// address's previous account instead of its current one. The command would otherwise succeed and release nothing.
func checkHoldNotOnPredecessor(tx authz.Reader, id authz.AccountID, name string) error {
	address, err := authz.ParseTypedAddress(name)
	if err != nil {
		return nil // an id names one drive
	}
	if _, held, err := filerecords.LoadHold(tx, id); err != nil || held {
		return err
	}

	former, err := authz.FormerOwners(tx, address)
	for _, predecessor := range former {
		_, held, err := filerecords.LoadHold(tx, predecessor)
		if err != nil {
			return err
		}
		if held {
			return errhint.Add(errkind.Invalidf("the hold is on the account that had %s before its successor", address),
				fmt.Sprintf(`release it with "valise hold --release %s"`, predecessor))
		}
	}
	return err
}

// checkHoldNotFurtherOut fails for a nested folder that is held only because a shared folder around it is.
func checkHoldNotFurtherOut(tx authz.Reader, id authz.AccountID) error {
	for _, folder := range drivetree.Enclosing(tx, id) {
		_, held, err := filerecords.LoadHold(tx, folder)
		if err != nil || held && folder == id {
			return err
		}
		if held {
			return errhint.Add(errkind.Invalidf("the hold is on a shared folder that contains %s", id),
				fmt.Sprintf(`release it with "valise hold --release %s"`, folder))
		}
	}
	return nil
}

// markInherited sets Origin on old inherited holds, which lack it. Such
// holds can be recognised only while the origin's own hold is unchanged, so this must run before any change.
func (a Admin) markInherited(ctx context.Context, origin authz.AccountID) error {
	return a.changeInherited(ctx, origin, func(tx *replication.Tx, h filerecords.Hold) error {
		if h.Origin == "" {
			h.Origin = origin
			filerecords.PutHold(tx, h)
		}
		return nil
	})
}

// changeInherited runs one transaction for each hold inherited from a drive, unless that hold has changed meanwhile.
func (a Admin) changeInherited(
	ctx context.Context, origin authz.AccountID, change func(*replication.Tx, filerecords.Hold) error,
) error {
	inherited, err := records.Load(a.Cluster.Ledger, filerecords.InheritedHolds, origin)
	if err != nil {
		return err
	}

	for _, h := range inherited {
		err := a.Update(ctx, func(tx *replication.Tx) error {
			current, _, err := filerecords.LoadHold(tx, h.Drive)
			if err != nil || current != h {
				return err
			}
			return change(tx, h)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Holds lists all legal holds.
func (a Admin) Holds(context.Context) (result api.HoldsResponse, err error) {
	result.Holds = []api.HoldStatus{}
	err = a.Cluster.Ledger.View(func(tx *replication.Tx) error {
		holds, err := filerecords.Holds(tx)
		for _, h := range holds {
			owner := string(h.Drive)
			if address, err := driveview.PrimaryAddress(tx, h.Drive); err == nil && address != "" {
				owner = string(address)
			}
			status := api.HoldStatus{Of: owner, Since: h.Since, Why: h.Why}
			if folder, err := drivetree.LoadShared(tx, h.Drive); err == nil {
				status.Name = folder.Name
			}
			result.Holds = append(result.Holds, status)
		}
		return err
	})
	return result, err
}
