package message

import (
	"bytes"
	"context"
	"encoding/base64"
	"io"
	"math/rand/v2"
	"testing"
)

// base64Lines returns n random bytes as base64 lines of 76 characters.
func base64Lines(n int) []byte {
	data := make([]byte, n)
	r := rand.NewChaCha8([32]byte{1})
	_, _ = r.Read(data)
	enc := base64.StdEncoding.EncodeToString(data)
	var out bytes.Buffer
	for len(enc) > 0 {
		k := min(76, len(enc))
		out.WriteString(enc[:k])
		out.WriteString("\r\n")
		enc = enc[k:]
	}
	return out.Bytes()
}

// withAttachment returns a message with a short text and one attachment, whose body is already encoded.
func withAttachment(encoding string, body []byte) []byte {
	return []byte("From: a@example.org\r\nTo: b@example.net\r\nSubject: files\r\nMIME-Version: 1.0\r\n" +
		"Content-Type: multipart/mixed; boundary=\"=_b1\"\r\n\r\n--=_b1\r\n" +
		"Content-Type: text/plain; charset=utf-8\r\n\r\nHello.\r\n" +
		"--=_b1\r\nContent-Type: application/octet-stream; name=big.bin\r\nContent-Transfer-Encoding: " + encoding +
		"\r\n\r\n" +
		string(body) + "--=_b1--\r\n")
}

func discard(_ context.Context, _ Attachment, content io.Reader) error {
	_, err := io.Copy(io.Discard, content)
	return err
}

func BenchmarkRead25MiBBase64(b *testing.B) { benchmarkRead(b, base64Lines(25<<20)) }

// BenchmarkRead25MiBPDF includes the search for the markers of an invoice.
func BenchmarkRead25MiBPDF(b *testing.B) {
	body := base64Lines(25 << 20)
	base64.StdEncoding.Encode(body, []byte("%PDF-1.7\n"))
	benchmarkRead(b, body)
}

func benchmarkRead(b *testing.B, body []byte) {
	in := withAttachment("base64", body)
	b.SetBytes(int64(len(in)))
	b.ReportAllocs()
	for b.Loop() {
		m, err := Read(b.Context(), bytes.NewReader(in), Options{Threshold: 256 << 10}, discard)
		if err != nil {
			b.Fatal(err)
		}
		if len(m.Taken()) != 1 {
			b.Fatal("the attachment was not extracted")
		}
		m.Close()
	}
}

// BenchmarkReadRecorded also produces the record for restoring the original.
func BenchmarkReadRecorded(b *testing.B) {
	in := withAttachment("base64", base64Lines(25<<20))
	b.SetBytes(int64(len(in)))
	for b.Loop() {
		m, err := Read(b.Context(), bytes.NewReader(in), Options{Threshold: 256 << 10, Record: true}, discard)
		if err != nil {
			b.Fatal(err)
		}
		r, err := m.Record()
		if err != nil {
			b.Fatal(err)
		}
		if n, err := io.Copy(io.Discard, r); err != nil || n > 1000 {
			b.Fatalf("got a record of %d bytes (%v), want at most 1000", n, err)
		}
		m.Close()
	}
}

// BenchmarkReadThrough reads a message without extracting anything.
func BenchmarkReadThrough(b *testing.B) {
	in := withAttachment("base64", base64Lines(25<<20))
	b.SetBytes(int64(len(in)))
	b.ReportAllocs()
	for b.Loop() {
		m, err := Read(b.Context(), bytes.NewReader(in), Options{Threshold: -1}, discard)
		if err != nil {
			b.Fatal(err)
		}
		m.Close()
	}
}

func BenchmarkReadSmall(b *testing.B) {
	in := withAttachment("base64", base64Lines(3000))
	b.SetBytes(int64(len(in)))
	b.ReportAllocs()
	for b.Loop() {
		m, err := Read(b.Context(), bytes.NewReader(in), Options{Threshold: 256 << 10}, discard)
		if err != nil {
			b.Fatal(err)
		}
		m.Close()
	}
}

func BenchmarkWriteRewritten(b *testing.B) {
	in := withAttachment("base64", base64Lines(25<<20))
	b.SetBytes(int64(len(in)))
	m, err := Read(b.Context(), bytes.NewReader(in), Options{Threshold: -1}, discard)
	if err != nil {
		b.Fatal(err)
	}
	defer m.Close()
	for b.Loop() {
		if err := m.WriteOriginal(io.Discard, nil); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkNormalise(b *testing.B) {
	in := base64Lines(8 << 20)
	b.SetBytes(int64(len(in)))
	for b.Loop() {
		if _, err := io.Copy(io.Discard, struct{ io.Reader }{Normalise(bytes.NewReader(in))}); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkReadReply reads 10 KiB of text without attachments, which is searched for quoted links.
func BenchmarkReadReply(b *testing.B) {
	line := []byte("> This line is quoted from an earlier message, and is long enough to be wrapped once.\r\n")
	text := append(bytes.Repeat(line, 120), "<https://www.example.org/>\r\n"...)
	in := append([]byte("Content-Transfer-Encoding: quoted-printable\r\n\r\n"), encodeQP(text)...)
	b.SetBytes(int64(len(in)))
	for b.Loop() {
		m, err := Read(b.Context(), bytes.NewReader(in), Options{OwnLink: func(string) bool { return false }}, discard)
		if err != nil {
			b.Fatal(err)
		}
		m.Close()
	}
}
