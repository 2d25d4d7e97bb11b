package accessreport

import (
	"context"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/links/audience"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// A report produces the rows of one answer from one snapshot of the ledger. It describes only the rows of the requested page.
type report struct {
	admin
	ctx    context.Context
	tx     *replication.Tx
	query  api.AccessQuery
	each   func(api.AccessRow) error
	answer *api.AccessAnswer
	count  int // of the rows so far

	audiences *audience.Reader
	holdersOf func(*authz.Grant) ([]string, error)
	places    map[authz.AccountID]place
}

// A place names a drive.
type place struct {
	name     string
	isShared bool
}

func (r *report) placeOf(drive authz.AccountID) place {
	p, isKnown := r.places[drive]
	if isKnown {
		return p
	}
	if folder, err := drivetree.LoadShared(r.tx, drive); err == nil {
		p = place{drivetree.SharedPath(r.tx, folder), true}
	} else {
		p = place{name: driveview.DisplayName(r.tx, drive)}
	}
	r.places[drive] = p
	return p
}

// target describes an entry. A shared folder must be given as its root.
func (r *report) target(e drivetree.Entry) (t api.AccessTarget, err error) {
	p := r.placeOf(e.Drive)
	t = api.AccessTarget{ID: string(e.ID), Kind: api.TargetFile, Place: p.name}
	if p.isShared {
		t.Folder = string(e.Drive)
	}
	switch {
	case e.ID == drivetree.Top:
		t.ID, t.Kind = string(e.Drive), api.TargetDrive
		return t, nil
	case e.ID == drivetree.SharedTop(e.Drive):
		t.Kind = api.TargetSharedFolder
		return t, nil
	case e.Folder:
		t.Kind = api.TargetFolder
	}
	if r.query.Names {
		t.Path, err = drivetree.Path(r.tx, e)
	}
	return t, err
}

// add counts a row for an entry and, if it is on the page, completes it and passes it on.
func (r *report) add(e drivetree.Entry, complete func(*api.AccessRow) error) (err error) {
	r.count++
	switch {
	case r.count <= r.query.Offset:
		return r.ctx.Err()
	case r.query.Limit > 0 && r.count > r.query.Offset+r.query.Limit:
		return errPageFull
	}
	var row api.AccessRow
	row.Target, err = r.target(e)
	if err != nil {
		return err
	}
	if err := complete(&row); err != nil {
		return err
	}
	return r.each(row)
}

// A source is an item in a list of members, and so one way in which users get a right to an entry.
type source struct {
	drivetree.Grantee
	through string          // as in api.AccessRow
	folder  authz.AccountID // whose list it is in, if that is a shared folder's
}

func (r *report) describeSource(row *api.AccessRow, e drivetree.Entry, s source) {
	row.Permission, row.Through = s.Right.String(), s.through
	if s.Group {
		row.Group = s.Name
	}
	if s.folder != "" && s.folder != e.Drive {
		row.From = r.placeOf(s.folder).name
	}
}

// addUser adds the right that a user has from a source.
func (r *report) addUser(e drivetree.Entry, s source, id authz.AccountID) error {
	if drivetree.IsHiddenInTrash(r.tx, id, e.ID) {
		return nil
	}
	return r.add(e, func(row *api.AccessRow) error {
		r.describeSource(row, e, s)
		account, err := authz.LoadAccount(r.tx, id)
		row.Holder, row.Account, row.Name, row.Address = api.HolderUser, string(id), account.Name, driveview.DisplayName(r.tx, id)
		switch right := drivetree.LimitOf(r.tx, id, e.Resource()).Apply(s.Right); {
		case !account.CanLogIn():
			row.Blocked = api.BlockedDisabled
		case right == driveview.NoRight:
			row.Blocked = api.BlockedClosed
		default:
			row.Permission = right.String()
		}
		return err
	})
}

// addInvitation counts an address that has got its account as a user, whose next request accepts the invitation.
func (r *report) addInvitation(e drivetree.Entry, s source) error {
	if id := driveview.AccountAt(r.tx, authz.Address(s.Name)); id != "" {
		return r.addUser(e, s, id)
	}
	return r.add(e, func(row *api.AccessRow) error {
		r.describeSource(row, e, s)
		row.Holder, row.Address = api.HolderInvited, s.Name
		return nil
	})
}

// addLink adds a working link to its target. forbiddableBy is the shared folder for api.AccessRow.Forbiddable, if any.
func (r *report) addLink(target drivetree.Entry, g *authz.Grant, forbiddableBy authz.AccountID) error {
	return r.add(target, func(row *api.AccessRow) (err error) {
		row.Through, row.Link, row.Sender = api.ThroughLink, g.ID.String(), string(g.Sender)
		row.Password, row.Expires = g.Password != "", g.Expires
		row.Permission = drivetree.Read.String()
		if g.UploadOnly {
			row.Permission = api.MayUpload
		}
		switch {
		case len(g.Internal) > 0:
			row.Holder = api.HolderColleagues
		case len(g.Recipients) > 0:
			row.Holder = api.HolderRecipients
		default:
			row.Holder = api.HolderAnyone
		}
		row.To, err = r.admittedHolders(g)
		if err == nil && forbiddableBy != "" && drivetree.RightOf(r.tx, g.Account, forbiddableBy) < drivetree.Manage {
			row.Forbiddable, err = linkstate.AdmitsOutsiders(r.tx, g)
		}
		return err
	})
}

// admittedHolders omits the people who have a link but cannot open it, for example because their address has a new owner.
func (r *report) admittedHolders(g *authz.Grant) ([]string, error) {
	if g.Archived {
		return []string{driveview.DisplayName(r.tx, g.Account)}, nil
	}
	to, err := r.holdersOf(g)
	return slices.DeleteFunc(to, func(a string) bool { return len(g.Recipients) > 0 && !g.Admits(r.tx, authz.Address(a)) }), err
}
