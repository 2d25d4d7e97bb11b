// Package importer moves the files of a file server into Valise, with their authors and permissions. See DESIGN.md.
package importer

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/fileimport/source"
)

// An Import connects a source with a node.
type Import struct {
	Source source.Source
	Node   *api.Admin
	// Progress receives the number and the size of the files so far. It is called by one goroutine at a time.
	Progress func(files int, bytes int64)
}

// begin reads the root of the source, and the directory.
func (im Import) begin(ctx context.Context) (source.Entry, *directory, error) {
	root, err := im.Source.Root(ctx)
	if err != nil {
		return root, nil, err
	}
	if !root.IsDir() {
		return root, nil, fmt.Errorf("%s is not a folder", root.Path)
	}
	listing, err := im.Node.ImportDirectory(ctx)
	if err != nil {
		return root, nil, err
	}
	return root, newDirectory(listing), nil
}

// Propose derives a plan from the source's permissions, and keeps the edits of an earlier plan, which may be nil. manager is the address
// of the user who receives everything that cannot be mapped. The warnings are about quotas and unreadable folders.
func (im Import) Propose(ctx context.Context, manager string, earlier Plan) (plan Plan, warnings []string, err error) {
	root, d, err := im.begin(ctx)
	if err != nil {
		return nil, nil, err
	}
	m, err := d.find(manager)
	if err != nil {
		return nil, nil, fmt.Errorf("manager: %w", err)
	}
	p := &planner{Import: im, directory: d, usage: usage{}, usedNames: map[string]bool{}, earlier: map[string]*Row{}}
	if err := p.loadEarlier(ctx, root, earlier); err != nil {
		return nil, nil, err
	}

	p.managerRow = &Row{Type: typeManager, Source: root.Path, Members: map[string]string{m.String(): rightNames[manage]}}
	p.setDestination(p.managerRow, "Withheld from "+path.Base(root.Path))
	p.managerRow.note("receives everything of type withheld")
	p.plan = Plan{p.managerRow}
	l := im.list(ctx, root)
	if l.err != nil {
		return nil, nil, l.err
	}
	if err := p.planFolder(ctx, root, l, plannedFolder{drive: p.managerRow}); err != nil {
		return nil, nil, err
	}
	warnings = slices.Concat(d.warnings, p.warnings, p.usage.check(d, p.plan))
	return append(p.plan, d.nameRows()...).withEditsOf(earlier), warnings, nil
}

// loadEarlier applies the names that the operator has chosen, and reserves the destinations of the rows that stay.
func (p *planner) loadEarlier(ctx context.Context, root source.Entry, earlier Plan) error {
	rows, err := p.matchRows(ctx, root, earlier)
	if err != nil {
		return err
	}
	for _, row := range earlier {
		if rows.isMissing(row) && row.isProposed {
			continue
		}
		if rows.isMissing(row) {
			row.note("not found in the source")
		}
		p.earlier[row.subject()] = row
		if row.Type == typeShared || row.Type == typeManager {
			p.usedNames[filename.Fold(strings.TrimPrefix(row.Destination, "/"))] = true
		}
	}
	return p.choose(earlier)
}

type planner struct {
	Import
	*directory
	plan       Plan
	earlier    map[string]*Row // by subject
	managerRow *Row
	usage      usage
	usedNames  map[string]bool // of shared folders
	warnings   []string
	files      int
	bytes      int64
}

// A plannedFolder is what a folder passes on to its entries.
type plannedFolder struct {
	acl     *source.ACL
	entries []source.Entry
	route   route // including the folder
	depth   int
	groups  []*group // named by this folder or one above
	rights  rights   // in the source
	// blocked counts the users whom the ACL names, but who cannot reach the folder.
	blocked int
	// baseline has the rights in Valise. An entry that gives anyone less is withheld.
	baseline rights
	row      *Row // the nearest one
	drive    *Row // the row whose quota applies
}

func (p *planner) planFolder(ctx context.Context, e source.Entry, l listing, parent plannedFolder) error {
	if err := l.fatal(ctx); err != nil {
		return err
	}
	folder := parent
	folder.entries = l.entries
	folder.acl = e.ACL
	folder.route = parent.route.through(e.ACL)
	folder.depth++
	isTopFolder := folder.depth == 2 && parent.drive == p.managerRow // the operator expects a row for each
	if e.ACL != parent.acl || isTopFolder {
		p.placeFolder(e, parent, &folder)
	}

	if l.err != nil {
		p.warnings = append(p.warnings, fmt.Sprintf("cannot list %s: %v", e.Path, l.err))
	}
	isStricter := map[*source.ACL]bool{}
	for _, entry := range l.entries {
		switch {
		case entry.IsDir():
		case whySkipped(entry) != "":
			p.planFile(entry, folder, false)
		default:
			if _, isKnown := isStricter[entry.ACL]; !isKnown {
				p.match(entry.ACL.Owner) // lists the author among the names
				isStricter[entry.ACL] = folder.drive != p.managerRow && p.isStricter(entry, e.ACL, folder.baseline)
			}
			p.planFile(entry, folder, isStricter[entry.ACL])
		}
	}
	for subfolder, l := range p.subfolders(ctx, l.entries) {
		if err := p.planFolder(ctx, subfolder, l, folder); err != nil {
			return err
		}
	}
	return nil
}

func (p *planner) planFile(e source.Entry, folder plannedFolder, isStricter bool) {
	row, drive := folder.row, folder.drive
	if isStricter {
		row = &Row{Type: typeWithheld, Source: e.Path}
		drive = p.managerRow
		row.note("stricter than its folder")
		p.noteUnmapped(row, e.ACL)
		p.plan = append(p.plan, row)
	}
	row.Files++
	row.Bytes += e.Size()
	p.usage[drive] += e.Size()
	p.files++
	p.bytes += e.Size()
	p.Progress(p.files, p.bytes)
}

// canFollow reports whether a folder needs no row, because its place in the folder above gives the right access.
func (f plannedFolder) canFollow(parent plannedFolder) bool {
	switch parent.drive.Type {
	case typeHome: // the access of other users ends anyway
		return includes(f.rights, parent.baseline) && includes(parent.rights, f.rights)
	case typeShared: // users who are left out are listed once
		return maps.Equal(f.rights, parent.rights) && f.blocked <= parent.blocked
	}
	return false
}

// placeFolder adds a row for a folder if it needs one.
func (p *planner) placeFolder(e source.Entry, parent plannedFolder, folder *plannedFolder) {
	blocked := p.findRights(parent, folder)
	folder.blocked = len(blocked)
	if folder.canFollow(parent) {
		return
	}

	row := &Row{Source: e.Path}
	p.plan = append(p.plan, row)
	folder.row = row
	folder.baseline = folder.rights
	name := path.Base(e.Path)
	var inherited rights
	switch owner := p.homeOwner(name, parent, *folder); {
	case len(folder.rights) == 0:
		row.Type = typeWithheld
		folder.drive = p.managerRow
		row.note("no user of Valise has access; subfolders with a row of their own are not affected")
	case owner != nil:
		row.Type = typeHome
		row.Destination = owner.address()
		folder.drive = row
		folder.baseline = rights{owner: write}
		others := slices.DeleteFunc(slices.Collect(maps.Keys(folder.rights)), func(u *user) bool { return u == owner })
		if len(others) > 0 {
			row.note("access ends for %s", listUsers(others))
		}
	case parent.drive.Type != typeShared:
		row.Type = typeShared
		p.setDestination(row, name)
		folder.drive = row
	case includes(folder.rights, parent.rights):
		row.Type = typeInherit
		inherited = parent.rights
	default:
		row.Type = typeRestricted
		if len(folder.rights) == len(parent.rights) && !slices.ContainsFunc(slices.Collect(maps.Keys(parent.rights)), folder.rights.lacks) {
			row.note("all members of the folder above can read it, but not all can edit it")
		}
	}

	if row.Type != typeWithheld && row.Type != typeHome {
		p.chooseMembers(row, *folder, inherited)
	}
	if len(blocked) > 0 {
		row.note("no access, because they cannot open a folder above it: %s", listUsers(blocked))
	}
	p.noteUnmapped(row, e.ACL)
}

// findRights sets a folder's rights for the users whom it names, and for those with access to the folder above. A rule for
// everyone adds no further user, because Valise may have users that the file server lacks.
func (p *planner) findRights(parent plannedFolder, folder *plannedFolder) (blocked []*user) {
	candidates := maps.Clone(parent.rights)
	if candidates == nil {
		candidates = rights{}
	}
	for _, rule := range folder.acl.Rules {
		m := p.match(rule.Principal)
		if rule.Deny || rule.Permissions&source.Read == 0 {
			continue
		}
		for _, u := range m.users() {
			candidates[u] = read
		}
		if m.group != nil && !slices.Contains(folder.groups, m.group) {
			folder.groups = append(slices.Clip(folder.groups), m.group)
		}
	}

	folder.rights = rights{}
	for u := range candidates {
		switch level := p.folderRight(folder.acl, u); {
		case level == noRight:
		case p.canPass(parent.route, u):
			folder.rights[u] = level
		default:
			blocked = append(blocked, u)
		}
	}
	return blocked
}

// homeOwner returns the user whose home a folder is: it has their name, and they can write to it but not to the folder above.
// Deep in the tree, nobody else may have access.
func (p *planner) homeOwner(name string, parent, folder plannedFolder) *user {
	const maxHomeDepth = 3 // such as share/homes/ann
	if folder.depth > maxHomeDepth && len(folder.rights) > 1 {
		return nil
	}
	for _, rule := range folder.acl.Rules {
		u := p.match(rule.Principal).user
		if u != nil && withoutDomain(rule.Name) == withoutDomain(name) && folder.rights[u] == write && parent.rights[u] < write {
			return u
		}
	}
	return nil
}

func includes(wider, narrower rights) bool {
	for u, level := range narrower {
		if wider[u] < level {
			return false
		}
	}
	return true
}

// chooseMembers expresses a folder's rights with groups where that is exact, and with single users otherwise.
func (p *planner) chooseMembers(row *Row, folder plannedFolder, inherited rights) {
	row.Members = map[string]string{}
	given := rights{}
	maps.Copy(given, inherited)
	for _, g := range folder.groups {
		intended := p.folderRight(folder.acl, &user{groups: map[*group]bool{g: true}}) // for users who join later
		level := intended
		var excepted []*user
		for _, u := range g.users {
			level = min(level, folder.rights[u])
			if folder.rights[u] < intended {
				excepted = append(excepted, u)
			}
		}
		if len(excepted) > 0 && len(excepted) < len(g.users) {
			row.note("the users of %s are listed one by one, because of %s; those who join it later must be added by hand",
				g.name, listUsers(excepted))
		}
		if slices.ContainsFunc(g.users, func(u *user) bool { return inherited[u] < level }) {
			row.Members[g.name] = rightNames[level]
			for _, u := range g.users {
				given[u] = max(given[u], level)
			}
		}
	}
	for u, level := range folder.rights {
		if given[u] < level {
			row.Members[u.address()] = rightNames[level]
		}
	}

	if row.Type == typeInherit {
		return
	}
	if manager := p.chooseManager(row, folder); manager != nil {
		row.Members[manager.address()] = rightNames[manage]
	} else {
		row.note("it has no editor, and so no manager")
	}
}

// chooseManager returns one of a folder's editors: its manager in the earlier plan, or else its owner, who can change its
// permissions, or else the owner of most of its entries.
func (p *planner) chooseManager(row *Row, folder plannedFolder) (manager *user) {
	scores := map[*user]int{}
	for _, e := range folder.entries {
		scores[p.match(e.ACL.Owner).user]++
	}
	scores[p.match(folder.acl.Owner).user] = math.MaxInt - 1
	for u, level := range folder.rights {
		if old := p.earlier[row.subject()]; old != nil && old.Members[u.address()] == rightNames[manage] {
			scores[u] = math.MaxInt
		}
		if level == write && (manager == nil || cmp.Or(scores[u]-scores[manager], strings.Compare(manager.address(), u.address())) > 0) {
			manager = u
		}
	}
	return manager
}

// noteUnmapped lists the parts of an ACL that have no equivalent in the plan.
func (p *planner) noteUnmapped(row *Row, acl *source.ACL) {
	if acl.Problem != "" {
		row.note("unknown permissions: %s", acl.Problem)
	}
	var names []string
	isPublic := false
	for _, rule := range slices.Concat(acl.Rules, acl.Limit) {
		isOwnersGroup := rule.Group && rule.Name == acl.Owner.Name // most Linux systems create one for each user
		matters := rule.Deny || rule.Permissions&source.Read != 0 && !isOwnersGroup && !rule.System
		switch {
		case !matters || p.match(rule.Principal) != match{} || slices.Contains(names, rule.String()):
		case rule.Everyone:
			isPublic = isPublic || !rule.Deny
		default:
			p.denying[rule.Principal] = p.denying[rule.Principal] || rule.Deny
			names = append(names, rule.String())
		}
	}
	if isPublic {
		row.note("everyone can read it in the source, which adds no members")
	}
	if len(names) > 0 {
		row.note("not matched: %s", strings.Join(names, ", "))
	}
}

// setDestination names a shared folder, unless the earlier plan has done so. The slash keeps a spreadsheet from reading a date.
func (p *planner) setDestination(row *Row, name string) {
	if old := p.earlier[row.subject()]; old != nil && old.Type == row.Type {
		row.Destination = old.Destination
		row.Quota = old.Quota
	}
	for n := 1; row.Destination == ""; n++ {
		if numbered := filename.Numbered(validName(name), n); !p.usedNames[filename.Fold(numbered)] {
			p.usedNames[filename.Fold(numbered)] = true
			row.Destination = "/" + numbered
		}
	}
}
