package drivetree

import (
	"bytes"
	"iter"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/format/textmatch"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/replication"
)

// Words are search terms that a name must all contain. An empty list matches every name.
type Words textmatch.Query

// ParseWords splits a search string.
func ParseWords(text string) Words { return Words(textmatch.ParseLiteral(text)) }

// NotIn returns the words that text does not contain.
func (w Words) NotIn(text string) (missing Words) {
	folded := textmatch.FoldAll(text)
	for _, word := range w {
		if word.FitIn(folded) == textmatch.NoFit {
			missing = append(missing, word)
		}
	}
	return missing
}

func (w Words) allIn(folded string) bool { return textmatch.Query(w).MatchesFolded(folded) }

func extension(folded string) string {
	if dot := strings.LastIndexByte(folded, '.'); dot >= 0 {
		return folded[dot+1:]
	}
	return ""
}

// A Query holds search criteria. Zero fields match everything.
type Query struct {
	Words        Words
	Extensions   map[string]bool // of files, in lower case
	Folders      bool            // match only folders
	Since, Until time.Time       // bounds on Entry.Changed
}

// matchesName takes a result of textmatch.FoldAll.
func (q *Query) matchesName(folded string) bool {
	return q.Words.allIn(folded) && (q.Extensions == nil || q.Extensions[extension(folded)])
}

// overlaps reports whether the query's time range overlaps the given one.
func (q *Query) overlaps(from, to time.Time) bool {
	return !to.Before(q.Since) && (q.Until.IsZero() || !from.After(q.Until))
}

// Matches reports whether an entry meets all criteria.
func (q *Query) Matches(e Entry) bool {
	if q.Extensions != nil && e.Folder {
		return false
	}
	if q.Folders && !e.Folder {
		return false
	}
	return q.overlaps(e.Changed, e.Changed) && q.matchesName(textmatch.FoldAll(filename.Fold(e.Name)))
}

// A span is the key range [from, to).
type span struct{ from, to []byte }

func wholeDrive(drive authz.AccountID) span {
	prefix := drivePrefix(entryKeys, drive)
	return span{prefix, replication.PrefixEnd(prefix)}
}

// Search yields the entries of a drive that match a query and are live, that is, not in the trash. Unlike Index.Search,
// it scans all entries.
func Search(tx authz.Reader, drive authz.AccountID, q Query) iter.Seq2[Entry, error] {
	return search(tx, drive, q, []span{wholeDrive(drive)})
}

// search is like Search, but scans only the given key ranges. A key contains the parent's id and the folded
// (normalised) name, so most entries are rejected without decoding them.
func search(tx authz.Reader, drive authz.AccountID, q Query, spans []span) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		prefix := drivePrefix(entryKeys, drive)
		// The entries of a folder are adjacent, so whether it is live is looked up only when the folder changes.
		var folder authz.FileID
		var live bool
		for _, s := range spans {
			for k, data := range tx.Scan(s.from, s.to) {
				parent, name, _ := bytes.Cut(k[len(prefix):], []byte{0})
				if !q.matchesName(textmatch.FoldAll(string(name))) {
					continue
				}

				if string(parent) != string(folder) {
					folder = authz.FileID(parent)
					live, _ = IsLive(tx, folder)
				}
				if !live && folder != SharedTop(drive) {
					continue
				}

				var r record
				err := replication.Unmarshal(data, &r)
				entry := r.entry(drive, folder)
				if err == nil && !q.Matches(entry) {
					continue
				}
				if !yield(entry, err) {
					return
				}
			}
		}
	}
}

// Descendant is an entry at any depth below a folder.
type Descendant struct {
	Entry
	Path string // relative to that folder
}

// Walk yields a folder's descendants, parents before children. It does not enter shared folders.
func Walk(tx authz.Reader, drive authz.AccountID, folder authz.FileID) iter.Seq2[Descendant, error] {
	return func(yield func(Descendant, error) bool) { walk(tx, drive, folder, "", yield) }
}

// WalkOpen is like Walk, but enters the nested folders that are not restricted.
func WalkOpen(tx authz.Reader, drive authz.AccountID, folder authz.FileID) iter.Seq2[Descendant, error] {
	return func(yield func(Descendant, error) bool) {
		for e, err := range Walk(tx, drive, folder) {
			if !yield(e, err) {
				return
			}
			if err != nil || !IsOpenSubfolder(tx, e.Entry) {
				continue
			}
			if IsReceivingEntries(tx, e.Shared) && !yield(Descendant{}, ErrMoving) {
				return
			}
			for inner, err := range WalkOpen(tx, e.Shared, SharedTop(e.Shared)) {
				inner.Path = e.Path + "/" + inner.Path
				if !yield(inner, err) {
					return
				}
			}
		}
	}
}

func walk(
	tx authz.Reader,
	drive authz.AccountID,
	folder authz.FileID,
	pathPrefix string,
	yield func(Descendant, error) bool,
) bool {
	for e, err := range List(tx, drive, folder, "") {
		descendant := Descendant{e, pathPrefix + e.Name}
		if !yield(descendant, err) {
			return false
		}
		descend := err == nil && e.Folder && e.Shared == ""
		if descend && !walk(tx, drive, e.ID, descendant.Path+"/", yield) {
			return false
		}
	}
	return true
}

// CollectSubtree returns about limit ids from the subtree rooted at e, in an order that is safe for deletion: files,
// and the folders whose contents are all included, deepest first. complete reports whether that is the whole subtree.
func CollectSubtree(tx authz.Reader, e Entry, limit int) (files, folders []authz.FileID, complete bool, err error) {
	if !e.Folder {
		return []authz.FileID{e.ID}, nil, true, nil
	}
	for child, err := range List(tx, e.Drive, e.ID, "") {
		if err != nil {
			return nil, nil, false, err
		}
		if len(files)+len(folders) >= limit {
			return files, folders, false, nil
		}
		childFiles, childFolders, childComplete, err := CollectSubtree(tx, child, limit-len(files)-len(folders))
		files = append(files, childFiles...)
		folders = append(folders, childFolders...)
		if err != nil || !childComplete {
			return files, folders, false, err
		}
	}
	if e.ID != Trash {
		folders = append(folders, e.ID)
	}
	return files, folders, true, nil
}

// ExpiredTrash yields the entries that have been in the trash for the retention period. It yields none after a recent
// restore.
func ExpiredTrash(tx authz.Reader, drive authz.AccountID, retention time.Duration, now time.Time) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		if !timeline.RecentRestore(tx, now).IsZero() {
			return
		}
		clocks := timeline.Load(tx)
		isExpired := func(e Entry) bool { return now.Sub(clocks.AgeFrom(e.Deleted, now)) >= retention }
		for e, err := range TrashedBefore(tx, drive, now.Add(-retention)) {
			if (err != nil || isExpired(e)) && !yield(e, err) {
				return
			}
		}
		// Those with a date in the future come first.
		for _, data := range tx.Scan(folderPrefix(drive, Trash), entryKey(drive, Trash, trashName(now, ""))) {
			var r record
			err := replication.Unmarshal(data, &r)
			if e := r.entry(drive, Trash); (err != nil || isExpired(e)) && !yield(e, err) {
				return
			}
		}
	}
}

// IsExpiredTrash reports whether ExpiredTrash yields an entry, or one of its ancestors.
func IsExpiredTrash(tx authz.Reader, id authz.FileID, retention time.Duration, now time.Time) (bool, error) {
	deleted, err := DeletedAt(tx, id)
	if err != nil || deleted.IsZero() || !timeline.RecentRestore(tx, now).IsZero() {
		return false, err
	}
	return now.Sub(timeline.Load(tx).AgeFrom(deleted, now)) >= retention, nil
}

// TrashedBefore yields the entries that were moved to the trash before the given time.
func TrashedBefore(tx authz.Reader, drive authz.AccountID, before time.Time) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		// The trash is sorted newest first, so the expired entries are at its end.
		from := entryKey(drive, Trash, trashName(before, ""))
		to := replication.PrefixEnd(folderPrefix(drive, Trash))
		for _, data := range tx.Scan(from, to) {
			var r record
			err := replication.Unmarshal(data, &r)
			if !yield(r.entry(drive, Trash), err) {
				return
			}
		}
	}
}
