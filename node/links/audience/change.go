package audience

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

// A Change collects the differences between the audiences of entries before and after an action.
type Change struct {
	Gained, Lost Set
	Omissions    []Omission              // new ones
	Kept         map[authz.GrantID]bool  // mailed links that do not serve a new version
	Frozen       map[authz.GrantID]*Link // links that keep working, but not with later changes
	Remaining    map[authz.GrantID]*Link // links that keep working, although an entry is meant for fewer people
	KeepCopy     map[string]Member       // members who lose an entry, except for a copy in their trash
	OfferSent    map[*Link]bool          // links that still offer the version that was sent of an overwritten file

	compared map[[2]*Audience]bool
}

// A Set holds members by their name, and links by their ID.
type Set struct {
	Members map[string]Member
	Links   map[authz.GrantID]*Link
}

func newSet() Set { return Set{Members: map[string]Member{}, Links: map[authz.GrantID]*Link{}} }

// NewChange returns an empty Change.
func NewChange() *Change {
	return &Change{
		Gained: newSet(), Lost: newSet(),
		Kept: map[authz.GrantID]bool{}, Frozen: map[authz.GrantID]*Link{}, OfferSent: map[*Link]bool{},
		Remaining: map[authz.GrantID]*Link{}, KeepCopy: map[string]Member{},
		compared: map[[2]*Audience]bool{},
	}
}

// Compare adds the difference for one entry.
func (c *Change) Compare(before, after *Audience) {
	pair := [2]*Audience{before, after}
	if c.compared[pair] {
		return
	}
	c.compared[pair] = true
	c.CompareCopy(before, after)
	c.AddLost(before, after)
	c.addFrozen(before, after)
	if len(lostMembers(before, after)) > 0 {
		c.AddRemaining(before, after)
	}
}

// CompareLeavingCopy is Compare for an entry of which its folder's members keep a copy in their trash.
func (c *Change) CompareLeavingCopy(before, after *Audience) {
	lostBefore := maps.Clone(c.Lost.Members)
	c.Compare(before, after)
	for name, m := range lostMembers(before, after) {
		isOnFolder := func(m Member) bool { return m.Name == name && m.Through == api.ThroughFolder }
		if !slices.ContainsFunc(before.Members, isOnFolder) {
			continue
		}
		c.KeepCopy[name] = m
		if _, losesMore := lostBefore[name]; !losesMore {
			delete(c.Lost.Members, name)
		}
	}
	delete(c.compared, [2]*Audience{before, after}) // another entry with these audiences may leave no copy
}

func lostMembers(before, after *Audience) map[string]Member {
	lost := newSet()
	lost.addDifference(&Audience{Members: before.Members}, &Audience{Members: after.Members})
	return lost.Members
}

// AddRemaining notes the links that serve an entry both before and after an action.
func (c *Change) AddRemaining(before, after *Audience) {
	served := map[authz.GrantID]bool{}
	for _, l := range before.Links() {
		served[l.Grant.ID] = true
	}
	for _, l := range after.Links() {
		if served[l.Grant.ID] && !l.Grant.Archived && !l.Grant.UploadOnly {
			c.Remaining[l.Grant.ID] = l
		}
	}
}

// AddLost is the part of Compare that concerns those who lose access.
func (c *Change) AddLost(before, after *Audience) { c.Lost.addDifference(before, after) }

// CompareInPlace adds the differences for entries that have not moved. It skips those that one snapshot lacks.
func (c *Change) CompareInPlace(before, after *Reader, entries []drivetree.Entry) error {
	for _, e := range entries {
		old, oldErr := before.Of(e)
		current, currentErr := after.Of(e)
		if err := cmp.Or(oldErr, currentErr); err == nil {
			c.Compare(old, current)
		} else if !errors.Is(err, drivetree.ErrNotFound) {
			return err
		}
	}
	return nil
}

// CompareCopy is like Compare for an entry that is copied, so that nobody loses access.
func (c *Change) CompareCopy(source, copied *Audience) {
	c.Gained.addDifference(copied, source)
	c.Gained.addUnpinned(copied, source)

	omitted := map[authz.GrantID]bool{}
	for _, o := range copied.Omissions {
		clear(omitted)
		for _, old := range source.Omissions {
			for _, l := range old.Links {
				omitted[l.Grant.ID] = omitted[l.Grant.ID] || old.Reason == o.Reason
			}
		}
		if slices.ContainsFunc(o.Links, func(l *Link) bool { return !omitted[l.Grant.ID] }) {
			c.Omissions = append(c.Omissions, o)
		}
	}
}

// AddKept notes the links that keep or still offer their version when a file with audience a is overwritten.
func (c *Change) AddKept(a *Audience) {
	for _, l := range a.Links() {
		if l.OffersSent && !l.Grant.Archived {
			c.OfferSent[l] = true
		}
		if l.Cause == authz.PinnedAsMailed {
			c.Kept[l.Grant.ID] = true
		}
	}
}

// addFrozen notes the links that follow changes before an action, and keep their content after it. If anyone is excluded,
// it also notes those whose owners have no access, because they outlast that.
func (c *Change) addFrozen(before, after *Audience) {
	if len(before.readers) == 0 {
		return
	}
	stopped := newSet()
	stopped.addUnpinned(before, after)
	stopped.addDifference(&Audience{Members: before.Members}, after)
	wasOrphaned := map[authz.GrantID]bool{}
	for _, l := range before.Links() {
		wasOrphaned[l.Grant.ID] = l.Orphaned
	}
	for _, l := range after.Links() {
		outlasts := l.Orphaned && !l.Grant.Archived && (!wasOrphaned[l.Grant.ID] || len(stopped.Members) > 0)
		if stopped.Links[l.Grant.ID] != nil || outlasts {
			c.Frozen[l.Grant.ID] = l
		}
	}
}

// addUnpinned adds the links that serve the newest version in a, but do not follow changes in other.
func (s Set) addUnpinned(a, other *Audience) {
	follows := map[authz.GrantID]bool{}
	for _, l := range other.Links() {
		follows[l.Grant.ID] = follows[l.Grant.ID] || !l.Pinned
	}
	for _, l := range a.Links() {
		if !l.Pinned && !follows[l.Grant.ID] {
			s.Links[l.Grant.ID] = l
		}
	}
}

// addDifference adds the members and links of a that are not in other.
func (s Set) addDifference(a, other *Audience) {
	names := make(map[string]bool, len(other.Members))
	for _, m := range other.Members {
		names[m.Name] = true
	}
	for _, m := range a.Members {
		if !names[m.Name] {
			s.Members[m.Name] = m
		}
	}

	ids := map[authz.GrantID]bool{}
	for _, l := range other.Links() {
		ids[l.Grant.ID] = true
	}
	for _, l := range a.Links() {
		if !ids[l.Grant.ID] && !l.Grant.Archived { // the link in a slimmed message opens only for its owner
			s.Links[l.Grant.ID] = l
		}
	}
}
