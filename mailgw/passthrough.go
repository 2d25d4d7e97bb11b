package mailgw

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/valise-mail/valise/internal/netio/connlimit"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
)

// A passThrough is a login that is verified by the mailbox's own server. The credential is needed for later connections
// to that server, so it is kept, but only in memory and only for the session.
//
// Two rate limits apply: one counts the client's failed logins, and the other counts connections to the server that
// lead to no login.
type passThrough struct {
	server  smtpclient.NextHop // the server, with the credential
	conn    *smtpclient.Hop    // the connection used to log in, until a message takes it over
	authErr error              // set once the server stops accepting the credential
	// reports to the limit on connections whether this one led to a login; nil once called
	finishDial func(attemptResult)
}

// LogValue implements slog.LogValuer. It omits the credential.
func (pt *passThrough) LogValue() slog.Value { return pt.server.LogValue() }

// String returns the server's address.
func (pt *passThrough) String() string { return pt.server.String() }

// GoString implements fmt.GoStringer. It omits the credential.
func (pt *passThrough) GoString() string { return pt.server.GoString() }

// A loginRejectedError is the server's rejection of a pass-through login. The reply is relayed verbatim.
type loginRejectedError struct{ reply smtpclient.Reply }

// Error implements error.
func (e *loginRejectedError) Error() string { return "the mail server: " + e.reply.Error() }

// Is makes a permanent rejection, but not a temporary one, count as a failed login.
func (e *loginRejectedError) Is(target error) bool {
	return target == ErrBadCredentials && e.reply.Code/100 == 5
}

// passThroughLogin verifies a password at the mailbox's own server. It returns noServerErr if there is no such server.
func (s *session) passThroughLogin(ctx context.Context, login Login, noServerErr error) error {
	err := s.dialMailboxServer(ctx, login)
	if errors.Is(err, ErrBadCredentials) {
		return noServerErr
	}
	if err != nil {
		return err
	}
	s.pendingLogin.server.Password = login.Password
	reply, err := s.pendingLogin.conn.Login(ctx, s.pendingLogin.server)
	return s.finishPassThrough(ctx, login, reply, err)
}

// dialMailboxServer connects to the server that is configured for the user, without logging in, and sets
// s.pendingLogin. The connection outlives ctx so that the first message can use it.
func (s *session) dialMailboxServer(ctx context.Context, login Login) error {
	s.pendingLogin.close()
	directory := s.srv.gateway.cfg.Table
	target, err := directory.Server(ctx, login)
	if err != nil {
		return fmt.Errorf("look up mail server for %s: %w", login.User, err)
	}

	finishDial, ok := s.srv.gateway.limiter.beginAttempt(ctx, s.dialKeys())
	if !ok {
		return errSourceLoginLimit
	}

	user := cmp.Or(target.User, login.User)
	target.User = "" // so that Dial does not log in
	conn, err := smtpclient.Dial(s.srv.ctx, s.srv.gateway.cfg.dialer(), target)
	if err != nil {
		finishDial(attemptFailed)
		return err
	}
	conn.Deadline, _ = ctx.Deadline()
	target.User = user
	s.pendingLogin = &passThrough{server: target, conn: conn, finishDial: finishDial}
	return nil
}

// dialKeys returns the bucket that limits pass-through connections for the client's source. It stops a client from
// making the gateway dial a failing or rate-limiting server indefinitely. Successful logins do not count.
func (s *session) dialKeys() []bucketKey {
	return []bucketKey{{src: connlimit.SourceOf(s.cc.RemoteAddr()), dials: true, repeats: s.repeatsLogin}}
}

// finishPassThrough completes a login, given the server's reply. The mailbox's owner is looked up only if the server
// accepted it.
func (s *session) finishPassThrough(ctx context.Context, login Login, reply smtpclient.Reply, err error) error {
	pending := s.pendingLogin
	s.pendingLogin = nil
	if err != nil {
		pending.close()
		return passThroughError(login, err)
	}
	directory := s.srv.gateway.cfg.Table
	sender, err := directory.Owner(ctx, login)
	if err != nil {
		pending.close()
		return passThroughError(login, err)
	}

	pending.conn.Deadline = time.Time{}
	// A connection that led to a login does not count against the limit.
	pending.finishDial(attemptIgnored)
	pending.finishDial = nil
	s.setSender(sender, pending)
	s.cc.replyOverride = reply.Wire()
	return nil
}

// passThroughError wraps the cause of a failed login. A negative reply from the server becomes a
// loginRejectedError, except for 421, which only announces that the connection is closing.
func passThroughError(login Login, err error) error {
	stageErr, ok := errors.AsType[*smtpclient.StageError](err)
	serverReplied := ok && stageErr.Err == nil
	if serverReplied && stageErr.Reply.Code >= 400 && stageErr.Reply.Code != 421 {
		return &loginRejectedError{stageErr.Reply}
	}
	return fmt.Errorf("login of %s: %w", login.User, err)
}

// route adds the session's credential to target, and hands over the login connection if it is still unused. With a nil
// receiver it returns target unchanged.
func (pt *passThrough) route(target smtpclient.NextHop) (smtpclient.NextHop, *smtpclient.Hop, error) {
	if pt == nil {
		return target, nil, nil
	}
	if pt.authErr != nil {
		return target, nil, pt.authErr
	}

	conn := pt.conn
	pt.conn = nil
	// Discard the connection if the server's settings have changed since the login.
	if conn != nil && (target.Addr != pt.server.Addr || target.Mode() != pt.server.Mode()) {
		conn.Abort()
		conn = nil
	}

	target.User = pt.server.User
	target.Password = pt.server.Password
	target.Token = pt.server.Token
	return target, conn, nil
}

// annotateAuthError marks a later rejection of the session's credential, so that the reply asks the client to log in
// again instead of blaming a stored password. The credential is not tried again.
func (pt *passThrough) annotateAuthError(err error) error {
	stageErr, ok := errors.AsType[*smtpclient.StageError](err)
	loginRejected := ok && stageErr.Stage == smtpclient.StageAuth && stageErr.Err == nil
	if pt == nil || !loginRejected {
		return err
	}
	annotated := *stageErr
	annotated.PassThrough = true
	pt.authErr = &annotated
	return pt.authErr
}

// close closes an unused connection, and counts an unfinished login as failed.
func (pt *passThrough) close() {
	if pt == nil {
		return
	}
	if pt.finishDial != nil {
		pt.finishDial(attemptFailed)
		pt.finishDial = nil
	}
	if pt.conn != nil {
		pt.conn.Abort()
		pt.conn = nil
	}
}

// A bearerServer relays AUTH XOAUTH2 and OAUTHBEARER to the mailbox's own server, step by step.
type bearerServer struct {
	session     *session
	mech        string
	login       Login
	finishLogin func(error) // ends the login attempt; nil before the first step
}

// Next relays one step of the exchange. The first step connects to the server.
func (b *bearerServer) Next(response []byte) (challenge []byte, done bool, err error) {
	if response == nil {
		return nil, false, nil // an empty challenge requests the initial response (RFC 4954, section 4)
	}
	defer func() {
		if b.finishLogin != nil && (done || err != nil) {
			b.finishLogin(err)
		}
	}()
	defer b.session.recoverPanic(&err)
	ctx, cancel := context.WithTimeout(b.session.srv.ctx, b.session.srv.gateway.cfg.Timeouts.Command)
	defer cancel()

	var reply smtpclient.Reply
	// finishLogin is nil in the first step, which carries the token.
	if b.finishLogin == nil {
		token, beginErr := b.begin(ctx, response)
		if beginErr != nil {
			return nil, false, beginErr
		}
		// Re-encode the response instead of forwarding it. If it contained two users or tokens, the server might pick a
		// different one.
		reply, err = b.session.pendingLogin.conn.Auth(b.mech, smtpclient.FormatBearer(b.mech, b.login.User, token))
	} else { // acknowledge the error challenge, ignoring what the client sent
		reply, err = b.session.pendingLogin.conn.Command(smtpclient.StageAuth, smtpclient.BearerErrorAck(b.mech))
	}

	if err == nil && reply.Code == 334 {
		challenge, err = base64.StdEncoding.DecodeString(reply.Lines[0])
		return challenge, false, err
	}
	reply, err = smtpclient.CheckAuthReply(reply, err)
	return nil, true, b.session.finishPassThrough(ctx, b.login, reply, err)
}

// begin parses the initial response, connects to the user's server and returns the token.
func (b *bearerServer) begin(ctx context.Context, response []byte) (token string, err error) {
	user, token, ok := smtpclient.ParseBearer(b.mech, response)
	if !ok {
		return "", errBadSASL
	}
	b.login = b.session.newLogin(user)
	finish, err := b.session.beginLogin(ctx, Login{User: user, Password: token})
	if err != nil {
		return "", err
	}
	b.finishLogin = finish

	if err := b.session.dialMailboxServer(ctx, b.login); err != nil {
		return "", err
	}
	if !b.session.pendingLogin.conn.Offers(b.mech) {
		b.session.pendingLogin.close()
		return "", errNoTokens
	}
	b.session.pendingLogin.server.User = user // must match the name sent with the token
	b.session.pendingLogin.server.Token = func(context.Context, string) (string, error) { return token, nil }
	return token, nil
}
