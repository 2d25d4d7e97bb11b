// Package mailhooks declares the optional services that a node provides to the mail gateway.
package mailhooks

import (
	"context"
	"time"
)

// A Split describes a message that the next hop accepts for only some recipients, until the host has separated them.
// Addresses and the body are given as hashes.
type Split struct {
	Deferred []uint64  // recipients to defer at RCPT
	Limit    int       // the number of recipients that the next hop accepts at a time; 0 if it was not reached
	Until    time.Time // when Deferred and Limit stop applying
	Done     []uint64  // recipients that were sent the message or bounced, of which the host does not know
	Body     uint64    // not 0 once any recipient may have been sent the message
}

// A SplitStore shares Splits among all nodes to which the host may connect. It must be safe for concurrent use.
type SplitStore interface {
	// Splits returns this node's copy of a sender's Splits, by message. It does not wait for other nodes.
	Splits(sender uint64) (map[uint64]Split, error)
	// UpdateSplit atomically changes the current Split of a message, or a zero one. It deletes a Split without Deferred,
	// Limit and Done. change may run several times.
	UpdateSplit(ctx context.Context, sender, message uint64, change func(*Split)) error
	// Replicated reports whether every node has all changes so far.
	Replicated(ctx context.Context) bool
}

// A QuotaNotifier is a mailgw.Fallback that notifies senders whose mail keeps its attachments because of their quota.
type QuotaNotifier interface {
	// NotifyQuota is called for each such message, and must not block. send submits a notice to the sender by the route
	// that the message took, which needs no stored credentials. It is nil for a milter.
	NotifyQuota(account, address string, send func(ctx context.Context, notice []byte) error)
}

// An AccountCreator is a mailgw.PassThroughDirectory that can predict whether a login would create an account.
type AccountCreator interface{ WouldCreate(login string) bool }

// A FirstCopyQueue is a mailgw.Held that can also take over the first recipient's copy, which is the last in its bundle.
type FirstCopyQueue interface {
	// HoldFirst adds that copy to the held ones. grant is the Grant of its links.
	HoldFirst(ctx context.Context, grant any) error
}

// A ComposerListener is a net.Listener for the messages that Valise itself builds.
type ComposerListener interface{ CarriesComposedMail() }

// A SenderStatus tells a user how their mail is handled.
type SenderStatus struct {
	Filtered      map[string]bool // the addresses whose mail reaches Valise through a filter or connector
	LinksRequired bool            // the recipient list has no effect
	Overruled     []string        // otherwise, the entries of that list that have no effect
	QuotaFull     bool            // recent mail kept its attachments because of the current quota
	MaySlim       bool            // the organisation lets users slim their mailboxes
}

// A SenderStatusSource is a session.Mailboxes that also knows the SenderStatus of an account.
type SenderStatusSource interface {
	SenderStatus(account string) (SenderStatus, error)
}

// An AddressBook is a mailgw.Directory that lets users send from addresses that are not their own.
type AddressBook interface {
	// SameAccount reports whether an address belongs to the account of a login. It must not block or create an account.
	SameAccount(login, address string) bool
}
