package folders

import (
	"bytes"
	"math"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/internal/compliance/retention"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/node/internal/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// This file protects the files that are the only copy of a slimmed message's attachments. Any client may move them to
// the trash, but they do not expire there, and deleting them permanently needs force. All functions need a read-only
// transaction.

const maxSlimmedListed = 10

// mailReader returns the account whose senders and subjects the caller may see, or "".
func mailReader(caller authtypes.Caller) authz.AccountID {
	if caller.Folder != "" || !caller.May(authz.List, authz.Grants) {
		return ""
	}
	return caller.Account
}

// slimmedWith counts the messages that depend on files, and lists those of reader. It returns nil if there are none.
func (f *Folders) slimmedWith(tx authz.Reader, reader authz.AccountID, files []authz.FileID) (*apitypes.SlimmedMail, error) {
	var listed []apitypes.SlimmedMessage
	seen := map[authz.SendingID]bool{}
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
	return &apitypes.SlimmedMail{Count: len(seen), Messages: listed}, nil
}

// checkNotOnlyCopy returns an *apitypes.OnlyCopyError if slimmed messages depend on files.
func (f *Folders) checkNotOnlyCopy(tx authz.Reader, reader authz.AccountID, files []authz.FileID) error {
	mail, err := f.slimmedWith(tx, reader, files)
	if mail == nil {
		return err
	}
	return errhint.Add(&apitypes.OnlyCopyError{Mail: *mail},
		"put the attachments back into the mailbox first, or delete them anyway with --force (in the API, ?force=1)")
}

// checkVersionNotOnlyCopy is like checkNotOnlyCopy for one version.
func checkVersionNotOnlyCopy(tx authz.Reader, file authz.FileID, root cid.Cid) error {
	var mail apitypes.SlimmedMail
	for m, err := range blobs.SlimmedWith(tx, file) {
		if err != nil {
			return err
		}
		if slices.ContainsFunc(m.Roots, func(r []byte) bool { return bytes.Equal(r, root.Bytes()) }) {
			mail.Count++
		}
	}
	if mail.Count == 0 {
		return nil
	}
	return errhint.Add(&apitypes.OnlyCopyError{Mail: mail}, "put the attachments back into the mailbox first")
}

// expirableIn returns an expired entry of the trash or, if it has files that are exempt, its other files.
func expirableIn(tx *replication.Tx, e drivetree.Entry, now time.Time) (expirable []drivetree.Entry, isKept bool, err error) {
	files, _, _, err := drivetree.CollectSubtree(tx, e, math.MaxInt)
	if err != nil {
		return nil, false, err
	}
	var others []authz.FileID
	for _, file := range files {
		exempt, err := retention.IsExemptFile(tx, file, now)
		if err != nil {
			return nil, false, err
		}
		if !exempt {
			others = append(others, file)
		}
	}
	if len(others) == len(files) {
		return []drivetree.Entry{e}, false, nil
	}
	for _, file := range others {
		expirable = append(expirable, drivetree.Entry{ID: file, Drive: e.Drive})
	}
	return expirable, true, nil
}

// hasExemptFile reports whether a drive has a file that must not be deleted automatically.
func hasExemptFile(tx *replication.Tx, id authz.AccountID, now time.Time) (bool, error) {
	for file, err := range drive.Files(tx, id) {
		if err != nil {
			return false, err
		}
		if exempt, err := retention.IsExemptFile(tx, file.ID, now); err != nil || exempt {
			return exempt, err
		}
	}
	return false, nil
}
