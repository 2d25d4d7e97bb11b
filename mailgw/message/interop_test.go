package message

// These tests build messages with mixed (a multipart/mixed of the given parts), attached (a 300-byte attachment with
// the given header) and hello (a short text part). rewrite extracts attachments and inserts a block of links.

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

// extractedNames returns the names of the extracted parts.
func (r result) extractedNames() string {
	var names []string
	for _, p := range r.msg.Taken() {
		names = append(names, p.Name)
	}
	return strings.Join(names, ", ")
}

// Each case is a MIME structure that real software produces, and the names of the files that must be extracted.
func TestExtractionFromRealWorldMessages(t *testing.T) {
	t.Parallel()
	part := func(header, body string) string { return header + "\r\n\r\n" + body }
	pdf := attached("Content-Type: application/pdf; name=a.pdf")
	namedText := func(subtype, disposition string) string {
		return part("Content-Type: text/"+subtype+"; name=letter.x\r\nContent-Disposition: "+disposition, "Dear partner")
	}
	alternative := func(parts ...string) string {
		return "Content-Type: multipart/alternative; boundary=c\r\n\r\n--c\r\n" +
			strings.Join(parts, "\r\n--c\r\n") + "\r\n--c--"
	}
	calendar := func(header, id string) string {
		return part(header, "BEGIN:VCALENDAR\r\nATTACH;FMTTYPE=application/pdf:CID:"+id+"\r\nEND:VCALENDAR")
	}
	agenda := attached("Content-Type: application/pdf; name=agenda.pdf\r\nContent-ID: <agenda@example.org>")
	xml := func(size int) string {
		return part("Content-Type: application/xml; name=xrechnung.xml\r\nContent-Disposition: attachment",
			strings.Repeat("<a/>\r\n", size/6))
	}

	tests := []struct{ name, in, want string }{
		{"main text has a name", mixed(namedText("plain", "inline"), pdf), "a.pdf"},
		{
			"main text has a name and no disposition",
			mixed(part("Content-Type: text/plain; name=letter.txt", "Dear partner"), pdf),
			"a.pdf",
		},
		{
			"both alternatives have a name",
			mixed(alternative(namedText("plain", "inline"), namedText("html", "inline")), pdf),
			"a.pdf",
		},
		{"a second named text is a file", mixed(hello, namedText("plain", "inline"), pdf), "letter.x, a.pdf"},
		{"an attached text is a file", mixed(namedText("plain", "attachment"), hello, pdf), "letter.x, a.pdf"},
		{"the message is just a named text", namedText("plain", "inline") + "\r\n", ""},

		// A file that a calendar refers to by its Content-ID stays in the message.
		{
			"referenced by a calendar",
			mixed(hello, calendar("Content-Type: text/calendar", "agenda@example.org"), agenda, pdf),
			"a.pdf",
		},
		{
			"referenced by a later, folded calendar",
			mixed(hello, agenda, calendar("Content-Type: application/ics; name=invite.ics",
				"agen\r\n da@exam\r\n\tple.org")),
			"",
		},
		{
			"in base64",
			mixed(hello, agenda, part("Content-Type: text/calendar\r\nContent-Transfer-Encoding: base64",
				string(encodeBase64([]byte("ATTACH:cid:agenda@example.org"))))),
			"",
		},
		{
			"a calendar refers to another",
			mixed(hello, calendar("Content-Type: text/calendar", "plan@example.org"), agenda),
			"agenda.pdf",
		},

		// Machine-readable parts stay in the message until together they exceed maxInlineData.
		{"machine-readable invoice", mixed(hello, pdf, xml(60_000)), "a.pdf"},
		{"data that is large", mixed(hello, pdf, xml(maxInlineData+100)), "a.pdf, xrechnung.xml"},
		{"much small data", mixed(hello, xml(maxInlineData/2), xml(maxInlineData/2-100), xml(1000)), "xrechnung.xml"},
		{
			"EDIFACT without a type",
			mixed(hello, pdf, attached("Content-Type: application/octet-stream; name=INVOIC.EDI")),
			"a.pdf",
		},

		// Signed documents, BinHex and Thunderbird's stubs for detached files are never extracted.
		{
			"a signed document",
			mixed(hello, attached("Content-Type: application/pkcs7-mime; name=contract.pdf.p7m"), pdf),
			"a.pdf",
		},
		{"BinHex", mixed(hello, part("Content-Type: application/mac-binhex40; name=old.sit", ":abc:"), pdf), "a.pdf"},
		{
			"a note about a removed file",
			mixed(hello,
				part("Content-Type: image/jpeg; name=plan.jpg\r\nX-Mozilla-Altered: AttachmentDetached; date=\"x\"",
					"gone"), pdf),
			"a.pdf",
		},
		{"a quoted-printable multipart", "Content-Transfer-Encoding: quoted-printable\r\n" + mixed(hello, pdf), "a.pdf"},
		// Both files are extracted. The second has an unknown type, so its name stays empty.
		{
			"nameless",
			mixed(hello, attached("Content-Type: application/msword"), attached("Content-Type: application/x-own")),
			"attachment.doc, ",
		},
		{
			"slashes in numbers",
			mixed(hello, attached("Content-Type: application/pdf; name=\"FV 1/12/2026.pdf\""),
				attached("Content-Type: application/pdf; name=\"FV 2/12/2026.pdf\"")),
			"FV 1_12_2026.pdf, FV 2_12_2026.pdf",
		},
		{
			"with AMP and Markdown",
			mixed(alternative(hello, part("Content-Type: text/x-amp-html", "<html amp4email>"),
				part("Content-Type: text/markdown", "*x*"), part("Content-Type: text/html", "<p>x")), pdf),
			"a.pdf",
		},
	}
	for _, c := range tests {
		r := rewrite(t, stringReader(c.in), Options{}, "en")
		if got := r.extractedNames(); got != c.want {
			t.Errorf("%s: extracted %q, want %q (%s)", c.name, got, c.want, r.msg.vetoReason)
		}
		text, _, hasLinkPart := bytes.Cut(r.rewritten, []byte(linkPartHeader))
		if hasLinkPart && !bytes.Contains(text, []byte("https://files.example.org/")) {
			t.Errorf("%s: the links are only in a part of their own:\n%s", c.name, r.rewritten)
		}

		checkRewritten(t, []byte(c.in), r)
		again := rewrite(t, bytes.NewReader(r.rewritten), Options{}, "en")
		if len(again.extracted) > 0 {
			t.Errorf("%s: a second pass takes %q", c.name, again.extractedNames())
		}
	}
}

// Each attachment has 300 bytes, so the two would exceed a threshold of 400 only if the XML counted.
func TestSmallMachineReadablePartsDoNotCountTowardsThreshold(t *testing.T) {
	t.Parallel()
	xml := attached("Content-Type: application/xml; name=a.xml")
	pdf := attached("Content-Type: application/pdf; name=a.pdf")
	for _, in := range []string{mixed(hello, xml, pdf), mixed(hello, pdf, xml)} {
		if r := rewrite(t, stringReader(in), Options{Threshold: 400}, "en"); r.extractedNames() != "" {
			t.Errorf("threshold 400: extracted %q, want nothing", r.extractedNames())
		}
		if r := rewrite(t, stringReader(in), Options{Threshold: 200}, "en"); r.extractedNames() != "a.pdf" {
			t.Errorf("threshold 200: extracted %q, want a.pdf", r.extractedNames())
		}
	}
}

// The stored file keeps its bare CRs and LFs. The message that is rebuilt from the stored files and the record (the
// rest of the message) has CRLF line endings throughout.
func TestUnencodedAttachmentIsStoredAsReceived(t *testing.T) {
	t.Parallel()
	tests := map[string]string{
		"bare CR":   strings.Repeat("one;1\rtwo;2\r", 20_000),
		"bare LF":   strings.Repeat("one;1\ntwo;2\n", 20_000),
		"all kinds": strings.Repeat("a\rb\nc\r\nd\r\r\n\n\r", 20_000) + "end\r",
		"regular":   strings.Repeat("one;1\r\n", 20_000),
	}
	for name, content := range tests {
		for _, threshold := range []int64{0, 1000} { // as it arrives, and from the spool
			first := "Content-Type: text/csv; name=first.csv\r\n\r\nx\ry\nz"
			in := mixed(hello+"bare\rtoo\n", first, "Content-Type: text/csv; name=a.csv\r\n\r\n"+content,
				attached("Content-Type: application/pdf; name=a.pdf"))
			r := rewrite(t, stringReader(in), Options{Threshold: threshold, Record: true, SpoolMemory: 4 << 10}, "en")

			if r.extractedNames() != "first.csv, a.csv, a.pdf" {
				t.Fatalf("%s: extracted %q, want all three files", name, r.extractedNames())
			}
			// r.extracted is keyed by the position of the part: 0 is the text, 1 is first.csv and 2 is a.csv.
			if got := string(r.extracted[2]); got != content {
				t.Errorf("%s, threshold %d: stored %d bytes %.60q, want %d %.60q",
					name, threshold, len(got), got, len(content), content)
			}
			if got := string(r.extracted[1]); got != "x\ry\nz" {
				t.Errorf("%s: stored first.csv as %q, want its bare CR and LF preserved", name, got)
			}

			var received bytes.Buffer
			if _, err := received.ReadFrom(r.msg.Original()); err != nil || received.String() != in {
				t.Errorf("%s: %d bytes came back of %d, %v", name, received.Len(), len(in), err)
			}
			if _, restored, err := restore(t, r); err != nil || !bytes.Equal(restored, normalForm([]byte(in))) {
				t.Errorf("%s: the restored message differs from the original (%v)", name, err)
			}
		}
	}
}

// Mail clients strip everything after "-- " from replies.
func TestBlockGoesAboveSignature(t *testing.T) {
	t.Parallel()
	pdf := attached("Content-Type: application/pdf; name=a.pdf")
	const sample = "Dear partner.\r\n\r\n-- \r\nAnna\r\n"
	tests := map[string]string{
		"plain":  "Content-Type: text/plain\r\n\r\n" + sample,
		"flowed": "Content-Type: text/plain; format=flowed\r\n\r\n" + sample,
		"quoted-printable": "Content-Type: text/plain\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\n" +
			strings.Replace(sample, "-- ", "--=20", 1),
		"base64": "Content-Type: text/plain\r\nContent-Transfer-Encoding: base64\r\n\r\n" +
			string(encodeBase64([]byte(sample))),
		"Thunderbird": "Content-Type: text/html\r\n\r\n<body><p>Dear partner.</p><div " +
			"class=\"moz-signature\">-- <br>Anna</div></body>",
		"Gmail": "Content-Type: text/html\r\n\r\n<div dir=\"ltr\">Dear partner.<span " +
			"class=\"gmail_signature_prefix\">-- </span><br><div class=\"gmail_signature\">Anna</div></div>",
	}
	for name, in := range tests {
		r := rewrite(t, stringReader(mixed(in, pdf)), Options{}, "en")
		got := decodedText(r.rewritten, allLeaves(parseTree(t, r.rewritten))[0])

		offsets := []int{
			strings.Index(got, "Dear partner."), strings.Index(got, "https://files"), strings.Index(got, "-- "),
			strings.Index(got, "Anna"),
		}
		if !slices.IsSorted(offsets) || offsets[0] < 0 {
			t.Errorf("%s: want the text, the link and the signature in that order; got offsets %v in\n%s", name, offsets, got)
		}
		if strings.HasPrefix(in, "Content-Type: text/plain") && !strings.Contains(got, "\r\n\r\n-- \r\nAnna") {
			t.Errorf("%s: the signature does not stand apart:\n%s", name, got)
		}
	}
}

// Scanners and scripts send UTF-8 without labelling it. File names must be written as UTF-8 there too.
func TestUnlabelled8BitText(t *testing.T) {
	t.Parallel()
	tests := []struct{ header, text, name, want string }{
		{
			header: "Content-Type: text/plain; charset=utf-8",
			text:   "Grüße aus dem Büro, anbei die Pläne.",
			name:   "Pläne.pdf",
			want:   "- Pläne.pdf (",
		},
		{
			header: "Content-Type: text/plain",
			text:   "Grüße aus dem Büro, anbei die Pläne.",
			name:   "Pläne.pdf",
			want:   "- Pläne.pdf (",
		},
		{
			header: "Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: 7bit",
			text:   "附件是合同",
			name:   "合同.pdf",
			want:   "个附件可供下载",
		},
		// This text is Latin-1, not UTF-8, so the name is percent-encoded.
		{header: "Content-Type: text/plain", text: "Gr\xfc\xdfe", name: "Pläne.pdf", want: "- Pl%C3%A4ne.pdf ("},
	}
	for i, c := range tests {
		in := mixed(c.header+"\r\n\r\n"+c.text, attached("Content-Type: application/pdf; name=\""+c.name+"\""))
		r := rewrite(t, stringReader(in), Options{}, "zh-CN")
		if !bytes.Contains(r.rewritten, []byte(c.want)) {
			t.Errorf("%d: no %q in\n%s", i, c.want, r.rewritten)
		}
		if !bytes.Contains(r.rewritten, []byte(c.text)) {
			t.Errorf("%d: the text changed:\n%q", i, r.rewritten)
		}
	}
}
