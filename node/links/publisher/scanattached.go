package publisher

import (
	"context"
	"errors"
	"io"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/internal/types/mailhooks"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/storage/virusscan"
)

// This file connects the mail gateway to the scanners for viruses and data loss prevention, for files that are not stored.

// Scans implements mailhooks.Scanner.
func (p *Publisher) Scans() bool { return p.Core.Blobs.Scanner != nil }

// Scan implements mailhooks.Scanner.
func (p *Publisher) Scan(ctx context.Context, f mailhooks.AttachedFile, content io.Reader) error {
	_, err := p.Core.Blobs.ScanStream(ctx, content, func(event auditchain.Event) { p.recordScan(f, event) })
	// ScanStream suspects a slow source if clamd fails but still answers a ping. The spool is as fast as the store.
	if errors.Is(err, virusscan.ErrUnavailable) && p.Core.Blobs.Config.Scan.AllowIfUnavailable {
		p.recordScan(f, auditchain.Event{Action: adminlog.FileUnscanned, Outcome: "let through", About: "no answer"})
		return nil
	}
	if rejection, ok := errors.AsType[*errkind.FileError](err); ok {
		rejection.Number = f.Number
		rejection.File = f.Name
		p.Core.Cluster.Log.WarnContext(ctx, "file rejected by the virus scan", "account", f.Account, "sending", f.SentMessage,
			"attachment", f.Number, "why", rejection.Why)
	}
	return err
}

// SkipTooLarge implements mailhooks.Scanner.
func (p *Publisher) SkipTooLarge(f mailhooks.AttachedFile) error {
	const why = "message too large"
	if p.Core.Blobs.Config.Scan.AllowIfIncomplete {
		p.recordScan(f, auditchain.Event{Action: adminlog.FileUnscanned, Outcome: "let through", About: why})
		return nil
	}
	p.recordScan(f, auditchain.Event{Action: adminlog.FileUnscanned, Outcome: "refused", About: why})
	return &errkind.FileError{Why: "cannot be scanned for viruses: " + why}
}

// NeedsDLP implements mailhooks.DLP.
func (p *Publisher) NeedsDLP(from string, recipients []string) bool {
	return p.Core.NeedsDLP(from, recipients)
}

// CheckAttached implements mailhooks.DLP.
func (p *Publisher) CheckAttached(ctx context.Context, f mailhooks.AttachedFile, size int64, content io.Reader) error {
	file := icap.File{Name: f.Name, User: f.Sender, Size: size, Content: content}
	return p.Core.DLP.CheckStream(ctx, describeAttached(f, auditchain.Event{}), f.Number, file)
}

func (p *Publisher) recordScan(f mailhooks.AttachedFile, event auditchain.Event) {
	p.Core.AuditLog.Record(describeAttached(f, event))
}

func describeAttached(f mailhooks.AttachedFile, event auditchain.Event) auditchain.Event {
	event.Account = f.Account
	event.SentMessage = f.SentMessage
	event.Message = auditchain.MessageDigest(f.MessageID)
	return event
}
