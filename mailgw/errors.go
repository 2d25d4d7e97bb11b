package mailgw

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
	"github.com/valise-mail/valise/mailgw/message"
)

// This file maps errors to SMTP replies. The next hop is the mail server to which the gateway forwards a
// message; replies call it "your mail server". The ledger is the cluster's replicated metadata store,
// and a grant is the record in it that makes a message's links work.

// Errors that a Publisher, Directory or Outbox may return, optionally wrapped. The errorReplies table maps them to SMTP
// replies.
var (
	// ErrNotDurable means that too few replicas could be stored. Sending the message again is safe.
	ErrNotDurable = errkind.Errorf(errkind.Unavailable, "not enough durable replicas")
	// ErrNoQuorum means that the ledger cannot be written at the moment. Sending the message again is safe.
	ErrNoQuorum = errkind.Errorf(errkind.Unavailable, "the ledger has no quorum")
	// ErrNotGranted means that a failed Grant definitely had no effect, so no Undo is needed. It is joined with the
	// error that determines the reply.
	ErrNotGranted = errors.New("no grant was created")
	// ErrInProgress means that another attempt to send the same message is in progress.
	ErrInProgress = errors.New("the same message is already being sent")
	// ErrHoldExpired means that held copies were not released in time and have been discarded.
	ErrHoldExpired = errors.New("the held copies have expired")
	// ErrTooManyLinks means that a message has too many recipients to give each separate links.
	ErrTooManyLinks = errkind.Invalidf("too many recipients for per-recipient links")
	// ErrTooManyFiles means that a message's attachments and recipients do not fit into one ledger transaction.
	ErrTooManyFiles = errkind.Invalidf("too many attachments for so many recipients")
	// ErrNoSpace means that the store is full.
	ErrNoSpace = errkind.Errorf(errkind.Full, "no space left in the store")
	// ErrSendLimit means that the account has reached its sending limit.
	ErrSendLimit = errkind.Invalidf("the account has reached its daily sending limit")
	// ErrNotYours means that an address does not belong to the account.
	ErrNotYours = authz.ErrNotYours
	// ErrBadCredentials means that the user is unknown or the password is wrong. The two are deliberately
	// indistinguishable.
	ErrBadCredentials = errkind.Invalidf("bad credentials")
	// ErrNoAccount means that a pass-through login succeeded for an address without an account.
	ErrNoAccount = authz.ErrNoAccount
	// ErrNoServer means that no next hop is configured for a mailbox.
	ErrNoServer = errkind.Invalidf("the mailbox has no mail server")
	// ErrNoCodeSender means that the links are internal or require email verification, but their codes cannot be sent.
	ErrNoCodeSender = errkind.Errorf(errkind.Unavailable, "the links need verification codes, which cannot be sent")
)

// Errors that the gateway detects itself.
var (
	errStoreTimeout        = errors.New("storing attachments has stopped making progress")
	errTooManyHops         = errors.New("more than 100 Received lines")
	errForeignHeaderSender = errors.New("the header names another sender")
	errDisputedAddress     = errors.New("the attachments must become links, but two people claim the sender's address")
	errUnreadableSender    = errors.New("the header's sender cannot be read")
	errTwoSenders          = errors.New("the header names its sender twice")
	errNeeds8Bit           = errors.New("the message needs 8BITMIME, which the next hop does not support")
	errNeedsUTF8           = errors.New("an address is not ASCII")
	errBadPath             = errors.New("not an address")
	errAuthRequired        = errors.New("AUTH is required first")
	errUntrustedPeer       = errors.New("the client is not a trusted MTA")
	errClientHandshake     = errors.New("the TLS handshake with the client failed")
	errWrongProtocol       = errors.New("the client's greeting is for another protocol")
	errTooManyConnections  = errors.New("too many connections")
	errUnknownHost         = errors.New("the client is not the mail host")
	errOtherTenant         = errors.New("the message is from another tenant")
	errConnectorMismatch   = errors.New("the message does not match the connector's settings")
	errRecipientDeferred   = errors.New("the next hop recently deferred this recipient")
	errRecipientLimit      = errors.New("the next hop accepts no more recipients at a time")
	errOtherBody           = errors.New("a partly delivered message had the same header, but another body")
	errDeclaredSize        = errors.New("SIZE exceeds the message size limit")
	errNestedMail          = errors.New("nested MAIL command")
	errNeedsTLS            = errors.New("AUTH without TLS")
	errTooManySessions     = errors.New("too many concurrent sessions for this account")
	errSourceLoginLimit    = errors.New("too many failed logins from this address")
	errConnLoginLimit      = errors.New("too many failed logins in this connection")
	errNoTokens            = errors.New("the mail server does not offer this AUTH mechanism")
	errAuthUnavailable     = errors.New("authentication is temporarily unavailable")
	errBadSASL             = errors.New("malformed AUTH")
	errForeignAuthzID      = errors.New("AUTH for another identity")
	errPanic               = errors.New("panic")

	errOutcomeUnknown = errors.New("no reply after the final dot")
)

// An errorReply is the SMTP reply for one kind of error.
type errorReply struct {
	err      error
	code     int
	enhanced smtp.EnhancedCode
	text     string
}

// errorReplies maps errors to replies. The first match applies, and kindReplies covers unlisted errors. An error that an
// operator can fix in the configuration gets a temporary reply, so that a mail server keeps the message.
var errorReplies = []errorReply{
	// Authentication and accounts.
	{err: errAuthRequired, code: 530, enhanced: smtp.EnhancedCode{5, 7, 0}, text: "authentication required"},
	{
		err:      errUntrustedPeer,
		code:     451,
		enhanced: smtp.EnhancedCode{4, 7, 1},
		text:     "only this machine and listed servers with a client certificate may relay mail here",
	},
	{
		err:      errClientHandshake, // only reported, because the connection is unusable
		code:     421,
		enhanced: smtp.EnhancedCode{4, 7, 0},
		text:     "the TLS handshake failed: each side must trust the authority of the other's certificate",
	},
	{
		err:      errWrongProtocol,
		code:     421, // after a 5xx to LHLO, Postfix bounces the message
		enhanced: smtp.EnhancedCode{4, 3, 5},
		text:     "wrong protocol: use LHLO on an LMTP port, and EHLO on an SMTP port",
	},
	{err: errTooManyConnections, code: 421, enhanced: smtp.EnhancedCode{4, 7, 0}, text: "too many connections, please try again later"},
	{
		err:      errUnknownHost,
		code:     451, // the host's addresses or certificate may have changed
		enhanced: smtp.EnhancedCode{4, 7, 1},
		text:     "relay denied: this port accepts only the organisation's mail host, with STARTTLS",
	},
	{err: errOtherTenant, code: 550, enhanced: smtp.EnhancedCode{5, 7, 1}, text: "relay denied"},
	{
		err:      errConnectorMismatch,
		code:     451,
		enhanced: smtp.EnhancedCode{4, 7, 1},
		text:     "relay denied: the secret or the tenant ID is not correct; see the log of the Valise node",
	},
	{
		err:      errNeedsTLS,
		code:     538,
		enhanced: smtp.EnhancedCode{5, 7, 11},
		text:     "encryption required: use STARTTLS first",
	},
	{err: errConnLoginLimit, code: 421, enhanced: smtp.EnhancedCode{4, 7, 0}, text: "too many failed logins, goodbye"},
	{
		err:      errSourceLoginLimit,
		code:     454,
		enhanced: smtp.EnhancedCode{4, 7, 0},
		text:     "too many failed logins from your address, please try again later",
	},
	{
		err:      errAuthUnavailable,
		code:     454,
		enhanced: smtp.EnhancedCode{4, 7, 0},
		text:     "authentication is temporarily unavailable, please try again later",
	},
	{
		err:      errNoTokens,
		code:     504,
		enhanced: smtp.EnhancedCode{5, 5, 4},
		text:     "your mail server does not support this mechanism for access tokens: choose another authentication method",
	},
	{
		err:      errTooManySessions,
		code:     421,
		enhanced: smtp.EnhancedCode{4, 7, 0},
		text:     "too many concurrent connections for this account, please try again later",
	},
	{err: errBadSASL, code: 501, enhanced: smtp.EnhancedCode{5, 5, 2}, text: "malformed authentication data"},
	{
		err:      errForeignAuthzID,
		code:     535,
		enhanced: smtp.EnhancedCode{5, 7, 8},
		text:     "the authorization identity must be empty or the user",
	},
	{err: ErrBadCredentials, code: 535, enhanced: smtp.EnhancedCode{5, 7, 8}, text: "incorrect username or password"},
	{
		err:      ErrNoAccount,
		code:     535,
		enhanced: smtp.EnhancedCode{5, 7, 8},
		text:     "your mail server accepted the login, but there is no account here for this address: ask your administrator",
	},
	{err: errkind.ErrDenied, code: 550, enhanced: smtp.EnhancedCode{5, 7, 1}, text: "this account may not send mail"},
	{
		err:      ErrNoServer,
		code:     451,
		enhanced: smtp.EnhancedCode{4, 3, 5},
		text:     "no mail server is set for this mailbox, so mail cannot be sent: your administrator can set one on the Users page",
	},
	{
		err:      ErrNoCodeSender,
		code:     451,
		enhanced: smtp.EnhancedCode{4, 3, 5},
		text: "the links in this message need verification codes, which cannot be sent: " +
			"ask your administrator to set or test the system sender",
	},
	{
		err:      errkind.ErrTryLater,
		code:     451,
		enhanced: smtp.EnhancedCode{4, 3, 0},
		text:     "temporarily unavailable, please try again later",
	},
	{
		err:      ErrSendLimit,
		code:     450,
		enhanced: smtp.EnhancedCode{4, 7, 1},
		text: "this account has reached its daily sending limit: try again tomorrow, or ask your administrator. " +
			"If you did not send that much mail, change your password now",
	},
	// Commands and addresses.
	{
		err:      errNestedMail,
		code:     503,
		enhanced: smtp.EnhancedCode{5, 5, 1},
		text:     "a mail transaction is already in progress: send RSET first",
	},
	{
		err:      errRecipientDeferred,
		code:     451, // after 452, a client may skip the remaining recipients
		enhanced: smtp.EnhancedCode{4, 2, 0},
		text:     "the next hop recently deferred this recipient, please try again later",
	},
	{err: errRecipientLimit, code: 452, enhanced: smtp.EnhancedCode{4, 5, 3}, text: "too many recipients"},
	{
		err:      errOtherBody,
		code:     451,
		enhanced: smtp.EnhancedCode{4, 3, 0},
		text:     "an earlier message had the same Message-ID, please try again",
	},
	{err: errDeclaredSize, code: 552, enhanced: smtp.EnhancedCode{5, 3, 4}, text: "message too large"},
	{err: errBadPath, code: 553, enhanced: smtp.EnhancedCode{5, 1, 3}, text: "not a mail address"},
	{
		err:      errNeedsUTF8,
		code:     553,
		enhanced: smtp.EnhancedCode{5, 6, 7},
		text:     "addresses that are not ASCII (SMTPUTF8) are not supported here",
	},
	{
		err:      errForeignHeaderSender,
		code:     550,
		enhanced: smtp.EnhancedCode{5, 7, 1},
		text: "the header's sender is not an address of the authenticated account: " +
			"choose the account that owns it, or ask an administrator to let you send from it",
	},
	{
		err:      errDisputedAddress,
		code:     451,
		enhanced: smtp.EnhancedCode{4, 7, 1},
		text: "attachments must be sent as links, but your address is disputed: the directory gives it to someone " +
			"other than its account's owner. Ask an administrator to settle that",
	},
	{
		err:      errUnreadableSender,
		code:     550,
		enhanced: smtp.EnhancedCode{5, 1, 7},
		text: "the header's sender cannot be read as a mail address: check its quotes, commas and brackets; " +
			"names must be MIME-encoded or UTF-8",
	},
	{
		err:      errTwoSenders,
		code:     550,
		enhanced: smtp.EnhancedCode{5, 7, 1},
		text:     "the header has more than one From or Sender field",
	},
	{
		err:      ErrNotYours,
		code:     553,
		enhanced: smtp.EnhancedCode{5, 7, 1},
		text:     "not an address of the authenticated account: an administrator can let you send from it",
	},
	// The message.
	{err: message.ErrHeaderTooLarge, code: 552, enhanced: smtp.EnhancedCode{5, 3, 4}, text: "message header too large"},
	{
		err:      errTooManyHops,
		code:     554,
		enhanced: smtp.EnhancedCode{5, 4, 6},
		text:     "too many Received lines: mail loop detected",
	},
	{
		err:      errNeeds8Bit,
		code:     554,
		enhanced: smtp.EnhancedCode{5, 6, 3},
		text:     "the message contains 8-bit data, which your mail server does not accept",
	},
	{
		err:      ErrInProgress,
		code:     451,
		enhanced: smtp.EnhancedCode{4, 3, 0},
		text: "this message is already being sent: please try again in a few minutes; " +
			"recipients who have received it will be skipped",
	},
	{
		err:      ErrTooManyLinks,
		code:     554,
		enhanced: smtp.EnhancedCode{5, 5, 3},
		text:     "too many recipients for per-recipient links, please send to fewer at a time",
	},
	{
		err:      ErrTooManyFiles,
		code:     554,
		enhanced: smtp.EnhancedCode{5, 3, 4},
		text:     "too many attachments for so many recipients, please attach an archive or send to fewer at a time",
	},
	// The store.
	{err: errkind.ErrQuota, code: 452, enhanced: smtp.EnhancedCode{4, 2, 2}, text: "your quota for attachments is used up"},
	{err: ErrNoSpace, code: 452, enhanced: smtp.EnhancedCode{4, 3, 1}, text: "no space left for attachments"},
	{err: syscall.ENOSPC, code: 452, enhanced: smtp.EnhancedCode{4, 3, 1}, text: "no space left for messages"},
	{
		err:      errTooManyMessages,
		code:     452,
		enhanced: smtp.EnhancedCode{4, 3, 1},
		text:     "too many messages are being received, please try again later",
	},
	{
		err:      errkind.ErrNotChecked,
		code:     451,
		enhanced: smtp.EnhancedCode{4, 7, 0},
		text:     "attachments cannot be checked for data loss prevention at the moment, please try again later",
	},
	{
		err:      errkind.ErrNotScanned,
		code:     451,
		enhanced: smtp.EnhancedCode{4, 7, 0},
		text:     "attachments cannot be scanned for viruses at the moment, please try again later",
	},
	{
		err:      errStoreTimeout, // precedes the errors of the operations that it interrupts
		code:     451,
		enhanced: smtp.EnhancedCode{4, 3, 0},
		text:     "attachments could not be stored in time: storing has stopped making progress, please try again",
	},
	{
		err:      ErrNotDurable,
		code:     451,
		enhanced: smtp.EnhancedCode{4, 3, 0},
		text: "attachments could not be stored on enough of your organisation's servers: some are unreachable. " +
			"Please try again later",
	},
	{
		err:      ErrNoQuorum,
		code:     451,
		enhanced: smtp.EnhancedCode{4, 3, 0},
		text:     "the cluster cannot record the message at the moment, please try again",
	},
	{
		err:      ErrHoldExpired,
		code:     451,
		enhanced: smtp.EnhancedCode{4, 3, 0},
		text:     "only the first recipient was sent the message, please try again",
	},
	{
		err:      errOutcomeUnknown,
		code:     451,
		enhanced: smtp.EnhancedCode{4, 4, 2},
		text:     "your mail server received the message but did not reply: it may have been sent",
	},
}

// clientErrorReplies is the table for errors in reading a message from the client.
var clientErrorReplies = []errorReply{
	{err: errTooLarge, code: 552, enhanced: smtp.EnhancedCode{5, 3, 4}, text: "message too large"},
	{
		err:      errDotLF,
		code:     421,
		enhanced: smtp.EnhancedCode{4, 4, 2},
		text:     "your mail client ended the message with a dot and a bare line feed: each line feed must follow a carriage return",
	},
	{
		err:      errTooSlow,
		code:     421,
		enhanced: smtp.EnhancedCode{4, 4, 2},
		text:     "your message is arriving too slowly while others are waiting, please try again later",
	},
	{
		err:      os.ErrDeadlineExceeded,
		code:     421,
		enhanced: smtp.EnhancedCode{4, 4, 2},
		text:     "idle timeout, closing the connection",
	},
	{
		err:      io.ErrUnexpectedEOF,
		code:     421,
		enhanced: smtp.EnhancedCode{4, 4, 2},
		text:     "the connection was closed before the end of the message",
	},
}

// kindReplies is the table for errors that have no reply of their own. All have the code 451: a kind does not say whether
// the message is at fault, or a setting or record that an operator can fix before the next attempt.
var kindReplies = map[errkind.Kind]struct {
	enhanced smtp.EnhancedCode
	text     string
}{
	errkind.Malformed:       {smtp.EnhancedCode{4, 6, 0}, "the message or an address cannot be read"},
	errkind.Unsupported:     {smtp.EnhancedCode{4, 6, 1}, "this type of content is not supported"},
	errkind.Invalid:         {smtp.EnhancedCode{4, 3, 5}, "a setting or an address prevents sending: ask your administrator"},
	errkind.InvalidName:     {smtp.EnhancedCode{4, 6, 0}, "an attachment cannot be stored under its name"},
	errkind.TooLarge:        {smtp.EnhancedCode{4, 3, 1}, "an attachment exceeds a storage limit"},
	errkind.Unauthenticated: {smtp.EnhancedCode{4, 7, 0}, "the login is no longer valid, please log in again"},
	errkind.Forbidden:       {smtp.EnhancedCode{4, 7, 1}, "the account lacks a permission: ask your administrator"},
	errkind.NotFound:        {smtp.EnhancedCode{4, 3, 0}, "the account or a file was not found, please try again"},
	errkind.Gone:            {smtp.EnhancedCode{4, 3, 0}, "a file has just been deleted, please try again"},
	errkind.Duplicate:       {smtp.EnhancedCode{4, 3, 0}, "the account or a record already exists, please try again"},
	errkind.Conflict:        {smtp.EnhancedCode{4, 3, 0}, "another change was made at the same time, please try again"},
	errkind.Blocked:         {smtp.EnhancedCode{4, 7, 1}, "a rule of the drive prevents storing the attachments"},
	errkind.Changed:         {smtp.EnhancedCode{4, 3, 0}, "a file has just changed, please try again"},
	errkind.Locked:          {smtp.EnhancedCode{4, 3, 0}, "a file is locked, please try again later"},
	errkind.Full:            {smtp.EnhancedCode{4, 3, 1}, "not enough storage, please try again later"},
	errkind.Unavailable:     {smtp.EnhancedCode{4, 3, 0}, "temporarily unavailable, please try again later"},
	errkind.Unconfirmed:     {smtp.EnhancedCode{4, 4, 2}, "the result was not confirmed: the message may have been sent"},
	errkind.Internal:        {smtp.EnhancedCode{4, 3, 0}, "internal error, please try again"},
}

// replyFor returns the SMTP reply for err.
func replyFor(err error) smtpclient.Reply {
	if deferred, ok := errors.AsType[*deferredError](err); ok {
		return deferred.reply()
	}
	if errors.Is(err, errConnLoginLimit) { // overrides the error that it is joined with
		err = errConnLoginLimit
	}
	if rejected, ok := errors.AsType[*loginRejectedError](err); ok {
		return rejected.reply
	}
	if stageErr, ok := errors.AsType[*smtpclient.StageError](err); ok {
		return replyForStageError(stageErr)
	}
	if requestErr, ok := errors.AsType[*requestError](err); ok {
		return smtpclient.NewReply(554, smtp.EnhancedCode{5, 6, 0},
			requestErr.Error()+": valid options are keep, link, pinned, following and expires=30d")
	}
	if fileErr, ok := errors.AsType[*errkind.FileError](err); ok {
		return fileErrorReply(fileErr)
	}

	table := errorReplies
	if _, ok := errors.AsType[*clientError](err); ok {
		table = clientErrorReplies
	}
	for _, r := range table {
		if errors.Is(err, r.err) {
			return smtpclient.NewReply(r.code, r.enhanced, r.text)
		}
	}
	kind := errkind.Of(err)
	if _, isDiskError := errors.AsType[*os.PathError](err); isDiskError && kind == errkind.Internal {
		return smtpclient.NewReply(451, smtp.EnhancedCode{4, 3, 0},
			"the server cannot use its disk or spool directory: ask your administrator to check its log")
	}
	r, ok := kindReplies[kind]
	if !ok {
		r = kindReplies[errkind.Internal]
	}
	return smtpclient.NewReply(451, r.enhanced, r.text)
}

// replyForStageError translates a failure in the dialogue with a next hop. The client cannot fix problems between the
// gateway and the next hop, so those become temporary errors with a hint. Rejections of the message or its addresses
// are relayed verbatim.
func replyForStageError(e *smtpclient.StageError) smtpclient.Reply {
	// On filter ports, Port.reword replaces this exact phrase.
	const subject = "your mail server "
	var (
		misconfigured   = smtp.EnhancedCode{4, 3, 5}
		noAnswer        = smtp.EnhancedCode{4, 4, 1}
		badConnection   = smtp.EnhancedCode{4, 4, 2}
		securityProblem = smtp.EnhancedCode{4, 7, 0}
	)
	temporary := func(enhanced smtp.EnhancedCode, hint string) smtpclient.Reply {
		if e.Err == nil {
			hint += fmt.Sprintf(" (it said: %d %s)", e.Reply.Code, e.Reply.Text())
		}
		return smtpclient.NewReply(451, enhanced, subject+hint)
	}

	switch {
	case isSettingsMismatch(e.Err):
		return temporary(securityProblem, "cannot be used with the configured settings: "+e.Err.Error())
	case smtpclient.IsTokenError(e.Err):
		return temporary(securityProblem,
			"requires an access token, but none could be obtained: ask your administrator to authorise this mailbox again")
	case e.Err != nil && e.Stage == smtpclient.StageConnect:
		return temporary(noAnswer, "cannot be reached, please try again later")
	case e.Err != nil && e.Stage == smtpclient.StageTLS:
		return temporary(securityProblem, "failed the TLS handshake: ask your administrator to check its certificate")
	case e.Err != nil:
		return temporary(badConnection, "stopped responding, please try again later")
	case e.Reply.Code == 421:
		return temporary(badConnection, "closed the connection, please try again later")
	case e.PassThrough:
		return temporary(securityProblem, "does not accept this login any more: close the connection and log in again")
	case isAuthFailure(e):
		return temporary(securityProblem,
			"did not accept the login stored here: ask your administrator to check the mailbox's user, password and TLS mode")
	case isProtocolFailure(e):
		return temporary(misconfigured, "did not understand the gateway's command")
	case e.Stage == smtpclient.StageGreeting:
		return temporary(badConnection, "is not accepting mail at the moment, please try again later")
	}
	return e.Reply
}

// isSettingsMismatch reports whether the configured TLS mode or login method cannot be used with the next hop.
func isSettingsMismatch(err error) bool {
	return errors.Is(err, smtpclient.ErrNoStartTLS) ||
		errors.Is(err, smtpclient.ErrNoAuth) ||
		errors.Is(err, smtpclient.ErrNoBearer) ||
		errors.Is(err, smtpclient.ErrNotLoopback)
}

// isAuthFailure reports whether the next hop's reply is about the gateway's login or encryption.
func isAuthFailure(e *smtpclient.StageError) bool {
	switch e.Reply.Code {
	case 454, 530, 534, 535, 538: // RFC 4954, section 6
		return true
	}
	return e.Stage == smtpclient.StageAuth || e.Stage == smtpclient.StageTLS
}

// isProtocolFailure reports whether the next hop's reply shows that it misunderstood a command.
func isProtocolFailure(e *smtpclient.StageError) bool {
	code := e.Reply.Code
	unexpectedSuccess := code < 400
	syntaxError := code >= 500 && code <= 504 && !isAboutAddress(e.Reply)
	return unexpectedSuccess || syntaxError || e.Stage == smtpclient.StageHello
}

// isAboutAddress reports whether a reply with a syntax error code is really about an address. Many servers reply 501
// 5.1.3 or 5.1.7 to an address that they cannot parse, and the sender should learn that at once, not after days of
// retries.
//
// Postfix uses 504 5.5.2 both for an address without a fully qualified domain and for the gateway's EHLO name, which
// the sender cannot fix. Only the text distinguishes the two.
func isAboutAddress(r smtpclient.Reply) bool {
	hasAddressCode := r.EnhancedCode[0] == 5 && r.EnhancedCode[1] == 1 // 5.1.x
	return hasAddressCode || strings.Contains(strings.ToLower(r.Text()), "address rejected")
}
