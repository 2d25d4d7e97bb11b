package reopening

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

var (
	// ErrFileClosed means that a link cannot be reopened yet.
	ErrFileClosed = errhint.Add(errkind.Errorf(errkind.Blocked, "one of the link's files is still closed"),
		"reopen that file or its folder first, or ask an operator to")
	errNoChoice = errhint.Add(errkind.Invalidf("a setting needs a choice of its value"),
		"add --restored for the value in the backup, or --later for the one that was set afterwards")
)

// A reopener reopens closures for the user event.By, or for the operator if that is empty.
type reopener struct {
	api.ReopenRequest
	ledger  *replication.DB
	event   adminlog.Event
	session operator.SessionCheck
}

// Reopen carries out an operator's request, and returns the number of subjects that it has reopened. Each gets an audit event
// with the time and the node of event. Repeating a request with All resumes it.
func Reopen(ctx context.Context, ledger *replication.DB, event adminlog.Event, r api.ReopenRequest) (int, error) {
	return reopener{ReopenRequest: r, ledger: ledger, event: event}.run(ctx)
}

func (r reopener) user() authz.AccountID { return authz.AccountID(r.event.By) }

func (r reopener) run(ctx context.Context) (int, error) {
	hasChoice := r.Restored || r.Later
	switch {
	case r.Restored && r.Later:
		return 0, errkind.Invalidf("choose either the restored or the later value of the settings")
	case !r.All && len(r.IDs) == 0:
		return 0, errkind.Invalidf("name what to reopen, or ask for all")
	}

	unseen := map[string]bool{}
	for _, id := range r.IDs {
		unseen[id] = true
	}
	lacksChoice := false
	chosen, err := r.choose(func(it item) bool {
		needsChoice := it.closure.Subject == closure.Setting && !hasChoice
		if !unseen[it.ID] {
			return r.All && !needsChoice && it.closure.Reason != closure.Deleted
		}
		delete(unseen, it.ID)
		lacksChoice = lacksChoice || needsChoice
		return true
	})
	if err != nil {
		return 0, err
	}
	for id := range unseen {
		return 0, errhint.Add(errkind.Errorf(api.ErrNotFound, "%q is not closed, or is not yours to reopen", id),
			`"valise reopen" lists what you can reopen`)
	}
	if lacksChoice {
		return 0, errNoChoice
	}
	return r.reopenAll(ctx, chosen)
}

func (r reopener) choose(isChosen func(item) bool) ([]item, error) {
	return records.Read(r.ledger, func(tx *replication.Tx) (chosen []item, _ error) {
		for it, err := range items(tx, r.user()) {
			if err != nil {
				return nil, err
			}
			if isChosen(it) {
				chosen = append(chosen, it)
			}
		}
		return chosen, nil
	})
}

// reopenAll goes on after a failure, and returns the first one.
func (r reopener) reopenAll(ctx context.Context, chosen []item) (count int, failure error) {
	errs := r.ledger.UpdateEach(ctx, len(chosen), func(tx *replication.Tx, i int) error { return r.reopen(tx, chosen[i]) })
	for i, err := range errs {
		switch it := chosen[i]; {
		case err == nil:
			count++
			if it.Kind == api.ClosedFolder {
				failure = cmp.Or(failure, r.announceToMembers(ctx, it))
			}
		case failure == nil && (!errors.Is(err, ErrFileClosed) || slices.Contains(r.IDs, it.ID)):
			failure = fmt.Errorf("reopen %s %q: %w", it.Kind, it.Name, err)
		}
	}
	sweepErr := sweep(ctx, r.ledger, r.user() == "") // the other items are open despite a failure
	return count, cmp.Or(failure, sweepErr)
}

func (r reopener) reopen(tx *replication.Tx, it item) error {
	c := it.closure
	if _, isClosed := closure.Load(tx, c.Subject, c.ID); !isClosed { // by someone else, meanwhile
		return nil
	}
	if err := r.session.Check(tx); err != nil {
		return err
	}
	if !it.isDecidedBy(tx, r.user()) {
		return api.ErrForbidden
	}

	event := r.event.WithNewKey().Of(it.account, it.files...).WithDetail("%s that was closed (%s)", it.Kind, c.Reason)
	event.Action = adminlog.Reopened
	var err error
	switch c.Subject {
	case closure.Entry:
		err = drivetree.AnnounceReopened(tx, it.files[0], r.actor())
	case closure.Link:
		// A link does not look at the closures of the files that it names. Only an operator who names it can overrule them.
		isClosed := func(id authz.FileID) bool { return drivetree.IsClosedBelow(tx, drivetree.Resource{ID: id}, "") }
		if slices.ContainsFunc(it.files, isClosed) && (r.user() != "" || !slices.Contains(r.IDs, it.ID)) {
			return ErrFileClosed
		}
		id, _ := authz.ParseGrantID(c.ID) // describeLink has checked it
		event, err = event.OfGrants(tx, []authz.GrantID{id})
	case closure.Setting:
		event = event.WithDetail("%s, with the %s value", it.Name, map[bool]string{false: "restored", true: "later"}[r.Later])
		err = applySetting(tx, c, r.Later)
	case closure.Hold:
		event = event.WithDetail("legal hold on %s", it.Name)
	}
	tx.Delete(closure.Key(c.Subject, c.ID))
	adminlog.Record(tx, event)
	return err
}

func (r reopener) actor() drivetree.Actor {
	return drivetree.Actor{Account: r.user(), At: time.UnixMicro(r.event.Micros).UTC().Truncate(time.Second)}
}

// announceToMembers adds a shared folder to the feeds of the members who have their own entry for it. One transaction may be
// too small for them.
func (r reopener) announceToMembers(ctx context.Context, it item) error {
	members, err := records.Read(r.ledger, func(tx *replication.Tx) (members []drivetree.Member, _ error) {
		for m, err := range drivetree.Members(tx, authz.AccountID(it.ID)) {
			if err != nil {
				return nil, err
			}
			members = append(members, m)
		}
		return members, nil
	})
	if err != nil {
		return err
	}
	return cmp.Or(r.ledger.UpdateEach(ctx, len(members), func(tx *replication.Tx, i int) error {
		return drivetree.AnnounceReopened(tx, members[i].Entry, r.actor())
	})...)
}

// sweep updates the markers of closure.MayExist. If isThorough, it first deletes the closures whose subjects are gone.
func sweep(ctx context.Context, ledger *replication.DB, isThorough bool) error {
	var gone [][]byte
	var marked []closure.Subject
	err := ledger.View(func(tx *replication.Tx) error {
		marked = slices.DeleteFunc(slices.Clone(subjects), func(s closure.Subject) bool { return !closure.MayExist(tx, s) })
		for _, subject := range marked {
			if !isThorough {
				break
			}
			for c := range closure.All(tx, subject) {
				if _, err := describe(tx, c); errors.Is(err, errGone) {
					gone = append(gone, closure.Key(subject, c.ID))
				}
			}
		}
		return nil
	})
	if err != nil || len(marked) == 0 {
		return err
	}
	errs := ledger.UpdateEach(ctx, len(gone), func(tx *replication.Tx, i int) error {
		tx.Delete(gone[i])
		return nil
	})
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	return ledger.Update(ctx, func(tx *replication.Tx) error {
		for _, subject := range marked {
			closure.Tidy(tx, subject)
		}
		return nil
	})
}
