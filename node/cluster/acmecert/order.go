package acmecert

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/mholt/acmez/v3/acme"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/replication"
)

// A certificate that is replaced within earlyRenewal of being issued delays the next renewal. This is longer than
// maxPause, so that a loop of renewals slows to one a day and stays there.
const earlyRenewal = 2 * maxPause

// order obtains a certificate as described in RFC 8555, section 7.4.
func (m *Manager) order(ctx context.Context, client *caClient) (cert certificateRecord, err error) {
	var replaced certificateRecord
	err = m.Cluster.Ledger.View(func(tx *replication.Tx) error {
		_, err := records.Get(tx, m.ledgerKey(certificatePrefix), &replaced)
		return err
	})
	if err != nil {
		return cert, err
	}

	account, err := m.registerAccount(ctx, client)
	if err != nil {
		return cert, fmt.Errorf("register account at %s: %w", m.Config.Directory, err)
	}
	key, sealed, err := m.newKey()
	if err != nil {
		return cert, err
	}
	cert.Chain, err = m.obtainChain(ctx, client, account, key, replaced)
	if err != nil {
		return cert, err
	}

	leaf, err := x509.ParseCertificate(cert.Chain[0])
	if err != nil || !key.PublicKey.Equal(leaf.PublicKey) {
		return cert, errors.Join(errors.New("the CA's certificate is invalid or does not match the requested key"), err)
	}
	lifetime := leaf.NotAfter.Sub(leaf.NotBefore)
	cert.Key = sealed
	cert.Expires = leaf.NotAfter
	cert.RenewAt = leaf.NotAfter.Add(-lifetime / 3)
	if !cert.RenewAt.After(m.Cluster.Clock()) { // accepting it would cause an endless loop of orders
		return cert, fmt.Errorf("the new certificate expires on %s: is this node's clock right?", leaf.NotAfter)
	}

	cert.Issued = m.Cluster.Now()
	if cert.Issued.Sub(replaced.Issued) < earlyRenewal {
		cert.EarlyRenewals = replaced.EarlyRenewals + 1
	}
	m.Cluster.Log.InfoContext(ctx, "obtained a new certificate", "names", m.Config.Names, "ends", cert.Expires)
	return cert, nil
}

// obtainChain returns at least one certificate. It completes one challenge after the other, because a DNS hook may
// keep the records of all names in one place.
func (m *Manager) obtainChain(
	ctx context.Context, client *caClient, account acme.Account, key *ecdsa.PrivateKey, replaced certificateRecord,
) (chain [][]byte, err error) {
	order, err := m.newOrder(ctx, client, account, replaced)
	if err != nil {
		return nil, fmt.Errorf("create order: %w", err)
	}
	for _, url := range order.Authorizations {
		if err := m.authorize(ctx, client, account, url); err != nil {
			return nil, err
		}
	}

	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: m.Config.Names}, key)
	if err != nil {
		return nil, err
	}
	order, err = finalize(ctx, client, account, order, request)
	if err != nil {
		return nil, fmt.Errorf("finalize order: %w", err)
	}
	certs, err := client.GetCertificateChain(ctx, account, order.Certificate)
	if err != nil {
		return nil, fmt.Errorf("download certificate: %w", err)
	}
	for block, rest := pem.Decode(certs[0].ChainPEM); block != nil; block, rest = pem.Decode(rest) {
		chain = append(chain, block.Bytes)
	}
	if chain == nil {
		return nil, errors.New("the CA's response contains no certificate")
	}
	return chain, nil
}

// finalize submits the certificate request. A CA can still call the order pending just after its last authorization has
// become valid. The library takes that for a failure, so this waits until the order is ready (RFC 8555, section 7.4).
func finalize(ctx context.Context, client *caClient, account acme.Account, order acme.Order, request []byte) (_ acme.Order, err error) {
	for {
		order.Status = "" // a refusal leaves it unchanged
		order, err = client.FinalizeOrder(ctx, account, order, request)
		if err == nil || order.Status != acme.StatusPending {
			return order, err
		}

		for order.Status == acme.StatusPending {
			if !lifecycle.Sleep(ctx, pollInterval) {
				return order, fmt.Errorf("the order is still pending: %w", ctx.Err())
			}
			order, err = client.GetOrder(ctx, account, order)
			if err != nil {
				return order, err
			}
		}
	}
}

// registerAccount registers with the CA and accepts its terms of service. An account key that a removed node knew is
// replaced, because that account could order certificates without a new challenge. Removing a node starts a new epoch
// of the secret that encrypts the key, which is how such a key is recognised.
func (m *Manager) registerAccount(ctx context.Context, client *caClient) (account acme.Account, err error) {
	fresh, sealed, err := m.newKey()
	if err != nil {
		return account, err
	}
	err = m.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		var stored sealedKey
		found, err := records.Get(tx, m.ledgerKey(accountPrefix), &stored)
		if err == nil && found && stored.Epoch == sealed.Epoch {
			account.PrivateKey, err = m.unsealKey(stored)
			return err
		}
		account.PrivateKey = fresh
		records.Put(tx, m.ledgerKey(accountPrefix), sealed)
		return errors.Join(err, keyring.CheckEpoch(tx, keyring.Mail, sealed.Epoch))
	})
	if err != nil {
		return account, err
	}

	account.TermsOfServiceAgreed = true
	if m.Config.Email != "" {
		account.Contact = []string{"mailto:" + m.Config.Email}
	}
	return client.NewAccount(ctx, account)
}

// newOrder creates an order. If it replaces a certificate, it names that certificate (RFC 9773, section 5), which
// can exempt it from rate limits. A CA that refuses the replacement gets an ordinary order: an earlier attempt may
// have claimed the certificate, or another account may have ordered it.
func (m *Manager) newOrder(
	ctx context.Context, client *caClient, account acme.Account, replaced certificateRecord,
) (acme.Order, error) {
	var request acme.Order
	for _, name := range m.Config.Names {
		request.Identifiers = append(request.Identifiers, acme.Identifier{Type: "dns", Value: name})
	}
	// Only a CA that offers renewal information understands "replaces".
	if directory, _ := client.GetDirectory(ctx); directory.RenewalInfo != "" && replaced.Chain != nil {
		if leaf, err := x509.ParseCertificate(replaced.Chain[0]); err == nil {
			request.Replaces, _ = acme.ARIUniqueIdentifier(leaf) // on error, the order is an ordinary one
		}
	}

	order, err := client.NewOrder(ctx, account, request)
	problem, _ := errors.AsType[acme.Problem](err)
	if err == nil || request.Replaces == "" || problem.Status == http.StatusTooManyRequests {
		return order, err
	}
	m.Cluster.Log.InfoContext(ctx, "ordering a certificate without naming its predecessor", "err", err)
	request.Replaces = ""
	return client.NewOrder(ctx, account, request)
}

// authorize completes the challenge for one name, unless its authorization is still valid.
func (m *Manager) authorize(ctx context.Context, client *caClient, account acme.Account, url string) error {
	authorization, err := client.GetAuthorization(ctx, account, url)
	if err != nil || authorization.Status == acme.StatusValid {
		return err
	}

	name := authorization.Identifier.Value
	i := slices.IndexFunc(authorization.Challenges, func(c acme.Challenge) bool { return c.Type == m.Config.Challenge })
	if i < 0 || !slices.Contains(m.Config.Names, name) {
		return fmt.Errorf("the CA does not offer %s for %q", m.Config.Challenge, name)
	}

	defer m.cleanUp(ctx, authorization.Challenges[i])
	err = m.present(ctx, authorization.Challenges[i])
	if err == nil {
		_, err = client.InitiateChallenge(ctx, account, authorization.Challenges[i])
	}
	if err == nil {
		_, err = client.PollAuthorization(ctx, account, authorization)
	}
	if err != nil {
		return fmt.Errorf("%s for %s: %w", m.Config.Challenge, name, err)
	}
	return nil
}
