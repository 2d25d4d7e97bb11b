package message

// These tests check properties that hold for every message whose attachments are replaced by a block of links. The
// normal form of a message has only CRLF line endings. The check functions also run on a corpus of real mail.

import (
	"bytes"
	"encoding/base64"
	"io"
	"math"
	"math/rand/v2"
	"mime/quotedprintable"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// goldenMessages returns the input messages in testdata/golden.
func goldenMessages(t *testing.T) map[string][]byte {
	t.Helper()
	messages := map[string][]byte{}
	files, err := filepath.Glob("testdata/golden/*/in.eml")
	if err != nil || len(files) == 0 {
		t.Fatalf("no golden messages (%v)", err)
	}
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		messages[f] = b
	}
	return messages
}

// parseTree parses a message without extracting anything.
func parseTree(t *testing.T, in []byte) *Message {
	t.Helper()
	m, err := Read(t.Context(), bytes.NewReader(in), Options{Threshold: math.MaxInt64, SpoolMemory: 64 << 20}, nil)
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, m)
	return m
}

func allLeaves(m *Message) []*node {
	return appendLeaves(m.root, nil, func(*node) bool { return true })
}

// checkRewritten checks the invariants of a result against its input, which must be in normal form.
func checkRewritten(t *testing.T, in []byte, r result) {
	t.Helper()
	checkReasons(t, r.msg)
	if !bytes.Equal(r.original, in) {
		t.Error("the original is not the normal form")
	}
	if len(r.extracted) == 0 {
		if !bytes.Equal(r.rewritten, in) {
			t.Error("the message changed although nothing was extracted")
		}
		return
	}

	r.rewritten = checkUnwrapped(t, r)
	after := parseTree(t, r.rewritten)
	if after.vetoReason != "" && after.vetoReason != parseTree(t, in).vetoReason {
		t.Fatalf("the result does not parse cleanly: %s", after.vetoReason)
	}

	// Walk the parts of the input and of the output in step. Each is extracted, gains the link block, or is unchanged.
	outputParts := allLeaves(after)
	for _, n := range allLeaves(r.msg) {
		switch {
		case n.extracted:
			checkExtractedContent(t, in, n, r.extracted[n.index])
			// r.msg.texts lists the texts that receive the link block.
			if len(r.msg.texts) == 0 && n == r.msg.replaceablePart {
				outputParts = outputParts[1:] // a new part with the link block replaces n
			}
		case slices.Contains(r.msg.texts, n) && n.text != nil:
			checkTextPreserved(t, in, r, n, outputParts[0])
			outputParts = outputParts[1:]
		default:
			if len(outputParts) == 0 || rawPart(in, n) != rawPart(r.rewritten, outputParts[0]) {
				t.Fatalf("part %d is not byte-identical", n.index)
			}
			outputParts = outputParts[1:]
		}
	}

	if len(outputParts) > 0 {
		t.Errorf("%d parts too many", len(outputParts))
	}
}

// rawPart returns the header and body of the part n of message.
func rawPart(message []byte, n *node) string { return string(message[n.headerStart:n.bodyEnd]) }

// checkExtractedContent checks that got is the decoded body of the part n of in.
func checkExtractedContent(t *testing.T, in []byte, n *node, got []byte) {
	t.Helper()
	d, _ := newDecoder(n.encoding)
	want, err := decodePieces(d, in[n.bodyStart:n.bodyEnd])
	if n.changed {
		// An unencoded part is extracted with its bare LFs and CRs, so normalise it too. The temporary dot marks
		// its end, after which normalForm adds a CRLF.
		got = normalForm(append(bytes.Clone(got), '.'))
		got = bytes.TrimSuffix(got, []byte(".\r\n"))
	}
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("extracted part %d differs from its decoded body (%v)", n.index, err)
	}
}

// checkTextPreserved checks that two text parts, input and output, differ only by one insertion.
func checkTextPreserved(t *testing.T, in []byte, r result, input, output *node) {
	t.Helper()
	if input.encoding == output.encoding && input.charset == output.charset {
		if insertedBytes(r.msg, input, r.rewritten, output) == "" {
			t.Errorf("text %d changed by more than an insertion:\n%q\n%q",
				input.index, rawPart(in, input), rawPart(r.rewritten, output))
		}
		return
	}

	// The text was converted to UTF-8, which is allowed only for ASCII.
	before := decodedText(in, input)
	after := decodedText(r.rewritten, output)
	common := 0
	for common < min(len(before), len(after)) && before[common] == after[common] {
		common++
	}
	preserved := strings.HasSuffix(after[common:], before[common:])
	if !isASCII(before) || !preserved {
		t.Errorf("text %d reads differently:\n%q\n%q", input.index, before, after)
	}
}

// decodedText returns the body of n with its transfer encoding removed.
func decodedText(in []byte, n *node) string {
	out := in[n.bodyStart:n.bodyEnd]
	switch n.encoding {
	case "quoted-printable":
		out, _ = io.ReadAll(quotedprintable.NewReader(bytes.NewReader(out)))
	case "base64":
		d, _ := newDecoder(n.encoding)
		out, _ = d.decode(nil, out)
		out, _ = d.finish(out)
	}
	return string(out)
}

// insertedBytes returns the raw bytes that were inserted into inputPart to make outputPart, including any re-encoded
// group of base64 characters. It returns "" if anything else changed.
func insertedBytes(m *Message, inputPart *node, rewritten []byte, outputPart *node) string {
	// The block goes at the end, or at the top if any of the texts quotes another message.
	point := inputPart.text.end
	for _, o := range m.texts {
		if o.text.hasQuotation {
			point = inputPart.text.top
		}
	}

	before := make([]byte, point.from-inputPart.headerStart)
	after := make([]byte, inputPart.bodyEnd-point.to)
	if _, err := m.spool.ReadAt(before, inputPart.headerStart); err != nil && err != io.EOF {
		return ""
	}
	if _, err := m.spool.ReadAt(after, point.to); err != nil && err != io.EOF {
		return ""
	}

	got := rewritten[outputPart.headerStart:outputPart.bodyEnd]
	if len(got) < len(before)+len(after) || !bytes.HasPrefix(got, before) || !bytes.HasSuffix(got, after) {
		return ""
	}
	return string(got[len(before) : len(got)-len(after)])
}

func TestRewriteInvariants(t *testing.T) {
	t.Parallel()
	checkProperties(t, goldenMessages(t))
}

func checkProperties(t *testing.T, messages map[string][]byte) {
	for name, in := range messages {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, o := range []Options{{}, {Threshold: 100}, {Threshold: 1400}, {Threshold: 256 << 10}, {Threshold: -1}} {
				r := rewrite(t, bytes.NewReader(in), o, "en")
				checkRewritten(t, normalForm(in), r)
				again := rewrite(t, bytes.NewReader(r.rewritten), o, "zh-CN")
				if !bytes.Equal(again.rewritten, r.rewritten) {
					t.Errorf("threshold %d: a second pass changes the message again", o.Threshold)
				}
			}
		})
	}
}

// inflate replaces the body of each extracted part with 1 MiB of data.
func inflate(t *testing.T, in []byte, m *Message) []byte {
	t.Helper()
	var out bytes.Buffer
	at := int64(0)
	for _, n := range m.extracted {
		out.Write(in[at:n.bodyStart])
		data := make([]byte, 1<<20)
		_, _ = rand.NewChaCha8([32]byte{byte(n.index)}).Read(data)
		switch n.encoding {
		case "base64":
			out.Write(encodeBase64(data))
		case "quoted-printable":
			out.Write(encodeQP(data))
		default:
			out.Write(encodeBase64(data)) // the part is not encoded, and base64 merely serves as plain text
		}
		at = n.bodyEnd
	}
	out.Write(in[at:])
	return normalForm(out.Bytes())
}

//test:exhaustive
func TestRewriteWithLargeParts(t *testing.T) {
	t.Parallel()
	checkLargeParts(t, goldenMessages(t))
}

func checkLargeParts(t *testing.T, messages map[string][]byte) {
	numChecked := 0
	for name, in := range messages {
		small := rewrite(t, bytes.NewReader(in), Options{}, "en")
		if len(small.extracted) == 0 {
			continue
		}
		t.Run(name, func(t *testing.T) { // so that each large message is closed before the next
			big := inflate(t, normalForm(in), small.msg)
			r := rewrite(t, bytes.NewReader(big), Options{Threshold: 256 << 10, SpoolMemory: 8 << 20}, "en")
			if len(r.extracted) != len(small.extracted) {
				t.Errorf("%s: %d parts of 1 MiB taken, want %d", name, len(r.extracted), len(small.extracted))
			}
			checkRewritten(t, big, r)
			again := rewrite(t, bytes.NewReader(r.rewritten), Options{SpoolMemory: 8 << 20}, "en")
			if !bytes.Equal(again.rewritten, r.rewritten) {
				t.Errorf("%s: a second pass changes it again", name)
			}
		})
		numChecked++
	}

	if numChecked < 25 {
		t.Errorf("%d messages have extractable parts, want at least 25", numChecked)
	}
}

// A randomSizeReader returns a random number of bytes from each Read.
type randomSizeReader struct {
	r   io.Reader
	rnd *rand.Rand
	max int
}

func (p *randomSizeReader) Read(b []byte) (int, error) {
	return p.r.Read(b[:min(len(b), p.rnd.IntN(p.max))])
}

func TestRandomReadBoundaries(t *testing.T) {
	t.Parallel()
	checkReadBoundaries(t, goldenMessages(t))
}

// checkReadBoundaries checks that the result does not depend on how the input is split into reads.
func checkReadBoundaries(t *testing.T, messages map[string][]byte) {
	for name, in := range messages {
		for seed, limit := range []int{2, 5, 80, 3000} {
			for _, threshold := range []int64{0, 1000} {
				o := Options{Threshold: threshold, SpoolMemory: 700}
				want := rewrite(t, bytes.NewReader(in), Options{Threshold: threshold}, "en")
				rnd := rand.New(rand.NewPCG(uint64(seed), 1))
				got := rewrite(t, &randomSizeReader{r: bytes.NewReader(in), rnd: rnd, max: limit}, o, "en")
				if !bytes.Equal(got.rewritten, want.rewritten) || !bytes.Equal(got.original, want.original) {
					t.Errorf("%s: in pieces of up to %d bytes the result differs", name, limit)
				}
				for i, c := range want.extracted {
					if !bytes.Equal(got.extracted[i], c) {
						t.Errorf("%s: content of part %d differs", name, i)
					}
				}
			}
		}
	}
}

// The normal form must not depend on where reads split the input or the output.
func TestNormaliseWithSmallReads(t *testing.T) {
	t.Parallel()
	inputs := []string{
		"", "a", "a\r", "\n", "\r", "\r\r\n", "a\nb\r\nc\rd", "\n\n\r\n\r", "a\r\n", "\r\n\r\r\r\n\n", "x\x00\ny",
	}
	for _, in := range inputs {
		for size := 1; size < 5; size++ {
			var out []byte
			r := Normalise(&randomSizeReader{
				r:   bytes.NewReader([]byte(in)),
				rnd: rand.New(rand.NewPCG(1, uint64(size))),
				max: 3,
			})
			buf := make([]byte, size)
			for {
				n, err := r.Read(buf)
				out = append(out, buf[:n]...)
				if err != nil {
					break
				}
			}
			if want := normalForm([]byte(in)); !bytes.Equal(out, want) {
				t.Errorf("Normalise(%q) read by %d is %q, want %q", in, size, out, want)
			}
		}
	}
}

func TestBase64DecodesAnyLineLength(t *testing.T) {
	t.Parallel()
	data := make([]byte, 300<<10)
	_, _ = rand.NewChaCha8([32]byte{7}).Read(data)
	for _, width := range []int{1, 3, 4, 60, 75, 76, 77, 1000, 1 << 20} {
		enc := base64.StdEncoding.EncodeToString(data)
		var body bytes.Buffer
		for len(enc) > 0 {
			k := min(width, len(enc))
			body.WriteString(enc[:k] + "\r\n")
			enc = enc[k:]
		}

		for _, o := range []Options{{}, {Threshold: 256 << 10}} {
			r := rewrite(t, bytes.NewReader(withAttachment("base64", body.Bytes())), o, "en")
			if !bytes.Equal(r.extracted[1], data) {
				t.Errorf("lines of %d: the content differs", width)
			}
		}
	}
}
