package linkstate

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
)

// Outsiders who upload files must not see each other's. A folder link therefore omits a received file if the folder that
// received it is on the path from the linked folder to the file.

// NewLinkAccess returns the access that a new link to a folder would have.
func NewLinkAccess(folder authz.FileID) Access {
	return Access{right: drivetree.Manage, folder: folder}
}

// OmitsReceived returns the folder that received e if the link omits e for that reason, and otherwise "".
func (a Access) OmitsReceived(tx authz.Reader, e drivetree.Entry) (authz.FileID, error) {
	receiver, err := ReceivedIn(tx, e)
	if err == nil && receiver == "" && !e.Folder && IsTemporary(e.Name) { // it may be an edited upload
		var receivers []authz.FileID
		receivers, err = drivetree.Receivers(tx, e)
		receiver = cmp.Or(receivers...)
	}
	if err != nil || receiver == "" {
		return "", err
	}
	for _, ancestor := range e.Resource().Ancestors(tx) {
		switch ancestor.ID {
		case receiver:
			return receiver, nil
		case a.folder:
			return "", nil
		}
	}
	return receiver, nil // the path to the linked folder is unreadable
}

// ReceivedIn returns the folder to which an outsider uploaded a file or folder, or "" for any other entry.
func ReceivedIn(tx authz.Reader, e drivetree.Entry) (authz.FileID, error) {
	switch {
	case e.ReceivedIn == drivetree.NotReceived:
		return "", nil
	case e.ReceivedIn != "" || e.Folder:
		return e.ReceivedIn, nil
	}
	return inferReceiver(tx, e)
}

// inferReceiver recognises an old upload, which has no mark. Its first version names no device, and
// was created while an enclosing folder had a file request or received replies.
func inferReceiver(tx authz.Reader, e drivetree.Entry) (authz.FileID, error) {
	first, err := filerecords.VersionByNumber(tx, e.ID, 1)
	if errors.Is(err, filerecords.ErrNoVersion) {
		return "", nil
	}
	if err != nil || first.With != "" {
		return "", err
	}
	file, _, err := filerecords.NewestIncludingTrash(tx, e.ID)
	if err != nil || file.SentMessage != "" {
		return "", err
	}

	parent := drivetree.Resource{Drive: e.Drive, ID: e.OriginalParent()}
	for _, folder := range slices.Insert(parent.Ancestors(tx), 0, parent) {
		for g, err := range authz.GrantsOfFile(tx, folder.ID) {
			if err != nil {
				return "", err
			}
			if g.UploadOnly && mayHaveReceived(tx, &g, e.Created) {
				return folder.ID, nil
			}
		}
		if isReply, err := mayBeReply(tx, folder, e.Created); err != nil || isReply {
			return folder.ID, err
		}
	}
	return "", nil
}

// RepliesName is the name of the folder that receives replies. It gets a number if it is taken.
const RepliesName = "Replies"

func mayBeReply(tx authz.Reader, folder drivetree.Resource, at time.Time) (bool, error) {
	e, err := drivetree.Find(tx, folder.Drive, folder.ID)
	if errors.Is(err, drivetree.ErrNotFound) { // the root of a shared folder
		return false, nil
	}
	if err != nil || !strings.HasPrefix(e.Name, RepliesName) {
		return false, err
	}
	for g, err := range authz.ListGrants(tx, folder.Drive) {
		if err != nil || !g.UploadOnly && mayHaveReceived(tx, &g, at) {
			return true, err
		}
	}
	return false, nil
}

func mayHaveReceived(tx authz.Reader, g *authz.Grant, at time.Time) bool {
	const grace = time.Minute // for clock skew, and for an upload that was being finished
	end := g.Ended(at)
	wasOpen := !at.Before(g.Created) && (end.IsZero() || at.Before(end.Add(grace)))
	return wasOpen && authz.LoadUploadUsage(tx, g.ID).Finished > 0
}
