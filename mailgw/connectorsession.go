package mailgw

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/netio/smtpclient"
	"github.com/valise-mail/valise/internal/types/mailhooks"
	"github.com/valise-mail/valise/mailgw/internal/redact"
	"github.com/valise-mail/valise/mailgw/message"
)

// maxHostedRecipients is the limit of Google's relay for one transaction. The host sends further recipients in another
// (RFC 5321, section 4.5.3.1.10).
const maxHostedRecipients = 100

const markerLine = MarkerField + ": true\r\n"

// A connectorSession is an SMTP dialogue with a mail host. It differs from a filter's session in two ways:
//   - It only records the envelope. The next hop is not contacted until the message's header has proved the tenant.
//   - It does not reject the tenant's messages permanently, because the host's bounce would quote the secret to the sender.
//     It accepts such a message once it has sent a bounce of its own.
type connectorSession struct {
	*session
	hostedMessage
}

type hostedMessage struct {
	envelope
	recipients []hostedRecipient
	deferred   []string // recipients that were deferred at RCPT
	header     []byte   // without the secret
	redactor   *redact.Redactor
	split      splitState
}

type hostedRecipient struct {
	address, params string
	rejection       error
}

func newConnectorSession(s *session) *connectorSession {
	s.cc.hopExtensions = map[string]string{"8BITMIME": "", "SMTPUTF8": ""}
	if s.srv.port.Connector.DSN {
		s.cc.hopExtensions["DSN"] = ""
	}
	return &connectorSession{session: s}
}

// Mail records the sender.
func (s *connectorSession) Mail(from string, opts *smtp.MailOptions) (err error) {
	defer s.convertError("sender rejected", &err)
	if err := s.srv.port.checkHost(s.cc.conn); err != nil {
		err = fmt.Errorf("%w: %w", errUnknownHost, err)
		// Any open port 25 attracts relay attempts, which are not worth reporting.
		if connector := s.srv.port.Connector; s.cc.isTLS && connector.Serves(from) {
			connector.reportMismatch(err)
		}
		return err
	}
	if s.cc.inTransaction {
		return errNestedMail
	}
	s.envelope, err = s.readEnvelope(opts)
	if err == nil {
		err = s.loadSplits()
	}
	s.cc.inTransaction = err == nil
	return err
}

// Rcpt records a recipient. Even a malformed one is accepted, and gets a bounce later.
func (s *connectorSession) Rcpt(string, *smtp.RcptOptions) error {
	to, err := s.path()
	if to == "" {
		_, path, _ := strings.Cut(s.cc.line, ":")
		path, _, _ = strings.Cut(path, ">")
		to = fmt.Sprintf("%.256s", strings.TrimLeft(path, " <"))
		err = cmp.Or(err, errBadPath)
	}
	if err := s.checkDeferred(to); err != nil {
		return s.reject("recipient deferred", err)
	}
	s.recipients = append(s.recipients, hostedRecipient{address: to, params: s.forwardedParams(to, rcptParams), rejection: err})
	return nil
}

// Reset ends the transaction.
func (s *connectorSession) Reset() {
	s.hostedMessage = hostedMessage{}
	s.session.Reset()
}

// Data authenticates the message, and returns it to the host.
func (s *connectorSession) Data(io.Reader) (err error) {
	defer s.convertError("message rejected", &err)
	defer s.recoverPanic(&err)
	content, err := s.authenticateMessage()
	if err != nil {
		return err
	}

	s.received = s.newDelivery(s.from)
	s.received.skimHeader(bytes.NewReader(s.header))
	for _, to := range s.recipients {
		s.received.attempt.To = append(s.received.attempt.To, to.address)
	}

	reply, err := s.forward(content)
	if s.redactor.Found() {
		s.log.WarnContext(s.srv.ctx, "removed a quoted copy of the connector's secret from a message", "from", s.from,
			"hint", "rotate the secret, because the sender may have seen it")
	}
	if isUndeliverable(err) {
		reply, err = s.bounceMessage(content, err)
	}
	if s.split.body.differs {
		s.forgetInSplit(func(split *mailhooks.Split) { split.Done = nil })
		err = errOtherBody
	}
	if err != nil {
		return &deferredError{err}
	}
	s.settleSplit()
	s.reportAttempt(nil)
	s.cc.replyOverride = reply.Wire()
	return &smtp.SMTPError{Code: reply.Code, EnhancedCode: reply.EnhancedCode} // see session.Data
}

// authenticateMessage reads the header. It returns the whole message without the secret.
func (s *connectorSession) authenticateMessage() (io.Reader, error) {
	connector := s.srv.port.Connector
	secrets, err := connector.Secrets()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errConnectorMismatch, err)
	}
	releaseSlot, err := s.srv.gateway.messageLimit.acquireSlot(s.srv.ctx, s.cc.body)
	if err != nil {
		return nil, err
	}
	defer releaseSlot()
	header, body, err := readHostedHeader(message.Normalise(s.cc.body))
	if err != nil {
		return nil, &deferredError{err}
	}
	if err := connector.authenticate(header, secrets, s.from); err != nil {
		if errors.Is(err, errConnectorMismatch) {
			connector.reportMismatch(err)
		}
		return nil, err
	}

	s.cc.clearAuthDeadline()
	s.redactor = redact.New(secrets)
	s.redactor.Overwrite(header.raw)
	s.header = header.raw
	s.split.body = &bodyHasher{body: body}
	return io.MultiReader(bytes.NewReader(s.header), s.redactor.Reader(s.split.body)), nil
}

// forward sends the message to all recipients that the next hop accepts, and a bounce for the others.
func (s *connectorSession) forward(content io.Reader) (reply smtpclient.Reply, err error) {
	if err := s.skipDoneRecipients(); err != nil {
		return reply, err
	}
	if len(s.recipients) == 0 {
		if _, err := io.Copy(io.Discard, content); err != nil {
			return reply, &deferredError{&clientError{err}}
		}
		return smtpclient.NewReply(250, smtp.EnhancedCode{2, 0, 0}, "these recipients already have the message"), nil
	}

	if s.idleHop == nil {
		s.idleHop = s.srv.pool.take()
	}
	s.tx, _, err = s.begin(s.envelope)
	if err != nil {
		return reply, err
	}
	deferred, err := s.forwardRecipients()
	if err != nil {
		return reply, err
	}

	tx, received := s.tx, s.tx.trace
	tx.trace = func() []byte {
		if tx.unowned() {
			return []byte(markerLine)
		}
		return slices.Concat(received(), []byte(markerLine))
	}
	if len(deferred) > 0 {
		return reply, s.deliverPartly(content, deferred)
	}
	// The bounce goes first. If it failed after the message was sent, the host's retry would deliver a duplicate.
	tx.beforeSending = s.bounceRecipients
	return tx.deliver(s.cc.body, content)
}

// forwardRecipients sends RCPT for each recipient, and records the rejections. It returns the indexes of those that
// must wait. It fails if the connection does, or if all are rejected permanently.
func (s *connectorSession) forwardRecipients() (deferred []int, err error) {
	for i, to := range s.recipients {
		if to.rejection == nil {
			_, s.recipients[i].rejection = s.tx.rcpt(to.address, to.params)
		}
	}
	// If an outside recipient was accepted, relaying works, so every permanent rejection is about one recipient.
	isOutside := func(to string) bool { return !inDomains(to, s.srv.port.Connector.Domains) }
	relayWorks := slices.ContainsFunc(s.tx.sentMessage.Recipients, isOutside)
	for i, to := range s.recipients {
		if to.rejection == nil || isUndeliverable(to.rejection) || relayWorks && isRejectedRecipient(to.rejection) {
			continue
		}
		if !isRecipientReply(to.rejection) {
			return nil, to.rejection
		}
		deferred = append(deferred, i)
	}
	if len(s.tx.sentMessage.Recipients)+len(deferred) == 0 {
		return nil, s.recipients[0].rejection
	}
	return deferred, nil
}
