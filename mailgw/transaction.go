package mailgw

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/netio/smtpclient"
	"github.com/valise-mail/valise/mailgw/message"
)

// A transaction is one message of an SMTP session, from MAIL to the final reply. The embedded delivery stores the
// attachments and creates the grant, the record that makes their links work. The upstream forwards the message to the
// next hop, the mail server that will send it.
type transaction struct {
	*delivery
	upstream      *upstream
	messageLimit  *messageLimit
	server        *server
	maybeSent     bool               // the final dot, which ends DATA, was written and no rejection was read
	replies       []smtpclient.Reply // per-recipient replies, for LMTP
	repliesSent   int                // how many of them were already sent with writeReply
	writeReply    func(string) error // LMTP only: sends a reply to the client at once
	groupDeferral error              // incoming mail: why some of the recipients must wait
	owners        []Sender           // incoming mail: the account of each recipient
	receivedField func(SentMessageID) []byte
	beforeSending func() error // if set, it runs just before the final dot
	clientGaveUp  func() bool  // if set, it reports that the client has disconnected during a long wait
	savingCopy    bool         // saveSentCopy owns the message and will close it
}

// begin looks up the next hop, connects and sends MAIL. It returns the next hop's reply.
func (s *session) begin(mail envelope) (*transaction, smtpclient.Reply, error) {
	if s.nextHopErr != nil {
		return nil, smtpclient.Reply{}, s.nextHopErr
	}
	from := mail.from
	d := s.newDelivery(from)
	cfg := d.cfg
	lookupCtx, stop := context.WithTimeout(s.srv.ctx, cfg.Timeouts.Command)
	defer stop()
	target, err := s.nextHop(lookupCtx, mail)
	if err != nil {
		return nil, smtpclient.Reply{}, fmt.Errorf("look up next hop for <%s>: %w", from, err)
	}
	// Reuse a connection if possible: the one on which the user's own server verified the login, or else that of the
	// previous message.
	target, openHop, err := s.passThrough.route(target)
	if err != nil {
		return nil, smtpclient.Reply{}, err
	}
	if openHop == nil {
		openHop = s.takeIdleHop(target)
	}

	t := &transaction{
		delivery:     d,
		messageLimit: s.srv.gateway.messageLimit,
		server:       s.srv,
	}
	t.receivedField = func(id SentMessageID) []byte {
		protocol := s.srv.port.protocol(s.cc.isTLS)
		return formatReceived(s.smtpConn.Hostname(), s.cc.RemoteAddr(), cfg.Hostname, protocol, id, cfg.Clock())
	}
	t.trace = sync.OnceValue(func() []byte { return t.receivedField(t.sentMessage.ID) }) // identical in all copies

	if s.srv.port.Login == InXClient { // a proxy has reported the login with XCLIENT
		login := s.srv.port.qualifyLogin(s.cc.xclient.Login())
		if err := t.identifySender(lookupCtx, login); err != nil {
			s.setIdleHop(openHop, target)
			return nil, smtpclient.Reply{}, err
		}
	}

	var reply smtpclient.Reply
	t.upstream, reply, err = openUpstream(t.ctx, cfg, t.log, s.srv.wg.Go, target, openHop, from, mail.body8Bit)
	if err != nil {
		return nil, smtpclient.Reply{}, err
	}
	return t, reply, nil
}

func (s *session) newDelivery(from string) *delivery {
	return newDelivery(s.srv.ctx, s.srv.gateway.currentConfig(), s.log, &s.srv.port, s.sender, from)
}

// nextHop returns the next hop of the sender's mailbox or, if the port filters mail for an MTA, that of the port.
func (s *session) nextHop(ctx context.Context, mail envelope) (smtpclient.NextHop, error) {
	if s.srv.port.isFilter() {
		target := s.srv.port.NextHop
		// The next hop is told about the original client: Client with XFORWARD, and Behind with XCLIENT.
		target.Origin = &smtpclient.Origin{
			Client: s.cc.xclient.With(s.cc.xforward),
			Behind: s.cc.xclient,
			Mail:   mail.params,
			Rcpt:   make(map[string]string),
		}
		return target, nil
	}
	return s.srv.gateway.cfg.Directory.Upstream(ctx, s.sender, mail.from)
}

// rcpt forwards a recipient to the next hop.
func (t *transaction) rcpt(to, params string) (smtpclient.Reply, error) {
	owner, err := t.ownerOf(to)
	if err != nil {
		return smtpclient.Reply{}, err
	}
	if params != "" {
		t.upstream.setRcptParams(to, params)
	}
	reply, err := t.upstream.rcpt(to)
	if err != nil {
		return reply, err
	}
	t.sentMessage.Recipients = append(t.sentMessage.Recipients, to)
	t.owners = append(t.owners, owner)
	return reply, nil
}

// deliver reads the message from body and submits it. It stores the content first, creates the grant second and sends
// the mail last, so a sent link always works. On failure the grant is undone, unless the message may have been sent.
// content is body, or a reader that filters it.
func (t *transaction) deliver(body *bodyReader, content io.Reader) (smtpclient.Reply, error) {
	started := time.Now()
	releaseSlot, err := t.messageLimit.acquireSlot(t.upstream.ctx, body)
	if err != nil {
		t.skimHeader(content)
		return smtpclient.Reply{}, err
	}
	defer releaseSlot()

	timer := newStoreDeadline(t.messageLimit.queue.Holding(t.upstream.ctx), &t.cfg.Timeouts)
	defer timer.stop()
	t.fallback.sizeLimit = t.upstream.sizeLimit
	t.fallback.nextHop = t.upstream.target
	defer t.fallback.close()
	if t.port.Direction == In { // incoming mail is stored later, separately for each recipient's account
		t.prepareDryRun()
	}
	m, err := t.read(timer.ctx, deadlineReader{content, timer})
	if err != nil && body.err != nil && body.err != io.EOF {
		return smtpclient.Reply{}, &clientError{body.err}
	}
	if err != nil {
		return smtpclient.Reply{}, timer.withCause(err)
	}
	defer func() {
		if !t.savingCopy {
			m.Close()
		}
	}()

	hasExtractedFiles := len(m.Taken()) > 0
	// A rejected file stops only the copies of incoming mail that must be scanned, so it separates the recipients too.
	if t.dryRun && (hasExtractedFiles || t.scanAttached(timer.ctx, m) != nil) {
		if err := timer.stop(); err != nil {
			return smtpclient.Reply{}, err
		}
		return t.deliverGroups(timer.receivedAt, m) // one copy per mailbox; this stores files, so it keeps the slot
	}
	releaseSlot()
	defer t.undoIfUnsent()
	defer func() { t.settleArchiveCopy(t.maybeSent) }()
	if hasExtractedFiles || t.mustScan() || t.mustCheck() {
		t.clientGaveUp = body.cc.watchForDisconnect(started.Add(t.cfg.Timeouts.Copies))
		defer t.clientGaveUp()
	}

	if t.linkEach && hasExtractedFiles && t.canQueueCopies(timer.ctx) {
		// Every recipient gets a copy with separate links.
		return t.deliverEach(timer, m)
	}
	return t.deliverShared(timer, m)
}

// canQueueCopies reports whether per-recipient copies of the message can be sent after the session has ended.
func (t *transaction) canQueueCopies(ctx context.Context) bool {
	return t.cfg.Outbox != nil && t.cfg.Outbox.Serves(ctx, t.sentMessage.Sender, t.sentMessage.From)
}

// deliverShared submits one message whose links all recipients share.
func (t *transaction) deliverShared(timer *storeDeadline, m *message.Message) (smtpclient.Reply, error) {
	write, err := t.grant(timer.ctx, m)
	if err != nil {
		return smtpclient.Reply{}, timer.withCause(err)
	}
	if err := timer.stop(); err != nil {
		return smtpclient.Reply{}, err
	}

	reply, err := t.submit(timer.answerStart(), write)
	if t.fallback.used && (isSizeRejection(err) || errors.Is(err, errNeeds8Bit)) {
		// The rejection is not final, because the message can be sent with links later.
		t.replies = nil
		return smtpclient.Reply{}, fmt.Errorf("%w, and the message cannot be sent unchanged: %v", t.fallback.cause, err)
	}
	if err == nil {
		t.saveSentCopy(m, write)
	}
	return reply, err
}

// undoIfUnsent undoes the grant, unless the message may have been sent.
func (t *transaction) undoIfUnsent() {
	if t.granted && !t.maybeSent {
		t.undo()
	}
}

// acquireSlot waits until the limit on concurrently received messages admits this one. The returned function is
// idempotent.
func (l *messageLimit) acquireSlot(ctx context.Context, body *bodyReader) (releaseSlot func(), err error) {
	meter := &transferMeter{conn: body.cc}
	if err := l.acquire(ctx, meter); err != nil {
		return nil, err
	}
	body.cc.beginTransfer(meter)
	return sync.OnceFunc(func() {
		l.release(meter) // first, so that the limit cannot evict this message any more
		body.cc.endTransfer()
	}), nil
}

// check8Bit returns errNeeds8Bit if the message has 8-bit data and the next hop lacks 8BITMIME.
func check8Bit(h *smtpclient.Hop, write func(io.Writer) error) error {
	if h.Has8Bit() {
		return nil
	}
	var needed smtpclient.EightBitDetector
	if err := write(&needed); err != nil {
		return err
	}
	if needed {
		return errNeeds8Bit
	}
	return nil
}

// submit sends the message to the next hop and returns its reply.
func (t *transaction) submit(receivedAt time.Time, write func(io.Writer) error) (smtpclient.Reply, error) {
	if t.clientGaveUp != nil && t.clientGaveUp() { // it will send the message again
		return smtpclient.Reply{}, &clientError{io.ErrUnexpectedEOF}
	}
	refund, err := t.chargeSendLimit()
	if err != nil {
		return smtpclient.Reply{}, err
	}
	defer func() {
		if !t.maybeSent {
			refund()
		}
	}()

	checkHop := func(h *smtpclient.Hop) error { return check8Bit(h, write) }
	// Timeouts.Answer runs from the end of the client's message to the next hop's reply.
	deadline := receivedAt.Add(t.cfg.Timeouts.Answer)
	reply, err := t.upstream.submit(deadline, checkHop, write, t.beforeFinalDot)
	t.replies = t.upstream.lmtpReplies()
	if err == nil {
		t.log.InfoContext(t.ctx, "mail sent", "recipients", len(t.sentMessage.Recipients), "files", t.linkedFiles,
			"answer", reply.Code)
		t.reportOutcome(true)
		return reply, nil
	}

	if stageErr, ok := errors.AsType[*smtpclient.StageError](err); ok && stageErr.Reply.Code/100 >= 4 {
		t.maybeSent = false // explicitly rejected
	}
	if t.maybeSent {
		t.log.WarnContext(t.ctx, "mail outcome unknown: links stay valid", "recipients", len(t.sentMessage.Recipients),
			"files", t.linkedFiles, "err", err)
		t.reportOutcome(false)
		return smtpclient.Reply{}, errOutcomeUnknown
	}
	return smtpclient.Reply{}, err
}

// beforeFinalDot checks again that the sender may send, because the login may have been revoked since MAIL and this is
// the last chance to abort. For relayed mail, that decision belongs to the MTA.
func (t *transaction) beforeFinalDot() error {
	if !t.relayed {
		if _, err := t.cfg.Directory.Upstream(t.upstream.ctx, t.sentMessage.Sender, t.sentMessage.From); err != nil {
			return fmt.Errorf("recheck sender before the final dot: %w", err)
		}
	}
	if t.beforeSending != nil {
		if err := t.beforeSending(); err != nil {
			return err
		}
	}
	t.maybeSent = true
	return nil
}
