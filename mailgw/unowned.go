package mailgw

import (
	"slices"

	"github.com/valise-mail/valise/internal/types/mailhooks"
	"github.com/valise-mail/valise/internal/types/mailreport"
)

// This file covers mail that belongs to no account, such as a printer's. It is never changed or deferred. If it is
// outgoing, it is scanned for viruses, and reported if it bypasses the sharing policy.

// unowned reports whether the message was relayed and belongs to no account, so that it must pass unchanged.
func (d *delivery) unowned() bool {
	return d.relayed && d.sending.Sender.Account == "" && !d.report.NewAccount
}

// isOutgoing tells the organisation's unowned mail from the incoming mail that an MTA passes to the same filter.
func (d *delivery) isOutgoing() bool {
	book, hasBook := d.cfg.Directory.(mailhooks.AddressBook)
	isExternal := func(address string) bool {
		return !inDomains(address, d.cfg.Policy.Internal) && (!hasBook || !book.SameAccount(address, address))
	}
	return d.port.Direction != In && !d.isForArchive() &&
		(!isExternal(d.sending.From) || slices.ContainsFunc(d.sending.Recipients, isExternal))
}

// policyRequiresLinks reports whether the sharing policy demands something that an attachment cannot provide.
func (d *delivery) policyRequiresLinks() bool {
	_, allowed := d.cfg.attaching(d.sending)
	return !allowed
}

// examinesUnowned reports whether there is a reason to read unowned mail, which a milter could skip.
func (d *delivery) examinesUnowned() bool { return d.cfg.scanner != nil || d.policyRequiresLinks() }

// bypassesPolicy reports whether the message keeps attachments that would have become protected links if it had an owner.
// The report must be complete.
func (d *delivery) bypassesPolicy() bool {
	hasLargeFiles := d.report.Reason == mailreport.NoAccount && d.cfg.Threshold >= 0 && d.report.Size > d.cfg.Threshold
	isExempt := d.forecasting() || d.secondPass || d.sending.From == ""
	return hasLargeFiles && !isExempt && d.isOutgoing() && d.policyRequiresLinks()
}
