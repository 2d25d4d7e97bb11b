package testnet

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/testutil/smtptest"
	"github.com/valise-mail/valise/node/api"
)

// MailSink is a small SMTP server that stores every message that it receives. It stands in for the recipients' mail
// servers.
type MailSink struct {
	server   *smtp.Server
	listener net.Listener
	addr     string
	done     sync.WaitGroup

	mu             sync.Mutex // guards the fields below
	messages       []ReceivedMessage
	rejected       []ReceivedMessage
	arrived        chan struct{} // closed and replaced at each message
	dataErr        error
	rcptErrs       map[string]*smtp.SMTPError // the reply to RCPT, by recipient
	unavailable    bool
	beforeReply    func(ReceivedMessage)
	dropReplies    bool
	login          string // if not empty, the "user password" that clients must log in with
	token          string // if not empty, the access token that replaces the password
	senderPassword string // if not empty, senders must log in as themselves
}

// ReceivedMessage is a message that was submitted to a MailSink.
type ReceivedMessage struct {
	From string
	To   []string
	Data []byte // with dot-stuffing removed
}

const maxMessageBytes = 1 << 30

// NewMailSink starts a MailSink on a free loopback port.
func NewMailSink() (*MailSink, error) { return ListenMailSink("127.0.0.1:0", nil) }

// ListenMailSink starts a MailSink at addr. It offers STARTTLS if config is not nil.
func ListenMailSink(addr string, config *tls.Config) (*MailSink, error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	s := &MailSink{listener: listener, addr: listener.Addr().String(), arrived: make(chan struct{})}

	s.server = smtp.NewServer(smtp.BackendFunc(func(conn *smtp.Conn) (smtp.Session, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.unavailable {
			return nil, &smtp.SMTPError{Code: 421, EnhancedCode: smtp.EnhancedCode{4, 3, 2}, Message: "not now"}
		}
		return &sinkSession{sink: s, conn: conn}, nil
	}))

	s.server.Domain = "mail.example.net"
	s.server.TLSConfig = config
	s.server.EnableSMTPUTF8 = true
	s.server.AllowInsecureAuth = true // it is on loopback
	s.server.MaxMessageBytes = maxMessageBytes
	s.server.MaxLineLength = 1 << 20

	s.done.Go(func() { _ = s.server.Serve(listener) })
	return s, nil
}

// Addr returns the server's address as host:port.
func (s *MailSink) Addr() string { return s.addr }

// Reject makes the server reply to the end of each message with err. With nil, it accepts messages again.
func (s *MailSink) Reject(err *smtp.SMTPError) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dataErr = nil
	if err != nil { // a nil pointer would make a non-nil error
		s.dataErr = err
	}
}

// RejectRecipient makes the server reply to RCPT for one recipient with err. With nil, it accepts the recipient again.
func (s *MailSink) RejectRecipient(to string, err *smtp.SMTPError) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rcptErrs == nil {
		s.rcptErrs = map[string]*smtp.SMTPError{}
	}
	s.rcptErrs[to] = err
}

// SetUnavailable sets whether the server rejects new sessions with status 421.
func (s *MailSink) SetUnavailable(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unavailable = on
}

// BeforeReply sets a function that is called with each received message before the server replies. nil removes it.
func (s *MailSink) BeforeReply(fn func(ReceivedMessage)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.beforeReply = fn
}

// DropReplies sets whether the server, after storing a message, breaks the connection instead of replying.
func (s *MailSink) DropReplies(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropReplies = on
}

// RequireLogin makes the server accept messages only from clients that log in with these credentials.
func (s *MailSink) RequireLogin(user, password string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.login = user + " " + password
}

// RequireSenderLogin makes the server act as a submission server. Clients must log in, and the user name must be the
// envelope sender or its local part. All users have the given password, unless RequireLogin or RequireToken sets other
// credentials. Cluster.AddUser stores it in the mailboxes that it creates. An empty password removes the requirement.
func (s *MailSink) RequireSenderLogin(password string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.senderPassword = password
}

// mailbox returns the request that lets an account send from address through this server.
func (s *MailSink) mailbox(account, address string) api.MailboxRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := api.MailboxRequest{Account: account, Address: address, NextHop: s.addr, TLS: "none"}
	if s.senderPassword != "" {
		r.User = address
		r.Password = s.senderPassword
	}
	return r
}

// RequireToken makes the server accept messages only from clients that log in with this OAuth access token.
func (s *MailSink) RequireToken(user, token string) {
	s.RequireLogin(user, "")
	s.mu.Lock()
	defer s.mu.Unlock()
	s.token = token
}

// Messages returns the messages accepted so far.
func (s *MailSink) Messages() []ReceivedMessage {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.messages)
}

// Rejected returns the messages rejected so far. A server learns a message's links even if it rejects the message.
func (s *MailSink) Rejected() []ReceivedMessage {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.rejected)
}

// Next waits for message number n, counted from 0.
func (s *MailSink) Next(ctx context.Context, n int) (ReceivedMessage, error) {
	for {
		s.mu.Lock()
		arrived := s.arrived
		if n < len(s.messages) {
			msg := s.messages[n]
			s.mu.Unlock()
			return msg, nil
		}
		s.mu.Unlock()

		select {
		case <-arrived:
		case <-ctx.Done():
			return ReceivedMessage{}, ctx.Err()
		}
	}
}

// Close stops the server and closes all sessions.
func (s *MailSink) Close() error {
	err := s.server.Close()
	s.listener.Close() // Serve may not have registered the listener yet
	s.done.Wait()
	if errors.Is(err, smtp.ErrServerClosed) {
		return nil
	}
	return err
}

// sinkSession handles the commands of one SMTP connection to a MailSink.
type sinkSession struct {
	sink          *MailSink
	conn          *smtp.Conn
	authenticated bool
	user          string // the login name, once authenticated
	msg           ReceivedMessage
}

func (s *sinkSession) AuthMechanisms() []string {
	s.sink.mu.Lock()
	defer s.sink.mu.Unlock()
	if s.sink.login == "" && s.sink.senderPassword == "" {
		return nil
	}
	if s.sink.token != "" {
		return []string{"XOAUTH2"}
	}
	return []string{sasl.Plain}
}

// xoauth2Server implements the server side of the XOAUTH2 mechanism.
type xoauth2Server struct{ session *sinkSession }

// Next checks the user name and access token in the client's response.
func (x xoauth2Server) Next(response []byte) ([]byte, bool, error) {
	x.session.sink.mu.Lock()
	defer x.session.sink.mu.Unlock()
	user := strings.TrimSpace(x.session.sink.login)
	want := "user=" + user + "\x01auth=Bearer " + x.session.sink.token + "\x01\x01"
	x.session.authenticated = string(response) == want
	if !x.session.authenticated {
		return nil, false, smtp.ErrAuthFailed
	}
	x.session.user = user
	return nil, true, nil
}

func (s *sinkSession) Auth(mech string) (sasl.Server, error) {
	if mech == "XOAUTH2" {
		return xoauth2Server{s}, nil
	}
	return sasl.NewPlainServer(func(_, user, password string) error {
		s.sink.mu.Lock()
		defer s.sink.mu.Unlock()
		s.authenticated = s.sink.login == user+" "+password
		if s.sink.login == "" && s.sink.senderPassword != "" {
			s.authenticated = password == s.sink.senderPassword
		}
		if !s.authenticated {
			return smtp.ErrAuthFailed
		}
		s.user = user
		return nil
	}), nil
}

func (s *sinkSession) Mail(from string, _ *smtp.MailOptions) error {
	s.sink.mu.Lock()
	checkSender := s.sink.senderPassword != ""
	s.sink.mu.Unlock()
	if checkSender {
		if err := smtptest.CheckSender(s.user, from); err != nil {
			return err
		}
	}
	if len(s.AuthMechanisms()) > 0 && !s.authenticated {
		return smtp.ErrAuthRequired
	}
	s.msg.From = from
	return nil
}

func (s *sinkSession) Rcpt(to string, _ *smtp.RcptOptions) error {
	s.sink.mu.Lock()
	defer s.sink.mu.Unlock()
	if err := s.sink.rcptErrs[to]; err != nil {
		return err
	}
	s.msg.To = append(s.msg.To, to)
	return nil
}

// Data stores a message as accepted or rejected, and applies the faults that the test has set.
func (s *sinkSession) Data(r io.Reader) error {
	var buf bytes.Buffer
	if _, err := io.Copy(&buf, io.LimitReader(r, maxMessageBytes)); err != nil {
		return err
	}
	s.msg.Data = buf.Bytes()

	s.sink.mu.Lock()
	beforeReply := s.sink.beforeReply
	s.sink.mu.Unlock()
	if beforeReply != nil {
		defer beforeReply(s.msg) // runs once the message is stored and the lock is released
	}

	s.sink.mu.Lock()
	defer s.sink.mu.Unlock()
	if s.sink.dataErr != nil {
		s.sink.rejected = append(s.sink.rejected, s.msg)
		return s.sink.dataErr
	}

	s.sink.messages = append(s.sink.messages, s.msg)
	close(s.sink.arrived)
	s.sink.arrived = make(chan struct{})
	if s.sink.dropReplies {
		// A deadline in the past makes the write of the reply fail.
		s.conn.Conn().SetDeadline(time.Unix(1, 0))
	}
	return nil
}

func (s *sinkSession) Reset()        { s.msg = ReceivedMessage{} }
func (s *sinkSession) Logout() error { return nil }
