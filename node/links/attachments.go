package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// This file decides whether files may leave as ordinary attachments, and finds their content.

// Reasons why files cannot be attached.
var (
	ErrFolder          = errkind.Invalidf("a folder cannot be sent as an attachment")
	ErrFileUnavailable = errkind.Invalidf("a file was deleted, revoked or withdrawn, or you no longer have access to it")
)

// An Attachment is one version of a stored file.
type Attachment struct {
	FileSummary
	ID        authz.FileID
	Version   uint32
	MediaType string
	content   sentContent
}

// OpenAttachment returns a reader for the content of a.
func (l *Links) OpenAttachment(ctx context.Context, a Attachment) (io.ReadCloser, error) {
	return l.Blobs.Open(ctx, a.content.root, a.content.key)
}

// attachment returns a version of a file that the account may send. A nil root selects the newest.
func (l *Links) attachment(tx authz.Reader, account authz.AccountID, id authz.FileID, root []byte) (Attachment, error) {
	if _, err := shareableFolder(tx, account, id); err == nil {
		return Attachment{}, ErrFolder
	}
	file, version, err := filerecords.Newest(tx, id) // unlike WithRoot, it fails for a file in the trash
	if err == nil && root != nil {
		sentRoot, castErr := cid.Cast(root)
		if castErr != nil {
			return Attachment{}, castErr
		}
		_, version, err = filerecords.WithRoot(tx, id, sentRoot)
	}
	isGone := errors.Is(err, filerecords.ErrNoFile) || errors.Is(err, filerecords.ErrNoVersion)
	if isGone || err == nil && drivetree.RightTo(tx, account, file.Resource()) == 0 {
		return Attachment{}, ErrFileUnavailable
	}
	if err != nil {
		return Attachment{}, err
	}
	content, err := l.sentContent(version)
	return Attachment{FileSummary{file.Name, version.Size}, id, version.Number, version.MediaType, content}, err
}

// NewestAttachments returns the newest versions of files that the account may send.
func (l *Links) NewestAttachments(account authz.AccountID, ids []string, names Names) (files []Attachment, err error) {
	err = l.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for _, id := range ids {
			file, err := l.attachment(tx, account, authz.FileID(id), nil)
			if err != nil {
				return err
			}
			file.Name = cmp.Or(names.of(id), file.Name)
			files = append(files, file)
		}
		return nil
	})
	return files, err
}

// A MailedLink is a link that a user has sent by mail.
type MailedLink struct {
	Grant       authz.GrantID
	SentMessage authz.SentMessage
	Subject     string
	To          []string      // the recipients who still have the link, including those of blind copies
	Files       []Attachment  // with the names and versions that were sent
	Original    *SentOriginal // nil if the message is not stored
}

// MailedLink returns authz.ErrNotFound unless the account has mailed the link, and ErrFolder or ErrFileUnavailable
// unless all of its files can be attached.
func (l *Links) MailedLink(ctx context.Context, account authz.AccountID, link string) (m MailedLink, err error) {
	id, err := authz.ParseGrantID(link)
	if err != nil {
		return m, fmt.Errorf("%w: %v", authz.ErrNotFound, err)
	}
	err = l.Cluster.ViewFresh(ctx, authz.ErrNotFound, func(tx *replication.Tx) error {
		g, err := authz.LoadGrant(tx, id)
		if err != nil {
			return err
		}
		sent, err := authz.LoadSentMessage(tx, g.SentMessage)
		if err != nil {
			return err
		}
		wasMailed := sent.By == nil && (sent.MessageID != "" || len(sent.Message) > 0)
		if g.Account != account || !wasMailed {
			return fmt.Errorf("mailed link %s: %w", id, authz.ErrNotFound)
		}
		var status api.LinkStatus
		if _, err := describeRecipients(tx, &g, sent, &status); err != nil {
			return err
		}

		m = MailedLink{Grant: id, SentMessage: sent, Subject: l.SubjectOf(tx, sent.ID), To: status.To}
		m.Files, err = l.sentAttachments(tx, &g)
		if err != nil {
			return err
		}
		m.Original, err = l.OriginalForSender(tx, account, sent.ID)
		if errors.Is(err, errNotStored) || errors.Is(err, ErrPartGone) {
			return nil
		}
		return err
	})
	return m, err
}

// RecordAttached notes that recipients have got the link's files as attachments, which nobody can recall.
func (l *Links) RecordAttached(ctx context.Context, m MailedLink, to []authz.Address) error {
	var uses []authz.Use
	for _, address := range to {
		uses = append(uses, authz.Use{Recipient: authz.RecipientHash(m.Grant, address), AttachedLast: l.Cluster.Now()})
	}
	return l.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		for _, f := range m.Files {
			if err := authz.AddUses(tx, m.Grant, f.ID, uses...); err != nil {
				return err
			}
		}
		return nil
	})
}

func (l *Links) sentAttachments(tx authz.Reader, g *authz.Grant) (files []Attachment, err error) {
	for _, f := range g.Files {
		if linkstate.IsFolder(f) {
			return nil, ErrFolder
		}
		if !linkstate.OffersSent(g, f) {
			return nil, ErrFileUnavailable
		}
		file, err := l.attachment(tx, g.Account, f.File, f.Root)
		if err != nil {
			return nil, err
		}
		file.Name = f.Name
		files = append(files, file)
	}
	return files, nil
}
