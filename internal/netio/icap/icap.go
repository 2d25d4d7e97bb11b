// Package icap submits files to virus and data loss prevention (DLP) scanners over ICAP (RFC 3507).
//
// ICAP has no standard verdict: a scanner only says whether it would change an HTTP message. A file therefore passes only
// if the reply is 204, or returns the whole file unchanged. Headers name a threat, but their absence proves nothing.
//
// Scanners silently pass files above their size limit, so the caller must state that limit.
package icap

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/units"
)

// ErrNoVerdict means that the scanner could not be reached, failed, or sent an unknown reply. A retry may succeed.
var ErrNoVerdict = errors.New("no verdict from the ICAP server")

// The methods with which a file can be submitted.
const (
	ReqMod  = "REQMOD"  // as an upload, which DLP scanners expect
	RespMod = "RESPMOD" // as a download, which virus scanners expect
)

const (
	stallTimeout = 2 * time.Minute // for connecting, and for each write
	minScanRate  = 1 << 20         // bytes per second
)

// ScanTime returns the time that a scanner may take for a verdict on a file that it has received.
func ScanTime(size int64) time.Duration {
	return stallTimeout + time.Duration(size/minScanRate)*time.Second
}

// A Client is safe for concurrent use, and opens one connection per call.
type Client struct {
	URL     string // icap://HOST[:1344]/SERVICE, or icaps://HOST[:11344]/SERVICE for TLS
	Method  string // ReqMod or RespMod
	MaxSize int64  // the scanner's size limit in bytes
	// TextOnly means that the scanner passes other formats unread, including encoded parts of a message.
	TextOnly bool

	Dial func(ctx context.Context, network, addr string) (net.Conn, error) // nil means a net.Dialer
	TLS  *tls.Config                                                       // nil trusts the system's authorities
}

// A File is content to scan.
type File struct {
	Name    string // optional
	User    string // the sender's address; optional
	Size    int64  // negative if unknown; c-icap's content filter then passes the file unread, so DLP needs it
	Content io.Reader
}

// A Verdict is the result of a scan. The zero value means that the file has passed.
type Verdict struct {
	Blocked   string // the threat or the rule, if the scanner rejects the file
	Unscanned string // the reason, if it cannot scan all of the file
}

// Validate checks the client's settings.
func (c *Client) Validate() error {
	if _, err := c.parseURL(); err != nil {
		return err
	}
	if c.Method != ReqMod && c.Method != RespMod {
		return errkind.Invalidf("the ICAP method is %q, but must be %s or %s", c.Method, ReqMod, RespMod)
	}
	if c.MaxSize < MinSizeLimit {
		return errkind.Invalidf("the scanner's size limit is required, and must be at least %d KiB", MinSizeLimit>>10)
	}
	return nil
}

// MinSizeLimit is the lowest valid Client.MaxSize.
const MinSizeLimit = 64 << 10

func (c *Client) parseURL() (*url.URL, error) {
	u, err := url.Parse(c.URL)
	if err != nil || u.Scheme != "icap" && u.Scheme != "icaps" || u.Hostname() == "" || u.User != nil || u.Fragment != "" {
		return nil, errkind.Invalidf("the scanner's URL must have the form icap://HOST[:PORT]/SERVICE or icaps://HOST[:PORT]/SERVICE")
	}
	return u, nil
}

// Scan streams a file to the scanner. Errors other than ErrNoVerdict come from the file's content.
func (c *Client) Scan(ctx context.Context, f File) (Verdict, error) {
	if f.Size > c.MaxSize {
		return c.tooLarge(), nil
	}
	body, err := newBody(f.Content)
	if err != nil {
		return Verdict{}, err
	}
	if c.TextOnly {
		body.plain = &plainText{holds: strings.HasPrefix(body.mediaType, "text/")}
	}
	conn, err := c.connect(ctx)
	if err != nil {
		return Verdict{}, noVerdict(ctx, err)
	}
	defer conn.close()

	// A scanner may return data before it has read everything, and then blocks until that has been read.
	var r reply
	var replyErr error
	replied := make(chan struct{})
	go func() {
		defer close(replied)
		r, replyErr = readReply(bufio.NewReaderSize(conn, maxHeaderSize), c.Method, body.seed, c.MaxSize)
		conn.Close() // the rest of the file cannot change the verdict
	}()
	err = body.send(conn, requestHeader(c.Method, conn.url, f, body.mediaType), c.MaxSize)
	if err != nil {
		conn.Close()
	}
	<-replied

	switch {
	case errors.Is(err, errTooLarge):
		return c.tooLarge(), nil
	case err != nil:
		return Verdict{}, err
	case replyErr != nil:
		return Verdict{}, noVerdict(ctx, replyErr)
	}
	verdict := r.verdict(body)
	isPassed := !r.isUnscanned && verdict.Blocked == "" // such a scanner may pass another format before it has all arrived
	if isPassed && c.TextOnly && !body.plain.holds {
		verdict.Unscanned = "the scanner reads only plain text"
	}
	return verdict, nil
}

func (c *Client) tooLarge() Verdict {
	return Verdict{Unscanned: "it exceeds the scanner's limit of " + units.FormatBinary(c.MaxSize)}
}

// Ping checks that the service exists (RFC 3507, section 4.10).
func (c *Client) Ping(ctx context.Context) error {
	conn, err := c.connect(ctx)
	if err != nil {
		return noVerdict(ctx, err)
	}
	defer conn.close()
	_, err = fmt.Fprintf(conn, "OPTIONS %s ICAP/1.0\r\nHost: %s\r\nEncapsulated: null-body=0\r\n\r\n", conn.url, conn.url.Host)
	if err != nil {
		return noVerdict(ctx, err)
	}
	status, _, err := readHeader(bufio.NewReader(conn), "ICAP/1.0")
	if err == nil && status != 200 {
		err = statusError(status)
	}
	if err != nil {
		return noVerdict(ctx, err)
	}
	return nil
}

// A connection closes when its context ends.
type connection struct {
	net.Conn
	url  *url.URL // as requests name the service
	stop func() bool
}

func (c *connection) close() {
	c.stop()
	c.Close()
}

func (c *Client) connect(ctx context.Context) (*connection, error) {
	u, err := c.parseURL()
	if err != nil {
		return nil, err
	}
	usesTLS, port := u.Scheme == "icaps", "1344"
	if usesTLS {
		port = "11344"
	}
	dial := c.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	dialCtx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	raw, err := dial(dialCtx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)))
	if err != nil {
		return nil, err
	}

	u.Scheme = "icap"
	conn := &connection{Conn: raw, url: u, stop: context.AfterFunc(ctx, func() { raw.Close() })}
	if usesTLS {
		config := cmp.Or(c.TLS, new(tls.Config)).Clone()
		config.ServerName = u.Hostname()
		conn.Conn = tls.Client(raw, config)
	}
	_ = conn.SetDeadline(time.Now().Add(stallTimeout)) // it fails only if the connection is closed
	return conn, nil
}

func noVerdict(ctx context.Context, err error) error {
	if ctx.Err() != nil { // the cancellation closed the connection
		err = context.Cause(ctx)
	}
	return fmt.Errorf("%w: %w", ErrNoVerdict, err)
}
