package links

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/audit"
	"github.com/valise-mail/valise/node/internal/compliance/auditlog"
	"github.com/valise-mail/valise/node/internal/state/adminlog"
	"github.com/valise-mail/valise/replication"
)

// This file writes the audit events for creating, using and denying links. In an event, Act is the action, Grant
// identifies the link, Sending identifies the message that carried it, and Persons are pseudonyms of its recipients.

// auditShared writes an audit event for each new link, with its files and recipients.
func (l *Links) auditShared(s Sharing, shared Shared) {
	outcome := l.dedupOutcome(s, shared)
	for _, link := range shared.allLinks {
		e := audit.Event{
			Act:     adminlog.FileShared,
			Outcome: outcome,
			Account: string(s.Sending.Account),
			Grant:   link.Grant[:],
			Sending: string(s.Sending.ID),
			Message: audit.MessageDigest(s.Sending.MessageID),
			Persons: s.To.IDs(),
		}
		if i := slices.Index(s.Terms.To, link.to); i >= 0 { // the link is for a single recipient
			e.Persons = e.Persons[i : i+1]
		}
		if s.Terms.fileRequest {
			e.About = "file request"
		}
		if s.Terms.forwardedBy != "" {
			e.About = "passed on"
			e.By = string(s.Terms.forwardedBy)
		}
		if s.archived != nil {
			e.About = "archived mail, owner only"
		}
		for _, id := range shared.IDs {
			e.Files = append(e.Files, string(id))
		}
		l.AuditLog.Record(e)
	}
}

// auditSyncTimeout limits how long a slow disk under the audit log delays a message.
const auditSyncTimeout = 5 * time.Second

// syncAudit waits until the recorded events are on disk, so that a crash leaves no mailed link without its event.
func (l *Links) syncAudit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, auditSyncTimeout)
	defer cancel()
	_ = l.AuditLog.Local.Sync(ctx) // the log reports and retries a failed write, which must not stop mail
}

// dedupOutcome returns the audit outcome for uploads that were already stored: "stored before" if all were, "part
// before" if some were, and "" otherwise. It also logs each such file.
func (l *Links) dedupOutcome(s Sharing, shared Shared) (outcome string) {
	uploaded, known := 0, 0
	for i, f := range s.Files {
		if f.existingID != "" {
			continue // an existing file, not an upload
		}
		uploaded++
		if shared.deduplicated[i] {
			known++
			l.Cluster.Log.Info("sent file was already stored", "file", string(shared.IDs[i]),
				"mailbox", string(s.Sending.From), "sending", string(s.Sending.ID), "bytes", f.Content.Size)
		}
	}

	switch known {
	case 0:
		return ""
	case uploaded:
		return "stored before"
	}
	return "part before"
}

// Served writes the audit event for a download. It is used as gateway.Config.Served.
func (l *Links) Served(
	_ context.Context, r linktypes.Request, opened *linktypes.Opened, sent int64, whole bool, client netip.Addr,
) {
	e := audit.Event{
		Act:     adminlog.FileDownloaded,
		Outcome: "part",
		Bytes:   sent,
		Client:  l.AuditLog.ClientTag(client, l.Cluster.Clock()),
	}
	if whole {
		e.Outcome = "whole"
	}
	if root, err := cid.Decode(opened.Root); err == nil {
		e.Content = root.Bytes()
	}
	if r.Version == linktypes.Message {
		e.Act = adminlog.MailDownloaded
	}
	if r.ForPreview {
		e.Act = adminlog.FilePreviewed
		e.Outcome = ""
	}
	l.describeLink(&e, r)
	l.AuditLog.RecordAggregated(e)
}

// auditDenied writes the audit event for a denied link. Requests with an invalid token are only counted.
func (l *Links) auditDenied(r linktypes.Request, err error) {
	if !errors.Is(err, authz.ErrAccessDenied) && !errors.Is(err, authz.ErrInvalidAccess) {
		return // not a denial
	}
	if errors.Is(err, linktypes.ErrVerificationRequired) || errors.Is(err, linktypes.ErrPasswordRequired) {
		return // the client is only being asked for a code or a password
	}

	e := audit.Event{Act: adminlog.LinkRefused, Outcome: "gone"}
	if refusal, ok := errors.AsType[*authz.Refusal](err); ok {
		if refusal.Step == "token" && !errors.Is(err, authz.ErrExpired) {
			l.AuditLog.Count(adminlog.LinkRefused)
			return
		}
		e.Outcome = refusal.Step
	}
	l.describeLink(&e, r)
	l.AuditLog.RecordAggregated(e)
}

// describeLink adds a link's grant, file and verified recipient to an audit event, as far as the ledger still has them.
func (l *Links) describeLink(e *audit.Event, r linktypes.Request) {
	if r.Through != nil {
		e.About = "through " + r.Through.Partner
	}
	claims, err := authz.VerifySignature(r.Token, l.Cluster.SigningKeys)
	if err != nil {
		return
	}

	e.Grant = claims.Grant[:]
	l.AuditLog.AddDetails(func(tx *replication.Tx) error {
		g, err := authz.LoadGrant(tx, claims.Grant)
		if err != nil {
			return err
		}
		e.Account = string(g.Account)
		e.Sending = string(g.Sending)
		root := RootOf(r.CID)
		for _, f := range g.Files {
			if _, isRequested := f.Opens(root, r.Name); !isRequested {
				continue
			}
			e.Files = []string{string(f.File)}
			recipient, _ := Library{l}.verifiedRecipient(r, &authz.Decision{Grant: g, File: f})
			if recipient != "" {
				e.Persons = auditlog.PersonOf(tx, recipient)
			}
		}
		if s, err := authz.LoadSending(tx, g.Sending); err == nil {
			e.Message = audit.MessageDigest(s.MessageID)
		}
		return nil
	})
}
