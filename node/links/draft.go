package links

import (
	"context"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// A mail client requests its links while the message is being written. This file gives them the recipients with which it is sent.

var errNotOfDraft = errhint.Add(errkind.Invalidf("the recipients of this link cannot be changed"), "create a new link")

// mayBeReaddressed is for terms that have not been prepared. It is false if their sender has chosen who can open the link.
func (t Terms) mayBeReaddressed() bool {
	return t.ofDraft && !t.Verification && !t.Reshare && !t.Each && !t.fileRequest
}

// AddressDraft lets a link open for the people for whom it would, had it been requested with these recipients.
func (s UserService) AddressDraft(
	ctx context.Context, caller authtypes.Caller, link string, r api.DraftRecipients,
) (api.LinkDetails, error) {
	a := s.adminFor(caller)
	id, err := a.GrantNamed(link)
	if err != nil {
		return api.LinkDetails{}, errhint.As(err, api.ErrNotFound)
	}
	if err := s.Core.Cluster.CatchUp(ctx); err != nil {
		return api.LinkDetails{}, err
	}
	sharing, err := s.Core.draftSharing(caller.Account, id, r)
	if err != nil {
		return api.LinkDetails{}, err
	}
	if err := s.Core.prepareSharing(ctx, &sharing); err != nil {
		return api.LinkDetails{}, s.Core.offerOpenLink(err, caller.Account, api.Terms{})
	}

	event := a.NewEvent(adminlog.LinkChanged).WithDetail("recipients")
	err = a.Update(ctx, func(tx *replication.Tx) error {
		g, err := ownGrant(tx, caller.Account, id)
		if err != nil {
			return err
		}
		adminlog.Record(tx, event.OfGrant(g))
		return sharing.readdress(tx, &g)
	})
	if err != nil {
		return api.LinkDetails{}, records.WithHint(err)
	}
	return s.Link(ctx, caller, link)
}

// draftSharing describes a draft's link as a new one.
func (l *Links) draftSharing(account authz.AccountID, id authz.GrantID, r api.DraftRecipients) (s Sharing, err error) {
	s.Terms, _, err = l.parseTerms(api.Terms{To: r.To})
	if err != nil {
		return s, err
	}
	err = l.Cluster.Ledger.View(func(tx *replication.Tx) error {
		g, err := ownGrant(tx, account, id)
		if err != nil {
			return err
		}
		if err := checkEditable(tx, &g); err != nil {
			return err
		}
		s.SentMessage, err = authz.LoadSentMessage(tx, g.SentMessage)
		if err == nil && (!s.SentMessage.IsDraft || g.Password != "") {
			err = errNotOfDraft
		}
		s.Terms.Expires, s.Terms.noExpiry = g.Expires, true
		s.Terms.ofDraft, s.Terms.hasList = true, r.HasList
		for _, f := range linkstate.RemainingFiles(&g) {
			s.Files = append(s.Files, File{ExistingID: f.File, Name: f.Name})
		}
		return err
	})
	if err != nil {
		return s, err
	}
	s.SentMessage.To = nil
	s.To, err = l.AuditLog.Recipients(operator.AddressStrings(s.Terms.To))
	return s, err
}

func (s *Sharing) readdress(tx *replication.Tx, g *authz.Grant) error {
	s.To.Record(tx)
	sent := s.record()
	if err := authz.SetRecipients(tx, g.ID, s.Terms.recipientHashes(g.ID, s.Terms.To, sent.From), s.Terms.internal, sent.To); err != nil {
		return err
	}
	files := linkstate.RemainingFiles(g)
	for _, f := range files {
		if err := filerecords.PinIfMailedToOthers(tx, f); err != nil {
			return err
		}
	}
	return checkPermitted(tx, g.ID, files...)
}
