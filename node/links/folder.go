package links

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// FolderRoot returns a placeholder for the CID (content hash) in the link to a folder, which has no content of its own.
func FolderRoot(id authz.FileID) cid.Cid {
	hash, err := multihash.Sum([]byte("valise folder 1\x00"+string(id)), multihash.SHA2_256, -1)
	if err != nil {
		panic(fmt.Sprintf("links: hash of a folder's id: %v", err)) // SHA-256 with the default length cannot fail
	}
	return cid.NewCidV1(cid.Raw, hash)
}

// shareableFolder returns a folder that the account may create links to: one of its own, or one in a shared folder that
// it manages.
func shareableFolder(tx authz.Reader, account authz.AccountID, id authz.FileID) (drivetree.Entry, error) {
	e, err := linkstate.LiveFolder(tx, id)
	if err == nil && drivetree.RightTo(tx, account, e.Resource()) < drivetree.Manage {
		err = fmt.Errorf("folder %s: %w", id, filerecords.ErrNoFile)
	}
	return e, err
}

// grantFolder returns the grant entry for a folder.
func (s *Sharing) grantFolder(tx *replication.Tx, id authz.FileID) (authz.GrantFile, error) {
	e, err := shareableFolder(tx, s.SentMessage.Account, id)

	// A member who can see the folder, but does not manage it, gets an explanation instead of "not found".
	// e.Drive is empty if no entry was found.
	folder := drivetree.Resource{Drive: cmp.Or(e.Drive, authz.AccountID(id)), ID: id}
	if err := drivetree.LimitOf(tx, s.SentMessage.Account, folder).Check(); err != nil {
		return authz.GrantFile{}, err
	}
	right := drivetree.RightTo(tx, s.SentMessage.Account, folder)
	isNonManager := right == drivetree.Read || right == drivetree.Write
	if isNonManager && (e.Folder || e.Drive == "") {
		err = errhint.As(errors.New(
			"in a shared folder, only managers can create links to folders; every member can send its files"),
			api.ErrForbidden)
	}
	if err == nil {
		err = s.Terms.checkForFolder(s.Mode)
	}

	return authz.GrantFile{
		File:   id,
		Name:   cmp.Or(s.Terms.title, authz.CleanName(e.Name)),
		Root:   FolderRoot(id).Bytes(),
		Mode:   authz.Folder,
		Chosen: true,

		LedgerIndex: tx.Index(),
	}, err
}
