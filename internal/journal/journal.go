// Package journal writes down what no backup knows: what was revoked and deleted since, so that a restore can do it again.
package journal

import (
	"bufio"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/hint"
	"github.com/valise-mail/valise/internal/trail"
	"github.com/valise-mail/valise/internal/tree"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/replication"
)

// The journal of revocations says what a backup made before does not know: which links were revoked,
// which files deleted, and which persons' records erased. It is a text of lines that is only appended to; each is the CRC-32C of what follows,
// in eight hexadecimal digits, a space, and a JSON object. The first names the format and the cluster. A
// last line without its end was cut short, and does not count.

// Version is the format of the first line.
const Version = 1

// A Entry is one line.
type Entry struct {
	Version int    `json:"valise_revocations,omitempty"` // in the first line only, with Cluster
	Cluster string `json:"cluster,omitempty"`

	At      time.Time `json:"at,omitzero"`
	Revoked string    `json:"revoked,omitempty"` // id of a grant
	File    string    `json:"file,omitempty"`    // with Revoked: this file of the grant only
	Why     string    `json:"why,omitempty"`
	Deleted string    `json:"deleted,omitempty"` // id of a file
	Account string    `json:"account,omitempty"` // whose file it was
	Left    string    `json:"left,omitempty"`    // id of an account that was deleted
	Erased  string    `json:"erased,omitempty"`  // a person of the audit trail, whose record went

	Member *member `json:"member,omitempty"` // of Account

	Shared  string                `json:"shared,omitempty"`  // id of a shared folder
	Group   string                `json:"group,omitempty"`   // folded name of a group
	Holders map[string]tree.Right `json:"holders,omitempty"` // all that either has, by holderDigest
}

// A member is all that got into an account at a time, and whether anything did: what a backup has beside it had ended by then.
type member struct {
	Disabled bool     `json:"disabled,omitempty"`
	Office   string   `json:"office,omitempty"`
	Ways     []string `json:"ways"` // digests
}

func (m *member) same(as *member) bool {
	return as != nil && m.Disabled == as.Disabled && m.Office == as.Office && slices.Equal(m.Ways, as.Ways)
}

// key is the same for two lines that say the same.
func (e Entry) key() string {
	return e.Revoked + "/" + e.File + "/" + e.Deleted + "/" + e.Left + "/" + e.Erased + "/" + e.Shared + "/" + e.Group
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func Line(e Entry) []byte {
	data, err := json.Marshal(e)
	if err != nil {
		panic(fmt.Sprintf("node: encode %T: %v", e, err))
	}
	return fmt.Appendf(nil, "%08x %s\n", crc32.Checksum(data, castagnoli), data)
}

// maxLine is far longer than any line, in bytes: what has no end of line is not kept in memory to find one.
const maxLine = 64 << 10

// Read calls fn for each entry, and returns how many bytes of whole lines there are.
func Read(r io.Reader, cluster string, fn func(Entry) error) (size int64, err error) {
	br := bufio.NewReaderSize(r, maxLine)
	for n := 1; ; n++ {
		text, err := br.ReadSlice('\n')
		if errors.Is(err, io.EOF) {
			if n == 1 {
				return 0, hint.Add(errors.New("the journal of revocations is empty"), "it begins with a line that names its cluster; if there is no other, --revocations-lost confirms that it is lost")
			}
			return size, nil
		}
		if errors.Is(err, bufio.ErrBufferFull) {
			return size, hint.Add(fmt.Errorf("journal of revocations, line %d: longer than %d bytes", n, maxLine), "the file was changed or damaged: use another copy of it")
		}
		if err != nil {
			return size, err
		}
		e, err := parseLine(strings.TrimSuffix(string(text), "\n"))
		switch {
		case err != nil:
			return size, hint.Add(fmt.Errorf("journal of revocations, line %d: %w", n, err), "the file was changed or damaged: use another copy of it")
		case n == 1 && (e.Version != Version || e.Cluster != cluster):
			return size, hint.Add(fmt.Errorf("journal of revocations: version %d, cluster %q; wanted %d, %q", e.Version, e.Cluster, Version, cluster), "use the journal of this organisation's cluster")
		case n > 1 && e.Version == 0: // a node that begins anew writes the first line once more
			if err := fn(e); err != nil {
				return size, err
			}
		}
		size += int64(len(text))
	}
}

func parseLine(text string) (e Entry, err error) {
	sum, data, ok := strings.Cut(text, " ")
	if !ok || fmt.Sprintf("%08x", crc32.Checksum([]byte(data), castagnoli)) != sum {
		return e, errors.New("its checksum is another one")
	}
	return e, json.Unmarshal([]byte(data), &e)
}

// grantEntries are what a grant's record adds to the journal.
func grantEntries(g authz.Grant) (out []Entry) {
	if !g.RevokedAt.IsZero() {
		return []Entry{{At: g.RevokedAt, Revoked: g.ID.String(), Why: g.RevokedWhy}}
	}
	for _, f := range g.Files {
		if !f.RevokedAt.IsZero() {
			out = append(out, Entry{At: f.RevokedAt, Revoked: g.ID.String(), File: string(f.File)})
		}
	}
	return out
}

// accountEntries are what an account's record adds: its deletion, once that has begun.
func accountEntries(a authz.Account) []Entry {
	if a.Deleted.IsZero() {
		return nil
	}
	return []Entry{{At: a.Deleted, Left: string(a.ID)}}
}

// memberEntry says what gets into an account now. It is nobody's once the account is deleted.
func memberEntry(tx authz.Reader, id authz.AccountID, now time.Time) ([]Entry, error) {
	a, err := authz.LoadAccount(tx, id)
	if errors.Is(err, authz.ErrNotFound) || err == nil && (a.Status == authz.Leaving || a.Status == authz.Gone) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	ways, err := authz.Ways(tx, id)
	m := &member{Disabled: a.Status == authz.Disabled, Ways: []string{}}
	if a.Office != 0 {
		m.Office = a.Office.String()
	}
	for _, w := range ways {
		m.Ways = append(m.Ways, w.Digest)
	}
	slices.Sort(m.Ways)
	return []Entry{{At: now, Account: string(id), Member: m}}, err
}

func deletionEntry(b drive.Deletion) Entry {
	return Entry{At: b.At, Deleted: string(b.File), Account: string(b.Account)}
}

func erasureEntry(key, value []byte) (Entry, error) {
	var r trail.ErasedRecord
	err := replication.Unmarshal(value, &r)
	return Entry{At: r.At, Erased: hex.EncodeToString(key[len(trail.ErasedPrefix):])}, err
}

// Revocations implements api.Admin: the whole journal, from what the ledger has now.
func (a Admin) Revocations(ctx context.Context, w io.Writer) error {
	if err := a.All.Cluster.Ledger.ReadIndex(ctx); err != nil {
		return hint.Ledger(err)
	}
	bw := bufio.NewWriter(w)
	bw.Write(Line(Entry{Version: Version, Cluster: a.All.Cluster.File.Cluster}))
	err := a.All.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for _, v := range tx.Scan(authz.GrantPrefix(), replication.PrefixEnd(authz.GrantPrefix())) {
			g, err := authz.DecodeGrant(v)
			if err != nil {
				return err
			}
			for _, e := range grantEntries(g) {
				bw.Write(Line(e))
			}
		}
		for b, err := range drive.Deletions(tx) {
			if err != nil {
				return err
			}
			bw.Write(Line(deletionEntry(b)))
		}
		for account, err := range authz.Accounts(tx) {
			if err != nil {
				return err
			}
			entries, err := memberEntry(tx, account.ID, a.All.Cluster.Clock().UTC())
			if err != nil {
				return err
			}
			for _, e := range append(entries, accountEntries(account)...) {
				bw.Write(Line(e))
			}
		}
		for _, prefix := range holderPrefixes() {
			for key := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
				e, err := holdersEntry(tx, key, a.All.Cluster.Clock().UTC())
				if err != nil {
					return err
				}
				bw.Write(Line(e))
			}
		}
		for k, v := range tx.Scan(trail.ErasedPrefix, replication.PrefixEnd(trail.ErasedPrefix)) {
			e, err := erasureEntry(k, v)
			if err != nil {
				return err
			}
			bw.Write(Line(e))
		}
		return nil
	})
	return errors.Join(err, bw.Flush())
}
