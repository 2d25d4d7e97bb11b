package acmecert

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/replication"
)

const (
	// propagationDelay lets a challenge reach the other nodes, because the CA may connect to any of them.
	propagationDelay = time.Second
	// lateCleanupTimeout limits the DNS hook once its attempt has timed out, or the node is shutting down.
	lateCleanupTimeout = 10 * time.Second
)

// present publishes the response to an ACME challenge: in DNS, or in the ledger (the replicated metadata database),
// from which every node can serve it.
func (m *Manager) present(ctx context.Context, c acme.Challenge) error {
	if c.Type == DNS {
		return m.runHook(ctx, "present", c)
	}
	err := m.presentInLedger(ctx, c)
	lifecycle.Sleep(ctx, propagationDelay)
	return err
}

// cleanUp removes a challenge's DNS record, which a hook may have created although it failed or was interrupted. A record in
// the ledger stays until renew ends the attempt.
func (m *Manager) cleanUp(ctx context.Context, c acme.Challenge) {
	if c.Type != DNS {
		return
	}
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), lateCleanupTimeout)
		defer cancel()
	}
	if err := m.runHook(ctx, "cleanup", c); err != nil {
		m.Cluster.Log.WarnContext(ctx, "cannot remove the challenge's DNS record", "name", c.Identifier.Value, "err", err)
	}
}

func (m *Manager) presentInLedger(ctx context.Context, c acme.Challenge) (err error) {
	record := challengeRecord{Token: c.Token}
	if c.Type == HTTP {
		record.Answer = c.KeyAuthorization
	} else {
		record.Cert, record.Key, err = m.newChallengeCertificate(c)
	}
	if err != nil {
		return err
	}
	return m.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		records.Put(tx, challengeKey(c.Identifier.Value), record)
		return nil
	})
}

func (m *Manager) newChallengeCertificate(c acme.Challenge) ([]byte, sealedKey, error) {
	key, sealed, err := m.newKey()
	if err != nil {
		return nil, sealed, err
	}
	cert, err := acmez.TLSALPN01ChallengeCertWithSigner(c, key)
	if err != nil {
		return nil, sealed, err
	}
	return cert.Certificate[0], sealed, nil
}

// runHook runs the operator's DNS hook, which must not exit before the record is publicly visible.
func (m *Manager) runHook(ctx context.Context, verb string, c acme.Challenge) error {
	cmd := exec.CommandContext(ctx, m.Config.Hook, verb, c.DNS01TXTRecordName()+".", c.DNS01KeyAuthorization())
	cmd.WaitDelay = time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		const maxQuoted = 500 // bytes
		tail := out[max(0, len(out)-maxQuoted):]
		return fmt.Errorf("%s: %w: %q", m.Config.Hook, err, bytes.TrimSpace(tail))
	}
	return nil
}

func (m *Manager) loadChallenge(name string) challengeRecord {
	return records.ViewOr(m.Cluster.Ledger, challengeRecord{}, func(tx *replication.Tx) (r challengeRecord, err error) {
		_, err = records.Get(tx, challengeKey(name), &r)
		return r, err
	})
}

// ChallengeCertificate returns the certificate for a tls-alpn-01 validation, or nil for any other handshake.
func (m *Manager) ChallengeCertificate(hello *tls.ClientHelloInfo) *tls.Certificate {
	if !slices.Equal(hello.SupportedProtos, []string{acmez.ACMETLS1Protocol}) {
		return nil
	}
	r := m.loadChallenge(hello.ServerName)
	key, err := m.unsealKey(r.Key)
	if r.Cert == nil || err != nil {
		return nil
	}
	return &tls.Certificate{Certificate: [][]byte{r.Cert}, PrivateKey: key}
}

// ServeChallenge handles a request for an http-01 challenge, and reports whether r was one. A nil Manager returns
// false.
func (m *Manager) ServeChallenge(w http.ResponseWriter, r *http.Request) bool {
	token, isChallenge := strings.CutPrefix(r.URL.Path, "/.well-known/acme-challenge/")
	if m == nil || !isChallenge {
		return false
	}
	name, _, _ := strings.Cut(r.Host, ":")
	if c := m.loadChallenge(name); c.Answer != "" && c.Token == token {
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = io.WriteString(w, c.Answer)
	} else {
		http.NotFound(w, r)
	}
	return true
}
