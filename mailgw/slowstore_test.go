package mailgw

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/base/transfer"
)

// A slowPublisher takes a quarter of an hour to accept a file and as long to replicate it, with steady progress.
type slowPublisher struct{ *fakeBackend }

func (p slowPublisher) Put(ctx context.Context, m Attachment, r io.Reader) (StoredAttachment, error) {
	if !transfer.IsUrgent(ctx) {
		return StoredAttachment{}, errors.New("mail is not marked as urgent")
	}
	crossLink := func() error {
		for i := 0; i < 90 && lifecycle.Sleep(ctx, 10*time.Second); i++ {
			transfer.Progress(ctx)
		}
		return ctx.Err()
	}
	if err := crossLink(); err != nil {
		return StoredAttachment{}, err
	}
	stored, err := p.fakeBackend.Put(ctx, m, r)
	stored.Durable = crossLink
	return stored, err
}

// Three messages share one slot. Those whose clients wait are sent with links. The one whose client gives up after the
// final dot is not sent, because that client will send it again.
func TestSlowStoreSendsWhileClientWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hop := newPipeHop(t, hopOptions{})
		backend := newFakeBackend(hop)
		backend.fallback = &fakeFallback{outageAt: time.Now().Add(24 * time.Hour)}
		connect := servePipes(t, backend, hop, Port{}, func(c *Config) {
			c.Publisher = slowPublisher{backend}
			c.Limits.Messages = 1
		})
		msg := messageWithAttachment(600_000)
		for range 2 {
			c := connect().login().sendEnvelope()
			go func() {
				if got := c.sendDATA(msg); !strings.HasPrefix(got, "250") {
					t.Errorf("got %q, want 250", got)
				}
			}()
		}
		impatient := connect().login().sendEnvelope()
		impatient.expect("354", "DATA")
		impatient.send(msg + ".\r\n")
		time.Sleep(time.Minute)
		impatient.Close()

		time.Sleep(2 * time.Hour)
		if grants, undone := backend.grantCounts(); grants != 2 || undone != 1 || len(hop.mails()) != 2 {
			t.Errorf("%d grants, %d undone, %d messages; want 2, 1 and 2", grants, undone, len(hop.mails()))
		}
	})
}
