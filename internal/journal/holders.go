package journal

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/tree"
	"github.com/valise-mail/valise/replication"
)

// The journal has a line for each state of a shared folder and of a group: who holds it, by digests, since a journal names nobody.

func holderDigest(h tree.Holder) string {
	sum := sha256.Sum256([]byte(cmp.Or(string(h.Account), strings.ToLower(h.Name))))
	return hex.EncodeToString(sum[:8])
}

// holdersOf returns who holds the folder or is in the group that a line is about.
func holdersOf(tx authz.Reader, e Entry) (all []tree.Holder, err error) {
	if e.Shared != "" {
		return tree.Holders(tx, authz.AccountID(e.Shared))
	}
	accounts, err := tree.InGroup(tx, e.Group)
	if errors.Is(err, tree.ErrGroup) {
		return nil, nil
	}
	for _, id := range accounts {
		all = append(all, tree.Holder{Account: id, May: tree.Read})
	}
	return all, err
}

func holderPrefixes() [][]byte { return [][]byte{tree.SharedPrefix(), tree.GroupPrefix()} }

// holdersEntry is the line for a key under one of holderPrefixes.
func holdersEntry(tx authz.Reader, key []byte, now time.Time) (Entry, error) {
	e := Entry{At: now, Holders: map[string]tree.Right{}}
	if id, ok := bytes.CutPrefix(key, tree.SharedPrefix()); ok {
		e.Shared = string(id)
	} else {
		e.Group = string(bytes.TrimPrefix(key, tree.GroupPrefix()))
	}
	all, err := holdersOf(tx, e)
	for _, h := range all {
		e.Holders[holderDigest(h)] = h.May
	}
	return e, err
}

func (e Entry) hasHolders() bool { return e.Shared != "" || e.Group != "" }

// replayHolders takes back what holders have beyond the last line about a folder or group. It gives nobody anything.
func replayHolders(ctx context.Context, ledger *replication.DB, e Entry) (ended int, err error) {
	var all []tree.Holder
	folders := []authz.AccountID{authz.AccountID(e.Shared)}
	if err := ledger.View(func(tx *replication.Tx) (err error) {
		if e.Group != "" {
			folders = tree.FoldersOfGroup(tx, e.Group)
		}
		all, err = holdersOf(tx, e)
		return err
	}); err != nil {
		return 0, err
	}
	slices.SortStableFunc(all, func(a, b tree.Holder) int { return cmp.Compare(a.May, b.May) }) // managers last: a writer who stays inherits
	for _, h := range all {
		may := e.Holders[holderDigest(h)]
		if may >= h.May || h.Since.After(e.At) {
			continue
		}
		if err := ledger.Update(ctx, func(tx *replication.Tx) error {
			if e.Group != "" {
				tree.LeaveGroup(tx, e.Group, h.Account)
				return nil
			}
			return tree.Lower(tx, folders[0], h, may, tree.By{At: e.At})
		}); err != nil {
			return ended, err
		}
		ended++
	}
	for _, folder := range folders {
		if err := settleMembers(ctx, ledger, folder, e.At); err != nil {
			return ended, err
		}
	}
	return ended, nil
}

// settleMembers takes from the members of a folder what they had by groups, and have no more.
func settleMembers(ctx context.Context, ledger *replication.DB, folder authz.AccountID, at time.Time) error {
	var accounts []authz.AccountID
	err := ledger.View(func(tx *replication.Tx) (err error) {
		accounts, err = tree.Unsettled(tx, folder)
		return err
	})
	for _, id := range accounts {
		if err != nil {
			break
		}
		err = ledger.Update(ctx, func(tx *replication.Tx) (err error) {
			if tree.May(tx, id, folder) > 0 {
				_, err = tree.Settle(tx, folder, id, "", "", tree.By{At: at})
			}
			return err
		})
	}
	return err
}
