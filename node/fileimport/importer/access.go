package importer

import (
	"slices"
	"strings"

	"github.com/valise-mail/valise/node/fileimport/source"
)

// A right is a level of access in Valise.
type right int

const (
	noRight right = iota
	read
	write
	manage
)

var rightNames = []string{"none", "read", "write", "manage"}

// rights has the users with any access.
type rights map[*user]right

func (r rights) lacks(u *user) bool { return r[u] == noRight }

// permissions evaluates an ACL for a user. An unmatched name could be anyone, so it denies to all and allows to none.
func (d *directory) permissions(acl *source.ACL, u *user) source.Permissions {
	return acl.Allowed(func(rule source.Rule) bool {
		m := d.match(rule.Principal)
		isUser := rule.Everyone || m.user == u || u.groups[m.group] || rule.Principal == u.standIn
		return isUser || rule.Deny && m == match{}
	})
}

func has(p, wanted source.Permissions) bool { return p&wanted == wanted }

// folderRight returns the highest right that gives a user nothing that a folder's ACL withholds.
func (d *directory) folderRight(acl *source.ACL, u *user) right {
	p := d.permissions(acl, u)
	switch {
	case !has(p, source.Read|source.Traverse):
		return noRight
	case has(p, source.Write) && p&(source.Delete|source.DeleteChild) != 0:
		return write
	}
	return read
}

// fileRight is like folderRight for a file. A user who can delete a file and create another can already change it.
func (d *directory) fileRight(acl, folder *source.ACL, u *user) right {
	p := d.permissions(acl, u)
	switch {
	case !has(p, source.Read):
		return noRight
	case has(p, source.Write|source.Delete) || has(d.permissions(folder, u), source.Write|source.DeleteChild):
		return write
	}
	return read
}

func (d *directory) entryRight(e source.Entry, folder *source.ACL, u *user) right {
	if e.IsDir() {
		return d.folderRight(e.ACL, u)
	}
	return d.fileRight(e.ACL, folder, u)
}

// isStricter reports whether an entry of a folder gives any user less than a baseline.
func (d *directory) isStricter(e source.Entry, folder *source.ACL, baseline rights) bool {
	for u, expected := range baseline {
		if d.entryRight(e, folder, u) < expected {
			return true
		}
	}
	return e.ACL.Problem != ""
}

// A route holds the distinct ACLs of the folders above an entry.
type route []*source.ACL

func (r route) through(acl *source.ACL) route {
	if slices.Contains(r, acl) {
		return r
	}
	return append(slices.Clip(r), acl)
}

func (d *directory) canPass(r route, u *user) bool {
	return !slices.ContainsFunc(r, func(acl *source.ACL) bool { return !has(d.permissions(acl, u), source.Traverse) })
}

// listUsers names some users for a note.
func listUsers(users []*user) string {
	const maxListed = 5
	var addresses []string
	for _, u := range users {
		switch {
		case u.standIn.Everyone:
			addresses = append(addresses, "everyone else")
		case u.isStandIn():
			addresses = append(addresses, u.standIn.String())
		default:
			addresses = append(addresses, u.address())
		}
	}
	slices.Sort(addresses)
	if len(addresses) > maxListed {
		addresses = append(addresses[:maxListed], "and others")
	}
	return strings.Join(addresses, ", ")
}
