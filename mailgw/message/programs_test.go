package message

import (
	"bytes"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/valise-mail/valise/internal/types/mailreport"
)

const (
	ublInvoice = `<Invoice xmlns="urn:oasis:names:specification:ubl:schema:xsd:Invoice-2">`
	invoiceXMP = `<rdf:Description xmlns:fx="urn:factur-x:pdfa:CrossIndustryDocument:invoice:1p0#">`
)

// filePart returns a base64 part whose media type says nothing about its content.
func filePart(name, content string) string {
	return "Content-Type: application/octet-stream; name=\"" + name + "\"\r\nContent-Transfer-Encoding: base64\r\n\r\n" +
		string(encodeBase64([]byte(content)))
}

func checkUnchanged(t *testing.T, name, in string, o Options, want mailreport.Reason) {
	t.Helper()
	r := rewrite(t, iotest.HalfReader(strings.NewReader(in)), o, "en")
	if !bytes.Equal(r.rewritten, normalForm([]byte(in))) || r.msg.Reason() != want {
		t.Errorf("%s, threshold %d: got %s, want it unchanged as %s", name, o.Threshold, r.reasons(), want)
	}
}

func TestInvoiceKeepsWholeMessage(t *testing.T) {
	t.Parallel()
	padding := strings.Repeat("0123456789abcdefgh\r\n", 14_000)
	other := filePart("plan.dwg", padding)
	invoices := map[string]string{
		"small XML":         filePart("a.xml", ublInvoice),
		"large XML":         filePart("a.xml", ublInvoice+padding),
		"small PDF":         filePart("a", "%PDF-1.7\n"+invoiceXMP),
		"XMP first":         filePart("a", "%PDF-1.7\n"+invoiceXMP+padding),
		"XMP last":          filePart("a", "%PDF-1.7\n"+padding+invoiceXMP),
		"on the never list": filePart("a.keep", "%PDF-1.7\n"+padding+invoiceXMP),
		"damaged base64":    filePart("a", ublInvoice) + "!",
		"binary":            "Content-Type: application/pdf\r\n\r\n%PDF-1.7\n\x00" + invoiceXMP,
		"quoted-printable": "Content-Type: application/pdf\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\n" +
			string(encodeQP([]byte("%PDF-1.7\r\n"+invoiceXMP))),
	}
	for name, invoice := range invoices {
		for _, threshold := range []int64{0, 256 << 10} {
			o := Options{Threshold: threshold, Wish: decideByExtension}
			checkUnchanged(t, name+" before", mixed(hello, invoice, other), o, mailreport.Invoice)
			checkUnchanged(t, name+" after", mixed(hello, other, invoice), o, mailreport.Invoice)
		}
	}
	checkUnchanged(t, "whole message", invoices["XMP last"], Options{}, mailreport.Invoice)

	if r := rewrite(t, stringReader(mixed(invoices["small PDF"], other)), Options{Threshold: 1000}, "en"); len(r.offered) > 0 {
		t.Errorf("stored %v although the invoice was known", r.offered)
	}
}

func TestInvoiceIsLinkedOnRequest(t *testing.T) {
	t.Parallel()
	invoice, other := filePart("a.xml", ublInvoice), filePart("b", "b")
	lists := Options{Wish: decideByExtension}
	for _, c := range []struct {
		in   string
		o    Options
		want string
	}{
		{mixed(hello, invoice, other), Options{LinksRequested: true}, "a.xml, b"},
		{mixed(hello, filePart("a.link", ublInvoice), other), lists, "a.link, b"},
		{mixed(hello, filePart("c.link", "c"), other, invoice, filePart("d.link", "d")), lists, "c.link, d.link"},
		{mixed("\r\n"+ublInvoice, other), Options{}, "b"}, // the sender's text only quotes one
	} {
		r := rewrite(t, stringReader(c.in), c.o, "en")
		if got := r.extractedNames(); got != c.want {
			t.Errorf("extracted %q, want %q", got, c.want)
		}
		checkRewritten(t, []byte(c.in), r)
	}
}

func TestEnvelopesAndReportsStayUnchanged(t *testing.T) {
	t.Parallel()
	other := filePart("b", "b")
	field := func(f string) string { return f + "\r\n" + mixed(hello, other) }
	named := func(name string) string { return mixed(hello, other, filePart(name, "x")) }
	typed := func(media string) string { return mixed(hello, other, attached("Content-Type: "+media)) }
	for want, messages := range map[mailreport.Reason][]string{
		mailreport.Encrypted: {
			field("content-class:\r\n RPMSG.message "), typed("application/x-microsoft-rpmsg-message"),
			named("PGPMessage.pdf"), named("message_v4.rpmsg"), named("securedoc_20261201T100000.html"), named("SecureMessageAtt.html"),
			named("message_zdm.html"), named("offer.pdf.tdf.html"), named("PGPexch.htm.pgp"),
		},
		mailreport.AutomaticReport: {
			field("TLS-Report-Domain: example.org"), typed("application/tlsrpt+gzip"),
			named("example.net!example.org!1013662812!1013749130.xml.gz"), named("a.net!b.org!1!2!x7.zip"),
		},
		mailreport.MachineReadable: {typed("application/EDI-X12"), field("Message-Context: voice-message")},
	} {
		for _, in := range messages {
			checkUnchanged(t, in, in, Options{LinksRequested: want == mailreport.Encrypted}, want)
		}
	}
	for _, in := range []string{
		field("Content-Class: urn:content-classes:message"), named("backup.gpg"), named("securedocs.html"), named("new!.zip"),
	} {
		if r := rewrite(t, stringReader(in), Options{}, "en"); len(r.extracted) == 0 {
			t.Errorf("got %s for %s", r.reasons(), in)
		}
	}
}

func TestInvitationKeepsItsAttachments(t *testing.T) {
	t.Parallel()
	const event = "BEGIN:VEVENT\r\nEND:VEVENT\r\n"
	agenda := filePart("agenda.pdf", "x")
	for _, calendar := range []string{
		"Content-Type: text/calendar\r\n\r\n" + event,
		"Content-Type: text/calendar; method=CANCEL; name=a.ics\r\n\r\n" + event,
		filePart("invite.ics", "method:request\n"+event),
	} {
		checkUnchanged(t, calendar, mixed(hello, calendar, agenda), Options{}, mailreport.Invitation)
		checkUnchanged(t, calendar, mixed(hello, agenda, calendar), Options{}, mailreport.Invitation)
	}
	booking := mixed(hello, filePart("flight.ics", "METHOD:PUBLISH\r\n"+event), agenda)
	if r := rewrite(t, stringReader(booking), Options{}, "en"); len(r.extracted) != 1 {
		t.Errorf("a booking: %s", r.reasons())
	}
}

func TestProtectedMessagesStayUnchangedIfLinksAreRequired(t *testing.T) {
	t.Parallel()
	file := filePart("b", "b")
	for in, want := range map[string]mailreport.Reason{
		"Content-Class: rpmsg.message\r\n" + mixed(hello, file):                 mailreport.Encrypted,
		mixed(hello, filePart("securedoc.html", "x")):                           mailreport.Encrypted,
		mixed(hello, attached("Content-Type: application/pgp-encrypted"), file): mailreport.Encrypted,
		nested("signed", nested("mixed", hello, file), file):                    mailreport.Signed,
		nested("report", hello, file):                                           mailreport.AutomaticReport,
	} {
		checkUnchanged(t, in, in, Options{LinksRequired: true, Wish: func(Attachment) Decision { return Link }}, want)
	}
}
