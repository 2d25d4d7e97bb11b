//go:build external

package rspamdtest

import (
	"slices"
	"strings"
	"testing"

	"github.com/d--j/go-milter"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestScannerAndMilterApplyStockRules(t *testing.T) {
	t.Parallel()
	const (
		header = "From: ann@example.org\r\nMIME-Version: 1.0\r\n"
		text   = "Content-Type: text/plain; charset=utf-8\r\n\r\nHello.\r\n"
		mixed  = "multipart/mixed; boundary=b"
		body   = "--b\r\n" + text + "--b--\r\n"
		rule   = "CTYPE_MIXED_BOGUS"
	)
	s := Start(t)
	got := s.NewPenalties(t, []byte(header+text), []byte(header+"Content-Type: "+mixed+"\r\n\r\n"+body))
	if !slices.Contains(got, rule) {
		t.Errorf("the scanner reports %v, want %s", got, rule)
	}

	session, err := milter.NewClient("tcp", s.Milter, milter.WithReadTimeout(scanTimeout)).Session(nil)
	must.OK(t, err)
	defer session.Close()
	step := must.Value[*milter.Action](t)
	step(session.Conn("localhost", milter.FamilyInet, 25, "127.0.0.1"))
	step(session.Helo("localhost"))
	step(session.Mail("ann@example.org", ""))
	step(session.Rcpt("bob@example.org", ""))
	step(session.DataStart())
	step(session.HeaderField("Content-Type", mixed, nil))
	step(session.HeaderEnd())
	edits, _, err := session.BodyReadFrom(strings.NewReader(body))
	must.OK(t, err)
	if !slices.ContainsFunc(edits, func(e milter.ModifyAction) bool { return strings.Contains(e.HeaderValue, rule) }) {
		t.Errorf("the milter requests %v, want a field with %s", edits, rule)
	}
}
