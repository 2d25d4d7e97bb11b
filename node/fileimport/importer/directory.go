package importer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/node/api/importtypes"
	"github.com/valise-mail/valise/node/fileimport/source"
)

// nobody is the destination of a name that is known to stand for no user of Valise.
const nobody = "nobody"

// A user is an account, or a stand-in for a user of whom only one principal is known.
type user struct {
	importtypes.User
	groups  map[*group]bool
	standIn source.Principal
}

func (u *user) address() string { return u.Addresses[0] }

func (u *user) isStandIn() bool { return len(u.Addresses) == 0 }

type group struct {
	name  string
	users []*user
}

// A match is the meaning of a name in Valise. The zero value is an unmatched name.
type match struct {
	user     *user
	group    *group
	isNobody bool
}

func (m match) String() string {
	switch {
	case m.user != nil:
		return m.user.address()
	case m.group != nil:
		return m.group.name
	case m.isNobody:
		return nobody
	}
	return ""
}

func (m match) users() []*user {
	switch {
	case m.user != nil:
		return []*user{m.user}
	case m.group != nil:
		return m.group.users
	}
	return nil
}

// A directory matches the names of a source with the users and groups of Valise.
type directory struct {
	defaultQuota int64
	byAddress    map[string]*user
	byLogin      map[string][]*user
	groups       map[string]*group // by folded name
	emptyGroups  map[string]bool   // of the LDAP directory, by folded name
	leavers      map[string]bool   // by login
	standIns     map[source.Principal]*user
	warnings     []string
	chosen       map[string]match // by a plan's name rows
	matched      map[source.Principal]match
	denying      map[source.Principal]bool // the unmatched names that deny something
}

func newDirectory(listing importtypes.Directory) *directory {
	d := &directory{
		defaultQuota: listing.DefaultQuota,
		byAddress:    map[string]*user{},
		byLogin:      map[string][]*user{},
		groups:       map[string]*group{},
		emptyGroups:  map[string]bool{},
		leavers:      map[string]bool{},
		standIns:     map[source.Principal]*user{},
		chosen:       map[string]match{},
		denying:      map[source.Principal]bool{},
		matched:      map[source.Principal]match{},
	}
	if listing.Warning != "" {
		d.warnings = []string{listing.Warning}
	}
	for _, name := range listing.EmptyGroups {
		d.emptyGroups[filename.Fold(name)] = true
	}
	for _, name := range listing.Groups {
		d.groups[filename.Fold(name)] = &group{name: name}
	}
	for _, listed := range listing.Users {
		u := &user{User: listed, groups: map[*group]bool{}}
		if u.HasLeft {
			for _, login := range u.logins() {
				d.leavers[login] = true
			}
			continue
		}
		for _, address := range u.Addresses {
			d.byAddress[strings.ToLower(address)] = u
		}
		for _, login := range u.logins() {
			d.byLogin[login] = append(d.byLogin[login], u)
		}
		for _, name := range u.Groups {
			if g := d.groups[filename.Fold(name)]; g != nil {
				g.users = append(g.users, u)
				u.groups[g] = true
			}
		}
	}
	return d
}

// logins returns the user's logon names from LDAP, or else the first part of their address.
func (u *user) logins() (logins []string) {
	names := u.LogonNames
	if len(names) == 0 {
		names = u.Addresses[:1]
	}
	for _, name := range names {
		logins = append(logins, withoutDomain(name))
	}
	slices.Sort(logins)
	return slices.Compact(logins)
}

func withoutDomain(name string) string {
	name = name[strings.LastIndexByte(name, '\\')+1:]
	name, _, _ = strings.Cut(name, "@")
	return strings.ToLower(name)
}

// find resolves an address or a group's name in a plan.
func (d *directory) find(name string) (match, error) {
	if u := d.byAddress[strings.ToLower(name)]; u != nil {
		return match{user: u}, nil
	}
	if g := d.groups[filename.Fold(name)]; g != nil {
		return match{group: g}, nil
	}
	return match{}, fmt.Errorf("there is no user or group %q in Valise", name)
}

// choose applies the name rows that the operator has edited. The others may be outdated: an empty group can have gained a user.
// matchRows must have been called.
func (d *directory) choose(plan Plan) (err error) {
	for _, row := range plan {
		if row.Type != typeName || row.isProposed {
			continue
		}
		m := match{isNobody: strings.EqualFold(row.Destination, nobody)}
		if row.Destination != "" && !m.isNobody {
			m, err = d.find(row.Destination)
			if err != nil {
				return row.wrap(err)
			}
		}
		d.chosen[row.Source] = m
	}
	return nil
}

func (d *directory) match(p source.Principal) match {
	m, ok := d.matched[p]
	if ok {
		return m
	}
	m, ok = d.chosen[p.String()]
	if !ok && p.Group {
		name := filename.Fold(withoutDomain(p.Name))
		m.group = d.groups[name]
		m.isNobody = m.group == nil && d.emptyGroups[name]
	}
	if login := withoutDomain(p.Name); !ok && !p.Group {
		candidates := d.byLogin[login]
		if len(candidates) == 1 {
			m.user = candidates[0]
		}
		m.isNobody = len(candidates) == 0 && d.leavers[login]
	}
	d.matched[p] = m
	return m
}

// standIn returns a user of whom only one principal is known.
func (d *directory) standIn(p source.Principal) *user {
	if d.standIns[p] == nil {
		d.standIns[p] = &user{standIn: p}
		if g := d.match(p).group; g != nil {
			d.standIns[p].groups = map[*group]bool{g: true}
		}
	}
	return d.standIns[p]
}

// nameRows lists every name that has been matched or chosen, the unmatched ones first.
func (d *directory) nameRows() (rows Plan) {
	all := map[string]match{}
	isEveryone := map[string]bool{}
	for name, m := range d.chosen {
		all[name] = m
	}
	for p, m := range d.matched {
		if p.Name != "" && (!p.System || m != match{} || d.denying[p]) {
			all[p.String()] = m
			isEveryone[p.String()] = p.Everyone
		}
	}
	for name, m := range all {
		row := &Row{Type: typeName, Source: name, Destination: m.String()}
		if m == (match{}) && !isEveryone[name] {
			row.note("not matched")
		}
		if m.group != nil {
			row.note("assumed to have the same users as this group in Valise, which has %d", len(m.group.users))
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b *Row) int {
		return cmp.Or(min(len(a.Destination), 1)-min(len(b.Destination), 1), strings.Compare(a.Source, b.Source))
	})
	return rows
}
