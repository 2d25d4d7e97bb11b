package mailgw

import (
	"slices"
)

// A temporary error at EHLO, LHLO, MAIL or RCPT would hold back a message whose header the gateway never sees, so neither its
// sender nor a trace could be told. A filter for outgoing mail therefore postpones such errors until the end of the message.

// A postponement has the errors of one transaction that wait for the end of its message.
type postponement struct {
	err        error     // of MAIL; it applies to all recipients, and session.tx is nil
	delivery   *delivery // stands in for that of session.tx
	recipients []postponedRecipient
}

type postponedRecipient struct {
	position int // among all recipients that the client saw accepted
	address  string
	err      error
}

// postponesMail reports whether the reply for err, which concerns all recipients, waits for the end of the message. Behind an
// SMTP proxy it does not, because the sender's mail client shows the error.
func (p *Port) postponesMail(err error) bool {
	mayBeQueued := p.LMTP || p.Login == InReceived
	return p.Direction == Out && mayBeQueued && err != nil && !Refused(err) && causeOfDeferral(err) != ""
}

// postponesRecipient is like postponesMail, for the error of one recipient. Only LMTP has a reply for each recipient after the
// message (RFC 2033, section 4.2).
func (p *Port) postponesRecipient(err error) bool { return p.LMTP && p.postponesMail(err) }

// postponeMail begins a transaction that will fail with err.
func (s *session) postponeMail(from string, err error) {
	d := s.newDelivery(from)
	d.login = s.srv.port.qualifyLogin(s.cc.xclient.Login())
	s.postponed = postponement{err: err, delivery: d}
	s.cc.inTransaction = true
}

func (s *session) postponeRecipient(to string, err error) {
	position := len(s.forwardedRecipients()) + len(s.postponed.recipients)
	s.postponed.recipients = append(s.postponed.recipients, postponedRecipient{position, to, err})
}

// forwardedRecipients returns the recipients that the next hop has accepted.
func (s *session) forwardedRecipients() []string {
	if s.tx == nil {
		return nil
	}
	return s.tx.sentMessage.Recipients
}

// deferPostponed receives the header of a message that has only postponed recipients, and returns the first one's error.
func (s *session) deferPostponed() error {
	s.received = s.postponed.delivery
	if s.tx != nil {
		s.received = s.tx.delivery
	}
	s.received.skimHeader(s.cc.body)
	s.received.attempt.To = s.postponed.addresses()
	if s.nextHopErr != nil { // a new session tries the next hop again, and offers its extensions
		s.cc.hangUp = true
	}
	return s.postponed.recipients[0].err
}

func (p *postponement) addresses() (addresses []string) {
	for _, to := range p.recipients {
		addresses = append(addresses, to.address)
	}
	return addresses
}

// insertReplies adds the replies for the postponed recipients to those for the others.
func (p *postponement) insertReplies(replies [][]byte) [][]byte {
	for _, to := range p.recipients {
		replies = slices.Insert(replies, to.position, replyFor(to.err).Wire())
	}
	return replies
}
