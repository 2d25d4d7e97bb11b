package search

import (
	"errors"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/textmatch"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/search/extract"
	"github.com/valise-mail/valise/node/search/indexer"
	"github.com/valise-mail/valise/node/search/textindex"
	"github.com/valise-mail/valise/replication"
)

// An item is what a search needs of an entry.
type item struct {
	id, parent authz.FileID
	name       string // folded
	document   textindex.ID
	hint       *textindex.Hint // only in a catalog
	author     *AuthorCache    // likewise
	changed    int64           // Unix time
	format     extract.Format
	isFolder   bool
	isEdited   bool
	isDocument bool
}

func itemOf(e drivetree.Entry) item {
	key := indexer.KeyOf(e)
	if e.Modified != 0 { // listings show this date
		e.Changed = time.Unix(0, e.Modified)
	}
	return item{
		id: e.ID, parent: e.Parent, name: textmatch.FoldAll(e.Name), document: key.ID(), changed: e.Changed.Unix(),
		format: key.Format, isFolder: e.Folder, isEdited: e.Version > 1, isDocument: !e.Folder && extract.IsDocument(e.Name),
	}
}

// A catalog lists a drive's entries outside the trash, because decoding them for each search would be too slow.
type catalog struct {
	items    []item
	bytes    int
	position drivetree.Position // in the change feed
}

func (c catalog) size() int { return c.bytes + 256 }

func (c *catalog) add(it item) {
	if it.hint == nil && it.isDocument {
		it.hint = new(textindex.Hint)
	}
	if it.author == nil {
		it.author = new(AuthorCache)
	}
	c.items = append(c.items, it)
	c.bytes += 224 + len(it.name)
}

// eachItem visits a drive's catalog, or reads the drive and caches that if it fits.
func (s *Service) eachItem(tx *replication.Tx, drive authz.AccountID, visit func(*item) error) error {
	if c, isCached := s.catalogs.get(drive); isCached && c.update(tx, drive) {
		s.catalogs.put(drive, c)
		for i := range c.items {
			if err := visit(&c.items[i]); err != nil {
				return err
			}
		}
		return nil
	}

	c := catalog{position: drivetree.PositionAfter(tx.Index())}
	for e, err := range drivetree.Search(tx, drive, drivetree.Query{}) {
		if err != nil {
			return err
		}
		it := itemOf(e)
		if err := visit(&it); err != nil {
			return err
		}
		if c.size() <= s.catalogs.maxSize {
			c.add(it)
		}
	}
	isMoving, err := drivetree.IsMovingEntries(tx, drive)
	if !isMoving { // entries leave for a nested folder without a change in this feed
		s.catalogs.put(drive, c)
	}
	return err
}

// update applies the change feed to a copy of the items. It returns false if the drive must be read again, such as after a
// change to a folder, which can remove or restore its contents.
func (c *catalog) update(tx *replication.Tx, drive authz.AccountID) bool {
	limit := min(1+len(c.items)/8, 5000)
	changes, next, err := drivetree.Changes(tx, drive, c.position, tx.Index(), limit)
	if err != nil || len(changes) == limit {
		return false
	}
	if c.position = next; len(changes) == 0 {
		return true
	}

	changed := map[authz.FileID]bool{}
	for _, change := range changes {
		if change.Folder {
			return false
		}
		changed[change.ID] = true
	}
	old := c.items
	c.items, c.bytes = make([]item, 0, len(old)+len(changed)), 0
	for _, it := range old {
		if !changed[it.id] {
			c.add(it)
		}
	}
	for id := range changed {
		e, findErr := drivetree.Find(tx, drive, id)
		isLive, liveErr := drivetree.IsLive(tx, id)
		if err := errors.Join(findErr, liveErr); err == nil && isLive {
			c.add(itemOf(e))
		} else if err != nil && !errors.Is(err, drivetree.ErrNotFound) {
			return false
		}
	}
	return true
}
