package mailgw

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/mailgw/message"
)

// This file handles incoming mail, which a trusted mail server (the MTA) passes through the gateway. Extracted
// attachments belong to the recipient, so each mailbox gets its own copy of the message with its own links.
//
// The types are shared with outgoing mail, which explains their names:
//   - A Sender is the account that owns the files, which here is that of a recipient.
//   - The field sending describes the message and its envelope.
//   - The field upstream is the connection to the next hop, the server that gets the result.

// A recipientGroup is a set of recipients who get the same copy of an incoming message. It is either the addresses of
// one mailbox, whose account will own the extracted files, or all recipients who get the message unchanged.
type recipientGroup struct {
	owner     Sender // zero for the group that gets the message unchanged
	indexes   []int  // into SentMessage.Recipients
	skipStore bool   // the store has timed out for an earlier group
}

// ownerOf returns the account that will own the attachments of incoming mail for a recipient. It returns the zero
// Sender for outgoing mail, for bounces, and for recipients who have no account or whose mail is forwarded
// automatically.
func (t *transaction) ownerOf(to string) (Sender, error) {
	if t.port.Direction != In || t.sentMessage.From == "" || t.port.isExempt(to) {
		return Sender{}, nil
	}
	ctx, stop := context.WithTimeout(t.ctx, t.cfg.Timeouts.Command)
	defer stop()
	// Vouched finds the account of a login name and an address. The recipient's address serves as both.
	owner, err := t.cfg.Directory.Vouched(ctx, to, to)
	if errors.Is(err, ErrNotYours) || errors.Is(err, errkind.ErrDenied) {
		return Sender{}, nil
	}
	if err != nil && t.observesMailTo(to) {
		return Sender{}, nil //nolint:nilerr // an observed message needs no account
	}
	return owner, err
}

// recipientGroups groups the recipients by mailbox.
func (t *transaction) recipientGroups() (groups []recipientGroup) {
	groupIndex := make(map[string]int) // by mailbox
	for i, owner := range t.owners {
		n, known := groupIndex[owner.Mailbox]
		if !known {
			n = len(groups)
			groupIndex[owner.Mailbox] = n
			groups = append(groups, recipientGroup{owner: owner})
		}
		groups[n].indexes = append(groups[n].indexes, i)
	}
	return groups
}

// prepareDryRun makes the first pass over an incoming message a dry run on behalf of any recipient with an account.
// That pass finds out whether anything would be extracted, and spools the message for the per-group copies.
func (t *transaction) prepareDryRun() {
	t.dryRun = true
	for _, owner := range t.owners {
		if owner.Account == "" {
			continue
		}
		t.setOwner(owner)
		if t.cfg.Publisher.Scans() && !t.observesMailTo(owner.Mailbox) {
			return // an observed recipient must not prevent the scan for this one
		}
	}
}

// setOwner makes a recipient the owner of an incoming message's attachments.
func (d *delivery) setOwner(owner Sender) {
	d.sentMessage.Sender = owner
	d.sentMessage.From = owner.Mailbox
	d.sentMessage.Incoming = true
}

// deliverGroups sends each group its own copy in turn, so that nobody gets links to another recipient's files, and
// replies for each recipient separately. receivedAt is the time of the client's final dot.
func (t *transaction) deliverGroups(receivedAt time.Time, original *message.Message) (smtpclient.Reply, error) {
	// The open connection has all recipients in one envelope. Each group opens its own instead.
	t.upstream.close()
	ctx, cancel := context.WithDeadlineCause(t.ctx, receivedAt.Add(t.cfg.Timeouts.Answer), errReplyTimeout)
	defer cancel()

	t.replies = make([]smtpclient.Reply, len(t.sentMessage.Recipients))
	storeTimedOut := false
	for _, group := range t.recipientGroups() {
		group.skipStore = storeTimedOut
		if err := t.deliverGroup(ctx, receivedAt, original, group); errors.Is(err, errStoreTimeout) {
			storeTimedOut = true
		}
		t.flushReplies()
	}
	return t.replies[0], nil
}

// flushReplies sends the LMTP replies known so far, in recipient order. If the connection then breaks, the MTA retries
// only the recipients without a reply.
func (t *transaction) flushReplies() {
	for t.writeReply != nil && t.repliesSent < len(t.replies) {
		reply := t.replies[t.repliesSent]
		if reply.Code == 0 { // this recipient's copy is still to be sent
			return
		}
		if err := t.writeReply(string(reply.Wire())); err != nil {
			t.writeReply = nil // the client has disconnected
			return
		}
		t.repliesSent++
	}
}

// deliverGroup sends one group's copy and records the replies. It returns an error only if the attachments could not be
// stored.
func (t *transaction) deliverGroup(
	ctx context.Context, receivedAt time.Time, original *message.Message, group recipientGroup,
) error {
	groupTx := &transaction{
		delivery:     newDelivery(t.ctx, t.cfg, t.log, t.port, Sender{}, t.upstream.from),
		messageLimit: t.messageLimit,
	}
	groupTx.trace = func() []byte { return t.receivedField(groupTx.sentMessage.ID) }
	if group.owner.Account != "" {
		groupTx.setOwner(group.owner)
	}
	if group.skipStore {
		groupTx.scanOnly = mailreport.StoreUnavailable
	}

	var err error
	groupTx.upstream, _, err = t.upstream.openAnother(ctx, groupTx.log)
	if err != nil {
		t.recordFailure(group.indexes, err)
		return nil
	}
	defer groupTx.upstream.close()

	var accepted []int
	for _, i := range group.indexes {
		to := t.sentMessage.Recipients[i]
		if _, err := groupTx.upstream.rcpt(to); err != nil {
			t.recordFailure([]int{i}, err)
			continue
		}
		accepted = append(accepted, i)
		groupTx.sentMessage.Recipients = append(groupTx.sentMessage.Recipients, to)
	}
	if len(accepted) == 0 {
		return nil
	}

	// The MTA is already waiting for the reply, so leave time to deliver the original instead.
	storeBy := receivedAt.Add(t.cfg.Timeouts.Answer / 2)
	storeCtx, cancel := context.WithDeadlineCause(groupTx.upstream.ctx, storeBy, errStoreTimeout)
	defer cancel()
	write, release, storeErr := groupTx.rewrite(t.messageLimit.queue.Holding(storeCtx), original)
	defer release()
	defer groupTx.undoIfUnsent()
	// A rejected file, such as a virus, must not be delivered even in the original message.
	rejection := storeErr
	if storeErr != nil && !isRejectedFile(storeErr) {
		original.PutBack()
		rejection = groupTx.scanAttached(ctx, original)
	}
	if rejection != nil {
		t.recordFailure(accepted, rejection)
		return storeErr
	}

	reply, err := groupTx.submit(receivedAt, write)
	t.recordReplies(accepted, groupTx.replies, reply, err)
	return storeErr
}

// recordFailure sets the replies for the recipients at indexes to the reply for err.
func (t *transaction) recordFailure(indexes []int, err error) {
	t.recordReplies(indexes, nil, smtpclient.Reply{}, err)
}

// recordReplies sets the replies for the recipients at indexes. It uses perRecipient where available, and otherwise
// reply or err.
func (t *transaction) recordReplies(indexes []int, perRecipient []smtpclient.Reply, reply smtpclient.Reply, err error) {
	if err != nil {
		err = t.port.deferRelayRefusal(err)
		reply = replyFor(err)
		if !Refused(err) && causeOfDeferral(err) != "" {
			t.groupDeferral = err
		}
		t.log.InfoContext(t.ctx, "message rejected", "recipients", len(indexes), "answer", reply.Code, "err", err)
	}
	for n, i := range indexes {
		t.replies[i] = reply
		if n < len(perRecipient) {
			t.replies[i] = perRecipient[n]
		}
	}
}

// rewrite stores the attachments of an incoming message for its owner, and returns a function that writes the owner's
// copy. A storage failure must not block incoming mail, so write is valid even with storeErr, and then produces the
// original message. The caller must call release when it has finished with write.
func (d *delivery) rewrite(
	ctx context.Context, original *message.Message,
) (write func(io.Writer) error, release func(), storeErr error) {
	timer := newStoreDeadline(ctx, &d.cfg.Timeouts)
	defer timer.stop()

	m, err := d.read(timer.ctx, deadlineReader{original.Original(), timer})
	if err != nil {
		storeErr = timer.withCause(err)
		return d.fallBackToOriginal(ctx, original, storeErr), func() {}, storeErr
	}
	write, err = d.grant(timer.ctx, m)
	if err != nil {
		m.Close()
		storeErr = timer.withCause(err)
		return d.fallBackToOriginal(ctx, original, storeErr), func() {}, storeErr
	}
	return write, func() { m.Close() }, nil
}

// fallBackToOriginal withdraws any access that a failed rewrite granted, and returns a function that writes the
// message unchanged.
func (d *delivery) fallBackToOriginal(ctx context.Context, original *message.Message, cause error) func(io.Writer) error {
	d.log.WarnContext(ctx, "delivering incoming message unchanged: its attachments could not be stored",
		"account", d.sentMessage.Sender.Account, "err", cause)
	if d.granted {
		d.undo()
	}
	d.granted = false
	d.linkedFiles = 0
	d.describe(original)
	d.reportPutBack(mailreport.StoreUnavailable)
	return func(w io.Writer) error { return original.WriteOriginal(w, d.trace()) }
}
