package mailbox

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"unicode"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/precondition"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/netio/netaddr"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/replication"
)

// AddMailbox adds a mailbox, or replaces the server settings of an existing one. The "next hop" is the mail server to
// which the mailbox's messages are submitted.
func (a Admin) AddMailbox(ctx context.Context, req api.MailboxRequest) error {
	address, err := authz.ParseTypedAddress(req.Address)
	if err != nil {
		return err
	}
	if req.NextHop == "" {
		if err := a.useDomainServer(&req, address); err != nil {
			return err
		}
	}
	mode, err := checkNextHop(req.NextHop, req.TLS)
	if err != nil {
		return err
	}

	if req.Tokens != nil {
		req.Password, err = SealableToken(*req.Tokens)
		if err != nil {
			return err
		}
	}
	if (req.User == "") != (req.Password == "") {
		return errhint.Add(errkind.Invalidf("user and password must be given together"),
			"pass --user and enter the password on the terminal or stdin, or omit both")
	}
	sentFolder, err := SentFolderOf(req)
	if err != nil {
		return err
	}

	account, err := a.Account(ctx, req.Account)
	if err != nil {
		return err
	}

	box := authz.Mailbox{
		Address:    address,
		Account:    account,
		NextHop:    req.NextHop,
		TLS:        mode,
		User:       req.User,
		VerifiedBy: "administrator",
		VerifiedAt: a.Service.Cluster.Now(),
		AssignedBy: a.By,
		IMAP:       sentFolder.Addr,
		IMAPTLS:    sentFolder.TLS,
		SentFolder: sentFolder.Folder,
	}
	if req.Tokens != nil {
		box.TokenURL = req.Tokens.URL
		box.ClientID = req.Tokens.ClientID
	}

	// These servers receive the user's mail, so an administrator must not be able to push their names out of the event.
	servers := "server " + describeServers(authz.Domain{NextHop: box.NextHop, TLS: box.TLS, IMAP: box.IMAP})
	if a.By != "" && len(servers) > adminlog.MaxDetailLength {
		return errhint.As(errors.New("the names of the servers are too long"), api.ErrInvalidServer)
	}
	event := a.NewEvent(adminlog.MailboxChanged).Of(account).WithDetail("%s", servers)
	checkSession := func(tx *replication.Tx) error { return a.Session.Check(tx) }
	err = a.Service.Cluster.WithCurrentKeys(func() error {
		return a.Service.putMailbox(ctx, box, req.Password, event, checkSession)
	})
	if errors.Is(err, authz.ErrAddressTaken) {
		return errhint.Add(err,
			"the address belongs to another account: name that account with --account, or omit --account; "+
				MergeHint(account, address))
	}
	return records.WithHint(err)
}

// SetServer is like AddMailbox, but requires that the account already has the mailbox.
func (a Admin) SetServer(ctx context.Context, id authz.AccountID, req api.MailboxRequest) error {
	address, err := authz.ParseTypedAddress(req.Address)
	if err != nil {
		return err
	}
	if _, err := checkNextHop(req.NextHop, req.TLS); err != nil {
		return errhint.As(err, api.ErrInvalidServer)
	}
	if (req.User == "") != (req.Password == "") {
		return errhint.As(errors.New("user and password must be given together"), api.ErrInvalidServer)
	}

	err = a.Service.Cluster.Ledger.View(func(tx *replication.Tx) error {
		box, err := authz.MailboxOf(tx, id, address)
		if err != nil {
			return err
		}
		if box.Address != address { // address is only an alias
			return authz.ErrNotYours
		}
		if req.IMAP == "" && req.User != "" && box.IMAP != "" { // keep the Sent folder settings
			req.IMAP = box.IMAP
			req.IMAPTLS = box.IMAPTLS.String()
			req.Sent = box.SentFolder
		}
		return nil
	})
	if err != nil {
		return err
	}
	return a.AddMailbox(ctx, req)
}

// useDomainServer fills in the server of the address's domain, if one is configured.
func (a Admin) useDomainServer(req *api.MailboxRequest, address authz.Address) error {
	return a.Service.Cluster.Ledger.View(func(tx *replication.Tx) error {
		d, err := authz.LoadDomain(tx, address.Domain())
		if errors.Is(err, authz.ErrNotFound) {
			return nil
		}
		req.NextHop, req.TLS = d.NextHop, d.TLS.String()
		return err
	})
}

// checkNextHop validates a server address and parses its TLS mode.
func checkNextHop(nextHop, tls string) (authz.TLSMode, error) {
	mode, err := authz.ParseTLSMode(tls)
	if err != nil {
		return 0, errhint.Add(err,
			"use --tls starttls (port 587), implicit (port 465), or none for a server on this machine")
	}
	if !isNextHop(nextHop) {
		return 0, errhint.Add(errkind.Invalidf("next hop %q is not a host:port", nextHop),
			`use the mailbox's own submission server, such as "smtp.example.org:587"`)
	}
	if mode == authz.NoTLS && !netaddr.IsLoopback(nextHop) {
		return 0, errhint.Add(errkind.Invalidf("next hop %s without TLS", nextHop),
			"TLS is required unless the server has a loopback address")
	}
	return mode, nil
}

// isNextHop reports whether text is a syntactically valid host:port.
func isNextHop(text string) bool {
	host, port, err := net.SplitHostPort(text)
	if err != nil || host == "unix" { // the SMTP client would take the port for the path of a socket
		return false
	}
	if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 {
		return false
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	invalid := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-._", r)
	}
	return host != "" && !strings.HasPrefix(host, "-") && !strings.ContainsFunc(host, invalid)
}

// putMailbox adds or replaces a mailbox, encrypting its password with the current mail key. authorize runs in the same
// transaction and can abort it.
func (m *Mailboxes) putMailbox(
	ctx context.Context,
	box authz.Mailbox,
	password string,
	event adminlog.Event,
	authorize func(*replication.Tx) error,
) (err error) {
	if password != "" {
		box.Password.Epoch, box.Password.Box, err = m.Cluster.Keys.SealUnder(keyring.Mail, PasswordAAD(box),
			[]byte(password))
		if err != nil {
			return err
		}
	}

	return m.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		if err := authorize(tx); err != nil {
			return err
		}
		adminlog.Record(tx, event)
		box := box // Update may run this function again
		if password != "" {
			if err := keyring.CheckEpoch(tx, keyring.Mail, box.Password.Epoch); err != nil {
				return err
			}
		}

		existing, err := authz.LoadMailbox(tx, box.Key())
		if errors.Is(err, authz.ErrNotFound) {
			return authz.AddMailbox(tx, box)
		}
		if err != nil {
			return err
		}
		if existing.Account != box.Account {
			return authz.ErrAddressTaken
		}
		box.Aliases = existing.Aliases
		box.Unknown = existing.Unknown // fields written by a newer version
		stored, storedErr := mailboxStatus(tx, existing)
		replacement, replacementErr := mailboxStatus(tx, box)
		if err := cmp.Or(storedErr, replacementErr); err != nil {
			return err
		}
		if err := precondition.Check(ctx, stored, replacement); err != nil {
			return err
		}
		return authz.ReplaceMailbox(tx, box)
	})
}

// storePassword saves box with a new encrypted password. It fails if the mail key was rotated after the password
// was encrypted.
func storePassword(tx *replication.Tx, box authz.Mailbox, password authz.Sealed) error {
	box.Password = password
	epochErr := keyring.CheckEpoch(tx, keyring.Mail, password.Epoch)
	replaceErr := authz.ReplaceMailbox(tx, box)
	return errors.Join(epochErr, replaceErr)
}
