package mailgw

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/mailgw/message"
)

// This file applies data loss prevention (DLP) to the files that stay in an account's mail to outsiders, whatever the reason.
// That includes the fallback. The Publisher checks the files that become links.

// mustCheck reports whether the message's attachments must pass the DLP scanner. The sender and the mode must be known.
func (d *delivery) mustCheck() bool {
	if d.cfg.DLP == nil || d.forecasting() || d.unowned() || d.sentMessage.Incoming || d.port.Direction == In {
		return false
	}
	if d.scanOnly != "" { // the milter could not record all recipients
		return d.cfg.DLP.NeedsDLP(d.senderAddress(), nil)
	}
	return d.cfg.DLP.NeedsDLP(d.senderAddress(), d.sentMessage.Recipients) && !d.isForArchive()
}

// checkAttached is the part of scanAttached for DLP.
func (d *delivery) checkAttached(ctx context.Context, m *message.Message) error {
	if !d.mustCheck() {
		return nil
	}
	ctx, stop := d.scanContext(ctx, errkind.ErrNotChecked)
	defer stop()

	sizes, err := attachedSizes(m)
	if err != nil {
		return fmt.Errorf("check attachment: %w", err)
	}
	numbers := attachmentNumbers(m)
	checkedBefore := d.checked
	for a, content := range m.Attached() {
		size := sizes[0]
		sizes = sizes[1:]
		if slices.Contains(checkedBefore, a.Index) {
			continue
		}
		f := d.attachedFile(numbers[a.Index], a.Name)
		if err := d.cfg.scanSlots.run(ctx, func() error { return d.cfg.DLP.CheckAttached(ctx, f, size, content) }); err != nil {
			return fmt.Errorf("check attachment: %w", err)
		}
		d.checked = append(d.checked, a.Index)
	}
	return nil
}

// attachedSizes returns the size of each content that m.Attached yields.
func attachedSizes(m *message.Message) (sizes []int64, _ error) {
	for _, content := range m.Attached() {
		size, err := io.Copy(io.Discard, content)
		if err != nil {
			return nil, err
		}
		sizes = append(sizes, size)
	}
	return sizes, nil
}
