// Package dlp implements data loss prevention (DLP): no version reaches an outsider before the organisation's scanner has
// passed it. See DESIGN.md.
package dlp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"golang.org/x/sync/errgroup"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// A Checker gets and keeps the scanner's verdicts. It is safe for concurrent use.
type Checker struct {
	Blobs     *blobs.Service
	AuditLog  *auditlog.Log
	Mailboxes *mailbox.Mailboxes
	Lifecycle *lifecycle.Group
	Language  i18n.Lang // the default for notices
	Now       func() time.Time
	Log       *slog.Logger
	App       func() *url.URL // the base URL of the web app

	ledger *replication.DB

	mu           sync.Mutex
	queue        chan *scan
	largeQueue   chan *scan
	scans        map[scanID]*scan // those that are queued or running, have just failed, or are not in the ledger yet
	scanFinished chan struct{}
	scanFailed   chan struct{}
	problem      error // nil if the scanner answered the last ping
}

// A Version is content that a user is about to give to outsiders.
type Version struct {
	Account authz.AccountID // the sender, on whom the verdict may depend
	Sender  authz.Address
	Name    string
	File    authz.FileID // empty for an upload that is not recorded yet
	Root    cid.Cid
	Size    int64
	Key     func() ([32]byte, error) // decrypts Root
}

// Settings returns the settings in force. It fails while a restore has left open whether they are the latest.
func Settings(tx authz.Reader) (orgsettings.DLP, error) {
	if _, isClosed := closure.Load(tx, closure.Setting, string(orgsettings.DLPKey)); isClosed {
		return orgsettings.DLP{}, linktypes.ErrRestoring
	}
	return orgsettings.LoadDLP(tx)
}

// Pending is the error for versions that have no verdict yet. Pass it to Await.
type Pending struct {
	settings orgsettings.DLP
	versions []Version
}

// Error implements error.
func (p *Pending) Error() string { return linktypes.ErrBeingChecked.Error() }

// Unwrap returns linktypes.ErrBeingChecked.
func (p *Pending) Unwrap() error { return linktypes.ErrBeingChecked }

// Require returns nil if DLP is off, or all versions have passed. Otherwise, it returns linktypes.ErrBlocked or a *Pending.
// It does not block.
func (c *Checker) Require(tx authz.Reader, versions ...Version) error {
	settings, err := Settings(tx)
	if err != nil || !settings.IsOn() {
		return err
	}
	var unchecked []Version
	for _, v := range versions {
		known, ok, err := c.verdictOn(tx, settings, v)
		switch {
		case err != nil:
			return err
		case !ok:
			unchecked = append(unchecked, v)
		case !known.Passed:
			return linktypes.ErrBlocked
		}
	}
	if len(unchecked) > 0 {
		return &Pending{settings, unchecked}
	}
	return nil
}

// Await returns when the versions have verdicts, or one of them is blocked. The caller must then call Require again. If
// ctx ends first, Await returns linktypes.ErrBeingChecked, and the scans that have begun continue.
func (c *Checker) Await(ctx context.Context, p *Pending) error {
	// Queue only a few, so that a large folder does not keep everybody else waiting.
	const ahead = 2 * workers
	begun := 0
	for i, v := range p.versions {
		for ; begun < min(i+ahead, len(p.versions)); begun++ {
			c.begin(p.settings, p.versions[begun], false)
		}
		result, err := c.wait(ctx, p.settings, v, false)
		if err != nil || !result.Passed {
			return err
		}
	}
	return nil
}

// CheckForSender is like Require and Await for a user who is sharing or sending the versions, and so learns the reason. A
// blocked version yields an *errkind.FileError, and an audit event that is based on about.
func (c *Checker) CheckForSender(ctx context.Context, about auditchain.Event, versions ...Version) error {
	settings, err := c.currentSettings()
	if err != nil || !settings.IsOn() {
		return err
	}
	results, errs := make([]verdict, len(versions)), make([]error, len(versions))
	var waits errgroup.Group
	waits.SetLimit(workers)
	for i, v := range versions {
		waits.Go(func() error {
			results[i], errs[i] = c.wait(ctx, settings, v, true) // once ctx has ended, this only begins the scan
			return nil
		})
	}
	_ = waits.Wait() // the errors are in errs

	var refusal, failure, pending error
	for i, v := range versions {
		switch err := errs[i]; {
		case errors.Is(err, linktypes.ErrBeingChecked):
			pending = err
		case err != nil:
			failure = cmp.Or(failure, err)
		case !results[i].Passed:
			c.audit(v.describe(about), results[i])
			refusal = cmp.Or(refusal, results[i].refusal(i+1, v.Name))
		}
	}
	return cmp.Or(refusal, failure, pending)
}

// CheckStream is like CheckForSender for content that is not stored. It needs no quorum, and keeps no verdict. A nil
// Content stands for a file that cannot be read.
func (c *Checker) CheckStream(ctx context.Context, about auditchain.Event, number int, f icap.File) error {
	settings, err := c.currentSettings()
	if err != nil || !settings.IsOn() {
		return err
	}
	result := judge(settings, icap.Verdict{Unscanned: "it is too large or malformed"})
	if f.Content != nil {
		result, err = c.submitStream(ctx, settings, f)
		if err != nil {
			return err
		}
	}
	c.audit(about, result)
	if !result.Passed {
		return result.refusal(number, f.Name)
	}
	return nil
}

func (c *Checker) currentSettings() (settings orgsettings.DLP, err error) {
	err = c.ledger.View(func(tx *replication.Tx) error {
		settings, err = Settings(tx)
		return err
	})
	if errors.Is(err, linktypes.ErrRestoring) {
		err = fmt.Errorf("%w: %w", errkind.ErrNotChecked, err)
	}
	return settings, err
}

// notChecked does not wrap the cause, because the mail gateway would take some causes as a reason for its fallback.
func notChecked(cause error) error { return fmt.Errorf("%w: %v", errkind.ErrNotChecked, cause) }

// describe adds the version to an audit event.
func (v Version) describe(e auditchain.Event) auditchain.Event {
	e.Account = string(v.Account)
	e.Content = v.Root.Bytes()
	if v.File != "" {
		e.Files = []string{string(v.File)}
	}
	return e
}

// audit records a file that is blocked, or let through without a scan.
func (c *Checker) audit(e auditchain.Event, v verdict) {
	switch {
	case !v.Passed:
		e.Action = adminlog.FileBlocked
	case v.Unscanned:
		e.Action = adminlog.FileUnchecked
	default:
		return
	}
	e.About = v.Reason
	c.AuditLog.Record(e)
}
