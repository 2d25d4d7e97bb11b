package mailgw

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/base/transfer"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/mailgw/message"
)

// A Fallback lets outgoing mail keep its attachments when they cannot be stored. It must be safe for concurrent use,
// and its methods must not block.
type Fallback interface {
	// Allows reports whether the organisation lets this sender's attachments leave without a link.
	Allows(s Sender) bool
	// Outage returns ErrNotDurable or ErrNoQuorum while nodes that the Publisher needs are unavailable, and otherwise
	// nil. A slow node is available.
	Outage() error
	// Record is called for a message that kept its attachments because of cause, and that the next hop accepted
	// (sent is true) or may have accepted without replying.
	Record(s SentMessage, cause error, sent bool)
	// NotifyQuota is called for each message that keeps its attachments because of the sender's quota. send submits a notice
	// to the sender by the route that the message took, which needs no stored credentials. It is nil for a milter.
	NotifyQuota(account, address string, send func(ctx context.Context, notice []byte) error)
}

const (
	outagePollInterval = 500 * time.Millisecond
	// outageDetectionTime is how long after a failure the Fallback may take to notice a link that has gone silent.
	outageDetectionTime = 15 * time.Second
	// milterSizeLimit stands in for the next hop's limit, which a milter cannot learn. Most mail hosts accept this much.
	milterSizeLimit = 25_000_000
)

// fallbackState is the part of a delivery that decides whether the message is sent unchanged.
type fallbackState struct {
	permitted bool               // neither the sender nor the matching rule requires links for the whole message
	choice    Choice             // its Always list requires links for single attachments
	sizeLimit func() int64       // the next hop's limit in bytes, or 0 for none
	cause     error              // why storing was given up; the rest of the message is then only spooled
	nextHop   smtpclient.NextHop // the message's; zero for a milter
	used      bool               // the attachments were put back

	storeCtx     context.Context // cancelled by an outage; nil if the message cannot fall back
	stopWatching func()
}

// tryStore runs one step of storing the message. If the store is unavailable and the message may be sent unchanged, it
// sets d.fallback.cause and returns nil, and skips all further steps. Every call must get the same ctx.
func (d *delivery) tryStore(ctx context.Context, step func(context.Context) error) error {
	f := &d.fallback
	if f.storeCtx == nil {
		f.permitted = f.permitted && d.cfg.Fallback != nil && d.cfg.Fallback.Allows(d.sentMessage.Sender)
		if !f.permitted {
			return step(ctx)
		}
		f.cause = d.cfg.Fallback.Outage()
		f.watch(ctx, d.cfg.Fallback)
	}
	if f.cause != nil {
		return nil
	}

	err := step(f.storeCtx)
	if err == nil || ctx.Err() != nil {
		return err
	}
	f.cause = f.causeOf(ctx, err)
	if f.cause == nil {
		return err
	}
	f.close() // aborts the uploads of earlier attachments
	return nil
}

// watch creates storeCtx, and cancels it when an outage begins.
func (f *fallbackState) watch(ctx context.Context, fallback Fallback) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for lifecycle.Sleep(ctx, outagePollInterval) {
			if err := fallback.Outage(); err != nil {
				cancel(err)
			}
		}
	})
	f.storeCtx = ctx
	f.stopWatching = func() {
		cancel(nil)
		watcher.Wait()
	}
}

func (f *fallbackState) close() {
	if f.stopWatching != nil {
		f.stopWatching()
	}
}

// causeOf returns the reason to send the message unchanged after a step has failed with err, or nil if there is none.
// Congestion can cause a missed quorum too, so that counts only if an outage confirms it.
func (f *fallbackState) causeOf(ctx context.Context, err error) error {
	if errors.Is(err, ErrNoSpace) || errors.Is(err, errkind.ErrQuota) {
		return err
	}
	interrupted := f.storeCtx.Err() != nil && errors.Is(err, context.Canceled)
	if !interrupted && !errors.Is(err, ErrNotDurable) && !errors.Is(err, ErrNoQuorum) {
		return nil
	}
	transfer.Progress(ctx) // the following wait is not a stall
	lifecycle.Sleep(f.storeCtx, outageDetectionTime)
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(f.storeCtx)
}

// sendUnchanged returns a function that writes m with its attachments. If m needs links after all, it returns the
// error that prevented storing it.
func (d *delivery) sendUnchanged(ctx context.Context, m *message.Message) (func(io.Writer) error, error) {
	f := &d.fallback
	needsLink := func(a message.Attachment) bool { return f.choice.decide(a) == message.Link }
	if slices.ContainsFunc(m.Taken(), needsLink) || !d.cfg.Fallback.Allows(d.sentMessage.Sender) {
		return nil, fmt.Errorf("%w, and a rule requires a link", f.cause)
	}
	size := m.Size() + int64(len(d.trace()))
	if limit := f.sizeLimit(); limit > 0 && size > limit {
		return nil, fmt.Errorf("%w, and the message exceeds the next hop's limit of %d bytes", f.cause, limit)
	}

	m.PutBack()
	if err := d.scanAttached(ctx, m); err != nil {
		return nil, err
	}

	d.log.WarnContext(d.ctx, "sending message unchanged: its attachments cannot be stored", "err", f.cause)
	if d.granted {
		d.undo()
	}
	d.granted = false
	d.linkedFiles = 0
	f.used = true
	return d.withoutNewLinks(ctx, m)
}

func (f *fallbackState) reason() mailreport.Reason {
	if errors.Is(f.cause, errkind.ErrQuota) {
		return mailreport.QuotaFull
	}
	return mailreport.StoreUnavailable
}

// recordFallback reports a message that was sent unchanged to the Fallback.
func (d *delivery) recordFallback(sent bool) {
	d.cfg.Fallback.Record(d.sentMessage, d.fallback.cause, sent)
	if !errors.Is(d.fallback.cause, errkind.ErrQuota) {
		return
	}
	var send func(context.Context, []byte) error
	if d.fallback.nextHop.Addr != "" {
		send = d.noticeRoute(d.fallback.nextHop)
	}
	d.cfg.Fallback.NotifyQuota(d.sentMessage.Sender.Account, d.senderAddress(), send)
}

// sizeLimit returns the limit that the next hop advertises (RFC 1870), or 0.
func (u *upstream) sizeLimit() int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	limit, _ := strconv.ParseInt(u.hop.Extensions["SIZE"], 10, 64)
	return limit
}

// isSizeRejection reports whether the next hop has rejected a message as too large (RFC 3463, sections 3.3 and 3.4).
func isSizeRejection(err error) bool {
	stageErr, ok := errors.AsType[*smtpclient.StageError](err)
	if !ok {
		return false
	}
	reply := stageErr.Reply
	return reply.Code == 552 || reply.EnhancedCode == [3]int{5, 3, 4} || reply.EnhancedCode == [3]int{5, 2, 3}
}
