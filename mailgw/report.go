package mailgw

import (
	"cmp"
	"strings"

	"github.com/valise-mail/valise/internal/types/mailhooks"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/mailgw/message"
)

// disable leaves all attachments in the message. The first reason is reported.
func (d *delivery) disable(opts *message.Options, reason mailreport.Reason) {
	opts.Threshold = extractNothing
	d.disabledBy = cmp.Or(d.disabledBy, reason)
}

// describe adds the parts of a message that has just been read to the report.
func (d *delivery) describe(m *message.Message) {
	specific := func(reason mailreport.Reason) mailreport.Reason {
		if reason == mailreport.Disabled {
			return cmp.Or(d.disabledBy, reason)
		}
		if d.keepOverruled && (reason == mailreport.Large || reason == mailreport.LinksRequested) {
			return mailreport.LinksRequired
		}
		return reason
	}

	r := &d.report
	r.Size = m.Size()
	r.Reason = specific(m.Reason())
	if d.disabledBy == mailreport.AlreadyProcessed { // also without attachments, so that it is not counted twice
		r.Reason = d.disabledBy
	}
	r.Parts = m.Parts()
	for i, part := range r.Parts {
		r.Parts[i].Reason = specific(part.Reason)
	}
	r.Files = nil
	for _, a := range m.Taken() {
		file := mailreport.File{Size: a.Size, Fingerprint: d.fingerprints[a.Index], Stored: d.stored[a.Index].ID}
		r.Files = append(r.Files, file)
	}
}

// reportPutBack corrects the report of a message whose extracted parts stay in it after all.
func (d *delivery) reportPutBack(reason mailreport.Reason) {
	r := &d.report
	r.Reason = reason
	r.Files = nil
	for i, part := range r.Parts {
		if part.Linked {
			r.Parts[i].Linked = false
			r.Parts[i].Reason = reason
		}
	}
}

// finalReport returns the report with the envelope filled in.
func (d *delivery) finalReport() mailreport.Report {
	r := d.report
	r.ID = string(d.sentMessage.ID)
	r.MessageID = d.sentMessage.MessageID
	r.Time = d.sentMessage.Date
	r.Account = d.sentMessage.Sender.Account
	r.From = d.sentMessage.From
	r.To = d.uniqueRecipients()
	r.Recipients = len(r.To)
	r.Composed = d.port.composed
	r.Incoming = d.port.Direction == In
	r.Observed = d.observing
	return r
}

// reportOutcome announces a message that the next hop has accepted (sent is true), or may have accepted.
func (d *delivery) reportOutcome(sent bool) {
	if d.fallback.used {
		d.recordFallback(sent)
		d.reportPutBack(d.fallback.reason())
	}
	if d.linkedFiles > 0 {
		d.cfg.Ended(d.sentMessage, sent)
	}
	d.reportQuote()
	d.report.Unconfirmed = !sent
	d.cfg.Report(d.finalReport())
}

// reportSkipped announces a message that the milter has accepted without reading it to the end.
func (d *delivery) reportSkipped(reason mailreport.Reason) {
	d.chooseMode()
	d.reportPutBack(reason)
	d.cfg.Report(d.finalReport())
}

// reportQuote passes on the links that the message already had, unless it is Valise's own, such as an archive copy.
func (d *delivery) reportQuote() {
	if len(d.quotedLinks) == 0 || d.secondPass && (d.quote.Automatic || d.isForArchive()) {
		return
	}
	quote := d.quote
	quote.Account = d.sentMessage.Sender.Account
	quote.From = d.senderAddress()
	quote.Recipients = d.uniqueRecipients()
	quote.Links = d.quotedLinks
	quote.MessageID = d.sentMessage.MessageID
	// The first pass has notified the sender. A redirected message looks the same, and can expose a link to new people.
	quote.Automatic = quote.Automatic || d.secondPass
	d.cfg.Publisher.LinksQuoted(quote)
}

func quoteOf(m *message.Message) mailhooks.Quote {
	return mailhooks.Quote{Subject: m.Subject(), Automatic: isAutomatic(m.Header())}
}

// isAutomatic reports whether a program has written a message (RFC 3834, section 5).
func isAutomatic(h *message.Header) bool {
	field, _ := h.First("Auto-Submitted")
	return strings.HasPrefix(strings.ToLower(field.Value()), "auto-")
}
