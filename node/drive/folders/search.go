package folders

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/search/extract"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

const (
	folderKind         = "folder"
	defaultSearchLimit = 100
)

// parseQuery converts the words, the kind and the time range of a request. It rejects a request without any criteria.
func parseQuery(r api.SearchRequest) (q drivetree.Query, err error) {
	q = drivetree.Query{Words: drivetree.ParseWords(r.Words), Since: r.Since, Until: r.Until, Folders: r.Kind == folderKind}
	if r.Kind != "" && !q.Folders {
		extensionsByKind := extract.Kinds()
		list, known := extensionsByKind[r.Kind]
		if !known {
			return q, errkind.Invalidf("kind %q: expected one of %s, %s",
				r.Kind, folderKind, strings.Join(slices.Sorted(maps.Keys(extensionsByKind)), ", "))
		}
		q.Extensions = map[string]bool{}
		for _, extension := range list {
			q.Extensions[extension] = true
		}
	}

	filtersBySharing := r.With != "" || r.Shared
	filtersByTime := !r.Since.IsZero() || !r.Until.IsZero()
	hasFilter := r.Kind != "" || filtersBySharing || filtersByTime || r.Person != "" || r.Unread
	if len(q.Words) == 0 && !hasFilter {
		err = errkind.Invalidf("a search needs at least one word or filter")
	}
	return q, err
}

// Search returns the entries that match a request, from all drives that the caller r.By can see. r.Shared limits it to
// entries that are shared with anyone, and r.With to those that are shared with an address or group.
func (f *Folders) Search(ctx context.Context, r api.SearchRequest) (result api.SearchResult, err error) {
	limit := cmp.Or(r.Limit, defaultSearchLimit)
	q, err := parseQuery(r)
	if err != nil {
		return result, err
	}
	f.Members.PlaceFolders(ctx, r.By.Account)
	if r.Content || r.Person != "" || r.Unread {
		return f.searchContent(ctx, r, q)
	}

	now := f.Cluster.Now()
	err = f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		result = api.SearchResult{Entries: []api.DriveEntry{}}
		v := viewOf(tx, r.By)
		collector := searchCollector{view: v, limit: limit, result: &result}

		drives, singles, err := v.searchSpace(r, now)
		if err != nil {
			return err
		}
		seen := map[authz.FileID]bool{}
		for _, e := range singles {
			if seen[e.ID] || !q.Matches(e) || slices.Contains(drives, e.Drive) { // the loop below searches those drives
				continue
			}
			seen[e.ID] = true
			if more, err := collector.add(e); err != nil || !more {
				return err
			}
		}

		for _, drive := range drives {
			for e, err := range f.names.Search(tx, tx.Index(), drive, q) {
				if err != nil {
					return err
				}
				if more, err := collector.add(e); err != nil || !more {
					return err
				}
			}
		}
		if len(q.Words) == 0 || r.With != "" || r.Shared || mailReader(r.By) == "" {
			return nil
		}
		return f.searchArchivedMail(q, collector)
	})
	if err == nil && r.Outsiders {
		err = f.markEntries(r.By, result.Entries)
	}
	return result, err
}

// searchArchivedMail adds the attachments from the account's mailboxes that match q only with the help of their
// message's sender or subject. Subjects are encrypted, so it reads every archived message of the account.
func (f *Folders) searchArchivedMail(q drivetree.Query, c searchCollector) error {
	added := map[authz.FileID]bool{}
	for m, err := range blobs.ArchivedMessages(c.view.Tx, c.view.Account, "") {
		if err != nil {
			return err
		}
		message, err := f.Links.DescribeArchived(c.view.Tx, m)
		if err != nil {
			return err
		}
		forName := q
		forName.Words = q.Words.NotIn(message.From + " " + message.Subject)
		if len(forName.Words) == len(q.Words) {
			continue
		}

		for _, id := range m.Files {
			file, err := c.view.FindLive(authz.FileID(id))
			if err != nil || added[file.ID] || q.Matches(file.Entry) || !forName.Matches(file.Entry) {
				continue
			}
			added[file.ID] = true
			if more, err := c.add(file.Entry); err != nil || !more {
				return err
			}
		}
	}
	return nil
}

// searchSpace returns the whole drives and the single entries that a request covers.
func (v view) searchSpace(r api.SearchRequest, now time.Time) (drives []authz.AccountID, singles []drivetree.Entry, err error) {
	if r.With == "" && !r.Shared {
		for e, err := range v.SharedFiles("") {
			if err != nil {
				return nil, nil, err
			}
			singles = append(singles, e)
		}
		return v.Drives(), singles, nil
	}

	drives, err = v.sharedWith(r.With)
	if err != nil {
		return nil, nil, err
	}
	linked, err := v.linkedEntries(r.With, now)
	if err != nil {
		return nil, nil, err
	}
	files, err := v.filesSharedWith(r.With)
	return drives, append(linked, files...), err
}

// filesSharedWith is like sharedWith for single files. It reads the member list of every shared file of the organisation.
func (v view) filesSharedWith(addressOrGroup string) (files []drivetree.Entry, err error) {
	prefix, matches := drivetree.FileSharePrefix(), v.memberFilter(addressOrGroup)
	for key := range v.Tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		id := authz.FileID(key[len(prefix):])
		grantees, err := drivetree.FileGrantees(v.Tx, id)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(grantees, matches) {
			continue
		}
		if file, err := v.FindLive(id); err == nil {
			files = append(files, file.Entry)
		}
	}
	return files, nil
}

func (v view) memberFilter(addressOrGroup string) func(drivetree.Grantee) bool {
	name := auditlog.PersonAddress(addressOrGroup)
	return func(grantee drivetree.Grantee) bool {
		return grantee.Account != v.Account && (addressOrGroup == "" || filename.Same(grantee.Name, name))
	}
}

// A searchCollector adds up to limit matches to a search result.
type searchCollector struct {
	view   view
	limit  int
	result *api.SearchResult
}

// add appends e to the result if the caller may see it, and reports whether the search should continue.
func (c searchCollector) add(e drivetree.Entry) (more bool, err error) {
	if inside, err := c.view.InScope(e); err != nil || !inside || !c.view.Sees(e) {
		return true, err
	}
	if drivetree.CheckNotInHandover(c.view.Tx, c.view.Account, e) != nil {
		return true, nil // hidden while its folder is being converted to a shared folder
	}
	c.result.More = len(c.result.Entries) == c.limit
	if c.result.More {
		return false, nil
	}
	found, err := c.view.EntryWithPath(e)
	c.result.Entries = append(c.result.Entries, found)
	return true, err
}

// sharedWith returns the account's shared folders whose member list has addressOrGroup. If that is empty, any member
// besides the account itself matches. It uses only what the list shows, so the result does not reveal whether an
// address has an account.
func (v view) sharedWith(addressOrGroup string) (drives []authz.AccountID, err error) {
	matches := v.memberFilter(addressOrGroup)
	for _, drive := range v.Drives()[1:] { // the first drive is the account's own
		grantees, ownErr := drivetree.Grantees(v.Tx, drive)
		inherited, err := drivetree.InheritedGrantees(v.Tx, drive)
		if err := errors.Join(ownErr, err); err != nil {
			return nil, err
		}
		if slices.ContainsFunc(append(grantees, inherited...), matches) {
			drives = append(drives, drive)
		}
	}
	return drives, nil
}

// linkedEntries returns the entries that the account has sent to an address by link, newest first. If address is empty,
// it returns all entries with an active link.
func (v view) linkedEntries(address string, now time.Time) (entries []drivetree.Entry, err error) {
	tx := v.Tx.(*replication.Tx)
	// Messages record their recipients by pseudonym. An address has one pseudonym, or none if nothing was sent to it.
	personIDs := auditlog.PersonOf(tx, authz.Address(auditlog.PersonAddress(address)))
	if address != "" && personIDs == nil {
		return nil, nil
	}

	// A grant is the record behind a link. Its SentMessage is the record of the message that carried the link.
	matches := func(g *authz.Grant) bool {
		if address == "" {
			return g.Ended(now).IsZero()
		}
		message, err := authz.LoadSentMessage(tx, g.SentMessage)
		isPerson := func(id []byte) bool { return bytes.Equal(id, personIDs[0]) }
		return err == nil && slices.ContainsFunc(message.To, isPerson)
	}

	seen := map[authz.FileID]bool{}
	for g, err := range authz.ListGrants(tx, v.Account) {
		if err != nil {
			return nil, err
		}
		if g.Archived {
			break // these come last, and share nothing
		}
		if !matches(&g) {
			continue
		}

		for _, file := range g.Files {
			revoked := linkstate.IsRemoved(file)
			if seen[file.File] || (revoked && address == "") {
				continue
			}
			seen[file.File] = true

			entry, err := v.Find(file.File)
			if errors.Is(err, drivetree.ErrNotFound) {
				continue // deleted, or no longer accessible to the account
			}
			if err != nil {
				return nil, err
			}
			// An entry is live if it is not in the trash.
			live, err := drivetree.IsLive(tx, file.File)
			if err != nil && !errors.Is(err, drivetree.ErrNotFound) {
				return nil, err
			}
			if live || entry.Shared != "" {
				entries = append(entries, entry.Entry)
			}
		}
	}
	return entries, nil
}
