// Package audience computes who has access to a file or folder, and how an action changes that. See DESIGN.md.
package audience

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/links/linkstate"
)

// An Audience is everybody who can read an entry or upload to it. It is immutable, and an entry that adds nothing to its
// folder's audience shares that value.
type Audience struct {
	Members   []Member
	Omissions []Omission

	readers  []linkSet
	requests []*Link
	inTrash  bool
}

// A Member is a user, a group or an invited address.
type Member struct {
	drivetree.Grantee
	Through   string // as in api.AccessMember
	Inherited bool   // likewise
}

// A Link is a working link to one file or folder.
type Link struct {
	Grant        authz.Grant
	Target       authz.FileID
	OlderVersion uint32 // as in api.AccessLink
	Pinned       bool
	Cause        authz.PinCause // why it is pinned
	Outdated     bool           // it does not serve the newest version
	Orphaned     bool           // its owner cannot open the target

	OffersSent     bool // it is a link to a file, and serves the version with which it was created
	ColleaguesOnly bool

	access linkstate.Access // of a link to a folder
}

// A linkSet holds links that serve the same entries, so that each entry is checked once for all of them.
type linkSet struct {
	access linkstate.Access
	links  []*Link
}

// An Omission is a shared folder, the received files of a folder, or a restored entry that links do not serve.
type Omission struct {
	Reason string // as in api.Omission
	Folder authz.FileID
	Links  []*Link
}

// Links returns the links that serve the entry, and its file requests.
func (a *Audience) Links() []*Link {
	links := slices.Clone(a.requests)
	for _, set := range a.readers {
		links = append(links, set.links...)
	}
	return links
}

func (l *Link) admitsOutsiders() bool { return !l.ColleaguesOnly }

func (a *Audience) outsidersCanRead() bool {
	return slices.ContainsFunc(a.readers, func(set linkSet) bool { return slices.ContainsFunc(set.links, (*Link).admitsOutsiders) })
}

// InTrash reports whether the entry is in the trash, where its links do not work.
func (a *Audience) InTrash() bool { return a.inTrash }

// OfNewContent returns the audience of a new file in the folder, or of a new version of the file.
func (a *Audience) OfNewContent() *Audience {
	links := slices.DeleteFunc(a.Links(), func(l *Link) bool { return l.Pinned || l.Grant.UploadOnly })
	return &Audience{Members: a.Members, readers: []linkSet{{links: links}}}
}

// Conditions are what an audience depends on, apart from the ledger.
type Conditions struct {
	Now time.Time
	// InternalDomains are the patterns for authz.IsColleague.
	InternalDomains []string
}

// A Reader computes audiences in one snapshot of the ledger. It reads each enclosing folder once.
type Reader struct {
	tx         authz.Reader
	conditions Conditions
	folders    map[drivetree.Resource]*Audience
	colleagues map[authz.SentMessageID][]authz.Address // among the recipients

	linksOnly     bool         // ignore all members
	firstLinkOnly bool         // stop at a file's first link for outsiders, and ignore its members
	assumedLink   authz.FileID // treat this folder as linked
}

// NewReader returns a Reader. The transaction must not be written to while the Reader is in use.
func NewReader(tx authz.Reader, c Conditions) *Reader {
	return &Reader{
		tx: tx, conditions: c,
		folders: map[drivetree.Resource]*Audience{}, colleagues: map[authz.SentMessageID][]authz.Address{},
	}
}

// NewLinkReader returns a Reader whose audiences have no members, which can take long to read.
func NewLinkReader(tx authz.Reader, c Conditions) *Reader {
	r := NewReader(tx, c)
	r.linksOnly = true
	return r
}

// OfUploads returns the audience of the files that outsiders upload to a folder, whose own audience is a.
func (r *Reader) OfUploads(a *Audience, folder authz.FileID) *Audience {
	uploads := &Audience{Members: a.Members}
	for _, set := range a.readers {
		uploads.Omissions = append(uploads.Omissions, Omission{api.OmittedReceived, folder, set.links})
	}
	return uploads
}

// Of returns the audience of an entry.
func (r *Reader) Of(e drivetree.Entry) (*Audience, error) {
	if e.Folder && e.Shared == "" {
		return r.ofFolder(e.Resource())
	}
	a, err := r.inherited(e)
	if err != nil {
		return nil, err
	}
	if e.Shared == "" {
		return r.withOwn(a, e)
	}

	root, err := r.ofFolder(e.Resource())
	if err != nil {
		return nil, err
	}
	if drivetree.IsOpenSubfolder(r.tx, e) {
		return root, nil
	}
	mounted := *root
	mounted.Omissions = slices.Concat(a.Omissions, root.Omissions)
	return &mounted, nil
}

func (r *Reader) ofFolder(folder drivetree.Resource) (*Audience, error) {
	if a := r.folders[folder]; a != nil {
		return a, nil
	}
	a, err := r.loadFolder(folder)
	r.folders[folder] = a
	return a, err
}

func (r *Reader) loadFolder(folder drivetree.Resource) (*Audience, error) {
	switch folder.ID {
	case drivetree.Top, drivetree.Trash, drivetree.SharedTop(folder.Drive):
		members, err := r.driveMembers(folder.Drive)
		if err != nil {
			return nil, err
		}
		a := &Audience{Members: members, inTrash: folder.ID == drivetree.Trash}
		if nested, isNested := drivetree.Nested(r.tx, folder.Drive); isNested && !a.inTrash {
			above, err := r.aboveNested(nested)
			if err != nil {
				return nil, err
			}
			a.readers = slices.Clip(above.readers)
			a.inTrash = above.inTrash
			if a.inTrash {
				a.Members, err = r.readersInTrash(a.Members, folder)
				if err != nil {
					return nil, err
				}
			}
			if nested.Inherits() {
				a.Omissions = slices.Clip(above.Omissions)
			}
		}
		return r.withOwn(a, drivetree.Entry{ID: folder.ID, Drive: folder.Drive, Folder: true})
	}

	e, err := drivetree.Find(r.tx, folder.Drive, folder.ID)
	if err != nil {
		return nil, err
	}
	a, err := r.inherited(e)
	if err != nil {
		return nil, err
	}
	return r.withOwn(a, e)
}

// aboveNested returns the part of its parent's audience that reaches the entry of a nested folder.
func (r *Reader) aboveNested(folder drivetree.SharedFolder) (*Audience, error) {
	e, err := drivetree.Find(r.tx, folder.Parent, folder.Entry)
	if err != nil {
		return nil, err
	}
	return r.inherited(e)
}

func (r *Reader) driveMembers(drive authz.AccountID) ([]Member, error) {
	if r.linksOnly {
		return nil, nil
	}
	_, err := drivetree.LoadShared(r.tx, drive)
	if errors.Is(err, drivetree.ErrNotFound) {
		owner := drivetree.Grantee{Account: drive, Name: auditlog.AddressOf(r.tx, string(drive)), Right: drivetree.Manage}
		return []Member{{Grantee: owner, Through: api.ThroughOwner}}, nil
	}
	if err != nil {
		return nil, err
	}
	grantees, ownErr := drivetree.Grantees(r.tx, drive)
	inherited, err := drivetree.InheritedGrantees(r.tx, drive)
	members := membersOf(grantees, api.ThroughFolder)
	for _, g := range inherited {
		members = append(members, Member{Grantee: g, Through: api.ThroughFolder, Inherited: true})
	}
	return members, errors.Join(ownErr, err)
}

func membersOf(grantees []drivetree.Grantee, through string) (members []Member) {
	for _, g := range grantees {
		members = append(members, Member{Grantee: g, Through: through})
	}
	return members
}

// readersInTrash returns the members of a drive who may see a deleted entry. If some of a group may not, the others replace it.
func (r *Reader) readersInTrash(members []Member, deleted drivetree.Resource) (readers []Member, _ error) {
	isHidden := func(account authz.AccountID) bool { return drivetree.IsHiddenInTrash(r.tx, account, deleted.ID) }
	for _, m := range members {
		if !m.Group {
			if m.Account == "" || !isHidden(m.Account) { // an invited address may join the team
				readers = append(readers, m)
			}
			continue
		}
		accounts, err := drivetree.GroupMembers(r.tx, m.Ref())
		if err != nil && !errors.Is(err, drivetree.ErrNoGroup) {
			return nil, err
		}
		if !slices.ContainsFunc(accounts, isHidden) {
			readers = append(readers, m)
			continue
		}
		for _, account := range slices.DeleteFunc(accounts, isHidden) {
			m.Grantee = drivetree.Grantee{Account: account, Name: auditlog.AddressOf(r.tx, string(account)), Right: m.Right}
			readers = append(readers, m)
		}
	}
	return readers, nil
}

// inherited returns the part of the parent folder's audience that reaches e.
func (r *Reader) inherited(e drivetree.Entry) (*Audience, error) {
	parent, err := r.ofFolder(drivetree.Resource{Drive: e.Drive, ID: e.Parent})
	if err != nil {
		return nil, err
	}
	a := &Audience{Members: parent.Members, inTrash: parent.inTrash}
	if e.Parent == drivetree.Trash {
		a.Members, err = r.readersInTrash(a.Members, drivetree.Resource{Drive: e.Drive, ID: e.ID})
		return a, err
	}
	for _, set := range parent.readers {
		_, err := set.access.VisibleEntry(r.tx, e)
		switch {
		case err == nil && len(e.Withheld) == 0:
			a.readers = append(a.readers, set)
		case err == nil:
			if err := a.addUnlessWithheld(r.tx, set, e); err != nil {
				return nil, err
			}
		case !errors.Is(err, drivetree.ErrNotFound):
			return nil, err
		case e.Shared != "" && !drivetree.IsOpenSubfolder(r.tx, e):
			a.Omissions = append(a.Omissions, Omission{api.OmittedShared, e.Resource().ID, set.links})
		default:
			receiver, err := set.access.OmitsReceived(r.tx, e)
			if err != nil {
				return nil, err
			}
			if receiver != "" {
				a.Omissions = append(a.Omissions, Omission{api.OmittedReceived, receiver, set.links})
			}
		}
	}
	if len(a.readers) == len(parent.readers) && len(parent.requests)+len(e.Withheld) == 0 {
		return parent, nil
	}
	return a, nil
}

// addUnlessWithheld adds the links of a set as far as they serve an entry that has come back.
func (a *Audience) addUnlessWithheld(tx authz.Reader, set linkSet, e drivetree.Entry) error {
	serving := linkSet{access: set.access}
	var lacking []*Link
	for _, l := range set.links {
		if !l.access.Withholds(e) {
			serving.links = append(serving.links, l)
			continue
		}
		lacking = append(lacking, l)
		served, err := l.access.VisibleEntry(tx, e)
		if errors.Is(err, drivetree.ErrNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		kept := *l
		kept.Pinned, kept.Cause = true, authz.PinnedByOlder
		if !bytes.Equal(served.Root, e.Root) {
			kept.Outdated, kept.OlderVersion = true, served.Version
		}
		serving.links = append(serving.links, &kept)
	}
	if len(serving.links) > 0 || len(set.links) == 0 { // see Reader.assumedLink
		a.readers = append(a.readers, serving)
	}
	if len(lacking) > 0 {
		a.Omissions = append(a.Omissions, Omission{api.OmittedRestored, e.Resource().ID, lacking})
	}
	return nil
}

// withOwn adds an entry's own members and links to the audience that it inherits.
func (r *Reader) withOwn(inherited *Audience, e drivetree.Entry) (*Audience, error) {
	// A file's own links change neither its omissions nor a mark that it already has.
	isSettled := r.firstLinkOnly && !e.Folder && (r.assumedLink != "" || inherited.outsidersCanRead())
	if inherited.inTrash || isSettled {
		return inherited, nil
	}
	var grantees []drivetree.Grantee
	readers, requests, err := r.ownLinks(e)
	if err == nil && !r.firstLinkOnly && !r.linksOnly {
		grantees, err = drivetree.FileGrantees(r.tx, e.ID)
	}
	if err != nil {
		return nil, err
	}
	if e.ID == r.assumedLink {
		readers = append(readers, linkSet{access: linkstate.NewLinkAccess(e.ID)})
	}
	if len(grantees)+len(readers)+len(requests) == 0 {
		return inherited, nil
	}

	a := *inherited
	a.Members = append(slices.Clip(a.Members), membersOf(grantees, api.ThroughFile)...)
	a.readers = append(readers, a.readers...)
	a.requests = requests
	if len(requests) > 0 {
		a.Omissions = r.OfUploads(&a, e.ID).Omissions
	}
	return &a, nil
}

func (r *Reader) ownLinks(e drivetree.Entry) (readers []linkSet, requests []*Link, err error) {
	for g, err := range authz.GrantsOfFile(r.tx, e.ID) {
		if err != nil {
			return nil, nil, err
		}
		if g.Archived && g.Account == e.Drive {
			continue // it opens only for the file's owner
		}
		state, err := r.stateFor(&g, e.ID)
		if err != nil {
			return nil, nil, err
		}
		link := &Link{Grant: g, Target: e.ID}
		link.ColleaguesOnly, err = r.admitsOnlyColleagues(&g)
		if err != nil {
			return nil, nil, err
		}
		if g.UploadOnly && state.AcceptsUploads() {
			requests = append(requests, link)
		}
		if !state.Serves(e.ID) {
			continue
		}

		file := state.Files[0]
		link.OffersSent = !e.Folder && file.Sent.Number > 0
		link.Pinned = !file.Live
		link.Cause = file.Cause
		link.Orphaned = !drivetree.StillHasAccess(r.tx, g.Account, e.Drive)
		link.Outdated = !e.Folder && !bytes.Equal(file.Default().Root.Bytes(), e.Root)
		if !bytes.Equal(file.Sent.Root.Bytes(), e.Root) {
			link.OlderVersion = file.Sent.Number
		}
		if served := file.Default(); link.OlderVersion == 0 && !bytes.Equal(served.Root.Bytes(), e.Root) {
			link.OlderVersion = served.Number
		}
		link.access = file.Access
		i := slices.IndexFunc(readers, func(set linkSet) bool { return set.access == file.Access.Shared() })
		if i < 0 {
			i = len(readers)
			readers = append(readers, linkSet{access: file.Access.Shared()})
		}
		readers[i].links = append(readers[i].links, link)
		if r.firstLinkOnly && !e.Folder && !link.ColleaguesOnly {
			break
		}
	}
	return readers, requests, nil
}

func (r *Reader) admitsOnlyColleagues(g *authz.Grant) (bool, error) {
	return linkstate.AdmitsOnlyColleagues(g, func() ([]authz.Address, error) {
		if colleagues, isCached := r.colleagues[g.SentMessage]; isCached {
			return colleagues, nil
		}
		to, err := linkstate.Addressees(r.tx, g.SentMessage)
		r.colleagues[g.SentMessage] = slices.DeleteFunc(to, func(a authz.Address) bool {
			return a != g.Sender && !authz.IsColleague(r.tx, r.conditions.InternalDomains, a)
		})
		return r.colleagues[g.SentMessage], err
	})
}

// stateFor reduces g to one file, and returns its state. A message can have hundreds of others.
func (r *Reader) stateFor(g *authz.Grant, id authz.FileID) (linkstate.State, error) {
	g.Files = slices.DeleteFunc(g.Files, func(f authz.GrantFile) bool { return f.File != id })
	return linkstate.Of(r.tx, g, r.conditions.Now)
}

// Resumable returns a file's used-up links whose last downloads can still be resumed. They admit no new reader, so they
// are not part of its Audience.
func (r *Reader) Resumable(id authz.FileID) (links []*Link, err error) {
	for g, err := range authz.GrantsOfFile(r.tx, id) {
		if err != nil {
			return nil, err
		}
		if g.MaxDownloads == 0 {
			continue
		}
		state, err := r.stateFor(&g, id)
		if err != nil {
			return nil, err
		}
		for _, file := range state.Files {
			resumable, err := state.Resumable(r.tx, &g, file, r.conditions.Now)
			if err != nil {
				return nil, err
			}
			if resumable {
				links = append(links, &Link{Grant: g, Target: id, Pinned: true})
			}
		}
	}
	return links, nil
}
