package sniff

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"encoding/hex"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/types/mailreport"
)

const (
	pdf       = "%PDF-1.7\n"
	namespace = "urn:factur-x:pdfa:CrossIndustryDocument:invoice:1p0#"
	xmp       = `<rdf:Description xmlns:fx="` + namespace + `">`
	ubl       = `<a:SelfBilledInvoice xmlns:a="urn:oasis:names:specification:ubl:schema:xsd:SelfBilledInvoice-2">`
	dmarc     = `<?xml version="1.0"?><feedback><version>1.0</version><report_metadata>`
)

func classify(content string, pieceSize int) mailreport.Reason {
	s := Sniffer{Budget: &Budget{}}
	for piece := range slices.Chunk([]byte(content), pieceSize) {
		s.Add(piece)
	}
	s.End()
	return s.Result()
}

func noise(n int) string {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(b)
	return string(b)
}

func compress[W io.WriteCloser](open func(io.Writer) W, content string) string {
	var b bytes.Buffer
	w := open(&b)
	io.WriteString(w, content)
	w.Close()
	return b.String()
}

func zipped(content string) string {
	var b bytes.Buffer
	archive := zip.NewWriter(&b)
	w, _ := archive.Create("a.xml")
	io.WriteString(w, content)
	archive.Close()
	return b.String()
}

func metadata(content string) string {
	return "8 0 obj<</Filter/FlateDecode/Type/Metadata/Subtype/XML>>stream\r\n" + compress(zlib.NewWriter, content) + "\nendstream"
}

func wide(ascii string) string { return strings.Join(strings.Split(ascii, ""), "\x00") }

func samples() map[mailreport.Reason][]string {
	return map[mailreport.Reason][]string{
		mailreport.Invoice: {
			"junk\n" + pdf + xmp, pdf + wide(xmp), pdf + metadata(xmp),
			pdf + metadata(hex.EncodeToString([]byte(noise(100_000)))+xmp) + noise(100_000),
			pdf + "<x xmlns:z = 'urn:ferd:pdfa:invoice:rc#'>",
			pdf + "<pdfaSchema:namespaceURI>urn:zugferd:pdfa:CrossIndustryDocument:invoice:2p0#<",
			pdf + `<</F (factur\055x\056xml) /Type /Filespec>>`,
			ubl, "\xef\xbb\xbf\r\n" + ubl, "\xff\xfe" + wide(ubl) + "\x00", "\xfe\xff\x00" + wide(ubl),
			`<?xml version="1.1" encoding="ISO-8859-1"?><!--` + strings.Repeat("<a> -\xe4- ", 20_000) + "-->" + ubl,
			`<s:Envelope><s:Header/><s:Body>` + ubl, `<sh:StandardBusinessDocument>`,
			`<r:SCRDMCCBDACIOMessageStructure xmlns:r="urn:un:unece:uncefact:data:SCRDMCCBDACIOMessageStructure:100">`,
			`<c:Comprobante xmlns:c="http://www.sat.gob.mx/cfd/4">`, `<!DOCTYPE Finvoice SYSTEM "F.dtd"><Finvoice>`,
			"\x30\x80" + signedDataOID + "\x04\x82<\x01<p:FatturaElettronica>", compress(gzip.NewWriter, ubl),
			"UNA:+.? '\r\nUNB+UNOC:3+A+B'UNH+1+INVOIC:D:96A:UN'",
		},
		mailreport.MachineReadable: {"UNB+UNOC:3+A+B'UNH+1+ORDERS:D'", "ISA*00*   ", `MSH|^~\&|`, "<cXML>"},
		mailreport.AutomaticReport: {
			dmarc, zipped(dmarc), compress(gzip.NewWriter, dmarc),
			compress(gzip.NewWriter, `{"organization-name":"A","date-range":{}}`),
		},
		"": {
			"", noise(5000), pdf + noise(200_000), xmp, "Use " + ubl, zipped(ubl), "UNBELIEVABLE", "<feedback><a>",
			pdf + "BT (ZUGFeRD embeds factur-x.xml) Tj (" + xmp + ") Tj ET",
			pdf + "<dc:title>About " + namespace + "</dc:title>", pdf + metadata("ZUGFeRD"),
			pdf + "<</Type /Filespec /F (data.xml) /AFRelationship /Data>>",
			"a.pdf\x00\x00ustar\x00" + pdf + xmp,
			"<!--" + ubl + "--><notes>", "<xsl:stylesheet>" + ubl,
			`<schema xmlns="http://www.w3.org/2001/XMLSchema" xmlns:u="urn:oasis:names:specification:ubl:schema:xsd:Invoice-2">`,
		},
	}
}

func TestFormats(t *testing.T) {
	t.Parallel()
	for want, contents := range samples() {
		for _, content := range contents {
			for _, size := range []int{1, 1 << 20} {
				if got := classify(content, size); got != want {
					t.Errorf("%.100q in pieces of %d: got %q, want %q", content, size, got, want)
				}
			}
		}
	}
}

func TestMarkersAcrossWindows(t *testing.T) {
	t.Parallel()
	padding := noise(2 * pdfWindow)
	for marker, want := range map[string]bool{xmp + "\n": true, metadata(xmp): true, "(" + xmp + ") Tj": false} {
		for _, edge := range []int{headSize, pdfWindow + headSize - 2*contextSize} {
			for at := edge - 3*contextSize; at < edge+50; at++ {
				if got := classify(pdf+padding[:at]+marker+padding[:1000], 1<<20); (got != "") != want {
					t.Fatalf("%.30q at %d: got %q", marker, at, got)
				}
			}
		}
	}
}

//test:norace
func TestWorkAndMemoryAreBounded(t *testing.T) {
	t.Parallel()
	for _, piece := range []string{metadata(strings.Repeat(" ", maxMetadata)), "/Metadata stream\nx", "/Filespec"} {
		s := Sniffer{Budget: &Budget{}}
		s.Add([]byte(pdf + strings.Repeat(piece, 4*maxMetadata/len(piece)) + xmp))
		s.End()
		if s.Result() != mailreport.Invoice || s.Budget.spent > 2*maxWork || cap(s.buf) > 3*maxMetadata {
			t.Errorf("%.30q: got %q after %d bytes of work in a buffer of %d", piece, s.Result(), s.Budget.spent, cap(s.buf))
		}
	}
}

func FuzzSniffer(f *testing.F) {
	for _, contents := range samples() {
		for _, content := range contents {
			f.Add(content[:min(len(content), 2*headSize)])
		}
	}
	f.Fuzz(func(t *testing.T, content string) {
		if whole, split := classify(content, 1<<20), classify(content, 7); whole != split {
			t.Errorf("%q as a whole, %q in pieces", whole, split)
		}
	})
}
