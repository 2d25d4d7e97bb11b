package mailgw

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/base/transfer"
	"github.com/valise-mail/valise/internal/types/mailhooks"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/mailgw/message"
)

// This file enforces one rule: outside observe mode, every attachment in an account's mail and in outgoing mail is scanned
// for viruses. The Publisher scans the files that it stores, and scanAttached covers the others without asking why
// they stay.

// maxScans limits concurrent scans. clamd has ten threads by default, and also scans the stored files.
const maxScans = 4

// scanSlots limits the scans of all sessions.
type scanSlots chan struct{}

func (s scanSlots) run(ctx context.Context, scan func() error) error {
	select {
	case s <- struct{}{}:
		defer func() { <-s }()
		return scan()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// mustScan reports whether the rule applies to the message. The sender and the mode must be known.
func (d *delivery) mustScan() bool {
	return d.cfg.Publisher.Scans() && !d.forecasting() && (!d.unowned() || d.isOutgoing())
}

// waitsForScanner is false for the mail that only a rejection stops.
func (d *delivery) waitsForScanner() bool { return !d.sentMessage.Incoming && !d.unowned() }

// scanAttached returns an error if the files that stay in m must not be sent. It must be called again after parts are
// put back, and then scans only those.
func (d *delivery) scanAttached(ctx context.Context, m *message.Message) error {
	if err := d.checkAttached(ctx, m); err != nil || !d.mustScan() {
		return err
	}
	ctx, stop := d.scanContext(ctx, errkind.ErrNotScanned)
	defer stop()

	numbers := attachmentNumbers(m)
	scannedBefore := d.scanned
	for a, content := range m.Attached() {
		if slices.Contains(scannedBefore, a.Index) {
			continue
		}
		f := d.attachedFile(numbers[a.Index], a.Name)
		err := d.cfg.scanSlots.run(ctx, func() error { return d.cfg.Publisher.Scan(ctx, f, content) })
		if isRejectedFile(err) || err != nil && d.waitsForScanner() {
			return fmt.Errorf("scan attachment: %w", err)
		}
		if err != nil {
			d.log.WarnContext(ctx, "delivering an attachment without a virus scan", "err", err)
		}
		d.scanned = append(d.scanned, a.Index)
	}
	return nil
}

// scanContext replaces the storeDeadline with a limit for scanning. clamd works silently for up to two minutes, and
// these verdicts are not cached, so a message that gave up earlier would fail at every retry.
func (d *delivery) scanContext(ctx context.Context, timeoutErr error) (_ context.Context, stop func()) {
	limit := d.cfg.Timeouts.Answer / 3
	if !d.waitsForScanner() { // it is delivered anyway, and occupies a slot of the messageLimit
		limit = d.cfg.Timeouts.Copies
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, timeoutErr)
	transfer.Progress(ctx)
	var heartbeat sync.WaitGroup
	heartbeat.Go(func() {
		for lifecycle.Sleep(ctx, d.cfg.Timeouts.Copies/4) {
			transfer.Progress(ctx)
		}
	})
	return ctx, func() {
		cancel()
		heartbeat.Wait()
	}
}

// attachmentNumbers maps message.Attachment.Index to the position that a sender would count, from 1.
func attachmentNumbers(m *message.Message) map[int]int {
	numbers := make(map[int]int)
	for i, part := range m.Parts() {
		if part.Reason != mailreport.Text || part.Name != "" {
			numbers[i] = len(numbers) + 1
		}
	}
	return numbers
}

func (d *delivery) attachedFile(number int, name string) mailhooks.AttachedFile {
	return mailhooks.AttachedFile{
		Account:     d.sentMessage.Sender.Account,
		Sender:      d.senderAddress(),
		SentMessage: string(d.sentMessage.ID),
		MessageID:   d.sentMessage.MessageID,
		Number:      number,
		Name:        name,
	}
}

// checkUnread returns an error if a message that the milter cannot read, because of cause, must not pass unscanned.
// It also completes the lookup of the sender.
func (d *delivery) checkUnread(ctx context.Context, cause error) error {
	if !d.isExamined() || errors.Is(cause, errkind.ErrDenied) {
		return nil
	}
	d.chooseMode()
	if d.pendingLogin != "" {
		ctx, cancel := context.WithTimeout(ctx, d.cfg.Timeouts.Progress)
		defer cancel()
		if err := d.resolveLogin(ctx, d.pendingLogin); err != nil {
			return err
		}
	}
	if d.mustCheck() {
		if err := d.cfg.DLP.CheckAttached(ctx, d.attachedFile(0, ""), 0, nil); err != nil {
			return err
		}
	}
	switch {
	case !d.mustScan(), d.unowned():
		return nil
	case errors.Is(cause, errTooLarge):
		return d.cfg.Publisher.SkipTooLarge(d.attachedFile(0, ""))
	}
	return &errkind.FileError{Why: "cannot be scanned for viruses: " + cause.Error()}
}
