package mailgw

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/d--j/go-milter"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/mailgw/internal/milterwire"
	"github.com/valise-mail/valise/mailgw/message"
)

// A milterSession is one connection from a mail server (the MTA) that uses the gateway as a milter, or mail filter. The
// MTA keeps the message, and sends it as received except for the changes that the milter requests.
//
// The milter stores the attachments, creates a grant (the record that gives the recipients access to them), and
// requests that they be replaced by links. go-milter calls the methods sequentially from one goroutine.
type milterSession struct {
	milter.NoOpMilter
	srv  *server
	wire *milterwire.Conn
	log  *slog.Logger
	held *heldMessage // the message being processed, or nil
}

// serveMilter speaks the milter protocol on conn.
func (srv *server) serveMilter(conn net.Conn) {
	log := srv.gateway.log.With("remote", conn.RemoteAddr().String())
	if !srv.port.trusts(conn) {
		log.WarnContext(srv.ctx, "milter connection refused", "err", errUntrustedPeer)
		srv.reportAttempt(conn.RemoteAddr(), nil, errUntrustedPeer)
		return
	}

	wire := milterwire.NewConn(conn, srv.gateway.cfg.Timeouts.Idle, log)
	srv.track(wire, conn)
	defer srv.untrack(wire, conn)
	s := &milterSession{srv: srv, wire: wire, log: log}
	server := milter.NewServer(
		milter.WithMilter(func() milter.Milter { return s }),
		milter.WithNegotiationCallback(negotiate),
		milter.WithMacroRequest(milter.StageMail, []milter.MacroName{milter.MacroAuthType, milter.MacroAuthAuthen}),
		milter.WithMacroRequest(milter.StageEOM, []milter.MacroName{milter.MacroQueueId}),
	)
	server.Serve(&singleConnListener{wire: wire}) // until the connection ends
	server.Shutdown(context.Background())
}

// A singleConnListener returns one connection, and closes when that connection ends.
type singleConnListener struct {
	wire     *milterwire.Conn
	accepted bool
}

// Accept implements net.Listener.
func (l *singleConnListener) Accept() (net.Conn, error) {
	if !l.accepted {
		l.accepted = true
		return l.wire, nil
	}
	<-l.wire.Closed
	return nil, net.ErrClosed
}

// Close implements net.Listener.
func (l *singleConnListener) Close() error { return nil }

// Addr implements net.Listener.
func (l *singleConnListener) Addr() net.Addr { return l.wire.LocalAddr() }

// negotiate requests the edits that the milter needs, and opts out of the events and replies that it does not. The
// protocol options are optional, since older MTAs lack them.
func negotiate(
	version, _ uint32, actions, _ milter.OptAction, protocol, _ milter.OptProtocol, _ milter.DataSize,
) (uint32, milter.OptAction, milter.OptProtocol, milter.DataSize, error) {
	const needed = milter.OptAddHeader | milter.OptChangeHeader | milter.OptChangeBody
	if actions&needed != needed {
		return 0, 0, 0, 0, errors.New("the MTA does not allow milters to change messages")
	}
	const optional = milter.OptNoConnect | milter.OptNoHelo | milter.OptNoData | milter.OptNoUnknown |
		milter.OptNoRcptReply | milter.OptNoHeaderReply | milter.OptHeaderLeadingSpace
	agreedVersion := min(version, milter.MaxServerProtocolVersion)
	agreedActions := actions & (needed | milter.OptSetMacros)
	return agreedVersion, agreedActions, protocol & optional, milter.DataSize64K, nil
}

// MailFrom begins a message. One that belongs to no account is accepted at once, so the MTA does not send the rest of
// it, unless it may have to be examined.
func (s *milterSession) MailFrom(from, _ string, m milter.Modifier) (resp *milter.Response, _ error) {
	defer s.recoverPanic(&resp)
	s.endMessage()
	login := m.Get(milter.MacroAuthAuthen)
	// Mail without a login and bounces, which have no sender, belong to no account.
	if login == "" || m.Get(milter.MacroAuthType) == "" || from == "" {
		return s.beginUnowned(newHeldMessage(s, from)), nil
	}
	path, err := parseUTF8Path(from)
	if err != nil { // no account has such an address
		return s.beginUnowned(newHeldMessage(s, from)), nil
	}

	held := newHeldMessage(s, path)
	ctx, cancel := context.WithTimeout(held.ctx, s.srv.gateway.cfg.Timeouts.Progress)
	defer cancel()
	if err := held.identifySender(ctx, s.srv.port.qualifyLogin(login)); err != nil {
		return s.reject(err)
	}
	if held.unowned() && held.pendingLogin == "" {
		return s.beginUnowned(held), nil
	}
	s.held = held
	return milter.RespContinue, nil
}

func (s *milterSession) beginUnowned(held *heldMessage) *milter.Response {
	held.optional = true
	s.held = held
	if held.isExamined() {
		return milter.RespContinue
	}
	return s.skipUnowned()
}

func (s *milterSession) skipUnowned() *milter.Response {
	held := s.held
	s.endMessage()
	if held.login != "" { // the statistics omit incoming mail
		held.reportSkipped(mailreport.NoAccount)
	}
	return milter.RespAccept
}

// RcptTo records a recipient.
func (s *milterSession) RcptTo(to, _ string, _ milter.Modifier) (_ *milter.Response, err error) {
	defer s.disconnectOnPanic(&err)
	if s.held != nil {
		s.held.rcpt(to)
		if s.held.skipReason != nil && s.held.isExamined() { // the envelope prevents links, but not a check
			s.held.scanOnly = skipReason(s.held.skipReason)
			s.held.skipReason = nil
		}
	}
	return milter.RespContinue, nil
}

// Header records one header field.
func (s *milterSession) Header(name, value string, m milter.Modifier) (_ *milter.Response, err error) {
	defer s.disconnectOnPanic(&err)
	if s.held != nil {
		if m.Protocol()&milter.OptHeaderLeadingSpace == 0 {
			value = " " + value // restore the space that the MTA stripped
		}
		s.held.addField(name, value)
	}
	return milter.RespContinue, nil
}

// Headers marks the end of the header and starts processing the message.
func (s *milterSession) Headers(m milter.Modifier) (resp *milter.Response, _ error) {
	defer s.recoverPanic(&resp)
	if s.held == nil || s.isProcessing() {
		return s.passUnchanged(milterwire.ErrBadFrame), nil
	}
	if s.held.optional && !s.held.isOutgoing() {
		return s.skipUnowned(), nil
	}
	if err := s.held.start(); err != nil {
		return s.passUnchanged(err), nil
	}
	s.wire.SetBusy(true)
	return s.BodyChunk(append(s.held.header, "\r\n"...), m)
}

// isProcessing reports whether there is a message whose header is complete and whose processing has started.
func (s *milterSession) isProcessing() bool { return s.held != nil && s.held.done != nil }

// BodyChunk passes part of the body to the processing goroutine. It may retain chunk, because go-milter allocates one
// for each command.
func (s *milterSession) BodyChunk(chunk []byte, m milter.Modifier) (resp *milter.Response, _ error) {
	defer s.recoverPanic(&resp)
	if !s.isProcessing() {
		return s.passUnchanged(milterwire.ErrBadFrame), nil
	}
	s.held.size += int64(len(chunk))
	if s.held.size > s.srv.gateway.cfg.MaxMessageBytes {
		return s.passUnchanged(errTooLarge), nil
	}
	if !s.feed(m, s.held.chunks, chunk) {
		return s.reject(s.held.err)
	}
	return milter.RespContinue, nil
}

// EndOfMessage sends the edits and the final reply, but only after the content is stored and the grant exists. Once the
// reply is sent, the grant stays regardless of what the MTA does with the message.
func (s *milterSession) EndOfMessage(m milter.Modifier) (resp *milter.Response, _ error) {
	defer s.recoverPanic(&resp)
	if !s.isProcessing() {
		return s.passUnchanged(milterwire.ErrBadFrame), nil
	}

	held := s.held
	close(held.chunks)
	s.feed(m, nil, nil) // wait for processing to finish
	if held.err != nil {
		return s.reject(held.err)
	}
	if err := held.sendEdits(m); err != nil {
		return s.reject(err)
	}
	// If the MTA has disconnected, the message will not be sent, so its grant must be undone.
	if held.granted && s.wire.Lost() {
		return s.reject(errAborted)
	}

	queueID := m.Get(milter.MacroQueueId)
	s.wire.AfterWrite = func(err error) {
		held.replied = err == nil
		if held.replied {
			held.log.InfoContext(held.ctx, "message returned to the MTA",
				"queue", queueID, "recipients", len(held.sentMessage.Recipients), "files", held.linkedFiles)
			s.contain(func() {
				held.reportOutcome(true)
				s.srv.reportAttempt(s.wire.RemoteAddr(), held.delivery, nil)
			})
		}
		s.endMessage()
	}
	return milter.RespAccept, nil
}

// Abort ends the current message. MTAs also send it after a completed message.
func (s *milterSession) Abort(milter.Modifier) (err error) {
	defer s.disconnectOnPanic(&err)
	s.endMessage()
	return nil
}

// Cleanup ends the current message when the connection closes.
func (s *milterSession) Cleanup(milter.Modifier) { s.contain(s.endMessage) }

// endMessage ends the current message, if any, and undoes its grant unless the MTA got the final reply.
func (s *milterSession) endMessage() {
	held := s.held
	if held == nil {
		return
	}
	s.held = nil
	s.wire.SetBusy(false)
	held.end()
	if held.archiveCopy != nil {
		s.srv.wg.Go(func() { s.contain(func() { held.settleArchiveCopy(held.replied) }) })
	}
	if held.granted && !held.replied {
		s.srv.wg.Go(func() { s.contain(held.undo) }) // in the background, since the MTA's timeout may be shorter
	}
}

// feed sends chunk to the processing goroutine, or returns false if that has finished. With a nil channel it just waits
// for it to finish. While waiting, it sends progress notifications, and cancels processing if the MTA has disconnected
// or given up.
func (s *milterSession) feed(m milter.Modifier, chunks chan<- []byte, chunk []byte) bool {
	for {
		select {
		case chunks <- chunk:
			return true
		case <-s.held.done:
			return false
		case <-time.After(s.srv.gateway.cfg.Timeouts.Progress):
		}
		if s.wire.Lost() {
			s.held.cancel(errAborted)
		} else {
			m.Progress() // old MTAs do not support it, and Lost detects a disconnect
		}
	}
}

// reject ends the message and returns the reply for the MTA's client. Errors that only prevent extracting attachments
// let the message pass unchanged, because accepting mail is the MTA's decision. If the MTA has stopped waiting, the
// connection is closed instead, or it would take the reply for that of its next command.
func (s *milterSession) reject(err error) (*milter.Response, error) {
	for _, passable := range []error{errkind.ErrDenied, errTooManyHops, message.ErrHeaderTooLarge} {
		if errors.Is(err, passable) {
			return s.passUnchanged(err), nil
		}
	}
	if errors.Is(err, errAborted) {
		s.log.InfoContext(s.srv.ctx, "milter message aborted by the MTA", "err", err)
		s.endMessage()
		return nil, io.EOF
	}
	if s.held != nil && s.held.optional && !isRejectedFile(err) {
		return s.passUnchanged(err), nil
	}

	return s.refuse(s.held, err), nil
}

// refuse ends the message, which may be nil, and returns the negative reply for err.
func (s *milterSession) refuse(held *heldMessage, err error) *milter.Response {
	reply := replyFor(err)
	s.log.InfoContext(s.srv.ctx, "message rejected", "answer", reply.Code, "err", err)
	s.endMessage()
	var d *delivery
	if held != nil {
		d = held.delivery
	}
	s.srv.reportAttempt(s.wire.RemoteAddr(), d, err)
	if reply.Code == 421 {
		reply.Code = 451 // no need to disconnect the MTA's client
	}
	resp, err := milter.RejectWithCodeAndReason(uint16(reply.Code), strings.Join(reply.Lines, "\n"))
	if err != nil {
		return milter.RespTempFail
	}
	return resp
}

// passUnchanged accepts the message without editing it, unless that would bypass the virus scanner or the sharing policy.
func (s *milterSession) passUnchanged(cause error) *milter.Response {
	held := s.held
	s.endMessage()
	if held != nil {
		if err := held.checkUnread(s.srv.ctx, cause); err != nil {
			return s.refuse(held, err)
		}
		if err := held.checkUnreadProtected(s.srv.ctx, cause); err != nil {
			return s.refuse(held, err)
		}
		held.reportSkipped(skipReason(cause))
	}
	s.log.InfoContext(s.srv.ctx, "passing message through unchanged", "err", cause)
	return milter.RespAccept
}

// isUnreadable reports whether cause is a fault of the message that has no permanent reply of its own.
func isUnreadable(cause error) bool {
	return errors.Is(cause, errAmbiguousHeader) || errors.Is(cause, errTooLarge) || errors.Is(cause, errTooManyRecipients)
}

func skipReason(cause error) mailreport.Reason {
	switch {
	case errors.Is(cause, errkind.ErrDenied):
		return mailreport.NoAccount
	case errors.Is(cause, errTooLarge), errors.Is(cause, errTooManyRecipients), errors.Is(cause, message.ErrHeaderTooLarge):
		return mailreport.TooLarge
	}
	return mailreport.Malformed
}

// recoverPanic turns a panic into a rejection. go-milter would let it crash the process.
func (s *milterSession) recoverPanic(resp **milter.Response) {
	if p := recover(); p != nil {
		_ = lifecycle.ReportPanic(s.srv.ctx, s.log, "milter", p)
		*resp, _ = s.reject(errPanic)
	}
}

// disconnectOnPanic is recoverPanic for the commands to which the MTA may expect no reply.
func (s *milterSession) disconnectOnPanic(err *error) {
	if p := recover(); p != nil {
		*err = lifecycle.ReportPanic(s.srv.ctx, s.log, "milter", p)
	}
}

// contain runs a step whose panic cannot be turned into a reply.
func (s *milterSession) contain(step func()) {
	_ = lifecycle.Contain(s.srv.ctx, s.log, "milter", func() error {
		step()
		return nil
	})
}
