package mailgw

import (
	"regexp"
	"slices"
	"strings"

	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/netio/smtpclient"
)

// This file handles SMTP extensions on a filter port. There, the gateway sits between a trusted mail server (the
// MTA) and another server (the next hop), and passes the extensions of the next hop through to the MTA.

// The parameters of DSN (RFC 3461) and SMTPUTF8 (RFC 6531), which a filter forwards.
var (
	mailParams = []string{"RET", "ENVID", "SMTPUTF8"}
	rcptParams = []string{"NOTIFY", "ORCPT"}
)

// dsnParam matches the parameters that are hidden from go-smtp. It rejects some that Postfix sends, such as an ORCPT in
// UTF-8, and the next hop validates them anyway.
var dsnParam = regexp.MustCompile(`(?i) (RET|ENVID|NOTIFY|ORCPT)=\S*`)

// forwardedParams returns the named parameters that follow path in the current command, each with a leading space. It returns
// none unless the port is a filter.
func (s *session) forwardedParams(path string, names []string) string {
	if !s.srv.port.isFilter() {
		return ""
	}
	var out strings.Builder
	_, rest, _ := strings.Cut(s.cc.line, path+">")
	for _, param := range strings.Fields(rest) {
		if name, _, _ := strings.Cut(param, "="); slices.Contains(names, strings.ToUpper(name)) {
			out.WriteString(" " + param)
		}
	}
	return out.String()
}

// conditionalExtensions are offered by a filter only if its next hop offers them. The MTA then converts or bounces a
// message just as it would without the filter.
var conditionalExtensions = []string{"8BITMIME", "DSN", "SMTPUTF8"}

// connectNextHop obtains a pooled or new connection to a filter's next hop, so that the EHLO reply can reflect its
// extensions. The first message then uses that connection.
func (s *session) connectNextHop() error {
	s.closeIdleHop()
	if hop := s.srv.pool.take(); hop != nil {
		s.idleHop = hop
		s.cc.hopExtensions = hop.Extensions
		return nil
	}

	hop, err := smtpclient.Dial(s.srv.ctx, s.srv.gateway.cfg.dialer(), s.srv.port.NextHop)
	if err != nil {
		s.log.WarnContext(s.srv.ctx, "cannot connect to the filter's next hop", "err", err)
		if s.srv.port.postponesMail(err) {
			s.nextHopErr = err
			s.cc.hopExtensions = map[string]string{}
			for _, name := range conditionalExtensions { // or the MTA might bounce a message that only has to wait
				s.cc.hopExtensions[name] = ""
			}
			return nil
		}
		s.reportAttempt(err)
		reply := smtpclient.NewReply(421, smtp.EnhancedCode{4, 4, 1},
			"the filter's next hop cannot be reached, please try again later")
		s.cc.replyOverride = reply.Wire()
		s.cc.hangUp = true
		return &smtp.SMTPError{Code: reply.Code, EnhancedCode: reply.EnhancedCode}
	}
	s.idleHop = hop
	s.cc.hopExtensions = hop.Extensions
	return nil
}

// filterEHLOLine adapts one line of go-smtp's EHLO reply for a filter. It drops extensions that the next hop lacks, and
// inserts the filter's own before the final line.
func (cc *clientConn) filterEHLOLine(line []byte, final bool) []byte {
	if cc.hopExtensions == nil {
		return line
	}

	text := string(line[min(len("250-"), len(line)):])
	keyword, _, _ := strings.Cut(strings.TrimSpace(text), " ")
	_, hopOffers := cc.hopExtensions[keyword]
	if slices.Contains(conditionalExtensions, keyword) && !hopOffers {
		return nil
	}
	if final {
		line = append([]byte(cc.filterExtensions()), line...)
	}
	return line
}
