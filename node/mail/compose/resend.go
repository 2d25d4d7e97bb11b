package compose

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/mail"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/mailgw/message"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/replication"
)

// This file sends the files of a mailed link again, as attachments. The message has the body of the stored original, or
// else a short text. Its header is always new: the original's has Bcc and internal fields, and servers discard a second
// message with the same Message-ID.

// Errors of Resendable and Resend.
var (
	ErrLinksRequired = errkind.Errorf(api.ErrPolicy, "your organisation requires links for these files")
	ErrRecipients    = errkind.Invalidf("choose one or more of the message's recipients")
	ErrNoRoute       = errkind.Invalidf("no node can send from the message's sender address")
	ErrPassword      = errkind.Invalidf("the mailbox's password is needed")
)

// A Resendable is a mailed link whose files can be sent again.
type Resendable struct {
	links.MailedLink
	sender
	OtherFrom string // another address that the user may choose, if any
}

// NeedsPassword reports whether Resend needs the mailbox's password.
func (r *Resendable) NeedsPassword() bool { return r.route == mailbox.WithPassword }

// Resendable describes one of an account's links. It fails if none of the recipients can get the files as attachments.
// from selects the sender address; it is ignored unless it is one of those offered.
func (c *Composer) Resendable(ctx context.Context, id authz.AccountID, link, from string) (*Resendable, error) {
	mailed, err := c.Links.MailedLink(ctx, id, link)
	if err != nil {
		return nil, err
	}
	slices.Sort(mailed.To)
	mailed.To = slices.Compact(mailed.To)
	r := &Resendable{MailedLink: mailed}
	err = c.Ledger.View(func(tx *replication.Tx) error { return c.findSender(tx, id, from, r) })
	switch {
	case err != nil:
		return nil, err
	case totalSize(r.Files) > MaxAttachedBytes:
		return nil, ErrTooLarge
	}
	for _, to := range r.To {
		err := c.checkAllowed(id, r, []authz.Address{authz.Address(to)})
		if err == nil {
			return r, nil
		}
		if !errors.Is(err, ErrLinksRequired) {
			return nil, err
		}
	}
	return nil, ErrLinksRequired
}

// checkAllowed applies the rules for both the original's sender address and the new one.
func (c *Composer) checkAllowed(id authz.AccountID, r *Resendable, to []authz.Address) error {
	for _, from := range []mail.Address{{Address: string(r.SentMessage.From)}, r.From} {
		plan, err := c.plan(id, &outgoingMessage{from: from}, to, r.Files)
		if err != nil {
			return err
		}
		if !plan.Allowed {
			return ErrLinksRequired
		}
	}
	return nil
}

// A ResendRequest asks to send the files of a link to some of its recipients.
type ResendRequest struct {
	Link     string
	From     string // optional
	To       []string
	Password string
	Nonce    string // the same for repeated submissions of one form
}

// Resend sends one message to the chosen recipients. A repeated request gets the result of the first, unless that
// certainly sent nothing.
func (c *Composer) Resend(ctx context.Context, caller authtypes.Caller, r ResendRequest) (api.SendResult, error) {
	r.To = slices.Compact(slices.Sorted(slices.Values(r.To)))
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", caller.Account, r.Link, r.To, r.Nonce))
	id := fmt.Sprintf("%x", sum[:16])
	ctx, cancel := c.Links.Lifecycle.UntilAbandoned(context.WithoutCancel(ctx)) // a second click cancels the first request
	defer cancel()
	return c.sendOnce(ctx, id, r.To, func() (api.SendResult, error) { return c.resend(ctx, caller, r, id) })
}

func (c *Composer) resend(
	ctx context.Context, caller authtypes.Caller, r ResendRequest, id string,
) (result api.SendResult, err error) {
	sent, err := c.Resendable(ctx, caller.Account, r.Link, r.From)
	if err != nil {
		return result, err
	}
	s, err := sent.submission(caller.Account, r)
	if err != nil {
		return result, err
	}

	msg := c.newMessage(caller.Account, api.Message{Subject: sent.Subject})
	msg.from = sent.From
	msg.id = id + "@" + sent.box.Address.Domain()
	msg.text = msg.lang.T("mail.resend.text")
	msg.to = visibleRecipients(s.to, &message.Header{})
	if err := c.checkAllowed(caller.Account, sent, s.to); err != nil {
		return result, err
	}

	s.write = func(ctx context.Context, w io.Writer) error {
		if _, err := io.WriteString(w, sent.extraFields()); err != nil {
			return err
		}
		if sent.Original == nil {
			return c.writeAttached(ctx, w, msg, sent.Files)
		}
		return unreadable(c.writeOriginal(ctx, w, msg, s, sent.Original))
	}
	result, err = c.sendAttached(ctx, caller, s, sent.Files, auditchain.Event{
		Grant:       sent.Grant[:],
		SentMessage: string(sent.SentMessage.ID),
		Message:     auditchain.MessageDigest(sent.SentMessage.MessageID),
	})
	if err != nil && !isOutcomeUnknown(err) {
		return result, err
	}

	isRefused := func(to authz.Address) bool { return IsRefused(result, string(to)) }
	if reached := slices.DeleteFunc(s.to, isRefused); len(reached) > 0 {
		if err := c.Links.RecordAttached(ctx, sent.MailedLink, reached); err != nil {
			c.Log.Warn("cannot record that files were sent again as attachments", "err", err) // the message has left
		}
	}
	return result, err
}

// submission validates a request, and returns its login and envelope.
func (r *Resendable) submission(account authz.AccountID, request ResendRequest) (submission, error) {
	s := submission{
		account:  account,
		login:    string(r.box.Address),
		from:     r.From.Address,
		relays:   r.relays,
		body8Bit: r.Original != nil,
	}
	for _, to := range request.To {
		address, err := authz.ParseAddress(to)
		if err != nil || !slices.Contains(r.To, to) {
			return s, ErrRecipients
		}
		s.to = append(s.to, address)
	}
	switch {
	case len(s.to) == 0:
		return s, ErrRecipients
	case r.NeedsPassword() && request.Password == "":
		return s, ErrPassword
	case r.NeedsPassword():
		s.password = request.Password
	}
	return s, nil
}

// relayedField marks a message that has already passed through Valise.
const relayedField = mailgw.MarkerField + ": true\r\n"

// extraFields puts the message into the thread of the first one, and stops a mail host from routing it to Valise.
func (r *Resendable) extraFields() (fields string) {
	id := r.SentMessage.MessageID
	isInvalid := func(c rune) bool { return c <= ' ' || c > '~' || c == '<' || c == '>' }
	if id != "" && len(id) <= maxSubject && !strings.ContainsFunc(id, isInvalid) {
		fields = "In-Reply-To: <" + id + ">\r\nReferences: <" + id + ">\r\n"
	}
	if r.route == mailbox.ThroughRelay {
		fields += relayedField
	}
	return fields
}

// visibleRecipients returns the entries of the To field. Of several recipients, it names only those whom the original
// header has already revealed.
func visibleRecipients(to []authz.Address, original *message.Header) (visible []string) {
	revealed := map[authz.Address]bool{}
	for _, f := range slices.Concat(original.All("To"), original.All("Cc")) {
		list, _ := f.Addresses()
		for _, a := range list {
			address, _ := authz.ParseAddress(a.Address)
			revealed[address] = true
		}
	}
	for _, address := range to {
		if revealed[address] || len(to) == 1 {
			visible = append(visible, string(address))
		}
	}
	if len(visible) == 0 {
		return []string{"undisclosed-recipients:;"}
	}
	return visible
}

// inheritedFields describe the original's body, or say how to handle it.
var inheritedFields = []string{
	"Content-Type", "Content-Transfer-Encoding", "Content-Disposition", "Content-Language",
	"Reply-To", "Importance", "Sensitivity", "Msip_Labels",
}

// writeOriginal streams the body of a stored original under msg's header.
func (c *Composer) writeOriginal(
	ctx context.Context, w io.Writer, msg *outgoingMessage, s submission, stored *links.SentOriginal,
) error {
	content, err := c.Links.OpenOriginal(ctx, stored)
	if err != nil {
		return err
	}
	defer content.Close()
	body := bufio.NewReaderSize(content, 64<<10)
	original, err := readHeader(ctx, body)
	if err != nil {
		return err
	}
	defer original.Close()

	// The subject in the ledger may be shortened or missing. This one is complete, but still has its tag.
	msg.subject = textinput.Truncate(strings.Join(strings.Fields(original.Subject()), " "), maxSubject)
	plan, err := c.plan(s.account, msg, s.to, nil)
	if err != nil {
		return err
	}
	msg.to = visibleRecipients(s.to, original.Header())
	header := append([]byte(keepField), msg.header(plan.Subject, nil)...)
	for _, name := range inheritedFields {
		f, _ := original.Header().First(name)
		header = append(header, f.Raw...)
	}
	_, err = io.Copy(w, io.MultiReader(bytes.NewReader(header), strings.NewReader("\r\n"), body))
	return err
}

// readHeader consumes the header of a stored original, and returns it as a message without a body.
func readHeader(ctx context.Context, r *bufio.Reader) (*message.Message, error) {
	var header bytes.Buffer
	for {
		line, err := r.ReadBytes('\n')
		if err != nil {
			return nil, fmt.Errorf("read the original's header: %w", err)
		}
		header.Write(line)
		if string(line) == "\r\n" {
			return message.Read(ctx, &header, message.Options{Threshold: -1}, nil)
		}
	}
}
