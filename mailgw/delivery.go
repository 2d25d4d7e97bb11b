package mailgw

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"regexp"
	"strings"

	"github.com/valise-mail/valise/internal/base/transfer"
	"github.com/valise-mail/valise/internal/types/mailhooks"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/mailgw/message"
)

// maxReceived is the number of Received fields above which a message is considered to loop. RFC 5321, section 6.3
// recommends at least 100.
const maxReceived = 100

// extractNothing is a size threshold that leaves all attachments in the message.
const extractNothing = -1

// A delivery replaces the attachments of one message with links. It is shared by SMTP transactions and the milter. The
// links work only while there is a grant: a record in the cluster's metadata store (the ledger) that gives the
// recipients access to the files. The Publisher is the backend that stores files and creates grants.
//
// Safety depends on the order of steps: read stores the content, grant creates the grant, and only then may the message
// be sent. On failure, undo reverts the grant, unless the message may have been sent.
type delivery struct {
	cfg             *Config
	ctx             context.Context // the session's context, since go-smtp passes none
	log             *slog.Logger
	trace           func() []byte            // returns the header fields to prepend
	sentMessage     SentMessage              // the description of the message that the Publisher gets
	lookahead       lookahead                // a connector's input
	stored          map[int]StoredAttachment // by message.Attachment.Index
	waitForLastFile func() error             // waits for the replicas of the last stored file; may be nil
	linkedFiles     int                      // number of files replaced by links; a stored file may still stay in the message
	linkEach        bool                     // every recipient gets separate links; set by the policy
	granted         bool                     // a grant may exist, and must be undone if the message is not sent
	port            *Port                    // the port on which the message arrived
	relayed         bool                     // it came from a trusted MTA, which reports the sender's login
	dryRun          bool                     // only determine which attachments would be extracted
	keepOverruled   bool                     // the organisation does not allow the attachments that the sender wants
	protected       *Choice                  // the size rules, if the sharing policy requires protection
	askedOpenable   bool                     // Config.Openable has been called
	unopenable      bool                     // the recipients could not open links, so the files stay attached
	fallback        fallbackState
	scanned         []int             // the parts that scanAttached has passed, by message.Attachment.Index
	checked         []int             // the same for checkAttached
	scanOnly        mailreport.Reason // if set, why the message is only scanned, and not changed

	policy       Policy            // with the sender's rules; set by chooseMode
	policyErr    error             // the rules could not be loaded
	observing    bool              // the message passes unchanged, and the report is a forecast
	explaining   bool              // the message is neither stored nor sent
	login        string            // the login that the MTA reported
	pendingLogin string            // the same, if its lookup waits for chooseMode
	fingerprints map[int][32]byte  // replaces stored in a forecast
	disabledBy   mailreport.Reason // why the threshold is extractNothing
	report       mailreport.Report
	quotedLinks  []string              // the organisation's links that the text already had
	quote        mailhooks.Quote       // the facts from the header, for a notice about them
	archiveCopy  mailhooks.ArchiveCopy // must be settled, unless it is nil
	secondPass   bool                  // a gateway has handled the message before, or it is an archive copy

	attempt   mailreport.Attempt // the facts from the header
	mayNotify bool               // the sender may be told by email that the message is held back
}

func newDelivery(ctx context.Context, cfg *Config, log *slog.Logger, p *Port, s Sender, from string) *delivery {
	d := &delivery{
		cfg:     cfg,
		ctx:     ctx,
		port:    p,
		relayed: p.isFilter(),
		stored:  make(map[int]StoredAttachment),
		trace:   func() []byte { return nil },
	}
	d.sentMessage = SentMessage{ID: newSentMessageID(cfg.Mark), Sender: s, From: from, Date: cfg.Clock()}
	d.log = log.With("sending", string(d.sentMessage.ID))
	return d
}

func newSentMessageID(mark func([]byte) []byte) SentMessageID {
	return SentMessageID(mailhooks.NewMarkedID(mark))
}

var receivedID = regexp.MustCompile(`\sid ([0-9a-f]{32});`)

// alreadyProcessed reports whether a gateway of this organisation has already handled the message. A sender can copy
// the mark, so it exempts a message from neither the virus scan nor the sharing policy.
func (d *delivery) alreadyProcessed(h *message.Header) bool {
	if d.cfg.Mark == nil {
		return false
	}
	for _, f := range h.All("Received") {
		m := receivedID.FindStringSubmatch(f.Value())
		if m != nil && mailhooks.IsMarkedID(m[1], d.cfg.Mark) {
			return true
		}
	}
	return false
}

// maxLinkedFiles is the maximum number of attachments per message that become links. It is what fits into one ledger
// entry, and more than users send in practice. Further attachments stay in the message, if the sharing policy allows that.
const maxLinkedFiles = 300

// read parses the message as it arrives and stores its attachments. The header is checked before anything is stored.
func (d *delivery) read(ctx context.Context, r io.Reader) (*message.Message, error) {
	opts := message.Options{
		Threshold:   d.cfg.Threshold,
		SpoolDir:    d.cfg.SpoolDir,
		SpoolMemory: d.cfg.SpoolMemory,
		Header:      d.onHeader,
		MaxTaken:    maxLinkedFiles,
		Record:      d.cfg.Originals,
		OwnLink:     d.cfg.OwnLink,
	}
	if d.port.Connector != nil {
		d.lookahead = lookahead{r: r}
		r = &d.lookahead
	}
	m, err := message.Read(ctx, r, opts, d.storeAttachment)
	if err != nil {
		return m, err
	}
	if err := d.checkProtected(m); err != nil {
		m.Close()
		return nil, err
	}
	d.describe(m)
	if d.unopenable && len(m.Taken()) > 0 {
		d.log.InfoContext(ctx, "sending message unchanged: a recipient can neither log in nor be sent a code")
		m.PutBack()
		d.reportPutBack(mailreport.NoWayToOpen)
	}
	if d.observing && !d.dryRun { // after a dry run, each recipient's copy has its own mode
		m.PutBack()
	}

	aboveThreshold := d.cfg.Threshold >= 0 && m.Size() > d.cfg.Threshold
	if reason := m.Untouched(); reason != "" && aboveThreshold {
		d.log.InfoContext(ctx, "message cannot be rewritten; sending it unchanged", "octets", m.Size(), "because", reason)
	}
	if overLimit := m.Beyond(); overLimit > 0 {
		d.log.InfoContext(ctx, "too many attachments to link; the rest stay in the message",
			"links", maxLinkedFiles, "attached", overLimit)
	}
	if d.port.Direction != In && !d.explaining {
		d.quotedLinks = m.OwnLinks()
		d.quote = quoteOf(m)
	}
	return m, nil
}

// onHeader validates the header and applies the attachment policy.
func (d *delivery) onHeader(ctx context.Context, h *message.Header, opts *message.Options) error {
	defer d.lookahead.release()
	d.noteHeader(h)
	d.chooseMode()
	if err := d.checkHeader(ctx, h, opts); err != nil {
		return err
	}
	d.secondPass = d.relayed && !d.explaining && (d.alreadyProcessed(h) || d.isForArchive())
	protected, err := d.protectedChoice(ctx, h)
	if err != nil {
		return err
	}
	d.protected = protected
	opts.Protect = protected != nil
	return d.applyPolicy(h, opts)
}

func (d *delivery) storeAttachment(ctx context.Context, p message.Attachment, content io.Reader) error {
	if err := d.askOpenable(ctx); err != nil {
		return err
	}
	if d.dryRun || d.unopenable || d.isDisputed() { // see grant
		_, err := io.Copy(io.Discard, content)
		return err
	}
	if d.forecasting() {
		return d.fingerprint(p, content)
	}
	r := &errReader{r: content}
	var stored StoredAttachment
	err := d.tryStore(ctx, func(ctx context.Context) (err error) {
		stored, err = d.put(ctx, Attachment{Name: p.Name, MediaType: p.MediaType}, r)
		return err
	})
	switch {
	case errors.Is(r.err, message.ErrLeftInPlace): // takes precedence over Put's result
		return r.err
	case err != nil:
		return fmt.Errorf("store attachment: %w", err)
	case d.fallback.cause != nil:
		_, err := io.Copy(io.Discard, content)
		return err
	}
	d.stored[p.Index] = stored
	return nil
}

// askOpenable sets d.unopenable before the first file is stored. An expiry that the sender has chosen needs a link, so
// Publisher.Grant decides about such a message.
func (d *delivery) askOpenable(ctx context.Context) error {
	hasOwner := d.sentMessage.Sender.Account != "" && !d.isDisputed()
	if d.askedOpenable || d.cfg.Openable == nil || !hasOwner || d.dryRun || d.observing || !d.sentMessage.Expires.IsZero() {
		return nil
	}
	d.askedOpenable = true
	openable, err := d.cfg.Openable(ctx, d.sentMessage)
	if err != nil {
		return fmt.Errorf("check that the recipients can open links: %w", err)
	}
	d.unopenable = !openable
	return nil
}

// put stores one file and then waits for the replicas of the previous one. This overlaps replication with receiving,
// while at most two files are buffered for slow peers.
func (d *delivery) put(ctx context.Context, attachment Attachment, r io.Reader) (StoredAttachment, error) {
	attachment.Sender = d.sentMessage.Sender
	attachment.SentMessage = d.sentMessage.ID
	stored, err := d.cfg.Publisher.Put(ctx, attachment, r)
	if err != nil {
		return StoredAttachment{}, err
	}
	err = d.waitDurable()
	d.waitForLastFile = stored.Durable
	return stored, err
}

// waitDurable waits until everything stored so far has enough replicas.
func (d *delivery) waitDurable() error {
	wait := d.waitForLastFile
	d.waitForLastFile = nil
	if wait == nil {
		return nil
	}
	return wait()
}

// storeOriginal stores the record from which the message can be restored.
func (d *delivery) storeOriginal(ctx context.Context, m *message.Message) error {
	if !d.cfg.Originals {
		return nil
	}
	record, err := m.Record()
	if err != nil {
		return err
	}
	stored, err := d.put(ctx, Attachment{Original: true}, record)
	if err != nil {
		return err
	}

	// An original is private if it names blind copies, or has trace fields (such as Received) that cannot be hidden
	// from recipients because they are not all at the start of the header.
	h := m.Header()
	hasBcc := h.Count("Bcc")+h.Count("Resent-Bcc") > 0
	hasHostFields := d.port.Connector != nil // a mail host removes its internal fields only after the return
	original := &Original{StoredAttachment: stored, Octets: m.Size(), Private: hasBcc || hasHostFields}
	if !d.sentMessage.Incoming { // the recipient of incoming mail would have seen the trace fields anyway
		trace, complete := h.Trace()
		original.Trace = trace
		original.Private = original.Private || !complete
	}
	d.sentMessage.Original = original
	return nil
}

// checkHeader returns an error if the header forbids sending the message. It also records the message's ID and author.
func (d *delivery) checkHeader(ctx context.Context, h *message.Header, opts *message.Options) error {
	if h.Count("Received") > maxReceived {
		return errTooManyHops
	}
	if id, ok := h.First("Message-ID"); ok && len(id.Raw) < 1000 {
		d.sentMessage.MessageID = strings.ToValidUTF8(strings.Trim(id.Value(), "<>"), "\ufffd") // the ledger stores only UTF-8
	}
	// The Message field is a digest that identifies the message.
	d.sentMessage.Message = h.Digest()
	if d.relayed {
		return d.checkRelayedHeader(ctx, h, opts)
	}
	return d.checkHeaderSenders(ctx, h, opts)
}

// checkHeaderSenders checks that the logged-in user may use the addresses that the header names as senders.
func (d *delivery) checkHeaderSenders(ctx context.Context, h *message.Header, opts *message.Options) error {
	if h.Count("From") > 1 || h.Count("Sender") > 1 {
		return errTwoSenders
	}
	field, ok := h.Responsible() // the first of Resent-Sender, Resent-From, Sender and From
	if !ok {
		return nil
	}
	passThrough := d.sentMessage.Sender.Own // the user logged in with the mailbox's own password
	senders, err := field.Senders()
	if err != nil && !passThrough {
		return fmt.Errorf("%s: %w: %w", field.Name, errUnreadableSender, err)
	}

	sender := d.sentMessage.Sender
	if !passThrough { // the envelope has selected the mailbox whose server gets the message
		sender.Mailbox = d.senderAddress()
	}
	for _, addr := range senders {
		err := d.cfg.Directory.Owns(ctx, sender, addr)
		// After a pass-through login, the mailbox's server decides whether to send the message, but it gets no links.
		if errors.Is(err, ErrNotYours) && passThrough {
			d.log.InfoContext(ctx, "sending message without links: its header names another address in our domains",
				"from", addr)
			d.disable(opts, mailreport.AmbiguousSender)
			return nil
		}
		if errors.Is(err, ErrNotYours) {
			return fmt.Errorf("%s: %q: %w", field.Name, addr, errForeignHeaderSender)
		}
		if err != nil {
			return fmt.Errorf("look up owner of address %q: %w", addr, err)
		}
		if d.sentMessage.HeaderFrom == "" {
			d.sentMessage.HeaderFrom = addr
		}
	}
	if author := representedAuthor(h); author != "" && d.cfg.Directory.Owns(ctx, sender, author) == nil {
		d.sentMessage.HeaderFrom = author
	}
	return nil
}

// representedAuthor returns the From address of a message that was sent on behalf of it, or "".
func representedAuthor(h *message.Header) string {
	responsible, _ := h.Responsible()
	from, _ := h.First("From")
	authors, err := from.Addresses()
	if !strings.EqualFold(responsible.Name, "Sender") || err != nil {
		return ""
	}
	return authors[0].Address
}

// grant scans the attachments that stay, gives the recipients access to the extracted ones, if any, and returns a
// function that writes the outgoing message.
func (d *delivery) grant(ctx context.Context, m *message.Message) (func(io.Writer) error, error) {
	if err := d.scanAttached(ctx, m); err != nil {
		return nil, err
	}
	// Taken lists the extracted attachments.
	if len(m.Taken()) == 0 {
		return d.withoutNewLinks(ctx, m)
	}
	if d.isDisputed() {
		return nil, errDisputedAddress
	}
	var files []StoredAttachment
	var links Links
	err := d.tryStore(ctx, func(ctx context.Context) (err error) {
		files, links, err = d.createGrant(ctx, m)
		if err != nil {
			return err
		}
		return d.holdArchiveCopy(ctx, m)
	})
	if err != nil {
		return nil, err
	}
	if d.fallback.cause != nil {
		transfer.Progress(ctx) // undoing a grant without a quorum takes a while
		return d.sendUnchanged(ctx, m)
	}
	b := d.linkBlock(m, files, links)
	return func(w io.Writer) error { return m.WriteRewritten(w, d.trace(), b) }, nil
}

// withoutNewLinks is the end of grant for a message that keeps its attachments. Its text may still have links.
func (d *delivery) withoutNewLinks(ctx context.Context, m *message.Message) (func(io.Writer) error, error) {
	if err := d.holdArchiveCopy(ctx, m); err != nil {
		return nil, err
	}
	return func(w io.Writer) error { return m.WriteRewritten(w, d.trace(), message.Block{}) }, nil
}

// createGrant waits until the extracted attachments are durable, calls Publisher.Grant and validates the returned
// links.
func (d *delivery) createGrant(ctx context.Context, m *message.Message) (files []StoredAttachment, links Links, err error) {
	d.sentMessage.Subject = m.Subject()
	if d.sentMessage.Incoming {
		d.sentMessage.Correspondents = m.Header().Addresses("From")
	} else {
		d.sentMessage.Correspondents = m.Header().Addresses("To", "Cc")
	}
	// Taken lists the extracted attachments.
	for _, p := range m.Taken() {
		stored, ok := d.stored[p.Index]
		if !ok {
			return nil, links, fmt.Errorf("part %d was extracted but not stored", p.Index)
		}
		files = append(files, stored)
	}

	if err := d.storeOriginal(ctx, m); err != nil {
		return nil, links, fmt.Errorf("store message: %w", err)
	}
	if err := d.waitDurable(); err != nil {
		return nil, links, fmt.Errorf("store message: %w", err)
	}

	// A failed call may still have created the grant, unless the error says otherwise.
	d.granted = true
	d.linkedFiles = len(files)
	links, err = d.cfg.Publisher.Grant(ctx, d.sentMessage, files)
	if err != nil {
		d.granted = !errors.Is(err, ErrNotGranted)
		return nil, links, fmt.Errorf("grant: %w", err)
	}

	if err := d.checkLinks(links, len(files)); err != nil {
		return nil, links, err
	}
	return files, links, nil
}

// checkLinks verifies that the Publisher returned all the links that the message needs.
func (d *delivery) checkLinks(links Links, numFiles int) error {
	linkSets := []Links{links}
	if d.sentMessage.Each { // every recipient has separate links
		linkSets = links.Each
		if len(linkSets) != len(d.sentMessage.Recipients) {
			return fmt.Errorf("grant returned links for %d of %d recipients", len(linkSets), len(d.sentMessage.Recipients))
		}
	}
	for _, set := range linkSets {
		lacksLandingPage := numFiles > 1 && set.Landing == ""
		if len(set.Files) != numFiles || lacksLandingPage {
			return fmt.Errorf("grant returned %d links for %d files", len(set.Files), numFiles)
		}
	}
	return nil
}

// linkBlock returns the block of links to insert into m.
func (d *delivery) linkBlock(m *message.Message, files []StoredAttachment, links Links) message.Block {
	b := message.Block{
		Lang:      cmp.Or(links.Lang, m.Language(), d.cfg.Language),
		Intro:     d.cfg.Intro,
		Until:     cmp.Or(links.Expires, d.sentMessage.Expires),
		Accent:    links.Accent,
		Landing:   links.Landing,
		Incoming:  d.sentMessage.Incoming,
		NeedsCode: links.NeedsCode,
	}
	for i, f := range files {
		b.Files = append(b.Files, message.File{Name: f.Name, Size: f.Size, URL: links.Files[i]})
	}
	return b
}

// undo reverts the grant, if it exists.
func (d *delivery) undo() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(d.ctx), d.cfg.Timeouts.Undo)
	defer cancel()
	if err := d.cfg.Publisher.Undo(ctx, d.sentMessage.ID); err != nil {
		d.log.ErrorContext(ctx, "cannot undo the grant of an unsent message; revoke it manually", "err", err)
	}
}
