package links

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/mailgw/message"
	"github.com/valise-mail/valise/node/internal/compliance/auditlog"
	"github.com/valise-mail/valise/node/internal/links/linkstate"
	"github.com/valise-mail/valise/node/internal/state/keyring"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/node/internal/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// An original is a message as it was before its attachments were replaced by links. This file serves originals to
// senders and recipients. A link's token leads to its grant (the record that lists the link's files), and
// the grant's Sending field leads to the record of the message.

// Limits for finding link tokens among the words of a message. The shortest token has a root certificate of 131 bytes.
const (
	minTokenLen = 100
	maxTokenLen = 2048
	maxLinks    = 100 // genuine links per message
)

// A FoundLink is a genuine link in the text of a message. It may only be quoted there.
type FoundLink struct {
	grant authz.GrantID
	token authz.Token
}

// Token returns the link's token.
func (l FoundLink) Token() string { return string(l.token) }

// FindLinks returns the header of a message, and this organisation's links in it.
func (l *Links) FindLinks(r io.Reader) (header *message.Header, links []FoundLink, err error) {
	header, err = message.Words(r, minTokenLen, maxTokenLen, func(word string) {
		if len(links) == maxLinks {
			return
		}
		claims, err := authz.VerifySignature(authz.Token(word), l.Cluster.SigningKeys)
		if err == nil && !slices.ContainsFunc(links, func(link FoundLink) bool { return link.grant == claims.Grant }) {
			links = append(links, FoundLink{claims.Grant, authz.Token(word)})
		}
	})
	return header, links, err
}

// MessageID returns the Message-ID of a header as authz.Sending stores it.
func MessageID(h *message.Header) string {
	const maxLength = 1000
	if f, ok := h.First("Message-ID"); ok && len(f.Raw) < maxLength {
		return strings.ToValidUTF8(strings.Trim(f.Value(), "<>"), "\ufffd")
	}
	return ""
}

// Message returns the original of the message that carried one of the account's links.
func (s UserService) Message(ctx context.Context, account, link string) (io.ReadSeekCloser, error) {
	var original *SentOriginal
	err := s.Core.Cluster.ViewFresh(ctx, authz.ErrNotFound, func(tx *replication.Tx) error {
		id, err := s.reader().GrantNamed(link)
		if err != nil {
			return err
		}
		g, err := authz.LoadGrant(tx, id)
		if err != nil {
			return err
		}
		if g.Account != authz.AccountID(account) {
			return authz.ErrNotFound // another account's link
		}
		original, err = s.Core.Original(tx, g.Account, g.Sending)
		return err
	})
	if err != nil {
		return nil, err
	}
	return s.Core.OpenOriginal(ctx, original)
}

var errNoOriginal = fmt.Errorf("%w: this link does not give access to the message", authz.ErrInvalidAccess)

// checkOriginal returns errNoOriginal unless a link gives access to the original message. That requires it to serve all
// of the message's files as sent. A link that a recipient derived from theirs by resharing, or one with a download
// limit, gives access only to files.
func checkOriginal(tx *replication.Tx, t authz.Token, g *authz.Grant) error {
	isDerived := sha256.Sum256([]byte(t)) != g.TokenHash
	if isDerived || g.MaxDownloads > 0 {
		return errNoOriginal
	}
	var r blobs.MessageRecord
	ok, err := records.Get(tx, blobs.MessageKey(g.Account, g.Sending), &r)
	// Private hides the original from recipients. Rest refers to the stored message without its attachments.
	if err != nil || !ok || r.Private || len(r.Rest) == 0 {
		return cmp.Or(err, errNoOriginal)
	}

	for i, id := range r.Files {
		isSame := func(f authz.GrantFile) bool { return string(f.File) == id && bytes.Equal(f.Root, r.Roots[i]) }
		if !slices.ContainsFunc(g.Files, isSame) {
			return errNoOriginal
		}
	}
	err = linkstate.Check(tx, g, linkstate.Original)
	if errors.Is(err, linktypes.ErrWithdrawn) {
		return fmt.Errorf("%w: %w", errNoOriginal, linktypes.ErrWithdrawn)
	}
	return err
}

// offersOriginal reports whether a link's page offers the original message. A restricted link knows its visitor, who may be
// the owner or a colleague instead of a recipient.
func (l Library) offersOriginal(tx *replication.Tx, r linktypes.Request, g *authz.Grant) (bool, error) {
	err := checkOriginal(tx, r.Token, g)
	if errors.Is(err, errNoOriginal) {
		return false, nil
	}
	if err != nil || len(g.Recipients) == 0 {
		return err == nil, err
	}
	verified, _ := l.verifiedAddresses(r)
	return slices.ContainsFunc(verified, func(a authz.Address) bool { return wasRecipient(tx, g, a) }), nil
}

// decideMessage is like decide, for the original message. People forward links to share a file, but the message's text
// and recipient list are only for its recipients. The request must therefore have verified one of their addresses,
// which decideMessage returns.
func (l Library) decideMessage(tx *replication.Tx, r linktypes.Request) (d authz.Landing, to authz.Address, err error) {
	d, err = l.decideLanding(tx, r)
	if err != nil {
		return d, "", err
	}
	if err := checkOriginal(tx, r.Token, &d.Grant); err != nil {
		return d, "", err
	}

	verified, _ := l.verifiedAddresses(r)
	for _, a := range verified {
		if wasRecipient(tx, &d.Grant, a) {
			return d, a, nil
		}
	}
	return d, "", fmt.Errorf("%w: only the message's recipients may download it", linktypes.ErrVerificationRequired)
}

// wasRecipient reports whether a grant's message was addressed to the current owner of address a.
func wasRecipient(tx *replication.Tx, g *authz.Grant, a authz.Address) bool {
	if g.Archived {
		return g.Names(a) && OwnerOfAddress(tx, a) == g.Account
	}
	sent, err := authz.LoadSending(tx, g.Sending)
	if err != nil {
		return false
	}
	pseudonyms := auditlog.PersonOf(tx, a) // the record lists its recipients by pseudonym
	if len(pseudonyms) == 0 || !authz.SentToCurrentOwner(tx, a, g.Created) {
		return false
	}
	return slices.ContainsFunc(sent.To, func(id []byte) bool { return bytes.Equal(id, pseudonyms[0]) })
}

// resolveMessage is like resolve, for the original message.
func (l Library) resolveMessage(tx *replication.Tx, r linktypes.Request) (*linktypes.Opened, error) {
	d, _, err := l.decideMessage(tx, r)
	if err != nil {
		return nil, err
	}
	m, err := l.Core.Original(tx, d.Grant.Account, d.Grant.Sending)
	if errors.Is(err, keyring.ErrNoKey) {
		return nil, fmt.Errorf("%w: %w", errkind.ErrUnavailable, err)
	}
	if err != nil {
		return nil, err
	}

	return &linktypes.Opened{
		Name:     "original.eml",
		Size:     m.octets - m.traceBytes,
		Root:     m.remainder.root.String(),
		AsSent:   true,
		Sent:     d.Sent,
		Modified: d.Sent,
		Content: func(ctx context.Context) (io.ReadSeekCloser, error) {
			whole, err := l.Core.OpenOriginal(ctx, m)
			if err != nil || m.traceBytes == 0 {
				return whole, err
			}
			skipper := &traceSkipper{whole, m.traceBytes}
			if _, err := skipper.Seek(0, io.SeekStart); err != nil {
				return nil, errors.Join(err, whole.Close())
			}
			return skipper, nil
		},
	}, nil
}

// A traceSkipper reads an original message without the trace fields that servers prepended.
type traceSkipper struct {
	io.ReadSeekCloser
	traceBytes int64 // their length in bytes
}

// Seek implements io.Seeker. To seek to the start, it reads and discards the trace fields, because an original's
// integrity is verified only if it is read from its first byte.
func (s *traceSkipper) Seek(offset int64, whence int) (int64, error) {
	if whence == io.SeekStart {
		offset += s.traceBytes
	}
	at, err := s.ReadSeekCloser.Seek(offset, whence)
	if err != nil || at > s.traceBytes {
		return at - s.traceBytes, err
	}

	if _, err := s.ReadSeekCloser.Seek(0, io.SeekStart); err != nil {
		return 0, err
	}
	_, err = io.CopyN(io.Discard, s.ReadSeekCloser, s.traceBytes)
	return 0, err
}
