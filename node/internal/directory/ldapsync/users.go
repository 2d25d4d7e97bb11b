package ldapsync

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/node/internal/directory"
	"github.com/valise-mail/valise/node/internal/directory/ldapclient"
	"github.com/valise-mail/valise/node/internal/state/provisioning"
	"github.com/valise-mail/valise/replication"
)

const (
	maxNameLength = 500 // bytes
	maxAliases    = 200
)

// An entry is a user of the directory, with valid addresses.
type entry struct {
	index      int // in the listing
	id, name   string
	address    authz.Address // may be empty
	aliases    []authz.Address
	isActive   bool
	logonNames []string
}

func entryOf(index int, u ldapclient.User) entry {
	e := entry{index: index, id: provisioning.LDAPPrefix + u.ID, name: shortName(u.Name), isActive: u.IsActive, logonNames: u.LogonNames}
	for i, text := range u.Addresses {
		switch address, err := authz.ParseTypedAddress(text); {
		case err != nil:
		case i == 0:
			e.address = address
		case address != e.address:
			e.aliases = append(e.aliases, address)
		}
	}
	slices.Sort(e.aliases)
	e.aliases = slices.Compact(e.aliases)
	e.aliases = e.aliases[:min(len(e.aliases), maxAliases)]
	return e
}

func shortName(name string) string {
	return textinput.Truncate(strings.ToValidUTF8(name, "\ufffd"), maxNameLength)
}

func (e entry) change() directory.UserChange {
	return directory.UserChange{Active: &e.isActive, Edit: func(u *provisioning.User) {
		u.UserName, u.ExternalID = e.id, e.id // a login name could be reused
		u.DisplayName = e.name
		u.Email, u.Aliases = string(e.address), e.aliases
		u.Removed = false
		u.LogonNames = e.logonNames
	}}
}

// admittedEntries returns the members of a group, or all users if groupID is empty. It includes all inactive users,
// who may still have an account from before.
func admittedEntries(listing ldapclient.Listing, groupID string) (entries []entry) {
	var members []int
	if group := slices.IndexFunc(listing.Groups, func(g ldapclient.Group) bool { return g.ID == groupID }); group >= 0 {
		members = listing.Members(group)
	}
	seen := map[string]bool{} // an entry that moves during a paged search can appear twice
	for i, u := range listing.Users {
		if _, isMember := slices.BinarySearch(members, i); (isMember || groupID == "" || !u.IsActive) && !seen[u.ID] {
			seen[u.ID] = true
			entries = append(entries, entryOf(i, u))
		}
	}
	return entries
}

type userPlanner struct {
	*plan
	tx *replication.Tx
	// These count the active entries that have each address.
	asMain, asAlias map[authz.Address]int
}

func (p *plan) addUsers(tx *replication.Tx, listing ldapclient.Listing, groupID string) error {
	planner := userPlanner{plan: p, tx: tx, asMain: map[authz.Address]int{}, asAlias: map[authz.Address]int{}}
	entries, unmatched := planner.withoutContacts(listing, admittedEntries(listing, groupID)), map[string]*entry{}
	for i, e := range entries {
		unmatched[e.id] = &entries[i]
		if e.isActive && e.address != "" {
			p.users++
			planner.asMain[e.address]++
			for _, alias := range e.aliases {
				planner.asAlias[alias]++
			}
		}
	}

	for _, id := range provisioning.AllUsers(tx) {
		u, err := directory.LoadUser(tx, id)
		if err != nil && !errors.Is(err, authz.ErrNotFound) {
			return err
		}
		if !provisioning.IsFromLDAP(u.ExternalID) {
			continue
		}
		if u.Account.Status == authz.Active {
			p.usersBefore++
		}
		if e := unmatched[u.ExternalID]; e == nil {
			planner.addAbsent(u)
		} else if err := planner.addKnown(u, *e); err != nil {
			return err
		}
		delete(unmatched, u.ExternalID)
	}
	for _, e := range unmatched {
		if err := planner.addNew(*e); err != nil {
			return err
		}
	}
	return nil
}

// withoutContacts drops the entries of an address book. OpenLDAP gives them the same class as users and hides passwords,
// so they are recognised by lacking the logon name that others have. An entry that has an account stays a user.
func (p userPlanner) withoutContacts(listing ldapclient.Listing, entries []entry) []entry {
	if !slices.ContainsFunc(entries, func(e entry) bool { return len(e.logonNames) > 0 && e.address != "" }) {
		return entries
	}
	return slices.DeleteFunc(entries, func(e entry) bool {
		isContact := e.isActive && !listing.Users[e.index].HasLogin && len(provisioning.UsersByExternalID(p.tx, e.id)) == 0
		if isContact {
			p.add(skip, cmp.Or(string(e.address), e.name), nil).Problem = "treated as a contact, because the entry has no uid"
		}
		return isContact
	})
}

func (p userPlanner) addUpdate(action string, u directory.User, change directory.UserChange) *change {
	id := u.Account.ID
	return p.add(action, string(u.Address), func(ctx context.Context, by directory.Provisioner) error {
		_, err := by.UpdateUser(ctx, id, change)
		if errors.Is(err, authz.ErrAddressTaken) { // make the rest of the change
			_, restErr := by.UpdateUser(ctx, id, directory.UserChange{Active: change.Active, Edit: func(u *provisioning.User) {
				change.Edit(u)
				u.Email = string(u.Address)
			}})
			return cmp.Or(restErr, err)
		}
		return err
	})
}

// addAbsent deactivates a user, who is reactivated if the entry returns. Enabling the account lets a new
// entry with its address adopt it.
func (p userPlanner) addAbsent(u directory.User) {
	remove := directory.UserChange{Active: new(false), Edit: func(u *provisioning.User) { u.Removed = true }}
	switch isActive := u.Account.Status == authz.Active; {
	case isActive && u.Removed && p.asMain[u.Address] > 0:
		p.add(release, string(u.Address), func(ctx context.Context, by directory.Provisioner) error {
			return by.ReleaseUser(ctx, u.Account.ID)
		})
	case isActive:
		p.addUpdate(deactivate, u, remove).absentID = u.ExternalID
	case !u.Removed:
		p.addUpdate(update, u, remove).absentID = u.ExternalID
	}
}

func (p userPlanner) addKnown(u directory.User, e entry) error {
	hasLeft, err := authz.HasLeft(p.tx, u.Account.ID)
	if !hasLeft {
		p.members[e.index].account = u.Account.ID
	}
	isActive := u.Account.Status == authz.Active
	if e.address == "" || !e.isActive || !isActive && !u.Account.Deactivated {
		e.address = u.Address
	}
	if p.asMain[e.address] > 1 && e.address != u.Address {
		p.add(update, string(e.address), nil).Problem = sharedAddress
		e.address = u.Address
	}
	gainsAlias := p.dropTakenAliases(&e, u.Account.ID)

	switch {
	case isActive && !e.isActive:
		p.addUpdate(deactivate, u, e.change())
	case u.Account.Deactivated && e.isActive:
		p.addUpdate(reactivate, u, e.change())
	case u.ExternalID != e.id:
		p.addUpdate(adopt, u, e.change())
	case gainsAlias || u.Removed || u.DisplayName != e.name || u.Address != e.address || !slices.Equal(u.Aliases, e.aliases),
		!slices.Equal(u.LogonNames, e.logonNames):
		p.addUpdate(update, u, e.change())
	}
	return err
}

const sharedAddress = "several users in the directory have this address"

// addNew creates an account, or adopts the one with the entry's address. An inactive entry only deactivates an account.
func (p userPlanner) addNew(e entry) error {
	if e.address == "" {
		if e.isActive {
			p.add(skip, e.name, nil).Problem = "no valid email address"
		}
		return nil
	}
	existing, conflict := directory.FindAdoptable(p.tx, e.address)
	if !e.isActive && (existing.Status != authz.Active || p.asMain[e.address] > 0) {
		return nil
	}
	if p.asMain[e.address] > 1 {
		p.add(create, string(e.address), nil).Problem = sharedAddress
		return nil
	}
	if u, err := directory.LoadUser(p.tx, existing.ID); err == nil && !provisioning.IsFromLDAP(u.ExternalID) && existing.CanLogIn() {
		return p.addKnown(u, e) // SCIM has provisioned it until now
	}
	if conflict != nil {
		p.add(create, string(e.address), nil).Problem = conflict.Error()
		return nil
	}

	action := create
	if existing.ID != "" {
		p.usersBefore++
		action = adopt
	}
	if !e.isActive {
		action = deactivate
	}
	p.dropTakenAliases(&e, existing.ID)
	member := &p.members[e.index]
	member.isNew = true
	p.add(action, string(e.address), func(ctx context.Context, by directory.Provisioner) error {
		u, err := by.CreateUser(ctx, e.change())
		member.account = u.Account.ID
		return err
	})
	return nil
}

// dropTakenAliases keeps an alias that several users share, such as a team's address, from blocking other changes.
func (p userPlanner) dropTakenAliases(e *entry, account authz.AccountID) (gainsAlias bool) {
	e.aliases = slices.DeleteFunc(e.aliases, func(alias authz.Address) bool {
		box, err := authz.FindMailbox(p.tx, alias)
		isFree := errors.Is(err, authz.ErrNotFound) && e.isActive && p.asMain[alias]+p.asAlias[alias] <= 1
		if isFree || err == nil && box.Account == account {
			gainsAlias = gainsAlias || isFree
			return false
		}
		if e.isActive {
			p.add(skip, string(alias), nil).Problem = "not added to " + string(e.address) + ", because another user also has this address"
		}
		return true
	})
	return gainsAlias
}
