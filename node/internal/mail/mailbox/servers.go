package mailbox

import (
	"context"
	"errors"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/replication"
)

// Servers returns up to limit sending domains and up to limit next hops (outgoing mail servers, by host:port). Each
// next hop comes with a function that probes it without logging in.
func (m *Mailboxes) Servers(limit int) (domains map[string]bool, hops map[string]func(context.Context) error, err error) {
	domains = map[string]bool{}
	hops = map[string]func(context.Context) error{}
	add := func(domain, addr string, tls authz.TLSMode) {
		if addr != "" && len(domains) < limit {
			domains[domain] = true
		}
		if addr != "" && len(hops) < limit {
			hops[addr] = func(ctx context.Context) error {
				_, err := m.probe(ctx, mailgw.NextHop{Addr: addr, TLS: tls})
				return err
			}
		}
	}

	err = m.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for d, err := range authz.Domains(tx) {
			if err != nil {
				return err
			}
			add(d.Name, d.NextHop, d.TLS)
		}
		return eachMailbox(tx, func(box authz.Mailbox) error {
			add(box.Address.Domain(), box.NextHop, box.TLS)
			return nil
		})
	})
	return domains, hops, err
}

// eachMailbox visits the mailboxes of all accounts, and stops at the first error.
func eachMailbox(tx authz.Reader, visit func(authz.Mailbox) error) error {
	for a, err := range authz.Accounts(tx) {
		if err != nil {
			return err
		}
		for box, err := range authz.Mailboxes(tx, a.ID) {
			if err != nil {
				return err
			}
			if err := visit(box); err != nil {
				return err
			}
		}
	}
	return nil
}

// CheckSystem returns the reason why a value of mail.system cannot send codes, or nil. It contacts no server.
func CheckSystem(tx *replication.Tx, system string) error {
	if system == "" {
		return errkind.Invalidf("[mail] system is not set")
	}
	unusable := func(reason string) error { return errkind.Invalidf("[mail] system = %q %s", system, reason) }
	address, err := authz.ParseAddress(system)
	if err != nil {
		return unusable("is not an email address")
	}
	box, err := authz.FindMailbox(tx, address)
	if err == nil {
		box, err = mailboxOf(tx, mailgw.Sender{Account: string(box.Account)}, system)
	}
	switch {
	case errors.Is(err, authz.ErrNotFound):
		return unusable("is not a mailbox of any account")
	case errors.Is(err, mailgw.ErrDenied):
		return unusable("belongs to an account that is not active")
	case err == nil && box.NextHop == "":
		return unusable("has no mail server")
	}
	return err
}
