package message

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"io"
)

// Words calls found with every run of letters, digits, "-" and "_" in a message that has least to most octets, and returns the
// message's header. So a token is found whatever became of the message on its way: parts are looked at as they stand, as
// quoted-printable and as base64, without regard to what the header says, and addresses inside other addresses, too. A run may be
// reported again, and runs are made of what stands in two lines, too. Memory is constant; the error is r's.
func Words(r io.Reader, least, most int, found func(string)) (*Header, error) {
	each := func() reader {
		one := runs{least: least, most: most, found: found}
		return reader{plain: one, joined: one, defended: one}
	}
	plain, quoted, coded := each(), unquoting{to: each()}, base64LineReader{to: each()}
	var head []byte
	inHead, begin := true, true // begin: of a line
	for b := bufio.NewReaderSize(Normalise(r), 32<<10); ; {
		line, err := b.ReadSlice('\n')
		if inHead = inHead && !(begin && string(line) == "\r\n") && len(head) < 1<<20; inHead {
			head = append(head, line...)
		}
		begin = err == nil
		plain.write(line)
		quoted.write(line)
		coded.write(line)
		switch err {
		case nil, bufio.ErrBufferFull:
			continue
		case io.EOF:
			plain.end()
			quoted.to.end()
			coded.to.end()
			h := parseHeader(head)
			return &h, nil
		}
		return nil, err
	}
}

// A reader looks for runs in three ways: as the text stands, without its line breaks, and as Proofpoint's URL Defense 2 writes addresses inside its
// own, where "_" is a slash and "-2D" what "%2D" is elsewhere.
type reader struct {
	plain, joined, defended runs

	begun  bool   // a line has, past what marks a quotation
	dashed []byte // "-", and what came behind
}

func (r *reader) write(p []byte) {
	for _, c := range p {
		r.octet(c)
	}
}

func (r *reader) octet(c byte) {
	r.plain.octet(c)
	switch {
	case c == '\r':
		return
	case c == '\n':
		r.begun = false
		return
	case !r.begun && (c == '>' || c == ' ' || c == '\t'):
		return
	}
	r.begun = true
	r.joined.octet(c)
	switch {
	case len(r.dashed) > 0 || c == '-':
		if r.dashed = append(r.dashed, c); len(r.dashed) < 3 {
			return
		}
		a, b := unhex(r.dashed[1]), unhex(r.dashed[2])
		if a >= 0 && b >= 0 {
			r.defended.octet(byte(a<<4 | b))
		} else {
			r.defended.write(r.dashed)
		}
		r.dashed = r.dashed[:0]
	case c == '_':
		r.defended.octet('/')
	default:
		r.defended.octet(c)
	}
}

func (r *reader) end() {
	r.plain.end()
	r.joined.end()
	r.defended.end()
}

// runs cuts octets into runs.
type runs struct {
	least, most int
	found       func(string)
	run         []byte
	escape      []byte // what followed a percent sign: at most two hexadecimal digits, which belong to no run
}

func (w *runs) write(p []byte) {
	for _, c := range p {
		w.octet(c)
	}
}

func (w *runs) octet(c byte) {
	if w.escape != nil && unhex(c) >= 0 {
		if w.escape = append(w.escape, c); len(w.escape) < 2 {
			return
		}
		if string(w.escape) == "25" { // the percent sign of an escape inside
			w.escape = w.escape[:0]
			return
		}
		w.escape = nil
		return
	}
	w.escape = nil
	if c == '-' || c == '_' || c >= '0' && c <= '9' || lower(c) >= 'a' && lower(c) <= 'z' {
		if len(w.run) <= w.most {
			w.run = append(w.run, c)
		}
		return
	}
	w.end()
	if c == '%' {
		w.escape = make([]byte, 0, 2)
	}
}

func (w *runs) end() {
	if len(w.run) >= w.least && len(w.run) <= w.most {
		w.found(string(w.run))
		if bare, ok := bytes.CutSuffix(w.run, []byte("__")); ok && len(bare) >= w.least { // the end of an address in URL Defense 3
			w.found(string(bare))
		}
	}
	w.run = w.run[:0]
}

// unquoting undoes quoted-printable, wherever something looks like it.
type unquoting struct {
	to   reader
	held []byte // "=", and what came behind
}

func (u *unquoting) write(p []byte) {
	for _, c := range p {
		if len(u.held) == 0 && c != '=' {
			u.to.octet(c)
			continue
		}
		u.held = append(u.held, c)
		if len(u.held) < 3 {
			continue
		}
		a, b := unhex(u.held[1]), unhex(u.held[2])
		switch {
		case string(u.held[1:]) == "\r\n":
		case a >= 0 && b >= 0:
			u.to.octet(byte(a<<4 | b))
		default:
			u.to.write(u.held)
		}
		u.held = u.held[:0]
	}
}

// base64LineReader undoes base64 in lines that have nothing else.
type base64LineReader struct {
	to   reader
	held []byte // less than a quantum
	out  []byte
}

func (u *base64LineReader) write(line []byte) {
	line = bytes.TrimRight(line, " \t\r\n")
	u.held = append(u.held, line...)
	whole := len(u.held) / 4 * 4
	u.out = append(u.out[:0], make([]byte, whole/4*3)...)
	n, err := base64.StdEncoding.Decode(u.out, u.held[:whole])
	u.to.write(u.out[:n])
	u.held = append(u.held[:0], u.held[whole:]...)
	if err != nil || len(line) == 0 {
		u.held = u.held[:0]
		u.to.end()
	}
}
