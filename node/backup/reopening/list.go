// Package reopening lists what a restore has closed, and reopens it for an operator or a user. Package closure has the records.
package reopening

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitext"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linkstate"
)

// subjects are in the order of lists and of reopening. Entries precede the links that wait for them.
var subjects = []closure.Subject{closure.Setting, closure.Hold, closure.Entry, closure.Link}

// errGone means that a closure is obsolete, for example because its subject was permanently deleted.
var errGone = errors.New("the closure has no subject")

// An item is a closure with what is known of its subject.
type item struct {
	api.Closed
	closure closure.Closure
	account authz.AccountID // the owner of a link, or a drive
	files   []authz.FileID  // an entry, or those of a link
}

// List describes everything that is closed, and what reopening it would do.
func List(tx authz.Reader, now time.Time) ([]api.Closed, error) {
	return listFor(tx, "", newPreview(tx, "", now).addEffects)
}

// ListBriefly is List without the effects, which take most of its time.
func ListBriefly(tx authz.Reader) ([]api.Closed, error) {
	return listFor(tx, "", func(*item) error { return nil })
}

func listFor(tx authz.Reader, user authz.AccountID, complete func(*item) error) ([]api.Closed, error) {
	list := []api.Closed{}
	for it, err := range items(tx, user) {
		if err == nil {
			err = complete(&it)
		}
		if err != nil {
			return nil, err
		}
		list = append(list, it.Closed)
	}
	kinds := []string{api.ClosedSetting, api.ClosedHold, api.ClosedFolder, api.ClosedFile, api.ClosedLink}
	slices.SortStableFunc(list, func(a, b api.Closed) int {
		return cmp.Or(slices.Index(kinds, a.Kind)-slices.Index(kinds, b.Kind), cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.Name, b.Name))
	})
	return list, nil
}

// items yields the closures that a user decides on, or all of them if user is empty.
func items(tx authz.Reader, user authz.AccountID) iter.Seq2[item, error] {
	return func(yield func(item, error) bool) {
		for _, subject := range subjects {
			for c, err := range candidates(tx, subject, user) {
				if err != nil {
					yield(item{}, err)
					return
				}
				if user != "" && subject == closure.Entry && c.Rights[user] == 0 { // spares most lookups
					continue
				}
				it, err := describe(tx, c)
				isOmitted := errors.Is(err, errGone) || err == nil && !it.isDecidedBy(tx, user)
				if !isOmitted && !yield(it, err) {
					return
				}
			}
		}
	}
}

// candidates is closure.All, but reads only the links of a user and of their predecessors. Each page of the web app asks whether there are any.
func candidates(tx authz.Reader, subject closure.Subject, user authz.AccountID) iter.Seq2[closure.Closure, error] {
	if user == "" || subject == closure.Entry {
		return closure.All(tx, subject)
	}
	return func(yield func(closure.Closure, error) bool) {
		if subject != closure.Link || !closure.MayExist(tx, subject) {
			return
		}
		owners, err := drivetree.Predecessors(tx, user)
		if err != nil {
			yield(closure.Closure{}, err)
			return
		}
		for _, owner := range append(owners, user) {
			for g, err := range authz.ListGrants(tx, owner) {
				if c, isClosed := closure.Load(tx, subject, g.ID.String()); (isClosed || err != nil) && !yield(c, err) {
					return
				}
			}
		}
	}
}

// isDecidedBy reports whether a user may reopen the item. An empty user is the operator.
func (it item) isDecidedBy(tx authz.Reader, user authz.AccountID) bool {
	switch {
	case user == "":
		return true
	case it.closure.Reason == closure.Deleted:
		return false
	case it.closure.Subject == closure.Entry:
		limit := drivetree.LimitOf(tx, user, drivetree.Resource{Drive: it.account, ID: it.files[0]})
		return min(limit.Right, drivetree.RightOf(tx, user, it.account)) == drivetree.Manage
	}
	return it.closure.Subject == closure.Link && drivetree.Successor(tx, it.account) == user
}

// describe looks up the subject of a closure, or returns errGone.
func describe(tx authz.Reader, c closure.Closure) (it item, err error) {
	it = item{closure: c, Closed: api.Closed{ID: c.ID, Reason: string(c.Reason), Since: c.Since.UTC()}}
	switch c.Subject {
	case closure.Entry:
		err = it.describeEntry(tx)
	case closure.Link:
		err = it.describeLink(tx)
	case closure.Setting:
		err = it.describeSetting(tx)
	case closure.Hold:
		it.ID, it.Kind, it.Name = "hold:"+c.ID, api.ClosedHold, "drive "+c.ID
		it.Why = "A legal hold was placed on a drive that the backup lacks. Nothing can be permanently deleted until this is reopened."
	}
	if err != nil {
		return it, fmt.Errorf("describe closure %q: %w", c.ID, err)
	}
	it.Why = cmp.Or(it.Why, apitext.WhyClosed(i18n.English, it.Closed))
	return it, nil
}

func (it *item) describeEntry(tx authz.Reader) error {
	id := authz.FileID(it.ID)
	it.files = []authz.FileID{id}
	e, err := findEntry(tx, id)
	if err != nil {
		return err
	}
	it.account, it.Kind = e.Drive, api.ClosedFile
	if e.Folder {
		it.Kind = api.ClosedFolder
	}
	it.Owner = driveview.DisplayName(tx, e.Drive)
	if shared, err := drivetree.LoadShared(tx, e.Drive); err == nil {
		it.Owner = shared.Name
	}
	it.Name, err = drivetree.Path(tx, e)
	if errors.Is(err, drivetree.ErrNotFound) { // a folder above it is in the trash, and its own parent is gone
		it.Name, err = e.Name, nil
	}
	it.Name = cmp.Or(it.Name, it.Owner)
	return err
}

// findEntry also finds the top of a drive, and an attachment that has no entry yet.
func findEntry(tx authz.Reader, id authz.FileID) (drivetree.Entry, error) {
	drive := authz.AccountID(id)
	if _, err := drivetree.LoadShared(tx, drive); !errors.Is(err, drivetree.ErrNotFound) {
		return driveview.SharedRoot(drive), err
	}
	if e, err := drivetree.FindAny(tx, id); !errors.Is(err, drivetree.ErrNotFound) {
		return e, err
	}
	if f, _, err := filerecords.NewestIncludingTrash(tx, id); !errors.Is(err, filerecords.ErrNoFile) {
		return drivetree.Entry{ID: id, Drive: f.Account, Parent: drivetree.Attachments, Name: f.Name}, err
	}
	return driveview.SharedRoot(drive), checkAccountExists(tx, drive)
}

func checkAccountExists(tx authz.Reader, id authz.AccountID) error {
	account, err := authz.LoadAccount(tx, id)
	if errors.Is(err, authz.ErrNotFound) || err == nil && account.Status == authz.Gone {
		return errGone
	}
	return err
}

func (it *item) describeLink(tx authz.Reader) error {
	id, err := authz.ParseGrantID(it.ID)
	if err != nil {
		return err
	}
	g, err := authz.LoadGrant(tx, id)
	if errors.Is(err, authz.ErrNotFound) || err == nil && linkstate.IsRevoked(&g) {
		return errGone
	}
	var names []string
	for _, f := range linkstate.RemainingFiles(&g) {
		it.files = append(it.files, f.File)
		names = append(names, f.Name)
	}
	it.account, it.Kind, it.Owner, it.Name = g.Account, api.ClosedLink, string(g.Sender), strings.Join(names, ", ")
	return err
}
