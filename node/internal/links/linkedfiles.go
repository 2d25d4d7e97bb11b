package links

import (
	"bytes"
	"context"
	"errors"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/replication"
)

// LinkedFiles describes the files behind the links that a message had before it reached the gateway.
type LinkedFiles struct {
	Files   []Attachment
	Omitted []OmittedFile
	// MadeForMessage means that one of the links was created for this very message.
	MadeForMessage bool
}

// An OmittedFile is a linked file or folder whose content does not go with the message.
type OmittedFile struct{ Name, Reason string }

// LinkedFiles finds the files for the archive's copy of a message. It authorises nothing.
func (l *Links) LinkedFiles(ctx context.Context, messageID string, tokens []authz.Token) (linked LinkedFiles, err error) {
	if len(tokens) == 0 {
		return linked, nil
	}
	if err := l.Cluster.Ledger.ReadIndex(ctx); err != nil { // another node may just have made the link
		return linked, err
	}
	err = l.Cluster.Ledger.View(func(tx *replication.Tx) error {
		seen := map[authz.GrantID]bool{}
		for _, token := range tokens {
			g, err := l.grantOf(tx, token)
			if err == nil && !seen[g.ID] && !g.UploadOnly {
				seen[g.ID] = true
				err = l.addLinkedFiles(tx, &linked, &g, messageID)
			}
			if err != nil && !errors.Is(err, authz.ErrNotFound) {
				return err
			}
		}
		return nil
	})
	return linked, err
}

func (l *Links) addLinkedFiles(tx *replication.Tx, linked *LinkedFiles, g *authz.Grant, messageID string) error {
	sent, err := authz.LoadSending(tx, g.Sending)
	if err != nil {
		return err
	}
	if sent.MessageID != "" && sent.MessageID == messageID {
		linked.MadeForMessage = true
	}
	isQuoted := g.Archived || sent.MessageID != "" && sent.MessageID != messageID

	for _, f := range g.Files {
		root := f.Root
		if f.Mode == authz.Following && (f.Newest || f.Chosen && !sent.OfMessage() || !f.Withdrawn.IsZero()) {
			root = nil // the link may be much older than the message
		}
		if len(f.Kept) > 0 && f.Mode != authz.Folder { // it has served this version since its file was moved
			root = f.Kept
		}
		file, err := l.attachment(tx, g.Account, f.File, root)
		ended := !g.Ended(l.Cluster.Now()).IsZero() || !f.RevokedAt.IsZero() || bytes.Equal(root, f.Root) && !f.Withdrawn.IsZero()
		omit := func(reason string) { linked.Omitted = append(linked.Omitted, OmittedFile{f.Name, reason}) }
		switch {
		case isQuoted:
			omit("quoted from <" + sent.MessageID + ">")
		case f.Mode == authz.Folder:
			omit("folder")
		case ended, errors.Is(err, ErrFileUnavailable):
			omit("no longer available")
		case err != nil:
			return err
		default:
			file.Name = f.Name
			linked.Files = append(linked.Files, file)
		}
	}
	return nil
}
