package blobs

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/storage/containers"
	"github.com/valise-mail/valise/node/storage/virusscan"
)

// This file has the rule for outsiders' uploads through links: a file is stored only if the virus scanner has read all of
// it. The rule is applied to each upload, so a cached verdict that was good enough for a user's file does not weaken it.

// LinkUploadLimit returns the size in bytes of the largest file that may be uploaded through a link. It returns 0 if such
// uploads need no complete scan.
func (svc *Service) LinkUploadLimit() int64 {
	if svc.Scanner == nil || svc.Config.Scan.RelaxesLinkUploads {
		return 0
	}
	return svc.Config.Scan.MaxSize
}

// AwaitUploadScan is like AwaitScan for a single file, from a user or through a link. In the second case, it may return
// linktypes.ErrUploadUnscannable.
func (svc *Service) AwaitUploadScan(ctx context.Context, caller authtypes.Caller, name string, up *PlacedContent) error {
	if caller.Link != (authz.GrantID{}) && svc.LinkUploadLimit() > 0 {
		if err := svc.requireCompleteScan(ctx, caller, up.scan); err != nil {
			return err
		}
	}
	return svc.AwaitScan(ctx, authz.SentMessage{Account: caller.Account}, 1, name, up)
}

func (svc *Service) requireCompleteScan(ctx context.Context, caller authtypes.Caller, job *scanJob) error {
	if err := svc.waitFor(ctx, job); err != nil {
		return err
	}
	reason, err := svc.whyIncomplete(ctx, job)
	if err != nil {
		return fmt.Errorf("%w: %w", errkind.ErrNotScanned, err)
	}
	if reason == "" {
		return nil
	}
	svc.RecordEvent(auditchain.Event{
		Action: adminlog.FileUnscanned, Outcome: "refused", About: textinput.Truncate(reason, adminlog.MaxDetailLength),
		Account: string(caller.Account), Grant: caller.Link[:], Content: job.root.Bytes(),
	})
	svc.Cluster.Log.WarnContext(ctx, "upload through a link refused, because it cannot be scanned completely",
		"account", caller.Account, "content", job.root, "why", reason)
	return linktypes.ErrUploadUnscannable
}

// whyIncomplete returns the reason why a finished job has not covered the whole file, or "". It leaves a virus and an
// outage to AwaitScan.
func (svc *Service) whyIncomplete(ctx context.Context, job *scanJob) (reason string, _ error) {
	switch {
	case job.verdict.IsEncrypted():
		return job.verdict.Signature, nil
	case job.verdict.Signature != "":
		return "", nil
	case job.verdict.Unfinished != "":
		return job.verdict.Unfinished, nil
	case job.verdict.IsLate:
		return "the scan took too long", nil
	case job.err == nil, errors.Is(job.err, virusscan.ErrUnavailable) && !svc.Scanner.responds(ctx):
		return svc.inspect(ctx, job)
	case errors.Is(job.err, virusscan.ErrUnavailable) && errors.Is(job.err, os.ErrDeadlineExceeded):
		return "the scan took too long", nil
	}
	return "", job.err // a file on which a running scanner fails must not count as an outage
}

func (s *scanner) responds(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, pingInterval/2)
	defer cancel()
	return s.Engine.Ping(ctx) == nil
}

// inspect finds what scanners pass without a word.
func (svc *Service) inspect(ctx context.Context, job *scanJob) (reason string, _ error) {
	file, err := svc.OpenFile(ctx, job.root, job.key)
	if err != nil {
		return "", err
	}
	defer file.Close()
	inspector := containers.Inspector{Reads: containers.All(), MaxSize: svc.Config.Scan.MaxSize, SpoolDir: svc.Config.SpoolDir}
	return inspector.Inspect(ctx, file, job.size)
}
