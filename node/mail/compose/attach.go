package compose

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/textproto"
	"path"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/headertext"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/mailgw/message"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/linksettings"
	"github.com/valise-mail/valise/replication"
)

// This file sends stored files as ordinary attachments.

// MaxAttachedBytes limits the attachments of one message. The large mail hosts accept no more.
const MaxAttachedBytes = 150_000_000

// Errors of messages with attachments.
var (
	ErrTooLarge   = errkind.Invalidf("attachments are limited to %d MB", MaxAttachedBytes/1_000_000)
	ErrUnreadable = errkind.Errorf(errkind.ErrUnavailable, "a file could not be read, so nothing was sent")

	errLinkOptions = errkind.Invalidf("options for links do not apply to attachments")
)

// keepField stops the gateway from replacing the attachments.
const keepField = "X-Valise: keep\r\n"

func totalSize(files []links.Attachment) (size int64) {
	for _, f := range files {
		size += f.Size
	}
	return size
}

// plan applies the subject tag, the sender's list, the rules and the sharing policy.
func (c *Composer) plan(
	account authz.AccountID, msg *outgoingMessage, to []authz.Address, files []links.Attachment,
) (mailgw.AttachPlan, error) {
	var parts []message.Attachment
	for _, f := range files {
		parts = append(parts, message.Attachment{Name: f.Name, MediaType: mediaTypeOf(f), Size: f.Size})
	}
	return c.Gateway.PlanAttachments(mailgw.SentMessage{
		Sender:     mailgw.Sender{Account: string(account)},
		From:       msg.from.Address,
		Recipients: addressStrings(to),
		Subject:    msg.subject,
	}, parts)
}

func addressStrings(addresses []authz.Address) (texts []string) {
	for _, a := range addresses {
		texts = append(texts, string(a))
	}
	return texts
}

// chooseAttachments removes any tag from msg's subject. It returns the files of a new message if they are to be
// attached, and nil if they get links. A tag that cannot be honoured is an error, whereas the sender's list gives way.
// The files are also attached, if that is possible, for colleagues who could not open a link.
func (c *Composer) chooseAttachments(
	ctx context.Context, account authz.AccountID, r api.Message, msg *outgoingMessage, to []authz.Address,
) ([]links.Attachment, error) {
	if len(r.Files) == 0 {
		return nil, nil
	}
	if err := links.Names(r.Names).Check(); err != nil {
		return nil, err
	}
	files, obstacle := c.Links.NewestAttachments(account, r.Files, r.Names)
	plan, err := c.plan(account, msg, to, files)
	if err != nil {
		return nil, err
	}
	msg.subject = plan.Subject
	plan.Tagged = plan.Tagged && plan.Allowed
	if !plan.Tagged && !(plan.Listed && plan.Allowed) {
		options := r.Terms
		options.To = addressStrings(to)
		sent := authz.SentMessage{Account: account, From: authz.Address(msg.from.Address), MessageID: cmp.Or(msg.id, "preview")}
		if locked, err := c.Links.MessageLocksOut(ctx, sent, options); !locked {
			return nil, err
		}
	}

	policy, err := c.Links.Policy(account)
	switch {
	case err != nil:
		return nil, err
	case linksettings.NeedsLink(r.Terms, policy):
		obstacle = errLinkOptions
	case totalSize(files) > MaxAttachedBytes:
		obstacle = ErrTooLarge
	}
	switch {
	case obstacle == nil:
		return files, nil
	case plan.Tagged:
		return nil, errhint.Add(obstacle, "remove the tag from the subject to send a link instead")
	}
	return nil, nil
}

// sendAttached scans the files, submits the message that carries them, and completes and records the audit event.
func (c *Composer) sendAttached(
	ctx context.Context, caller authtypes.Caller, s submission, files []links.Attachment, event auditchain.Event,
) (result api.SendResult, err error) {
	event.Account = string(caller.Account)
	event.Via = string(authtypes.ViaMail)
	if err := c.Links.CheckAttachments(ctx, event, s.from, addressStrings(s.to), files); err != nil {
		return result, err
	}
	for i, f := range files {
		if err := c.scan(ctx, i+1, f, event); err != nil {
			return result, err
		}
		event.Files = append(event.Files, string(f.ID))
		event.Versions = append(event.Versions, f.Version)
	}
	persons, err := c.Links.AuditLog.Recipients(addressStrings(s.to))
	if err != nil {
		return result, err
	}
	err = c.Ledger.Update(ctx, func(tx *replication.Tx) error {
		persons.Record(tx)
		return caller.Check(tx)
	})
	if err != nil {
		return result, err
	}

	s.attachedBytes = totalSize(files)
	err = c.submit(ctx, s, &result)
	if err != nil && !isOutcomeUnknown(err) {
		return result, err
	}
	if err != nil {
		event.Outcome = "not confirmed by the mail server"
	}
	event.Action = adminlog.MailAttached
	event.Bytes = s.attachedBytes
	for i, id := range persons.IDs() {
		if !IsRefused(result, string(s.to[i])) {
			event.Persons = append(event.Persons, id)
		}
	}
	c.Links.AuditLog.Record(event)
	return result, err
}

// IsRefused reports whether the mail server has rejected a recipient.
func IsRefused(result api.SendResult, to string) bool {
	return slices.ContainsFunc(result.Refused, func(r api.RejectedRecipient) bool { return r.Address == to })
}

// scan checks a file with the current virus signatures, because an attachment cannot be revoked. about identifies the
// message in audit events. The gateway scans the message too, but not in observe mode, and its reply cannot be translated.
func (c *Composer) scan(ctx context.Context, number int, f links.Attachment, about auditchain.Event) error {
	if c.Links.Blobs.Scanner == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout(f.Size))
	defer cancel()
	content, err := c.Links.OpenAttachment(ctx, f)
	if err != nil {
		return unreadable(err)
	}
	defer content.Close()
	_, err = c.Links.Blobs.ScanStream(ctx, content, func(event auditchain.Event) {
		event.Account = about.Account
		event.Message = about.Message
		event.Files = []string{string(f.ID)}
		c.Links.AuditLog.Record(event)
	})
	if rejection, ok := errors.AsType[*errkind.FileError](err); ok {
		rejection.Number = number
		rejection.File = f.Name
	}
	return err
}

func unreadable(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrUnreadable, err)
}

// writeAttached streams a message that consists of msg's text and the files.
func (c *Composer) writeAttached(ctx context.Context, w io.Writer, msg *outgoingMessage, files []links.Attachment) error {
	out := bufio.NewWriterSize(w, 64<<10) // it remembers write errors until Flush
	parts := multipart.NewWriter(out)
	contentType := textproto.MIMEHeader{"Content-Type": {"multipart/mixed;\r\n boundary=" + parts.Boundary()}}
	fmt.Fprintf(out, "%s%s\r\n", keepField, msg.header(cmp.Or(msg.subject, files[0].Name), contentType))

	text := textPart("text/plain", msg.text+"\n")
	body, err := parts.CreatePart(text.header)
	if err != nil {
		return err
	}
	_, _ = body.Write(text.encoded)
	for _, f := range files {
		if err := writeFile(ctx, c.Links, parts, f); err != nil {
			return unreadable(err) // the SMTP client reports a failed write itself
		}
	}
	return errors.Join(parts.Close(), out.Flush())
}

func writeFile(ctx context.Context, l *links.Links, parts *multipart.Writer, f links.Attachment) error {
	content, err := l.OpenAttachment(ctx, f)
	if err != nil {
		return err
	}
	defer content.Close()
	mediaType := mediaTypeOf(f)
	if strings.HasPrefix(mediaType, "message/") || strings.HasPrefix(mediaType, "multipart/") {
		mediaType = unknownMediaType // these types must not be encoded (RFC 2045, section 6.4)
	}
	w, err := parts.CreatePart(textproto.MIMEHeader{
		"Content-Type":              {headertext.WithFileName(mediaType, "name", f.Name)},
		"Content-Disposition":       {headertext.WithFileName("attachment", "filename", f.Name)},
		"Content-Transfer-Encoding": {"base64"},
	})
	if err != nil {
		return err
	}

	chunk := make([]byte, 1024*base64LineBytes)
	var encoded []byte
	for left := f.Size; left > 0; left -= int64(len(chunk)) {
		chunk = chunk[:min(left, int64(len(chunk)))]
		if _, err := io.ReadFull(content, chunk); err != nil {
			return fmt.Errorf("read %q: %w", f.Name, err)
		}
		encoded = appendBase64Lines(encoded[:0], chunk)
		if _, err := w.Write(encoded); err != nil {
			return err
		}
	}
	return nil
}

const unknownMediaType = "application/octet-stream"

// mediaTypeOf returns a valid media type without parameters.
func mediaTypeOf(f links.Attachment) string {
	const maxLength = 150 // leaves room for the name on the same line
	for _, candidate := range []string{f.MediaType, mime.TypeByExtension(path.Ext(f.Name))} {
		mediaType, _, err := mime.ParseMediaType(candidate)
		if err == nil && strings.Contains(mediaType, "/") && mediaType != unknownMediaType && len(mediaType) <= maxLength {
			return mediaType
		}
	}
	return unknownMediaType
}
