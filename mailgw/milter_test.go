package mailgw

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/d--j/go-milter"

	"github.com/valise-mail/valise/mailgw/internal/milterwire"
)

// These tests present messages to the gateway over the milter protocol, as a mail server (MTA) would. A
// fakeBackend knows the account ann@example.org, and records a grant for each message that gets links.

// An mta is a milter client that behaves like Postfix and applies the requested edits.
type mta struct {
	t       testing.TB
	session *milter.ClientSession
	macros  *milter.MacroBag
}

// startMilter starts a gateway with a milter port and returns its address.
func startMilter(t testing.TB, backend *fakeBackend, change func(*Config)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return servePort(t, backend, l, Port{Direction: Out, Milter: true, Domain: "example.org"}, change)
}

func newMTA(t testing.TB, addr string, opts ...milter.Option) *mta {
	t.Helper()
	m := &mta{t: t, macros: milter.NewMacroBag()}
	opts = append([]milter.Option{milter.WithReadTimeout(time.Minute)}, opts...)
	s, err := milter.NewClient("tcp", addr, opts...).Session(m.macros)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	m.session = s
	m.mustContinue(s.Conn("client.example.org", milter.FamilyInet, 25, "192.0.2.7"))
	m.mustContinue(s.Helo("client.example.org"))
	return m
}

func (m *mta) mustContinue(act *milter.Action, err error) {
	m.t.Helper()
	if err != nil || act.Type != milter.ActionContinue {
		m.t.Fatalf("got reply %v, %v; want Continue", act, err)
	}
}

// login sets the authenticated user for subsequent messages.
func (m *mta) login(user string) *mta {
	m.macros.Set(milter.MacroAuthAuthen, user)
	m.macros.Set(milter.MacroAuthType, "PLAIN")
	return m
}

// sendEnvelope begins a message.
func (m *mta) sendEnvelope(from string, to ...string) *milter.Action {
	m.t.Helper()
	act, err := m.session.Mail(from, "")
	if err != nil {
		m.t.Fatal(err)
	}
	if act.Type != milter.ActionContinue {
		return act
	}
	for _, r := range to {
		m.mustContinue(m.session.Rcpt(r, ""))
	}
	m.mustContinue(m.session.DataStart())
	return act
}

// sendHeader sends the header fields of msg and returns its body.
func (m *mta) sendHeader(msg string) (body string) {
	m.t.Helper()
	head, body, _ := strings.Cut(msg, "\r\n\r\n")
	for _, f := range milterwire.SplitFields([]byte(head + "\r\n")) {
		name, value, _ := strings.Cut(f, ":")
		if !m.session.ProtocolOption(milter.OptHeaderLeadingSpace) {
			value = strings.TrimPrefix(value, " ")
		}
		m.mustContinue(m.session.HeaderField(name, strings.ReplaceAll(strings.TrimSuffix(value, "\r\n"), "\r\n", "\n"), nil))
	}
	return body
}

// submit sends a whole message. It returns the edited message, the number of edits and the final reply.
func (m *mta) submit(from, msg string) (out string, changes int, reply string) {
	m.t.Helper()
	if act := m.sendEnvelope(from, "bob@example.net", "eve@example.net"); act.Type != milter.ActionContinue {
		return msg, 0, act.String()
	}

	body := m.sendHeader(msg)
	act, err := m.session.HeaderEnd()
	if err != nil {
		m.t.Fatal(err)
	}
	if act.Type != milter.ActionContinue {
		return msg, 0, act.String()
	}

	edits, act, err := m.session.BodyReadFrom(strings.NewReader(body))
	if err != nil {
		m.t.Fatal(err)
	}
	return m.applyEdits(msg, edits), len(edits), act.String()
}

// applyEdits applies a milter's edits to msg.
func (m *mta) applyEdits(msg string, edits []milter.ModifyAction) string {
	m.t.Helper()
	head, body, _ := strings.Cut(msg, "\r\n\r\n")
	fields := milterwire.SplitFields([]byte(head + "\r\n"))
	replaced := false
	for _, a := range edits {
		if a.Type == milter.ActionReplaceBody {
			if !replaced {
				replaced = true
				body = "" // the new body may arrive in several pieces
			}
			body += string(a.Body)
			continue
		}
		if !m.session.ProtocolOption(milter.OptHeaderLeadingSpace) && a.HeaderValue != "" {
			a.HeaderValue = " " + a.HeaderValue
		}
		fields = changeField(m.t, fields, a)
	}
	return strings.Join(fields, "") + "\r\n" + body
}

// changeField applies a header edit as Postfix does. A change addresses a field by its index among those of the same
// name. An insertion uses the position among all fields, counting the MTA's own Received field, which milters do not
// see.
func changeField(t testing.TB, fields []string, a milter.ModifyAction) []string {
	t.Helper()
	field := a.HeaderName + ":" + strings.ReplaceAll(a.HeaderValue, "\n", "\r\n") + "\r\n"
	if a.Type == milter.ActionInsertHeader {
		if a.HeaderIndex < 1 || int(a.HeaderIndex) > len(fields)+1 {
			t.Fatalf("insert position is out of range for %q: %v", fields, a)
		}
		return slices.Insert(fields, int(a.HeaderIndex)-1, field)
	}
	if a.Type != milter.ActionChangeHeader {
		t.Fatalf("%v was not expected", a)
	}

	n := uint32(0)
	for i, f := range fields {
		if !strings.EqualFold(milterwire.FieldName(f), a.HeaderName) {
			continue
		}
		n++
		if n < a.HeaderIndex {
			continue
		}
		if a.HeaderValue == "" {
			return slices.Delete(fields, i, i+1)
		}
		fields[i] = field
		return fields
	}
	t.Fatalf("there is no such field among %q: %v", fields, a)
	return nil
}

func TestMilterDoesNotSkipInternationalAddresses(t *testing.T) {
	t.Parallel()
	backend := newFakeBackend(newFakeHop(t, hopOptions{}))
	backend.configure = (&fakeScanner{}).install
	m := newMTA(t, startMilter(t, backend, nil)).login("ann")
	if _, _, reply := m.submit("büro@example.org", messageOf(filePart("scan.pdf", "UNWANTED"))); !strings.Contains(reply, "virus") {
		t.Errorf("got %q", reply)
	}
}

func TestMilterReplacesAttachmentWithLink(t *testing.T) {
	t.Parallel()
	backend := newFakeBackend(newFakeHop(t, hopOptions{}))
	m := newMTA(t, startMilter(t, backend, nil)).login("ann")

	out, changes, reply := m.submit("ann@example.org", messageWithAttachment(300<<10))
	if reply != "Accept" || changes != 2 {
		t.Errorf("%d changes, reply %s; want a new Content-Type and body, and Accept", changes, reply)
	}
	if len(out) > 4000 || !strings.Contains(out, "https://files.example.org/a/report.pdf") {
		t.Errorf("message %.3000q, want a link instead of the attachment", out)
	}

	for _, s := range backend.grants {
		if s.From != "ann@example.org" || s.Sender.Account != "ann" || s.HeaderFrom != "ann@example.org" {
			t.Errorf("granted %+v, want Ann as the sender", s)
		}
		if len(s.Recipients) != 2 || s.MessageID != "2@example.org" {
			t.Errorf("granted %+v, want Ann's message to two recipients", s)
		}
	}
	if grants, undone := backend.grantCounts(); grants != 1 || undone != 0 {
		t.Errorf("%d grants, %d undone; want 1, 0", grants, undone)
	}
}

// A message that belongs to no account is accepted at MAIL, without requesting its body.
func TestMilterSkipsUnownedMail(t *testing.T) {
	t.Parallel()
	tests := map[string]struct{ login, mechanism, from string }{
		"no login":                  {"", "", "ann@example.org"},
		"login without a mechanism": {"ann@example.org", "", "ann@example.org"},
		"unknown login":             {"eve@example.org", "PLAIN", "ann@example.org"},
		"another user's MAIL FROM":  {"ann@example.org", "PLAIN", "eve@example.org"},
		"a bounce":                  {"ann@example.org", "PLAIN", ""},
		"no address":                {"ann@example.org", "PLAIN", "ann"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			backend := newFakeBackend(newFakeHop(t, hopOptions{}))
			m := newMTA(t, startMilter(t, backend, nil))
			m.macros.Set(milter.MacroAuthAuthen, tt.login)
			m.macros.Set(milter.MacroAuthType, tt.mechanism)
			if act := m.sendEnvelope(tt.from, "bob@example.net"); act.Type != milter.ActionAccept {
				t.Errorf("reply to MAIL = %s, want Accept", act)
			}

			if err := m.session.Abort(nil); err != nil {
				t.Fatal(err)
			}
			m.login("ann@example.org") // the next message in the same connection
			if out, changes, reply := m.submit("ann@example.org", messageWithAttachment(300<<10)); changes == 0 {
				t.Errorf("the next message was not rewritten: reply %s, %.300q", reply, out)
			}
		})
	}
}
