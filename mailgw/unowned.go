package mailgw

import (
	"slices"
)

// This file covers mail that belongs to no account, such as a printer's. It is never changed. If it is outgoing, it is
// scanned for viruses, and refused if it would break the sharing policy.

// unowned reports whether the message was relayed and belongs to no account, so that it must pass unchanged.
func (d *delivery) unowned() bool {
	return d.relayed && d.sentMessage.Sender.Account == "" && !d.report.NewAccount
}

// isOutgoing tells the organisation's unowned mail from the incoming mail that an MTA passes to the same filter.
func (d *delivery) isOutgoing() bool {
	return d.port.Direction != In && !d.isForArchive() &&
		(!d.isExternal(d.sentMessage.From) || slices.ContainsFunc(d.sentMessage.Recipients, d.isExternal))
}

// isExternal reports whether an address has no account and is outside the organisation's domains.
func (d *delivery) isExternal(address string) bool {
	if inDomains(address, d.cfg.Policy.Internal) || d.port.Connector != nil && d.port.Connector.Serves(address) {
		return false
	}
	return !d.cfg.Directory.SameAccount(address, address)
}

// isExamined reports whether there is a reason to read a message that cannot be changed, which a milter could skip.
func (d *delivery) isExamined() bool {
	return d.cfg.Publisher.Scans() || d.cfg.DLP != nil && d.cfg.DLP.NeedsDLP("", nil) || d.policyProtects(d.sentMessage.Sender)
}
