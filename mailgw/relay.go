package mailgw

import (
	"strings"

	"github.com/valise-mail/valise/internal/netio/smtpclient"
)

// This file handles the extra commands of a filter port, whose client is a trusted mail server (MTA). With
// Postfix's XFORWARD and XCLIENT, the MTA describes its own client. LHLO is the greeting of LMTP. The go-smtp
// library handles all other commands, which it reads from clientConn.feed.

// handleFilterCommand handles the commands that only MTAs send: XFORWARD, XCLIENT and LHLO. It returns false if the
// command needs normal processing.
func (cc *clientConn) handleFilterCommand(verb, arg string) (handled bool, err error) {
	verb = strings.ToUpper(verb)
	switch verb {
	case "EHLO", "HELO":
		if cc.port.LMTP {
			return true, cc.rejectGreeting()
		}
		cc.inEHLOReply = verb == "EHLO"
	case "LHLO":
		if !cc.port.LMTP {
			return true, cc.rejectGreeting()
		}
		cc.inEHLOReply = true
		cc.libraryInput = []byte("EHLO " + arg + "\r\n") // go-smtp only sees SMTP; expandLMTPReplies does the rest
		return true, nil
	case "XFORWARD", "XCLIENT":
		return true, cc.setClientAttributes(verb, arg)
	}
	return false, nil
}

// rejectGreeting ends a session whose client speaks SMTP to an LMTP port, or the reverse.
func (cc *clientConn) rejectGreeting() error {
	cc.report(errWrongProtocol)
	cc.hangUp = true
	return cc.reply(string(replyFor(errWrongProtocol).Wire()))
}

// setClientAttributes handles XFORWARD and XCLIENT.
func (cc *clientConn) setClientAttributes(verb, arg string) error {
	names := smtpclient.ForwardNames
	if verb == "XCLIENT" {
		names = smtpclient.ClientNames
	}
	attrs, ok := smtpclient.ParseAttributes(arg, names)
	switch {
	case !cc.port.trusts(cc.conn), verb == "XCLIENT" && cc.port.Login != InXClient:
		return cc.reply("451 4.7.0 command not permitted for this client or port\r\n")
	case cc.inTransaction:
		return cc.reply("503 5.5.1 mail transaction in progress\r\n")
	case !ok:
		return cc.reply("501 5.5.4 expected attributes of the form NAME=value\r\n")
	case verb == "XCLIENT":
		cc.xclient = cc.xclient.With(attrs)
		return cc.reply("220 client attributes accepted\r\n")
	}
	cc.xforward = cc.xforward.With(attrs)
	return cc.reply("250 2.0.0 OK\r\n")
}

// filterExtensions returns the lines that a filter adds to the EHLO reply.
func (cc *clientConn) filterExtensions() string {
	if cc.port.Connector != nil {
		return ""
	}
	lines := "250-XFORWARD " + strings.Join(smtpclient.ForwardNames, " ") + "\r\n"
	if cc.port.Login == InXClient {
		lines += "250-XCLIENT " + strings.Join(smtpclient.ClientNames, " ") + "\r\n"
	}
	return lines
}
