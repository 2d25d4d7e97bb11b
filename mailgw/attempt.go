package mailgw

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/netio/connlimit"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/mailgw/message"
)

// This file reports temporary errors, and the end of the messages that they held back. All protocols do so through
// server.reportAttempt.

// reportAttempt announces that an attempt to pass a message has ended with err, which is nil if it was accepted. d is nil
// before the message itself is transferred.
func (srv *server) reportAttempt(client net.Addr, d *delivery, err error) {
	var attempt mailreport.Attempt
	if d != nil && d.attempt.Key != 0 {
		attempt = d.describeAttempt()
	}
	if srv.port.isFilter() && srv.port.Connector == nil { // anybody can connect to a connector; see Connector.OnMismatch
		attempt.Client = clientName(client)
	}

	if err == nil || Refused(err) {
		if attempt.Key != 0 {
			srv.gateway.cfg.Attempted(attempt)
		}
		return
	}
	attempt.Cause = causeOfDeferral(err)
	if attempt.Cause == "" {
		return
	}
	attempt.Reply = srv.port.reword(replyFor(err).Error())
	if errors.Is(err, errOutcomeUnknown) { // the notice would say that the message has not been sent
		attempt.Notify = nil
	}
	srv.gateway.cfg.Attempted(attempt)
}

func clientName(client net.Addr) string {
	if client.Network() == "unix" {
		return "this machine"
	}
	return connlimit.IPOf(client).String()
}

// deferralCauses classifies temporary errors. The first match applies.
var deferralCauses = []struct {
	cause  mailreport.Cause
	errors []error
}{
	{"", []error{errAborted, errRecipientDeferred, errRecipientLimit, errOtherBody}},
	{mailreport.CauseQuota, []error{errkind.ErrQuota}},
	{mailreport.CauseNoSpace, []error{ErrNoSpace, syscall.ENOSPC}},
	{mailreport.CauseDLPScanner, []error{errkind.ErrNotChecked}},
	{mailreport.CauseVirusScanner, []error{errkind.ErrNotScanned}},
	{mailreport.CauseSettings, []error{ErrNoCodeSender, ErrNoServer, errDisputedAddress}},
	{mailreport.CauseCluster, []error{ErrNotDurable, ErrNoQuorum, errStoreTimeout, errkind.ErrTryLater}},
	{mailreport.CauseNextHop, []error{errOutcomeUnknown, errReplyTimeout}},
	{mailreport.CauseClient, []error{errUntrustedPeer, errClientHandshake, errWrongProtocol, errUnknownHost, errConnectorMismatch}},
	{mailreport.CauseLimit, []error{errTooManyMessages, errTooManyConnections, errTooManySessions, ErrSendLimit}},
}

// causeOfDeferral returns the cause of an error whose reply is temporary. It returns "" if the client has broken off, or if
// a recipient would have to wait without Valise too.
func causeOfDeferral(err error) mailreport.Cause {
	if _, isClientError := errors.AsType[*clientError](err); isClientError {
		return ""
	}
	for _, c := range deferralCauses {
		if slices.ContainsFunc(c.errors, func(target error) bool { return errors.Is(err, target) }) {
			return c.cause
		}
	}
	stageErr, ok := errors.AsType[*smtpclient.StageError](err)
	switch {
	case ok && defersRecipient(stageErr):
		return ""
	case ok:
		return mailreport.CauseNextHop
	case errkind.Of(err) == errkind.Invalid:
		return mailreport.CauseSettings
	}
	return mailreport.CauseOther
}

// defersRecipient reports whether the next hop's reply is about an address, a mailbox or the number of recipients (RFC 3463,
// sections 3.2, 3.3 and 3.6).
func defersRecipient(e *smtpclient.StageError) bool {
	const addressing, mailbox = 1, 2
	code := e.Reply.EnhancedCode
	if e.Err != nil || e.Stage < smtpclient.StageRcpt {
		return false
	}
	return code[1] == addressing || code[1] == mailbox || code == smtp.EnhancedCode{4, 5, 3} || code == tooManyRecipients
}

// queueID matches the clause of a Received field that Postfix omits if it filters a message before its queue.
var queueID = regexp.MustCompile(`\sid\s`)

// noteHeader records the facts from the header that a report of the attempt needs.
func (d *delivery) noteHeader(h *message.Header) {
	if d.port.Login == InReceived {
		d.login = d.port.qualifyLogin(authenticatedSender(h))
	}
	value := func(name string) string {
		field, _ := h.First(name)
		return field.Value()
	}

	// A mail host changes other fields between its attempts.
	identity := fmt.Appendf(nil, "%d %q", d.port.Direction, []string{value("Message-ID"), value("From"), value("Date"), value("Subject")})
	sum := sha256.Sum256(identity)
	hasQueueID := d.port.Login == InReceived && queueID.MatchString(value("Received"))
	d.attempt = mailreport.Attempt{
		Queued:    d.port.LMTP || d.port.Connector != nil || hasQueueID,
		Key:       binary.BigEndian.Uint64(sum[:]),
		MessageID: strings.Trim(value("Message-ID"), "<>"),
		Subject:   h.Subject(),
		Incoming:  d.port.Direction == In,
	}

	// Only the MTA's word proves a sender, so a notice to anybody else could be backscatter.
	hasProvenSender := d.login != "" || d.port.Connector != nil && d.port.Connector.isFromOwnUser(d.sentMessage.From, h)
	d.mayNotify = d.attempt.Queued && hasProvenSender && d.sentMessage.From != "" && !isAutomatic(h)
}

var errHeaderOnly = errors.New("only the header is needed")

// skimHeader calls noteHeader for a message that is deferred without being processed. It leaves the rest of content unread.
func (d *delivery) skimHeader(content io.Reader) {
	const maxSkimmed = 64 << 10 // the message has no slot in the messageLimit
	start, _ := io.ReadAll(io.LimitReader(content, maxSkimmed))
	opts := message.Options{Header: func(_ context.Context, h *message.Header, _ *message.Options) error {
		d.noteHeader(h)
		return errHeaderOnly
	}}
	if m, err := message.Read(d.ctx, bytes.NewReader(start), opts, nil); err == nil {
		m.Close()
	}
}

func (d *delivery) describeAttempt() mailreport.Attempt {
	attempt := d.attempt
	if !d.isDisputed() {
		attempt.Account = d.sentMessage.Sender.Account
	}
	attempt.From = d.senderAddress()
	if attempt.To == nil {
		attempt.To = d.uniqueRecipients()
	}
	if d.mayNotify {
		attempt.Notify = d.noticeRoute(d.port.NextHop)
	}
	return attempt
}

// noticeRoute returns a function that submits a notice to the message's sender at nextHop.
func (d *delivery) noticeRoute(nextHop smtpclient.NextHop) func(ctx context.Context, notice []byte) error {
	nextHop.Origin = nil // it describes the sender's message
	sender := d.senderAddress()
	submission := Submission{Hostname: d.cfg.Hostname, Dial: d.cfg.Dial}
	var marker []byte
	if d.port.Connector != nil {
		marker = []byte(markerLine)
	}
	return func(ctx context.Context, notice []byte) error {
		return Submit(ctx, submission, nextHop, sender, sender, slices.Concat(marker, notice))
	}
}
