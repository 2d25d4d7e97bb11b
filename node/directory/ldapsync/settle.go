package ldapsync

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/directory"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// This file applies an administrator's decisions. It changes only bindings and claims, and the same run does the rest.

// Admin settles disputes on behalf of an operator or an administrator.
type Admin struct {
	operator.Operator
	Service Service
}

// A settlement is one decision about several items.
type settlement struct {
	by       operator.Operator
	decision string
	listed   []provisioning.Dispute // as the caller has seen them
	others   []*dispute             // items that are bound or local
}

// Settle applies a decision, and synchronises. If any item is unknown or does not allow the decision, nothing is changed.
func (a Admin) Settle(ctx context.Context, r api.LDAPSettlement, progress func(percent int)) (status api.LDAPStatus, err error) {
	if !slices.Contains([]string{api.SamePerson, api.NewPerson, api.KeepLocal}, r.Decision) {
		return status, errkind.Invalidf("decision %.40q: expected same, new or local", r.Decision)
	}
	if len(r.Items) == 0 {
		return status, errhint.Add(errkind.Invalidf("no item was chosen"), `"valise ldap" lists the disputed items`)
	}
	if err := a.Cluster.CatchUp(ctx); err != nil {
		return status, err
	}

	s := &settlement{by: a.Operator, decision: r.Decision}
	err = a.Cluster.Ledger.View(func(tx *replication.Tx) error {
		c, err := loadConnection(tx)
		if err != nil || !c.server.IsConnected() {
			return cmp.Or(err, errkind.Invalidf("no directory is connected"))
		}
		if err := checkRestoreFinished(tx); err != nil {
			return err
		}
		return s.choose(tx, r.Items)
	})
	if err != nil {
		return status, err
	}
	return a.Service.run(ctx, runOptions{isRequested: true, settlement: s, progress: progress})
}

// choose resolves the items, each of which is a name or a kind of dispute.
func (s *settlement) choose(tx *replication.Tx, items []string) error {
	stored, err := currentDisputes(tx)
	if err != nil {
		return err
	}
	byItem := map[string][]provisioning.Dispute{}
	for _, d := range stored {
		byItem[d.Kind] = append(byItem[d.Kind], d)
		byItem[strings.ToLower(d.Name)] = []provisioning.Dispute{d}
	}

	isChosen := map[string]bool{}
	for _, item := range items {
		item = strings.TrimSpace(item)
		if address, err := authz.ParseTypedAddress(item); err == nil {
			item = string(address)
		}
		matches := byItem[strings.ToLower(item)]
		if len(matches) == 0 {
			if err := s.chooseUndisputed(tx, item); err != nil {
				return err
			}
			continue
		}
		allowed := slices.DeleteFunc(slices.Clone(matches), func(d provisioning.Dispute) bool { return !slices.Contains(d.Decisions, s.decision) })
		if len(allowed) == 0 {
			return errhint.Add(errkind.Invalidf("%s cannot be settled as %q%s", item, s.decision, whyNot(matches[0], s.decision)),
				"choose "+strings.Join(matches[0].Decisions, " or ")+", or correct the directory")
		}
		for _, d := range allowed {
			if !isChosen[d.Name] {
				s.listed = append(s.listed, d)
			}
			isChosen[d.Name] = true
		}
	}
	return nil
}

// whyNot returns the end of a sentence that refuses a decision. It is empty unless one of the usual reasons applies.
func whyNot(d provisioning.Dispute, decision string) string {
	switch {
	case len(d.Entries) > 1:
		return ", because several entries have the address"
	case decision == api.SamePerson && d.EntryAccount != "":
		return ", because that user already has the account " + string(d.EntryAccount)
	case d.StopsMail && !d.IsInactive && d.Kind != api.DisputeNewEntry:
		return ", because its account belongs to an active user"
	}
	return ""
}

// chooseUndisputed lets an operator make a bound account or group local, and undo that for an address. An administrator
// cannot, because it would let a user back in whom the directory has disabled.
func (s *settlement) chooseUndisputed(tx *replication.Tx, item string) error {
	notDisputed := errhint.Add(errkind.Invalidf("%.100q is not disputed", item), `"valise ldap" lists the disputed items`)
	if s.by.By != "" || s.decision == api.NewPerson {
		return notDisputed
	}
	d := &dispute{Dispute: provisioning.Dispute{Name: item}}
	if name, isGroup := strings.CutPrefix(item, api.LDAPGroupPrefix); isGroup {
		d.group, _ = drivetree.LoadGroup(tx, name)
		if s.decision != api.KeepLocal || !provisioning.IsFromLDAP(d.group.SCIM.ExternalID) {
			return notDisputed
		}
		s.others = append(s.others, d)
		return nil
	}

	local, err := provisioning.LoadLocalAddress(tx, authz.Address(item))
	if err != nil {
		return err
	}
	if stored, err := authz.AccountByFirstAddress(tx, authz.Address(item)); err == nil {
		d.holder, err = loadAccount(tx, stored)
		if err != nil {
			return err
		}
	}
	isLocal := len(local.Entries) > 0 || d.holder != nil && d.holder.match.State == provisioning.Local
	switch {
	case s.decision == api.KeepLocal && d.holder != nil && d.holder.isBound():
		d.Entries = []string{d.holder.ExternalID}
	case s.decision != api.SamePerson || !isLocal:
		return notDisputed
	}
	s.others = append(s.others, d)
	return nil
}

// settle applies a settlement at the start of a run.
func (s Service) settle(
	ctx context.Context, server *provisioning.LDAPServer, decided *settlement, checkRun operator.SessionCheck,
) ([]*change, error) {
	by := s.NewProvisioner("LDAP", func(tx authz.Reader) error {
		if err := checkRun(tx); err != nil {
			return err
		}
		return decided.by.Session.Check(tx)
	})
	by.By = decided.by.By
	replan, err := s.read(ctx, *server)
	if err != nil {
		return nil, err
	}
	current, err := replan()
	if err != nil {
		return nil, err
	}
	if errors.Is(current.failure, errNoGroup) && decided.confirmsReload() {
		if err := s.findAdmittedGroup(ctx, server, by); err != nil {
			return nil, err
		}
	}
	p := decided.plan(current)
	return p.changes, p.apply(ctx, by, func(int) { lifecycle.Progress(ctx) })
}

// findAdmittedGroup finds the group by its name, after a reload has given it a new ID.
func (s Service) findAdmittedGroup(ctx context.Context, server *provisioning.LDAPServer, by directory.Provisioner) error {
	server.GroupID = ""
	if _, err := s.list(ctx, server); err != nil {
		return err
	}
	event := by.NewEvent(adminlog.LDAPChanged).WithDetail("group %s found again after a reload", server.Group)
	return by.Update(ctx, func(tx *replication.Tx) error {
		records.Put(tx, provisioning.LDAPServerKey, *server)
		adminlog.Record(tx, event)
		return nil
	})
}

// plan returns the changes for the items that are still disputed in the same way.
func (s *settlement) plan(current *plan) *plan {
	byName := map[string]*dispute{}
	for _, d := range current.disputes {
		byName[d.Name] = d
	}
	p := new(plan)
	add := func(d *dispute) {
		p.add(settle, d.Name, func(ctx context.Context, by directory.Provisioner) error { return s.apply(ctx, by, d) })
	}
	for _, seen := range s.listed {
		d := byName[seen.Name]
		if d == nil || d.Kind != seen.Kind || d.Account != seen.Account || !slices.Equal(d.Entries, seen.Entries) || !d.allows(s.decision) {
			p.add(settle, seen.Name, nil).Problem = "it has changed since it was listed, so review it again"
			continue
		}
		add(d)
	}
	for _, d := range s.others {
		add(d)
	}
	return p
}

func (s *settlement) apply(ctx context.Context, by directory.Provisioner, d *dispute) error {
	event := by.NewEvent(adminlog.LDAPChanged).WithDetail("%s settled as %s", cmp.Or(d.Kind, "undisputed item"), s.decision)
	var err error
	switch {
	case d.group.SCIM.ID != "":
		event = event.WithDetail("%s settled as %s", d.Name, s.decision)
		err = s.settleGroup(ctx, by, d)
	case s.decision == api.KeepLocal:
		err = keepLocal(ctx, by, d)
	case s.decision == api.NewPerson:
		err = giveToSuccessor(ctx, by, d)
	case d.Kind == "":
		err = undoLocal(ctx, by, d)
	default:
		err = bindToEntry(ctx, by, d)
	}
	if err != nil {
		return err
	}
	if d.holder != nil {
		event = event.Of(d.holder.Account.ID)
	}
	return by.Update(ctx, func(tx *replication.Tx) error {
		adminlog.Record(tx, event)
		return nil
	})
}

func (s *settlement) settleGroup(ctx context.Context, by directory.Provisioner, d *dispute) error {
	if s.decision != api.SamePerson {
		return by.ReleaseGroup(ctx, d.group)
	}
	_, err := by.ChangeGroup(ctx, d.group, directory.GroupChange{ExternalID: &d.Entries[0]})
	return err
}

func bindToEntry(ctx context.Context, by directory.Provisioner, d *dispute) error {
	hasReturned := d.givesAccess && d.Kind != api.DisputeReloaded
	err := by.Bind(ctx, directory.Binding{Account: d.Account, Entry: d.Entries[0], HasReturned: hasReturned})
	if err != nil || d.givesAccess {
		return err
	}
	return remove(ctx, by, d.holder) // the decision is its confirmation
}

func giveToSuccessor(ctx context.Context, by directory.Provisioner, d *dispute) error {
	isSpare := d.holder.isBound() && d.holder.Address != authz.Address(d.Name)
	if err := by.ReleaseAddress(ctx, d.Account, authz.Address(d.Name), isSpare); err != nil || d.holderEntry == "" {
		return err
	}
	return withhold(ctx, by, authz.Address(d.Name), d.holderEntry)
}

// keepLocal leaves the address where it is. An account that belongs to another entry stays bound to that.
func keepLocal(ctx context.Context, by directory.Provisioner, d *dispute) error {
	if err := withhold(ctx, by, authz.Address(d.Name), d.Entries...); err != nil {
		return err
	}
	isOnlyAboutAddress := d.Kind == api.DisputeReused || d.Kind == api.DisputeShared ||
		d.Kind == api.DisputeNewEntry && d.holder.entry != nil
	if isOnlyAboutAddress {
		return nil
	}
	return by.Unbind(ctx, d.holder.Account.ID, provisioning.Match{State: provisioning.Local})
}

// withhold records that some entries do not get an address.
func withhold(ctx context.Context, by directory.Provisioner, address authz.Address, entries ...string) error {
	if len(entries) == 0 {
		return nil
	}
	return by.Update(ctx, func(tx *replication.Tx) error {
		local, err := provisioning.LoadLocalAddress(tx, address)
		local.Entries = slices.Compact(slices.Sorted(slices.Values(append(local.Entries, entries...))))
		records.Put(tx, provisioning.LocalAddressKey(address), local)
		return err
	})
}

// undoLocal lets the next pass compare an address and its account as if for the first time.
func undoLocal(ctx context.Context, by directory.Provisioner, d *dispute) error {
	err := by.Update(ctx, func(tx *replication.Tx) error {
		tx.Delete(provisioning.LocalAddressKey(authz.Address(d.Name)))
		return nil
	})
	if d.holder == nil || d.holder.match.State != provisioning.Local {
		return err
	}
	return errors.Join(err, by.Mark(ctx, d.holder.Account.ID, provisioning.Match{}))
}

// confirmsReload reports whether the directory's new entries were declared to be the same people.
func (s *settlement) confirmsReload() bool {
	isReloaded := func(d provisioning.Dispute) bool { return d.Kind == api.DisputeReloaded }
	return s.decision == api.SamePerson && slices.ContainsFunc(s.listed, isReloaded)
}
