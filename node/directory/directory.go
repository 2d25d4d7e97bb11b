// Package directory keeps accounts and groups in line with the organisation's user directory, through SCIM, LDAP, a
// provider's group claims or an imported list. It also manages the login policy.
package directory

import (
	"context"
	"net/url"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/accounts"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/membership"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/replication"
)

// SCIMPath is the path of the SCIM endpoint on the app server.
const SCIMPath = "/scim/v2"

// maxAttributeLength limits each stored text attribute, in bytes.
const maxAttributeLength = 512

// Service applies changes from the directory. It has no state of its own.
type Service struct {
	Cluster  *cluster.Cluster
	Accounts *accounts.Accounts
	Members  *membership.Members
	Origin   func() *url.URL // of the app server
}

// SCIMURL returns the base URL of the SCIM endpoint.
func (s Service) SCIMURL() string { return s.Origin().JoinPath(SCIMPath).String() }

// A Provisioner performs the operations of one SCIM request or LDAP synchronisation.
type Provisioner struct {
	operator.Operator
	accounts *accounts.Accounts
	members  *membership.Members
	protocol string // for the audit log
}

// NewProvisioner returns a Provisioner that begins each transaction with check.
func (s Service) NewProvisioner(protocol string, check operator.SessionCheck) Provisioner {
	return Provisioner{
		Operator: operator.Operator{Cluster: s.Cluster, Session: check}, accounts: s.Accounts, members: s.Members, protocol: protocol,
	}
}

// Authenticate returns a Provisioner, or authz.ErrBadCredentials. It first catches up with the cluster, because a
// directory acts on the responses that it gets, and may send each request to another node.
func (s Service) Authenticate(ctx context.Context, token string) (Provisioner, error) {
	if !authz.IsRevealed(token) {
		return Provisioner{}, authz.ErrBadCredentials
	}
	if err := s.Cluster.CatchUp(ctx); err != nil {
		return Provisioner{}, err
	}
	check := func(tx authz.Reader) error { return authz.CheckSCIMToken(tx, authz.ParseSecret(token)) }
	err := s.Cluster.Ledger.View(func(tx *replication.Tx) error {
		if err := links.CheckRestoreFinished(tx); err != nil {
			return err
		}
		return check(tx)
	})
	if err != nil {
		return Provisioner{}, err
	}
	return s.NewProvisioner("SCIM", check), nil
}

func checkAttributes(values ...string) error {
	for _, value := range values {
		if len(value) > maxAttributeLength {
			return errkind.Errorf(authz.ErrInvalid, "the value that starts with %.20q is longer than %d bytes", value, maxAttributeLength)
		}
	}
	return nil
}

// createAccount stores an account with one mailbox and no credentials. by is empty unless an administrator does it.
func createAccount(tx *replication.Tx, by authz.AccountID, account authz.Account, address authz.Address, now time.Time) error {
	account.Created = now.UTC().Truncate(time.Second)
	if err := authz.PutAccount(tx, account); err != nil {
		return err
	}
	mailbox := authz.Mailbox{Address: address, Account: account.ID, VerifiedBy: "administrator", VerifiedAt: account.Created, AssignedBy: by}
	if err := authz.AddMailbox(tx, mailbox); err != nil {
		return err
	}
	return authz.RevokeVerifications(tx, account.ID, now) // they may belong to a previous owner of the address
}

func cleanName(name string) string { return i18n.Printable(strings.Join(strings.Fields(name), " ")) }
