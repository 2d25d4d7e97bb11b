package mailbox

import (
	"context"
	"errors"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/internal/state/adminlog"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

// AddDomain tests a domain's mail server and stores its settings, replacing any earlier ones.
func (a Admin) AddDomain(ctx context.Context, req apitypes.DomainRequest) (apitypes.DomainStatus, error) {
	name, err := authz.ParseDomain(req.Domain)
	if err != nil {
		return apitypes.DomainStatus{}, errhint.Add(err,
			`give the part of the addresses after the @, such as "example.org"`)
	}
	mode, err := checkNextHop(req.NextHop, req.TLS)
	if err != nil {
		return apitypes.DomainStatus{}, err
	}
	sentFolder, err := SentFolderOf(apitypes.MailboxRequest{
		User:    "everybody", // a placeholder: SentFolderOf requires a user, but a domain has none
		IMAP:    req.IMAP,
		IMAPTLS: req.IMAPTLS,
		Sent:    req.Sent,
	})
	if err != nil {
		return apitypes.DomainStatus{}, err
	}

	probed, err := a.Service.probe(ctx, mailgw.NextHop{Addr: req.NextHop, TLS: mode})
	if err != nil && !req.Force {
		return apitypes.DomainStatus{}, errhint.Add(errkind.Invalidf("%s: %w", req.NextHop, err),
			joinHints(probeHint(mailgw.NextHop{Addr: req.NextHop}, err), "use --force to save it anyway"))
	}

	domain := authz.Domain{
		Name:        name,
		NextHop:     req.NextHop,
		TLS:         mode,
		PassThrough: req.PassThrough,
		Create:      req.PassThrough && req.Create,
		Tokens:      probed.TakesTokens(),
		LocalUsers:  req.LocalUsers,
		IMAP:        sentFolder.Addr,
		IMAPTLS:     sentFolder.TLS,
		SentFolder:  sentFolder.Folder,
	}

	event := a.NewEvent(adminlog.DomainChanged).WithDetail("%s", name)
	err = a.Service.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		adminlog.Record(tx, event)
		if old, err := authz.LoadDomain(tx, name); err == nil {
			domain.Unknown = old.Unknown // fields written by a newer version
		}
		return authz.PutDomain(tx, domain)
	})
	if err != nil {
		return apitypes.DomainStatus{}, records.WithHint(err)
	}

	s := domainStatus(domain)
	s.Server = serverStatus(req.NextHop, probed)
	return s, nil
}

// Domains lists the configured domains.
func (a Admin) Domains(context.Context) (apitypes.DomainsResponse, error) {
	resp := apitypes.DomainsResponse{Domains: []apitypes.DomainStatus{}}
	err := a.Service.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for domain, err := range authz.Domains(tx) {
			if err != nil {
				return err
			}
			resp.Domains = append(resp.Domains, domainStatus(domain))
		}
		return nil
	})
	return resp, err
}

// RemoveDomain deletes a domain's settings.
func (a Admin) RemoveDomain(ctx context.Context, req apitypes.DomainName) error {
	name, err := authz.ParseDomain(req.Domain)
	if err != nil {
		return err
	}
	event := a.NewEvent(adminlog.DomainChanged).WithDetail("%s, removed", name)
	err = a.Service.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		if _, err := authz.LoadDomain(tx, name); err != nil {
			return err
		}
		adminlog.Record(tx, event)
		authz.RemoveDomain(tx, name)
		return nil
	})
	if errors.Is(err, authz.ErrNotFound) {
		return errhint.Add(err, `run "valise domain list" to see the domains`)
	}
	return records.WithHint(err)
}

func domainStatus(d authz.Domain) apitypes.DomainStatus {
	return apitypes.DomainStatus{
		Domain:      d.Name,
		NextHop:     d.NextHop,
		TLS:         d.TLS.String(),
		PassThrough: d.PassThrough,
		Create:      d.Create,
		LocalUsers:  d.LocalUsers,
		Tokens:      d.Tokens,
		IMAP:        d.IMAP,
	}
}

// probeTimeout is short because an operator is waiting.
const probeTimeout = 20 * time.Second

// probe tests a mail server from this node.
func (m *Mailboxes) probe(ctx context.Context, hop mailgw.NextHop) (mailgw.ProbeResult, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return mailgw.Probe(ctx, mailgw.Submission{Hostname: m.Config.Hostname, Dial: m.Config.Dial}, hop)
}

func serverStatus(addr string, probed mailgw.ProbeResult) *apitypes.MailServer {
	return &apitypes.MailServer{
		Addr:     addr,
		TLS:      probed.TLS,
		Auth:     append([]string{}, probed.Auth...),
		Size:     probed.Size,
		EightBit: probed.EightBit,
		LoggedIn: probed.LoggedIn,
	}
}

// probeHint returns a hint about the flags to change after a failed probe.
func probeHint(hop mailgw.NextHop, err error) string {
	_, plainErr := checkNextHop(hop.Addr, "none")
	allowedWithoutTLS := plainErr == nil
	if allowedWithoutTLS && errors.Is(err, smtpclient.ErrNoStartTLS) {
		return "for a server on this machine you can use --tls none; otherwise, " + mailgw.Advice(err)
	}
	return mailgw.Advice(err)
}

// joinHints joins an optional diagnosis and the next step.
func joinHints(advice, next string) string {
	if advice == "" {
		return next
	}
	return advice + "; " + next
}
