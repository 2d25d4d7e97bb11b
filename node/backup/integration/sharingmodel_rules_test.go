package integration

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// This file states the sharing rules of the manual as plain data and functions. It must not import the product.

// A world is what the operations of a history should have produced. File contents are short texts.
type world struct {
	now     time.Time
	people  []*worldUser
	group   *worldUser // stands for the only group in lists of members
	entries []*worldEntry
	sent    []*worldLink
	policy  linkPolicy
}

// A linkPolicy applies to new links and to relaxations. It is empty if there are no rules.
type linkPolicy string

const (
	needsPassword      linkPolicy = "password"
	needsEither        linkPolicy = "password or verification"
	publicOnlyForGroup linkPolicy = "public links only for the group"
	expiresInADay      linkPolicy = "expiry" // which is longer than a history
)

func (w *world) complies(l *worldLink) bool {
	switch w.policy {
	case needsPassword:
		return l.password != ""
	case needsEither:
		return l.password != "" || len(l.recipients) > 0
	case publicOnlyForGroup:
		return l.sender.inGroup || len(l.recipients) > 0
	case expiresInADay:
		return !l.expires.IsZero()
	}
	return true
}

type permission int

const (
	mayNothing permission = iota
	mayRead
	mayWrite
	mayManage
)

var permissionNames = []string{"none", "read", "write", "manage"}

func (p permission) String() string { return permissionNames[p] }

func parsePermission(name string) permission { return permission(slices.Index(permissionNames, name)) }

type worldUser struct {
	name, address, id string
	home, attachments *worldEntry
	inGroup           bool
	disabled          bool
	left              bool // offboarded, merged or deleted
	keepsLinks        bool // although disabled
	isRetired         bool // disabled by a restore from before they left
	mergedAddresses   []string
	estate            *worldEntry // the shared folder that received their files
	heir              *worldUser  // the colleague or the main account that received them
}

func (u *worldUser) String() string { return u.name }
func (u *worldUser) isActive() bool { return !u.disabled && !u.left }

func (u *worldUser) isOrInherits(other *worldUser) bool {
	return other != nil && (u == other || u.isOrInherits(other.heir))
}

func (u *worldUser) hasAddress(address string) bool {
	return address == u.address || slices.Contains(u.mergedAddresses, address)
}

// A worldEntry is a file or folder. An entry without a parent is a drive: a user's home, or a shared folder.
// So is a nested folder.
type worldEntry struct {
	name, id string
	parent   *worldEntry
	versions []string // oldest first; none for a folder
	trashed  bool     // it was moved to the trash itself, rather than with its parent
	deleted  bool

	nested     bool // a shared folder inside another
	restricted bool // it is nested, and lacks the members of the folder above
	forbids    bool // links for outsiders, except by its managers

	// leftFolder is the folder that an entry in the trash was deleted from, while that is in another drive.
	leftFolder *worldEntry

	receivedIn *worldEntry // the folder to which an outsider uploaded it
	// The drives whose own members could open each version when it was replaced, by its number, and the entry when it was deleted.
	hadBy      map[uint32][]*worldEntry
	deletedFor []*worldEntry
	// The last user who has moved the file into its outermost drive, and its newest version then.
	broughtBy      *worldUser
	broughtVersion uint32
	// The number of a file's newest version when each of its members was added.
	memberSince map[*worldUser]uint32

	owner     *worldUser                 // of a home
	members   map[*worldUser]permission  // of a shared folder or a file
	mountedIn map[*worldUser]*worldEntry // where members keep a shared folder, unless that is their home

	// The entry's parent and content when its owner was offboarded.
	leftIn *worldEntry
	leftAs string
}

func (e *worldEntry) String() string {
	if e.parent == nil {
		return e.name
	}
	return e.parent.String() + "/" + e.name
}

func (e *worldEntry) isFolder() bool       { return len(e.versions) == 0 }
func (e *worldEntry) isSharedFolder() bool { return e.nested || e.parent == nil && e.owner == nil }
func (e *worldEntry) isLiveFile() bool     { return e.isLive() && !e.isFolder() }
func (e *worldEntry) isLiveFolder() bool   { return e.isLive() && e.isFolder() }
func (e *worldEntry) newest() string       { return e.versions[len(e.versions)-1] }

func (e *worldEntry) isLive() bool {
	return !e.trashed && !e.deleted && (e.parent == nil || e.parent.isLive())
}

func (e *worldEntry) isBuiltIn() bool {
	owner := e.drive().owner
	return owner != nil && (e == owner.home || e == owner.attachments)
}

func (e *worldEntry) drive() *worldEntry {
	if e.parent == nil || e.nested {
		return e
	}
	return e.parent.drive()
}

// container returns the drive that lists e.
func (e *worldEntry) container() *worldEntry { return cmp.Or(e.parent, e).drive() }

// sources returns the drives whose members have access to e, from the inside out.
func (e *worldEntry) sources() []*worldEntry {
	if d := e.drive(); d.nested && !d.restricted {
		return append([]*worldEntry{d}, d.parent.sources()...)
	}
	return []*worldEntry{e.drive()}
}

// goesWith reports whether e is moved or deleted with a folder. A nested folder takes its trash along.
func (e *worldEntry) goesWith(folder *worldEntry) bool {
	return e.isWithin(folder) || e.container().nested && e.container().goesWith(folder)
}

// isWithin reports whether e is the folder or lies below it. An entry in the trash has left its former parent.
func (e *worldEntry) isWithin(folder *worldEntry) bool {
	return e == folder || e.parent != nil && !e.trashed && e.parent.isWithin(folder)
}

// A worldLink is a link, the links of a message, or a file request.
type worldLink struct {
	name, id    string
	world       *world
	sender      *worldUser
	files       []*linkedEntry
	isMail      bool
	people      string // to whom it was mailed or given; empty for an open link
	isInternal  bool   // it was mailed only to colleagues
	isRequest   bool
	isIncoming  bool
	isSlimmed   bool // it replaces the attachments of a message in its sender's own mailbox
	hasOriginal bool
	addressee   string // of the original

	source    *worldLink // from which it was passed on
	isRenewal bool       // source had expired by then

	revoked    bool
	lost       bool     // it was not in the backup that was restored
	recipients []string // if any, visitors must have verified one of these addresses
	linkSettings

	allowsResharing bool
	expiryInURL     time.Time // no edit can extend the link beyond it
	uploaded        int64     // bytes
	reassigned      []string  // the addresses that have passed to a successor since
}

// linkSettings are the properties of a link that its owner can edit.
type linkSettings struct {
	expires     time.Time
	password    string
	limit       int   // downloads of each file
	uploadLimit int64 // bytes; 0 allows no uploads
}

// restrictedBy returns the stricter value of each setting.
func (s linkSettings) restrictedBy(other linkSettings) linkSettings {
	s.password = cmp.Or(s.password, other.password)
	s.limit = min(cmp.Or(s.limit, other.limit), cmp.Or(other.limit, s.limit))
	s.uploadLimit = min(s.uploadLimit, other.uploadLimit)
	if outlasts(s.expires, other.expires) {
		s.expires = other.expires
	}
	return s
}

func (s linkSettings) equals(other linkSettings) bool {
	s.expires = s.expires.UTC()
	other.expires = other.expires.UTC()
	return s == other
}

// outlasts compares two expiry times, of which zero means never.
func outlasts(a, b time.Time) bool { return !b.IsZero() && (a.IsZero() || a.After(b)) }

func (l *worldLink) isFull() bool      { return l.uploadLimit > 0 && l.uploaded >= l.uploadLimit }
func (l *worldLink) allowsReply() bool { return l.uploadLimit > 0 && !l.isRequest }

// lostPassword stands for the password of a link that a restore has locked.
const lostPassword = "lost"

func (l *worldLink) String() string { return l.name }

func (l *worldLink) isRestricted() bool {
	return l.password != "" || l.limit > 0 || !l.expires.IsZero()
}

// A linkedEntry is one file or folder of a link.
type linkedEntry struct {
	link      *worldLink
	entry     *worldEntry
	name      string // as the recipients see it
	path      string // of its URL
	sentText  string
	attached  bool // the file came with the message, or from the Attachments folder
	pinned    bool
	newest    bool // the sender asked for it to follow all changes
	withdrawn bool // sentText is no longer offered
	revoked   bool
	downloads int

	source, replacedBy *linkedEntry
	// hasSentVersion means that it has the version that source was sent with, and not a later one with the same content.
	hasSentVersion bool

	keptAs     string // what a pinned link serves instead of sentText
	hasCause   bool   // the node has pinned it, or closed the link to a folder
	wasUpdated bool
	liveSince  uint32      // the number of the first version that it has followed
	editors    *worldEntry // the outermost drive whose other editors its owner has accepted

	// Of a link to a folder: what it has offered, and what it serves instead of the entries that have come back.
	offered  map[content]bool
	withheld map[*worldEntry]string
}

func (f *linkedEntry) String() string { return f.link.name + " to " + f.entry.String() }
func (f *linkedEntry) isUsedUp() bool {
	return f.link.limit > 0 && f.downloads >= f.link.limit || f.link.isRequest && f.link.isFull()
}

// A visitor has a link's URL, and may know a password and have verified an address.
type visitor struct{ password, address string }

// admits states rule 3: a link for named people opens only for them. An internal address without an account stands for all colleagues.
func (l *worldLink) admits(v visitor) bool {
	if l.password != "" && l.password != v.password {
		return false
	}
	if len(l.recipients) == 0 {
		return true
	}
	users := matching(l.world.people, func(u *worldUser) bool { return u.hasAddress(v.address) && !u.home.deleted })
	if len(users) > 0 && !users[len(users)-1].isActive() {
		return false
	}
	isForAll := slices.Contains(l.recipients, staffList) && strings.HasSuffix(v.address, "@example.org")
	return !slices.Contains(l.reassigned, v.address) && (isForAll || slices.Contains(l.recipients, v.address))
}

// intendedVisitor returns a visitor whom the link admits.
func (l *worldLink) intendedVisitor() visitor {
	if len(l.recipients) == 0 {
		return visitor{password: l.password}
	}
	return visitor{password: l.password, address: l.recipients[0]}
}

func (w *world) membership(u *worldUser, e *worldEntry) permission {
	if u.inGroup {
		return max(e.members[u], e.members[w.group])
	}
	return e.members[u]
}

// driveRight returns a user's permission in the drive that contains e.
func (w *world) driveRight(u *worldUser, e *worldEntry) permission {
	switch {
	case u.left || e.deleted:
		return mayNothing
	case e.drive().owner == u:
		return mayManage
	}
	right := mayNothing
	for _, source := range e.sources() {
		right = max(right, w.membership(u, source))
	}
	return right
}

// rightToRemove returns the lowest permission of a user in the drives that moving or deleting e affects.
func (w *world) rightToRemove(u *worldUser, e *worldEntry) permission {
	if !w.seesDeleted(u, e) {
		return mayNothing
	}
	right := w.driveRight(u, e.container())
	for _, inner := range w.nestedWithin(e) {
		right = min(right, w.driveRight(u, inner))
	}
	return right
}

func (w *world) nestedWithin(folder *worldEntry) []*worldEntry {
	return matching(w.entries, func(e *worldEntry) bool { return e.nested && !e.deleted && e.goesWith(folder) })
}

// hasOwnEntry reports whether a user sees a shared folder in their own drive.
func (w *world) hasOwnEntry(u *worldUser, e *worldEntry) bool {
	return w.driveRight(u, e) >= mayRead && (!e.nested || e.isLive() && w.driveRight(u, e.parent) == mayNothing)
}

// isReachable is false for a nested folder in the trash, unless the user can open that trash.
func (w *world) isReachable(u *worldUser, e *worldEntry) bool {
	d := e.drive()
	return w.driveRight(u, e) >= mayRead && w.seesDeleted(u, e) && (!d.nested || d.isLive() || w.isReachable(u, d.parent))
}

// right states rule 1. It also counts the members of a single file, who lose it while it is in the trash.
func (w *world) right(u *worldUser, e *worldEntry) permission {
	switch {
	case !u.isActive() || !w.seesDeleted(u, e):
		return mayNothing
	case e.isLiveFile():
		return max(w.driveRight(u, e), w.membership(u, e))
	}
	return w.driveRight(u, e)
}

func (w *world) mayLink(u *worldUser, e *worldEntry) bool {
	if e.isFolder() {
		return w.driveRight(u, e) == mayManage
	}
	return w.driveRight(u, e) >= mayRead
}

// mayLinkOutsiders reports whether a user manages each folder around e that forbids links for outsiders.
func (w *world) mayLinkOutsiders(u *worldUser, e *worldEntry) bool {
	d := e.drive()
	return (!d.forbids || w.driveRight(u, d) == mayManage) && (!d.nested || w.mayLinkOutsiders(u, d.parent))
}

// isForbidden exempts the links that only users can open, and those that serve nothing.
func (w *world) isForbidden(f *linkedEntry) bool {
	l := f.link
	isUser := func(u *worldUser) bool { return u.hasAddress(l.addressee) && !u.home.deleted }
	isForColleagues := l.isInternal && (l.addressee == staffList || slices.ContainsFunc(w.people, isUser))
	return !l.isIncoming && !l.isSlimmed && !l.isRequest && !isForColleagues && !w.mayLinkOutsiders(l.sender, f.entry)
}

func (w *world) isExpired(l *worldLink) bool { return !l.expires.IsZero() && !l.expires.After(w.now) }

// isFrozen reports whether a link serves its folder as an offboarded sender left it.
func (f *linkedEntry) isFrozen() bool {
	return slices.Contains(f.entry.sources(), f.link.sender.estate)
}

func (w *world) isInForce(f *linkedEntry) bool {
	l := f.link
	hasEnded := l.revoked || f.revoked || f.entry.deleted || w.isExpired(l)
	return !hasEnded && l.password != lostPassword && (!l.sender.disabled || l.sender.keepsLinks)
}

// isValid reports whether a link works for one of its entries, apart from a download limit.
func (w *world) isValid(f *linkedEntry) bool {
	l := f.link
	switch {
	case !w.isInForce(f) || !f.entry.isLive() || w.isForbidden(f):
		return false
	case f.entry.isFolder():
		return !f.hasCause && (w.mayLink(l.sender, f.entry) || f.isFrozen() && !l.isRequest)
	}
	return !f.withdrawn || w.followed(f) != ""
}

func (w *world) isOpen(f *linkedEntry) bool { return w.isValid(f) && !f.isUsedUp() }

// followed returns the content that a link to a file has followed, or "" if it is limited to the version that was sent.
func (w *world) followed(f *linkedEntry) string {
	if f.pinned {
		return f.keptAs
	}
	return f.entry.newest()
}

// isLive reports whether its owner's next write to a file would reach a link's visitors.
func (w *world) isLive(f *linkedEntry, e *worldEntry) bool {
	_, isWithheld := f.withheld[e]
	return !f.pinned && !isWithheld && w.mayLink(f.link.sender, f.entry)
}

// offered returns the content that a link to a file offers by default or as the version that was sent, or "".
func (w *world) offered(f *linkedEntry, asSent bool) string {
	switch {
	case !w.isValid(f) || asSent && f.withdrawn:
		return ""
	case asSent || w.followed(f) == "":
		return f.sentText
	}
	return w.followed(f)
}

// reaches reports whether a link shows an entry. It never reaches a shared subfolder with only its own members.
func (w *world) reaches(f *linkedEntry, e *worldEntry) bool {
	return w.isOpen(f) && f.covers(e)
}

// isAbove reports whether e lies in a link's folder, and not in a restricted subfolder.
func (f *linkedEntry) isAbove(e *worldEntry) bool {
	if !e.isWithin(f.entry) {
		return false
	}
	for ; e != f.entry; e = e.parent {
		if e.restricted {
			return false
		}
	}
	return true
}

// surrounds is isAbove without the received files, because uploaders must not see each other's.
func (f *linkedEntry) surrounds(e *worldEntry) bool {
	isReceived := e.receivedIn != nil && e.isWithin(e.receivedIn) && e.receivedIn.isWithin(f.entry)
	return !f.link.isRequest && e.isLive() && f.isAbove(e) && !isReceived
}

func (f *linkedEntry) covers(e *worldEntry) bool {
	if !f.surrounds(e) {
		return false
	}
	for ; e != f.entry; e = e.parent {
		kept, isWithheld := f.withheld[e]
		if f.isFrozen() && e.leftIn != e.parent || !f.isFrozen() && isWithheld && !slices.Contains(e.versions, kept) {
			return false
		}
	}
	return true
}

// served returns the contents of a file that an admitted visitor can download through a link.
func (w *world) served(f *linkedEntry, e *worldEntry) []string {
	var texts []string
	switch {
	case e.isFolder() || !w.reaches(f, e):
	case e == f.entry:
		texts = []string{w.offered(f, false), w.offered(f, true)}
	default:
		texts = []string{f.contentOf(e)}
	}
	return matching(texts, func(text string) bool { return text != "" })
}

// contentOf returns what a link to a folder serves of an entry that it covers.
func (f *linkedEntry) contentOf(e *worldEntry) string {
	if f.isFrozen() {
		return e.leftAs
	}
	return cmp.Or(f.withheld[e], e.newest())
}

// servesAnything reports whether a link has a list of files. Used-up downloads take nothing back.
func (w *world) servesAnything(l *worldLink) bool {
	return !l.isRequest && slices.ContainsFunc(l.files, w.isValid)
}

// offersOriginal reports whether a visitor can download the message with its attachments.
func (w *world) offersOriginal(l *worldLink, v visitor) bool {
	isTakenBack := func(f *linkedEntry) bool { return w.offered(f, true) == "" }
	return l.hasOriginal && l.admits(v) && v.address == l.addressee && l.limit == 0 && !slices.ContainsFunc(l.files, isTakenBack)
}

// acceptsUploads is true for replies as long as the link serves a file.
func (w *world) acceptsUploads(l *worldLink) bool {
	if l.isRequest {
		return l.sender.isActive() && w.isOpen(l.files[0])
	}
	return l.allowsReply() && !l.isFull() && l.sender.isActive() && w.servesAnything(l)
}

func (w *world) linkedEntries() (all []*linkedEntry) {
	for _, l := range w.sent {
		all = append(all, l.files...)
	}
	return all
}

// linksTo omits the links that no longer exist. An account's are deleted with it.
func (w *world) linksTo(e *worldEntry) []*linkedEntry {
	return matching(w.linkedEntries(), func(f *linkedEntry) bool { return f.entry == e && !f.link.lost && !f.link.sender.home.deleted })
}

func isAttached(f *linkedEntry) bool { return f.attached }

// isForPeople reports whether f is in a message, or is an attachment's link for named people.
func (f *linkedEntry) isForPeople() bool { return f.link.isMail || f.link.people != "" && f.attached }

func (w *world) isMailedToDifferentPeople(e *worldEntry) bool {
	mailed := matching(w.linksTo(e), (*linkedEntry).isForPeople)
	return slices.ContainsFunc(mailed, func(f *linkedEntry) bool { return f.link.people != mailed[0].link.people })
}

func (e *worldEntry) isInAttachments() bool {
	return e.drive().owner != nil && e.parent == e.drive().owner.attachments
}

func (e *worldEntry) outermost() *worldEntry {
	if d := e.drive(); d.nested {
		return d.parent.outermost()
	}
	return e.drive()
}

// isInside reports whether e is in a drive, or in one that is nested in it.
func (e *worldEntry) isInside(drive *worldEntry) bool {
	return e.drive() == drive || e.drive().nested && e.drive().parent.isInside(drive)
}

// editorsOf returns the users, and the group, that can write to all of a drive.
func editorsOf(drive *worldEntry) (editors []*worldUser) {
	if drive.owner != nil {
		return []*worldUser{drive.owner}
	}
	for _, source := range drive.sources() {
		editors = append(editors, matching(slices.Collect(maps.Keys(source.members)), func(u *worldUser) bool { return source.members[u] >= mayWrite })...)
	}
	return editors
}

func othersCanEdit(u *worldUser, e *worldEntry) bool {
	editors := append(editorsOf(e.drive()), matching(slices.Collect(maps.Keys(e.members)), func(u *worldUser) bool { return e.members[u] >= mayWrite })...)
	return slices.ContainsFunc(editors, func(other *worldUser) bool { return other != u })
}

// follow makes a link live from a version on.
func (f *linkedEntry) follow(number uint32) {
	if f.pinned || f.liveSince == 0 {
		f.liveSince = number
	}
	f.pinned, f.hasCause, f.wasUpdated, f.keptAs, f.editors = false, false, false, "", nil
	if f.newest && othersCanEdit(f.link.sender, f.entry) {
		f.editors = f.entry.outermost()
	}
}

// keep makes a link serve its file's newest content from now on.
func (f *linkedEntry) keep() {
	f.pinned, f.keptAs = true, ""
	if f.entry.newest() != f.sentText || f.withdrawn {
		f.keptAs = f.entry.newest()
	}
}

func (w *world) liveLinksTo(e *worldEntry) []*linkedEntry {
	return matching(w.linksTo(e), func(f *linkedEntry) bool { return !f.pinned && !f.revoked && !f.link.revoked })
}

// pinMailed states a part of rule 4. A link under Attachments shows the latest version until the file leaves that folder, or is mailed
// to different people.
func (w *world) pinMailed(e *worldEntry) {
	for _, f := range w.liveLinksTo(e) {
		if f.isForPeople() && !f.newest && !e.isFolder() && (!e.isInAttachments() || w.isMailedToDifferentPeople(e)) {
			f.keep()
			f.hasCause = true
		}
	}
}

// A newVersion is a save, or content that comes back.
type newVersion struct {
	by      *worldUser
	content content // of the file that had it before, if it comes back
	isOld   bool
	// The numbers of the version that it replaces, and of the last one with the same text, or 0.
	replaces, earlier uint32
}

// addVersion saves a file. A live link follows only the changes that its owner meant.
func (w *world) addVersion(e *worldEntry, v newVersion) {
	text := v.content.text
	w.pinMailed(e)
	for _, f := range w.liveLinksTo(e) {
		hasOffered := v.earlier >= f.liveSince
		if text == f.sentText {
			hasOffered = !f.withdrawn
		}
		isAccepted := v.by == f.link.sender || f.editors != nil && e.isInside(f.editors)
		if !w.mayLink(f.link.sender, e) || !hasOffered && (v.isOld || !isAccepted) {
			f.keep()
			f.hasCause = true
		}
	}
	w.noteOffers(e)
	if v.isOld {
		w.comeBack(e, v.content, true)
	}
	e.hadBy[v.replaces] = e.sources()
	e.versions = append(e.versions, text)
}

// updatePinned is the explicit choice to change a file for every message that has it.
func (w *world) updatePinned(u *worldUser, e *worldEntry) {
	for _, f := range matching(w.linksTo(e), func(f *linkedEntry) bool { return f.hasCause && f.link.sender == u }) {
		f.keep()
	}
}

// leavesRestriction reports whether a drive is within a restricted folder whose members the other one does not inherit.
func leavesRestriction(from, to *worldEntry) bool {
	sources := from.sources()
	return sources[len(sources)-1].nested && !slices.ContainsFunc(to.sources(), func(d *worldEntry) bool { return slices.Contains(sources, d) })
}

// endSharesOfOthers takes a file from those who are not members of its folder.
func (w *world) endSharesOfOthers(e *worldEntry) {
	maps.DeleteFunc(e.members, func(u *worldUser, _ permission) bool {
		if u == w.group {
			return !slices.ContainsFunc(e.sources(), func(d *worldEntry) bool { return d.members[u] > mayNothing })
		}
		return w.driveRight(u, e) == mayNothing
	})
}

// changeMembers runs change. Those whom it removes from a folder also lose the single files inside.
func (w *world) changeMembers(change func()) {
	before := map[*worldUser][]*worldEntry{}
	for _, u := range w.people {
		before[u] = matching(w.entries, func(e *worldEntry) bool { return e.isSharedFolder() && !e.deleted && w.membership(u, e) > mayNothing })
	}
	change()
	for u, folders := range before {
		for _, folder := range matching(folders, func(e *worldEntry) bool { return w.driveRight(u, e) == mayNothing }) {
			for _, e := range w.entries {
				if !e.isFolder() && e.isInside(folder) && w.driveRight(u, e) == mayNothing {
					delete(e.members, u)
				}
			}
		}
	}
}

func (w *world) entryByID(id string) *worldEntry {
	if i := slices.IndexFunc(w.entries, func(e *worldEntry) bool { return e.id == id }); i >= 0 {
		return w.entries[i]
	}
	return nil
}

func (w *world) subtree(top *worldEntry) []*worldEntry {
	return matching(w.entries, func(e *worldEntry) bool { return !e.deleted && e.isWithin(top) })
}

// sharedBelow returns the shared folders that the owner of a private folder keeps in it.
func (w *world) sharedBelow(folder *worldEntry) []*worldEntry {
	return matching(w.entries, func(e *worldEntry) bool {
		in := e.mountedIn[folder.drive().owner]
		return in != nil && in.isWithin(folder)
	})
}

func (w *world) add(parent *worldEntry, name, id string, versions ...string) *worldEntry {
	e := &worldEntry{
		name: name, id: id, parent: parent, versions: versions,
		members: map[*worldUser]permission{}, mountedIn: map[*worldUser]*worldEntry{},
		hadBy:       map[uint32][]*worldEntry{},
		memberSince: map[*worldUser]uint32{},
	}
	w.entries = append(w.entries, e)
	return e
}

// detachTrash keeps the entries that were deleted from a folder in their drive, before the folder leaves that drive.
func (w *world) detachTrash(folder *worldEntry) {
	for _, e := range w.entries {
		if e.trashed && e != folder && e.parent.isWithin(folder) {
			defer func(drive *worldEntry) { e.leftFolder, e.parent = e.parent, drive }(folder.drive())
		}
	}
}

// reattachTrash undoes detachTrash for the folders that have come back.
func (w *world) reattachTrash() {
	for _, e := range w.entries {
		if f := e.leftFolder; e.trashed && f != nil && !f.deleted && f.drive() == e.parent && !f.isWithin(e) {
			e.parent, e.leftFolder = f, nil
		}
	}
}

// unmountLostFolders forgets where former members kept a shared folder.
func (w *world) unmountLostFolders() {
	for _, e := range w.entries {
		for u := range e.mountedIn {
			if !w.hasOwnEntry(u, e) {
				delete(e.mountedIn, u)
			}
		}
	}
}

// handOver gives a leaver's files and the management of their shared folders to a colleague.
func (w *world) handOver(leaver, colleague *worldUser) {
	for _, e := range w.entries {
		if e.members[leaver] == mayManage && !e.deleted {
			e.members[colleague] = mayManage
		}
	}
	w.passOnLinks(leaver, colleague)
	for _, e := range w.entries {
		delete(e.members, leaver)
		if e.drive() != leaver.home || e == leaver.home {
			continue
		}
		if e.parent == leaver.home && leaver.estate != nil {
			defer func() { e.parent = leaver.estate }() // after its descendants were recognised
		}
		if !e.trashed {
			e.leftIn = e.parent
		}
		if !e.isFolder() {
			e.leftAs = e.newest()
		}
	}
	leaver.left = true
	leaver.heir = colleague
	leaver.inGroup = false
}

// passOnLinks gives a colleague the kept links that need a manager of a shared folder, if the colleague may create them.
func (w *world) passOnLinks(leaver, colleague *worldUser) {
	for _, l := range matching(w.sent, func(l *worldLink) bool { return l.sender == leaver && !l.revoked && !l.isSlimmed }) {
		needingManager := matching(l.files, func(f *linkedEntry) bool {
			isRuled := f.entry.isFolder() || !w.mayLinkOutsiders(&worldUser{}, f.entry)
			return isRuled && !f.revoked && f.entry.drive().owner == nil && w.driveRight(leaver, f.entry) == mayManage
		})
		isRefused := slices.ContainsFunc(needingManager, func(f *linkedEntry) bool {
			return w.driveRight(colleague, f.entry) < mayManage || !w.mayLinkOutsiders(colleague, f.entry)
		})
		needsGroup := w.policy == publicOnlyForGroup && len(l.recipients) == 0 && leaver.inGroup && !colleague.inGroup
		if len(needingManager) == 0 || isRefused || needsGroup {
			continue
		}
		l.sender, l.hasOriginal = colleague, false
		for _, f := range matching(l.files, func(f *linkedEntry) bool { return !f.pinned && !f.entry.isFolder() && !f.revoked && !f.entry.deleted }) {
			f.keep()
			f.hasCause = true
		}
	}
}

// merge gives everything that a user's second account has to their main one. Shared folders arrive in its home.
func (w *world) merge(second, main *worldUser) {
	moved := map[*worldEntry]*worldEntry{second.home: main.home, second.attachments: main.attachments}
	for _, e := range matching(w.entries, func(e *worldEntry) bool { return e.drive() == main.home || e.drive() == second.home }) {
		delete(e.members, second) // nobody becomes a member of their own file
		delete(e.members, main)
	}
	for _, e := range w.entries {
		if e.members[second] > mayNothing && (e.members[main] == mayNothing || e.memberSince[second] < e.memberSince[main]) {
			e.memberSince[main] = e.memberSince[second]
		}
		e.members[main] = max(e.members[main], e.members[second])
		delete(e.members, second)
		if e != second.attachments {
			e.parent = cmp.Or(moved[e.parent], e.parent)
		}
	}
	for _, l := range matching(w.sent, func(l *worldLink) bool { return l.sender == second }) {
		l.sender = main
	}
	main.inGroup = main.inGroup || second.inGroup
	second.inGroup = false
	second.left = true
	second.heir = main
	main.mergedAddresses = slices.Concat(main.mergedAddresses, second.mergedAddresses, []string{second.address})
	second.home.deleted = true
	second.attachments.deleted = true
}

func matching[T any](all []T, match func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !match(v) })
}
