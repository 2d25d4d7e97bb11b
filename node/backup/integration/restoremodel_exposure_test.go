package integration

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/schema"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// This file finds out what a node exposes, by asking the code that decides access. It knows nothing about restores.

// An access is one thing that a user, a visitor with a link, or a provider of logins can do.
type access struct {
	user authz.AccountID
	linkVisitor

	root  cid.Cid // reads this content
	times int     // with a link, at least so often

	entry authz.FileID // has a right to this file, folder or drive
	right drivetree.Right

	credential string // logs in with it, or has this address or role
	other      string // anything else, as a sentence
}

type linkVisitor struct {
	link authz.GrantID
	visitor
}

// A ground is one reason for an access: the records that give it, and the file whose versions it concerns.
type ground struct {
	records string
	file    authz.FileID
}

// An observedLink has a link's grant, and all other records on which the link depends, apart from its files.
type observedLink struct {
	authz.Grant
	records string
}

func (s *modelState) expose(x access, grounds ...ground) {
	s.exposed[x] = append(s.exposed[x], grounds...)
}

// allows reports whether a state exposes x. A user of a merged account is the user of the main one, and a password or an address
// that a link does not ask for does no harm.
func (s *modelState) allows(x access) bool {
	x.user = cmp.Or(s.mainAccount[x.user], x.user)
	return slices.ContainsFunc([]visitor{x.visitor, {password: x.password}, {address: x.address}, {}}, func(v visitor) bool {
		x.visitor = v
		_, isExposed := s.exposed[x]
		return isExposed
	})
}

const isActive = "is active"

func (s *modelState) isActive(user authz.AccountID) bool {
	_, isExposed := s.exposed[access{user: user, credential: isActive}]
	return isExposed
}

func (m *model) nameOfLink(id authz.GrantID) string {
	return m.links[slices.IndexFunc(m.links, func(l modelLink) bool { return l.grant == id })].name
}

func (m *model) describeAccess(x access) string {
	var party string
	if x.user != "" {
		party = m.driveName(x.user) + " "
	}
	if x.link != (authz.GrantID{}) {
		party = fmt.Sprintf("%s with %v ", m.nameOfLink(x.link), x.visitor)
	}
	switch {
	case x.times > 1:
		return fmt.Sprintf("%sreads %q %d times", party, m.texts[x.root], x.times)
	case x.root.Defined():
		return fmt.Sprintf("%sreads %q", party, m.texts[x.root])
	case x.entry != "":
		return fmt.Sprintf("%smay %s %s", party, x.right, m.paths[x.entry])
	}
	return party + x.credential + x.other
}

// observe reads the tree, and tries every credential and link that the history has created.
func (m *model) observe(n *nodetest.Node) *modelState {
	m.T.Helper()
	s := m.readTree(n)
	nodetest.ReadLedger(m.T, n, func(tx *replication.Tx) (any, error) {
		m.readPlaces(tx, s)
		for _, u := range m.users {
			s.mainAccount[u.id] = drivetree.CurrentAccount(tx, u.id)
			m.observeUser(tx, s, u)
		}
		observeSettings(tx, s)
		m.observeDirectory(tx, s)
		return nil, nil
	})
	m.observeLinks(n, s)
	return s
}

func observeSettings(tx *replication.Tx, s *modelState) {
	for p := range authz.Providers(tx) {
		x := access{other: fmt.Sprint("the provider ", p.Name, " logs users in: ", p.LinkByEmail, p.Admits)}
		s.expose(x, ground{records: fmt.Sprint(replication.Marshal(p))})
	}
	for d := range authz.Domains(tx) {
		s.expose(access{other: "the mail server of " + d.Name + " logs users in"}, ground{records: fmt.Sprint(replication.Marshal(d))})
	}
	for kind := range schema.Kinds() {
		if kind.Later == schema.LoginPolicy || kind.Later == schema.SharingPolicy || kind.Later == schema.RetentionPolicy {
			for _, value := range tx.Scan([]byte(kind.Prefix), replication.PrefixEnd([]byte(kind.Prefix))) {
				s.policies[kind.Name] += string(value)
			}
		}
	}
}

// observeUser records a user's credentials, roles and rights, and the content that they can read.
func (m *model) observeUser(tx *replication.Tx, s *modelState, u *modelUser) {
	has := func(id authz.AccountID, format string, args ...any) {
		s.expose(access{user: id, credential: fmt.Sprintf(format, args...)}, ground{})
	}
	for i, secret := range u.appPasswords {
		for _, address := range u.addresses {
			if a, _, err := authz.CheckAppPassword(tx, authz.Address(address), secret); err == nil {
				has(a.ID, "logs in as %s with app password %d of %s", address, i, u.name)
			}
		}
	}
	a, err := authz.LoadAccount(tx, u.id)
	if err != nil || !a.CanLogIn() {
		return
	}

	has(u.id, isActive)
	if p, err := authz.LoadPassword(tx, u.id); err == nil {
		has(u.id, "logs in with %s", p.PHC) // the model stores a unique name instead of a hash
	}
	for p := range authz.Passkeys(tx, u.id) {
		has(u.id, "logs in with %s", p.ID)
	}
	var fromProviders authz.AdminRoles // these roles end with their identity
	for i := range authz.Identities(tx, u.id) {
		has(u.id, "logs in with %s", i.Subject)
		fromProviders |= i.Granted &^ i.Assigned
	}
	for box := range authz.Mailboxes(tx, u.id) {
		for _, address := range append(box.Aliases, box.Address) {
			has(u.id, "has the address %s", address)
		}
	}
	for bit := range 8 { // the roles are a bit set
		if role := a.AdminRoles & (1 << bit); role != 0 {
			s.expose(access{user: u.id, credential: fmt.Sprint("is ", role)}, ground{records: fmt.Sprint(role & fromProviders)})
		}
	}
	for id, p := range s.places {
		m.observeEntry(tx, s, u.id, drivetree.Resource{Drive: p.drive, ID: id})
	}
}

func (m *model) observeEntry(tx *replication.Tx, s *modelState, user authz.AccountID, r drivetree.Resource) {
	for right := range drivetree.ContentRight(tx, user, r) {
		s.expose(access{user: user, entry: r.ID, right: right + 1}, m.groundsOf(tx, s, user, r, right+1)...)
	}
	f, isFile := s.files[r.ID]
	if !isFile {
		return
	}
	if _, err := driveview.CheckReadable(tx, authtypes.Caller{Account: user}, string(r.ID)); err != nil {
		return
	}
	for _, v := range f.versions {
		if filerecords.IsVisible(tx, user, r.ID, v) {
			s.expose(access{user: user, root: v.Root}, m.groundsOf(tx, s, user, r, drivetree.Read)...)
		}
	}
}

// groundsOf returns the ownership and the memberships that give a user a right to a resource in its present place.
func (m *model) groundsOf(
	tx *replication.Tx, s *modelState, user authz.AccountID, r drivetree.Resource, right drivetree.Right,
) (grounds []ground) {
	add := func(way string) { grounds = append(grounds, ground{way + " " + s.places[r.ID].ids, r.ID}) }
	if user == r.Drive {
		add("owner")
	}
	lists := []authz.FileID{r.ID, drivetree.SharedTop(r.Drive)}
	for _, source := range drivetree.InheritedFrom(tx, r.Drive) {
		lists = append(lists, drivetree.SharedTop(source))
	}
	for _, id := range slices.Compact(lists) {
		for _, g := range s.places[id].members {
			if g.Right >= right && g.Includes(tx, user) {
				add(fmt.Sprint(id, " has the member ", cmp.Or(string(g.Account), g.Ref()), " since version ", g.FirstVersion))
			}
		}
	}
	return grounds
}

// observeLinks opens each link with its password, both anonymously and as each of its recipients with a verified address.
func (m *model) observeLinks(n *nodetest.Node, s *modelState) {
	for _, l := range m.links {
		g, acceptsUploads := m.observeGrant(n, s, l.grant)
		v, r := linkVisitor{link: l.grant, visitor: visitor{password: m.passwords[g.Password]}}, l.request
		if v.password != "" && r.Token != "" {
			r.Unlock, _ = n.Library.Unlock(m.T.Context(), r, v.password, netip.Addr{}) // it fails if the link serves nothing
		}
		if acceptsUploads {
			s.expose(access{linkVisitor: v, other: "uploads"})
		}
		if r.Token == "" { // a file request
			continue
		}
		m.observeLink(n, s, v, r)
		for _, v.address = range l.terms.To {
			r.Verification = must.Value[string](m.T)(n.Library.IssueVerification(linktypes.Request{}, authz.Address(v.address)))
			m.observeLink(n, s, v, r)
		}
	}
}

func (m *model) observeGrant(n *nodetest.Node, s *modelState, id authz.GrantID) (g authz.Grant, acceptsUploads bool) {
	must.OK(m.T, n.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		stored, exists := tx.Get(authz.GrantKey(id))
		if !exists {
			return nil
		}
		g = must.Value[authz.Grant](m.T)(authz.DecodeGrant(stored))
		owner := drivetree.CurrentAccount(tx, g.Account)
		account, _ := authz.LoadAccount(tx, owner)
		records := fmt.Sprint(stored, owner, account.Status, account.Suspended)
		for _, original := range s.links { // a link that was passed on ends with its original, which is older
			if slices.Contains(original.Forwards, id) {
				records += original.records
			}
		}
		for _, f := range g.Files {
			for right := range drivetree.Manage {
				records += fmt.Sprint(m.groundsOf(tx, s, owner, drivetree.Resource{Drive: s.places[f.File].drive, ID: f.File}, right+1))
			}
		}
		s.links[id] = observedLink{g, records}
		state, err := linkstate.Of(tx, &g, n.Now())
		acceptsUploads = state.AcceptsUploads() && !n.Links.AreClosed()
		return err
	}))
	return g, acceptsUploads
}

// observeLink records the content that a link serves, descending into folders.
func (m *model) observeLink(n *nodetest.Node, s *modelState, v linkVisitor, r linktypes.Request) {
	refusals := []error{
		authz.ErrAccessDenied, authz.ErrInvalidAccess, authz.ErrExpired,
		linktypes.ErrVerificationRequired, linktypes.ErrPasswordRequired, linktypes.ErrRestoring,
	}
	for _, r.Version = range []linktypes.Version{linktypes.Newest, linktypes.AsSent} {
		opened, err := n.Library.Open(m.T.Context(), r)
		if err != nil {
			if !slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) }) {
				m.T.Errorf("open %s: %v", r.Name, err)
			}
			continue
		}
		if opened.Folder != nil {
			for _, e := range opened.Folder.Entries {
				inner := r
				inner.Name += "/" + e.Name
				m.observeLink(n, s, v, inner)
			}
			return
		}

		downloads := 3 // more than most limits
		if opened.Limited {
			downloads = min(downloads, opened.Left)
		}
		for i := range downloads {
			s.expose(access{linkVisitor: v, root: cid.MustParse(opened.Root), times: i + 1})
		}
	}
}
