package folders

import (
	"bytes"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/retention"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// This file protects the files that are the only copy of a slimmed message's attachments. Any client may move them to
// the trash, but they do not expire there, and deleting them permanently needs force. Functions that read the ledger
// need a read-only transaction, unless they state otherwise.

const (
	maxSlimmedListed = 10
	// maxRechecked is the number of a file's links that a write transaction examines. Each takes up to three reads.
	maxRechecked = 200
)

// mailReader returns the account whose senders and subjects the caller may see, or "".
func mailReader(caller authtypes.Caller) authz.AccountID {
	if caller.Folder != "" || !caller.May(authz.List, authz.Grants) {
		return ""
	}
	return caller.Account
}

// slimmedWith counts the messages that depend on files, and lists those of reader. It returns nil if there are none.
func (f *Folders) slimmedWith(tx authz.Reader, reader authz.AccountID, files []authz.FileID) (*api.SlimmedMail, error) {
	var listed []api.SlimmedMessage
	seen := map[authz.SentMessageID]bool{}
	for _, file := range files {
		for m, err := range blobs.SlimmedWith(tx, file) {
			if err != nil {
				return nil, err
			}
			if !seen[m.ID] && m.Account == reader && len(listed) < maxSlimmedListed {
				described, err := f.Links.DescribeArchived(tx, m)
				if err != nil {
					return nil, err
				}
				listed = append(listed, described)
			}
			seen[m.ID] = true
		}
	}
	if len(seen) == 0 {
		return nil, nil
	}
	return &api.SlimmedMail{Count: len(seen), Messages: listed}, nil
}

// checkNotOnlyCopy returns an *api.OnlyCopyError if slimmed messages depend on files.
func (f *Folders) checkNotOnlyCopy(tx authz.Reader, reader authz.AccountID, files []authz.FileID) error {
	mail, err := f.slimmedWith(tx, reader, files)
	if mail == nil {
		return err
	}
	return errhint.Add(&api.OnlyCopyError{Mail: *mail},
		"put the attachments back into the mailbox first, or delete them anyway with --force (in the API, ?force=1)")
}

// recheckNotOnlyCopy fails if a run has slimmed a message with a file since the caller checked it in a view. root selects
// one version, unless it is undefined. It is for the transaction that deletes.
func recheckNotOnlyCopy(tx authz.Reader, file authz.FileID, root cid.Cid) error {
	for m, err := range blobs.SlimmedAmong(tx, file, maxRechecked) {
		if err != nil {
			return err
		}
		if !root.Defined() || hasRoot(m, root) {
			return errhint.Add(&api.OnlyCopyError{Mail: api.SlimmedMail{Count: 1}}, "a mailbox is being slimmed; try again")
		}
	}
	return nil
}

// unlessOnlyCopy returns an operator whose transactions call recheckNotOnlyCopy.
func unlessOnlyCopy(actor operator.Operator, file authz.FileID) operator.Operator {
	session := actor.Session
	actor.Session = func(tx authz.Reader) error {
		if err := session.Check(tx); err != nil {
			return err
		}
		return recheckNotOnlyCopy(tx, file, cid.Undef)
	}
	return actor
}

func hasRoot(m blobs.StoredMessage, root cid.Cid) bool {
	return slices.ContainsFunc(m.Roots, func(r []byte) bool { return bytes.Equal(r, root.Bytes()) })
}

// checkVersionNotOnlyCopy is like checkNotOnlyCopy for one version.
func checkVersionNotOnlyCopy(tx authz.Reader, file authz.FileID, root cid.Cid) error {
	var mail api.SlimmedMail
	for m, err := range blobs.SlimmedWith(tx, file) {
		if err != nil {
			return err
		}
		if hasRoot(m, root) {
			mail.Count++
		}
	}
	if mail.Count == 0 {
		return nil
	}
	return errhint.Add(&api.OnlyCopyError{Mail: mail}, "put the attachments back into the mailbox first")
}

// expirableIn returns an expired entry of the trash or, if it has files that are exempt, its other files.
func expirableIn(tx *replication.Tx, e drivetree.Entry, now time.Time) (expirable []drivetree.Entry, isKept bool, err error) {
	if slices.ContainsFunc(nestedWithin(tx, e), func(id authz.AccountID) bool { return filerecords.Held(tx, id) }) {
		return nil, true, nil
	}
	files, err := subtreeFiles(tx, e)
	if err != nil {
		return nil, false, err
	}
	for _, file := range files {
		exempt, err := retention.MustKeepFile(tx, file.ID, now)
		if err != nil {
			return nil, false, err
		}
		if !exempt {
			expirable = append(expirable, file)
		}
	}
	if len(expirable) == len(files) {
		return []drivetree.Entry{e}, false, nil
	}
	return expirable, true, nil
}

// hasExemptFile reports whether a drive has a file that must not be deleted automatically.
func hasExemptFile(tx *replication.Tx, id authz.AccountID, now time.Time) (bool, error) {
	for file, err := range filerecords.Files(tx, id) {
		if err != nil {
			return false, err
		}
		if exempt, err := retention.MustKeepFile(tx, file.ID, now); err != nil || exempt {
			return exempt, err
		}
	}
	return false, nil
}
