package imapconn

import (
	"bufio"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/emersion/go-imap/v2"
)

// Limits on one response, apart from a streamed body. Senders of mail control the size and depth of a body structure,
// so a response that exceeds them is truncated, and the connection stays usable.
const (
	maxResponse = 1 << 20
	maxDepth    = 200
	maxText     = 500 // of a status response
	lineTail    = 64  // enough for the announcement of a literal
)

// A Response is one response of the server.
type Response struct {
	Tag       string // "*" if untagged
	Name      string // in upper case, such as OK or FETCH
	Code      string // of a status response, in upper case
	Args      List   // of the response or its code
	Text      string // of a status response, without control characters
	Truncated bool   // Args is incomplete
}

// Err returns the *imap.Error of a tagged response, or nil if it is OK.
func (r Response) Err() error {
	if r.Name == "OK" {
		return nil
	}
	return &imap.Error{Type: imap.StatusResponseType(r.Name), Code: imap.ResponseCode(r.Code), Text: r.Text}
}

// A Value is an atom, a string or a list. NIL is an ordinary atom, because it is also a valid folder name.
type Value struct {
	Text string
	List List // not nil for a list
}

// Int returns the value as a non-negative number, or 0.
func (v Value) Int() int64 { return int64(v.number(63)) }

// Uint32 returns the value as a 32-bit number, or 0.
func (v Value) Uint32() uint32 { return uint32(v.number(32)) }

func (v Value) number(bits int) uint64 {
	n, err := strconv.ParseUint(v.Text, 10, bits)
	if err != nil {
		return 0
	}
	return n
}

// A List is a sequence of values. Its methods return the zero Value for a missing element.
type List []Value

// At returns the element with index i.
func (l List) At(i int) Value {
	if i >= len(l) {
		return Value{}
	}
	return l[i]
}

// Get looks up a key in a list of alternating keys and values. A key such as BODY[HEADER.FIELDS (TO)] is named by its
// first word, without the list of fields.
func (l List) Get(key string) Value {
	for pair := range slices.Chunk(l, 2) {
		if name, _, _ := strings.Cut(pair[0].Text, " "); strings.EqualFold(name, key) {
			return pair.At(1)
		}
	}
	return Value{}
}

// Texts returns the text of each element.
func (l List) Texts() []string {
	var texts []string
	for _, v := range l {
		texts = append(texts, v.Text)
	}
	return texts
}

// readResponse reads one response. It passes the content of BODY[] to body, if that is set.
func readResponse(in *bufio.Reader, body func(io.Reader) error) (r Response, err error) {
	line, err := readLine(in)
	if err != nil {
		return r, err
	}
	p := parser{open: []List{nil}, truncated: len(line) > maxResponse}
	r.Tag, line, _ = strings.Cut(line, " ")
	r.Name, line, _ = strings.Cut(line, " ")
	if strings.Trim(r.Name, "0123456789") == "" { // a sequence number or a count
		r.Name, line, _ = strings.Cut(line, " ")
	}
	r.Name = strings.ToUpper(r.Name)

	if r.Tag == "*" && !slices.Contains([]string{"OK", "NO", "BAD", "BYE", "PREAUTH"}, r.Name) {
		err = p.readData(in, line, body)
	} else {
		if rest, ok := strings.CutPrefix(line, "["); ok {
			rest, line, _ = strings.Cut(rest, "]")
			code, args, _ := strings.Cut(rest, " ")
			r.Code = strings.ToUpper(printable(code))
			p.parse(args)
		}
		r.Text = printable(line)
	}
	r.Truncated = p.truncated || len(p.open) > 1
	for len(p.open) > 1 {
		p.closeList()
	}
	r.Args = p.open[0]
	return r, err
}

func printable(s string) string {
	s = strings.ToValidUTF8(s[:min(len(s), maxText)], "?")
	return strings.TrimSpace(strings.Join(strings.FieldsFunc(s, unicode.IsControl), " "))
}

// readLine returns a line without its end. It omits the middle of a line that exceeds maxResponse.
func readLine(in *bufio.Reader) (string, error) {
	var line []byte
	for {
		piece, err := in.ReadSlice('\n')
		line = append(line, piece...)
		if len(line) > maxResponse+lineTail {
			line = slices.Delete(line, maxResponse, len(line)-lineTail)
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return strings.TrimRight(string(line), "\r\n"), err
		}
	}
}

// A parser collects the values of one response. It accepts any input.
type parser struct {
	open      []List // unfinished lists, outermost first
	size      int64
	truncated bool
}

// readData parses line, and the literals and lines that continue it.
func (p *parser) readData(in *bufio.Reader, line string, body func(io.Reader) error) error {
	for {
		brace := strings.LastIndexByte(line, '{')
		digits, closed := strings.CutSuffix(line[brace+1:], "}")
		size, err := strconv.ParseUint(digits, 10, 62)
		if brace < 0 || !closed || err != nil {
			p.parse(line)
			return nil
		}
		p.parse(line[:brace])

		literal := &io.LimitedReader{R: in, N: int64(size)}
		var text []byte
		if body != nil && strings.HasSuffix(strings.ToUpper(line[:brace]), "BODY[] ") {
			err = body(literal)
		} else if p.reserve(literal.N) {
			text, err = io.ReadAll(literal)
		}
		if err != nil {
			return err
		}
		if _, err := io.CopyN(io.Discard, in, literal.N); err != nil {
			return err
		}
		if p.reserve(1) {
			p.add(Value{Text: string(text)})
		}
		if line, err = readLine(in); err != nil {
			return err
		}
	}
}

// reserve reports whether n more bytes may be kept.
func (p *parser) reserve(n int64) bool {
	p.size += n
	p.truncated = p.truncated || p.size > maxResponse
	return !p.truncated
}

func (p *parser) parse(s string) {
	for s != "" && !p.truncated {
		length := 1
		switch s[0] {
		case ' ':
		case '(':
			p.open = append(p.open, List{})
			p.truncated = len(p.open) > maxDepth
		case ')':
			p.closeList()
		case '"':
			var text string
			text, length = unquote(s)
			p.add(Value{Text: text})
		default:
			length = atomLength(s)
			p.add(Value{Text: strings.Clone(s[:length])}) // a retained flag must not pin the whole line
		}
		p.reserve(int64(length))
		s = s[length:]
	}
}

func (p *parser) add(v Value) {
	last := len(p.open) - 1
	p.open[last] = append(p.open[last], v)
}

func (p *parser) closeList() {
	if last := len(p.open) - 1; last > 0 {
		list := p.open[last]
		p.open = p.open[:last]
		p.add(Value{List: list})
	}
}

// unquote returns the quoted string at the start of s, and its length in s.
func unquote(s string) (string, int) {
	var text strings.Builder
	for i := 1; i < len(s); i++ {
		if s[i] == '"' {
			return text.String(), i + 1
		}
		if s[i] == '\\' && i+1 < len(s) {
			i++
		}
		text.WriteByte(s[i])
	}
	return text.String(), len(s)
}

func atomLength(s string) int {
	const fields = "BODY[HEADER.FIELDS "
	end := strings.IndexAny(s, " ()")
	if len(s) > len(fields) && strings.EqualFold(s[:len(fields)], fields) {
		end = strings.IndexByte(s, ']') + 1
	}
	if end <= 0 {
		return len(s)
	}
	return end
}
