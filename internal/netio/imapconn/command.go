package imapconn

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
)

// Limits for a literal that is sent without waiting for the server's consent (RFC 7888).
const (
	maxLiteralMinus = 4096
	maxLiteralPlus  = 1 << 20 // above this, a round trip costs less than sending a rejected message
)

// A Command is a command without its tag. Its methods append to it, like the built-in append.
type Command struct {
	parts   []part
	answers []string // to SASL challenges
}

// A part is text or, if write is set, a literal.
type part struct {
	text  string
	size  int64
	write func(io.Writer) error
}

// Line starts a command. The text is sent as it is, so names and other foreign strings belong in Quoted.
func Line(format string, args ...any) Command { return Command{}.Text(format, args...) }

// Text adds protocol text.
func (c Command) Text(format string, args ...any) Command {
	c.parts = append(c.parts, part{text: fmt.Sprintf(format, args...)})
	return c
}

// Quoted adds an arbitrary string.
func (c Command) Quoted(s string) Command {
	if !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' }) {
		return c.Text("%q", s) // for printable ASCII, Go and IMAP quote alike
	}
	return c.Literal(int64(len(s)), func(w io.Writer) error {
		_, err := io.WriteString(w, s)
		return err
	})
}

// Literal adds streamed data. If write fails or does not produce size bytes, the connection is closed before the
// command is complete.
func (c Command) Literal(size int64, write func(io.Writer) error) Command {
	c.parts = append(c.parts, part{size: size, write: write})
	return c
}

// A Handler receives untagged responses, including unsolicited ones. Both functions are optional.
type Handler struct {
	Data func(Response)
	// Body receives the content of BODY[], before Data receives the rest of that response.
	Body func(io.Reader) error
}

// Do runs one command. A rejection is returned as an *imap.Error.
func (c *Conn) Do(command Command, data func(Response)) (Response, error) {
	results, err := c.Pipeline(Handler{Data: data}, command)
	if err != nil {
		return Response{}, err
	}
	return results[0], results[0].Err()
}

// Search runs a SEARCH command and returns the matches.
func (c *Conn) Search(command Command) (matches []uint32, err error) {
	_, err = c.Do(command, func(r Response) {
		for _, v := range r.Args {
			if r.Name == "SEARCH" && v.Uint32() != 0 {
				matches = append(matches, v.Uint32())
			}
		}
	})
	return matches, err
}

// A pipeline is a series of commands in progress. One goroutine sends while another receives, because a server stops
// reading once its output is blocked.
type pipeline struct {
	*Conn
	firstTag int
	proceed  chan struct{}   // the server requests more of the current command
	finished []chan struct{} // closed once a command has its result, or never will
}

// Pipeline sends commands in one round trip, and returns their tagged responses. The server may execute them
// concurrently. An error wraps ErrLost; the commands that were not answered then have a zero Response.
func (c *Conn) Pipeline(h Handler, commands ...Command) ([]Response, error) {
	p := pipeline{Conn: c, firstTag: c.lastTag + 1, proceed: make(chan struct{}, 1)}
	c.lastTag += len(commands)
	for range commands {
		p.finished = append(p.finished, make(chan struct{}))
	}
	sent := make(chan error)
	go func() {
		err := p.send(commands)
		if err != nil {
			c.Abort()
		}
		sent <- err
	}()

	results := make([]Response, len(commands))
	err := p.receive(h, results)
	if err == nil {
		<-sent // a rejection takes precedence over a write error that it caused
		return results, nil
	}
	c.Abort()
	for i, r := range results {
		if r.Tag == "" {
			close(p.finished[i])
		}
	}
	if sendErr := <-sent; sendErr != nil && !errors.Is(sendErr, net.ErrClosed) {
		err = sendErr
	}
	return results, fmt.Errorf("%w: %w", ErrLost, err)
}

func (p *pipeline) receive(h Handler, results []Response) error {
	var farewell string
	for open := len(results); open > 0; {
		r, err := readResponse(p.in, h.Body)
		switch {
		case err != nil && farewell != "":
			return fmt.Errorf("the server disconnected: %s", farewell)
		case err != nil:
			return err
		case r.Tag == "+":
			select {
			case p.proceed <- struct{}{}:
			default:
				return errors.New("unexpected continuation request")
			}
		case r.Tag != "*":
			tag, _ := strconv.Atoi(strings.TrimPrefix(r.Tag, "T"))
			i := tag - p.firstTag
			if i < 0 || i >= len(results) || results[i].Tag != "" || !slices.Contains([]string{"OK", "NO", "BAD"}, r.Name) {
				return fmt.Errorf("unexpected response %.40q", r.Tag+" "+r.Name)
			}
			results[i] = r
			close(p.finished[i])
			open--
		case r.Name == "BYE":
			farewell = r.Text
		case h.Data != nil:
			h.Data(r)
		}
	}
	return nil
}

func (p *pipeline) send(commands []Command) error {
	for i, command := range commands {
		if err := p.sendCommand(i, command); err != nil {
			return err
		}
	}
	return p.out.Flush() // also reports earlier write errors
}

func (p *pipeline) sendCommand(i int, command Command) error {
	fmt.Fprintf(p.out, "T%d", p.firstTag+i)
	for _, part := range command.parts {
		switch {
		case strings.ContainsAny(part.text, "\r\n"):
			return errors.New("line break in a command")
		case part.write == nil:
			fmt.Fprint(p.out, " ", part.text)
			continue
		case part.size <= maxLiteralPlus && p.Has("LITERAL+"), part.size <= maxLiteralMinus && p.Has("LITERAL-"):
			fmt.Fprintf(p.out, " {%d+}\r\n", part.size)
		default:
			fmt.Fprintf(p.out, " {%d}\r\n", part.size)
			if ok, err := p.awaitRequest(i); !ok {
				return err
			}
		}
		w := &literalWriter{w: p.out, left: part.size}
		if err := part.write(w); err != nil {
			return err
		}
		if w.left != 0 {
			return errLiteralSize
		}
	}
	fmt.Fprint(p.out, "\r\n")

	for _, answer := range command.answers {
		if ok, err := p.awaitRequest(i); !ok {
			return err
		}
		fmt.Fprint(p.out, answer, "\r\n")
	}
	return nil
}

// awaitRequest reports whether the server requests the rest of a command, as opposed to finishing it.
func (p *pipeline) awaitRequest(i int) (bool, error) {
	if err := p.out.Flush(); err != nil {
		return false, err
	}
	select {
	case <-p.proceed:
		return true, nil
	case <-p.finished[i]:
	}
	select {
	case <-p.proceed: // the server requested the data before it finished, and still expects it
		return true, nil
	default:
		return false, nil
	}
}

var errLiteralSize = errors.New("the message does not have the announced size")

// A literalWriter keeps excess data from being read as commands.
type literalWriter struct {
	w    io.Writer
	left int64
}

// Write implements io.Writer.
func (l *literalWriter) Write(p []byte) (int, error) {
	l.left -= int64(len(p))
	if l.left < 0 {
		return 0, errLiteralSize
	}
	return l.w.Write(p)
}
