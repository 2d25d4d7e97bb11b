package publisher

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/mail/mailbox"
)

// UnverifiedWarning tracks, for the node's status, the latest mailbox whose incoming mail got unrestricted links.
type UnverifiedWarning struct {
	mu     sync.Mutex // guards the fields below
	box    authz.Address
	reason error
}

// record notes why a mailbox got unrestricted links. A nil reason clears the warning if it is about that mailbox.
func (w *UnverifiedWarning) record(box authz.Address, reason error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if reason != nil || box == w.box {
		w.box = box
		w.reason = reason
	}
}

// String returns the warning, or "" if there is none.
func (w *UnverifiedWarning) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.reason == nil {
		return ""
	}
	return fmt.Sprintf(`links in incoming mail for %s work for anyone who has them, `+
		`including recipients of replies that quote them: the user can neither log in ("valise account invite") nor `+
		`be sent a verification code (%v)`, w.box, w.reason)
}

// incomingTerms returns the terms for links in a mailbox's incoming mail. They are unrestricted if nothing is set up with
// which the user could verify the address. A route that fails does not lift the restriction: Terms.check then rejects the
// links, and the message keeps its attachments.
func (p *Publisher) incomingTerms(ctx context.Context, account authz.AccountID, box authz.Address) links.Terms {
	restricted := links.Terms{To: []authz.Address{box}, Proof: true, ViaLogin: !p.Core.HasNoLogin(account)}
	if !restricted.ViaLogin {
		if err := p.Core.Mailboxes.CheckCanSend(ctx, account, box); errors.Is(err, mailbox.ErrNoSystemRoute) {
			p.UnverifiedWarning.record(box, err)
			return links.Terms{}
		}
	}
	p.UnverifiedWarning.record(box, nil)
	return restricted
}
