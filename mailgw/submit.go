package mailgw

import (
	"bytes"
	"context"
	"io"
	"net"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/netio/smtpclient"
)

// A Submission holds the options with which Submit, Probe and a Deliverer connect to a mail server.
type Submission struct {
	// Hostname is shown in EHLO.
	Hostname string
	// Dial opens the connection. Nil means a net.Dialer.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Timeouts is used only by a Deliverer.
	Timeouts Timeouts
}

// Refused reports whether an error from Submit is a permanent rejection.
func Refused(err error) bool { return err != nil && replyFor(err).Code/100 == 5 }

// submitTimeout limits Submit and Probe, from dialling to the last reply.
const submitTimeout = time.Minute

// Submit sends a small message that Valise generated to one recipient. The message must be ASCII with CRLF line
// endings. After an error it may still have been delivered, if the reply was lost.
func Submit(ctx context.Context, s Submission, nh smtpclient.NextHop, from, to string, message []byte) error {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	cfg := Config{Hostname: s.Hostname, Dial: s.Dial, Timeouts: Timeouts{Command: submitTimeout / 2}}.withDefaults()
	hop, err := smtpclient.Dial(ctx, cfg.dialer(), nh)
	if err != nil {
		return err
	}
	defer hop.Quit()

	const body8Bit = false
	if _, err := hop.Mail(from, body8Bit); err != nil {
		return err
	}
	if _, err := hop.Rcpt(to); err != nil {
		return err
	}
	if err := hop.Data(); err != nil {
		return err
	}

	if !bytes.HasSuffix(message, []byte("\r\n")) { // the server would wait for the final dot
		message = append(slices.Clip(message), "\r\n"...)
	}
	write := func(w io.Writer) error {
		_, err := w.Write(message)
		return err
	}
	beforeFinalDot := func() error { return nil }
	_, err = hop.Message(time.Now().Add(submitTimeout), write, beforeFinalDot)
	return err
}
