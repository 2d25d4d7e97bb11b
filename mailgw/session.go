package mailgw

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/netio/connlimit"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
)

// A session is one SMTP dialogue with a client. go-smtp calls its methods sequentially from one goroutine.
//
// The client is a mail client that logs in or, on a filter port, a trusted mail server (MTA). In a pass-through login,
// the user's own mail server verifies the password. Commands are forwarded to the next hop, the server that will send
// the message, and its replies reach the client through cc.replyOverride.
type session struct {
	srv             *server
	cc              *clientConn
	smtpConn        *smtp.Conn
	log             *slog.Logger
	sender          Sender
	authenticated   bool                // the client has logged in or is a trusted MTA
	passThrough     *passThrough        // set after a pass-through login
	pendingLogin    *passThrough        // set during a pass-through login
	finishAttempt   func(attemptResult) // ends the login attempt in progress, if any
	repeatsLogin    bool                // that attempt has been rejected before; see rejectedLogins
	authFailures    int
	countedAsSender bool               // it holds a slot of limiter.senders
	idleHop         *smtpclient.Hop    // a connection to reuse for the next message, or nil
	idleHopTarget   smtpclient.NextHop // where idleHop leads; unused by filters, which have one next hop
	tx              *transaction       // nil outside a mail transaction
	received        *delivery          // set from DATA to the end of the transaction
	postponed       postponement
	nextHopErr      error // why a filter that postpones errors could not connect at EHLO or LHLO
}

// newSession creates go-smtp's session for a connection. A trusted MTA counts as authenticated from the start.
func (srv *server) newSession(c *smtp.Conn) (smtp.Session, error) {
	cc, ok := c.Conn().(*clientConn)
	if !ok {
		return nil, fmt.Errorf("unexpected connection type %T", c.Conn())
	}
	s := &session{srv: srv, cc: cc, smtpConn: c, log: srv.gateway.log.With("remote", cc.RemoteAddr().String())}
	if srv.port.Connector != nil {
		return newConnectorSession(s), nil
	}
	if srv.port.isFilter() && srv.port.trusts(cc.conn) {
		s.authenticated = true
		cc.clearAuthDeadline()
		if err := s.connectNextHop(); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// passThroughDirectory returns nil if pass-through logins are disabled.
func (s *session) passThroughDirectory() PassThroughDirectory { return s.srv.gateway.cfg.Table }

// AuthMechanisms returns the SASL mechanisms to offer. Without TLS, AUTH is offered only on loopback.
func (s *session) AuthMechanisms() []string {
	if !s.mayAuth() {
		return nil
	}
	if directory := s.passThroughDirectory(); directory != nil && directory.Tokens() {
		return []string{sasl.Plain, sasl.Login, smtpclient.XOAuth2, smtpclient.OAuthBearer}
	}
	return []string{sasl.Plain, sasl.Login}
}

func (s *session) mayAuth() bool {
	return !s.srv.port.isFilter() && (s.cc.isTLS || connlimit.IPOf(s.cc.RemoteAddr()).IsLoopback())
}

// Auth returns the SASL server for an AUTH command.
func (s *session) Auth(mech string) (sasl.Server, error) {
	if s.srv.port.isFilter() {
		return nil, smtp.ErrAuthUnknownMechanism
	}
	if !s.mayAuth() {
		return nil, s.reject("login refused", errNeedsTLS)
	}
	switch mech {
	case sasl.Plain:
		return failureReporter{newPlainServer(s.authenticate), s.authFailed}, nil
	case sasl.Login:
		return failureReporter{&loginServer{check: s.authenticate}, s.authFailed}, nil
	case smtpclient.XOAuth2, smtpclient.OAuthBearer:
		if s.passThroughDirectory() != nil {
			return failureReporter{&bearerServer{session: s, mech: mech}, s.authFailed}, nil
		}
	}
	return nil, smtp.ErrAuthUnknownMechanism
}

// authenticate checks a password with the Directory, and then, if that rejects it, with the mailbox's own server.
func (s *session) authenticate(user, password string) (err error) {
	defer s.recoverPanic(&err)
	login := s.newLogin(user)
	login.Password = password
	ctx, cancel := context.WithTimeout(s.srv.ctx, s.srv.gateway.cfg.Timeouts.Command)
	defer cancel()

	finish, err := s.beginLogin(ctx, login)
	if err != nil {
		return err
	}
	defer func() { finish(err) }()

	sender, err := s.srv.gateway.cfg.Directory.Authenticate(ctx, login)
	if errors.Is(err, ErrBadCredentials) && s.passThroughDirectory() != nil {
		return s.passThroughLogin(ctx, login, err)
	}
	if err != nil {
		return err
	}
	s.setSender(sender, nil)
	return nil
}

// newLogin returns a Login for this connection, without a password.
func (s *session) newLogin(user string) Login {
	return Login{User: user, Remote: connlimit.IPOf(s.cc.RemoteAddr()).String(), TLS: s.cc.isTLS}
}

// beginLogin charges a login attempt to the rate limiter. It must precede any lookup or dial. The attempt counts as
// failed until finish is called with its result.
func (s *session) beginLogin(ctx context.Context, login Login) (finish func(error), err error) {
	s.endLogin(attemptFailed) // go-smtp does not report that the client cancelled the previous AUTH
	src, rejected := connlimit.SourceOf(s.cc.RemoteAddr()), s.srv.gateway.limiter.rejected
	buckets, digest := loginKeys(src, login.User), rejected.digest(login)
	// At the ordinary limit, a different reply would reveal a colleague's old password.
	s.repeatsLogin = rejected.has(src, digest) && !s.srv.gateway.limiter.isExhausted(buckets)
	for i := range buckets {
		buckets[i].repeats = s.repeatsLogin
	}
	finishAttempt, ok := s.srv.gateway.limiter.beginAttempt(ctx, buckets)
	if !ok {
		return nil, errSourceLoginLimit
	}
	s.finishAttempt = finishAttempt
	return func(err error) {
		result := attemptIgnored // a server-side error
		switch {
		case err == nil:
			result = attemptSucceeded
		case errors.Is(err, ErrBadCredentials):
			s.srv.gateway.cfg.Refused() // the callback for failed logins
			result = attemptFailed
		case errors.Is(err, errNoTokens):
			// the server accepts no access tokens, and finding that out cost a connection
			result = attemptFailed
		}
		rejected.record(src, digest, errors.Is(err, ErrBadCredentials))
		s.endLogin(result)
	}, nil
}

// endLogin ends the login attempt in progress, if any.
func (s *session) endLogin(result attemptResult) {
	if s.finishAttempt != nil {
		s.finishAttempt(result)
		s.finishAttempt = nil
	}
}

// setSender records a successful login. pt is nil unless it was a pass-through login.
func (s *session) setSender(sender Sender, pt *passThrough) {
	s.sender = sender
	s.authenticated = true
	s.passThrough = pt
	s.cc.clearAuthDeadline()
	s.log = s.log.With("account", sender.Account)
}

// authFailed counts a failed AUTH command, and ends the connection after Limits.LoginTries of them. ErrTryLater is not
// the client's fault and does not count.
func (s *session) authFailed(err error) error {
	if errors.Is(err, errkind.ErrTryLater) {
		err = fmt.Errorf("%w: %w", errAuthUnavailable, err)
	} else {
		s.authFailures++
		if s.authFailures >= s.srv.gateway.cfg.Limits.LoginTries {
			err = errors.Join(errConnLoginLimit, err)
		}
	}
	return s.reject("login refused", err)
}

// Mail begins a transaction. It connects to the next hop, so that an unreachable server is reported before the message
// is transferred.
func (s *session) Mail(_ string, opts *smtp.MailOptions) (err error) {
	defer s.convertError("sender rejected", &err)
	defer s.recoverPanic(&err)
	switch {
	case !s.authenticated && s.srv.port.isFilter():
		return errUntrustedPeer
	case !s.authenticated:
		return errAuthRequired
	case s.cc.inTransaction:
		return errNestedMail
	}

	mail, err := s.readEnvelope(opts)
	if err != nil {
		return err
	}
	if err := s.checkSendLimits(); err != nil {
		return err
	}

	tx, reply, err := s.begin(mail)
	err = s.srv.port.deferRelayRefusal(err)
	if s.srv.port.postponesMail(err) {
		s.postponeMail(mail.from, err)
		return nil
	}
	if err != nil {
		return err
	}
	s.tx = tx
	if s.srv.port.LMTP {
		tx.writeReply = s.cc.reply
	}
	s.cc.inTransaction = true
	s.cc.replyOverride = reply.Wire()
	return nil
}

// An envelope holds the arguments of MAIL.
type envelope struct {
	from     string
	params   string // see forwardedParams
	body8Bit bool
}

func (s *session) readEnvelope(opts *smtp.MailOptions) (envelope, error) {
	if s.cc.sizeTooLarge {
		return envelope{}, errDeclaredSize
	}
	s.cc.smtpUTF8 = opts.UTF8
	from, err := s.path()
	return envelope{from: from, params: s.forwardedParams(from, mailParams), body8Bit: opts.Body == smtp.Body8BitMIME}, err
}

// Rcpt forwards a recipient to the next hop and relays the reply.
func (s *session) Rcpt(_ string, _ *smtp.RcptOptions) (err error) {
	defer s.convertError("recipient rejected", &err)
	defer s.recoverPanic(&err)
	to, err := s.path()
	if err != nil {
		return err
	}
	if to == "" {
		return errBadPath
	}
	if s.postponed.err != nil {
		s.postponeRecipient(to, s.postponed.err)
		return nil
	}
	if err := s.tx.checkRecipientLimit(len(s.tx.sentMessage.Recipients) + 1); err != nil {
		return err
	}

	reply, err := s.tx.rcpt(to, s.forwardedParams(to, rcptParams))
	err = s.srv.port.deferRelayRefusal(err)
	if s.srv.port.postponesRecipient(err) {
		s.postponeRecipient(to, err)
		return nil
	}
	if err != nil {
		return err
	}
	s.cc.replyOverride = reply.Wire()
	return nil
}

// path returns the path of the command that is being handled, as the client wrote it.
func (s *session) path() (string, error) {
	_, path, _ := strings.Cut(s.cc.line, ":")
	if s.cc.smtpUTF8 {
		return parseUTF8Path(path)
	}
	return parsePath(path)
}

// Data receives and delivers the message. It reads from clientConn, not from go-smtp's reader.
func (s *session) Data(io.Reader) (err error) {
	defer s.expandLMTPReplies()
	defer s.convertError("message rejected", &err)
	defer s.recoverPanic(&err)
	if len(s.forwardedRecipients()) == 0 {
		return s.deferPostponed()
	}
	s.received = s.tx.delivery
	reply, err := s.tx.deliver(s.cc.body, s.cc.body)
	if err != nil {
		return s.srv.port.deferRelayRefusal(err)
	}

	deferral := s.tx.groupDeferral
	if len(s.postponed.recipients) > 0 {
		deferral = s.postponed.recipients[0].err
		s.received.attempt.To = s.postponed.addresses()
	}
	s.reportAttempt(deferral)
	s.cc.replyOverride = reply.Wire()
	// go-smtp takes a custom reply only in the form of an error, even if it is positive.
	return &smtp.SMTPError{Code: reply.Code, EnhancedCode: reply.EnhancedCode}
}

// expandLMTPReplies turns the reply to a message into one reply per recipient (RFC 2033, section 4.2), skipping those
// already sent. Recipients without their own reply get the overall one.
func (s *session) expandLMTPReplies() {
	if !s.srv.port.LMTP || s.cc.replyOverride == nil {
		return
	}
	var replies [][]byte
	for i := range s.forwardedRecipients() {
		if i < s.tx.repliesSent {
			continue
		}
		reply := s.cc.replyOverride
		if i < len(s.tx.replies) {
			reply = s.tx.replies[i].Wire()
		}
		replies = append(replies, reply)
	}
	s.cc.replyOverride = []byte{} // not nil, so go-smtp's reply is suppressed even if none is left
	for _, reply := range s.postponed.insertReplies(replies) {
		s.cc.replyOverride = append(s.cc.replyOverride, reply...)
	}
}

// Reset ends the transaction, and keeps its connection to the next hop if that can be reused.
func (s *session) Reset() {
	s.cc.inTransaction = false
	s.cc.xforward = nil
	s.received = nil
	s.postponed = postponement{}
	if s.tx != nil {
		if hop := s.tx.upstream.detach(s.srv.ctx); hop != nil {
			s.setIdleHop(hop, s.tx.upstream.target)
		}
		s.tx = nil
	}
}

// Logout releases everything that the session holds.
func (s *session) Logout() error {
	s.Reset()
	if s.countedAsSender {
		s.srv.gateway.limiter.senders.Release(s.sender.Account)
	}
	s.passThrough.close()
	s.pendingLogin.close()
	s.endLogin(attemptFailed) // the client may have left during AUTH
	s.poolIdleHop()
	return nil
}

// recoverPanic turns a panic into an error, so that one message cannot affect other sessions.
func (s *session) recoverPanic(err *error) {
	if p := recover(); p != nil {
		_ = lifecycle.ReportPanic(s.srv.ctx, s.log, "mail gateway", p)
		*err = errPanic
	}
}

// convertError reports the failure of MAIL, RCPT or DATA, and replaces *err with an SMTP error for go-smtp. It does nothing if
// *err is nil or already is one.
func (s *session) convertError(logMessage string, err *error) {
	if _, ok := (*err).(*smtp.SMTPError); ok || *err == nil {
		return
	}
	s.reportAttempt(*err)
	*err = s.reject(logMessage, *err)
}

func (s *session) reportAttempt(err error) { s.srv.reportAttempt(s.cc.RemoteAddr(), s.received, err) }

// reject logs err and arranges for its reply to be sent to the client.
func (s *session) reject(logMessage string, err error) error {
	reply := replyFor(s.passThrough.annotateAuthError(err))
	level := slog.LevelInfo
	if errors.Is(err, errConnectorMismatch) || errors.Is(err, ErrNoCodeSender) { // the organisation's mail may be held up
		level = slog.LevelWarn
	}
	s.log.Log(s.srv.ctx, level, logMessage, "answer", reply.Code, "err", err)
	if !errors.Is(err, errAborted) {
		s.cc.replyOverride = reply.Wire()
	}
	if reply.Code == 421 {
		s.cc.hangUp = true
	}
	return &smtp.SMTPError{Code: reply.Code, EnhancedCode: reply.EnhancedCode}
}
