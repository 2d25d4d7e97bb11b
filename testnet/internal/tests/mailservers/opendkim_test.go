//go:build external

package mailservers

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/internal/testutil/daemon"
)

// startOpenDKIM starts a milter that signs mail for example.org, and returns its address in Postfix's syntax.
func startOpenDKIM(t *testing.T) string {
	t.Helper()
	program := daemon.Program(t, "opendkim", "opendkim")
	dir, err := os.MkdirTemp("/run", "valise-mail-") // OpenDKIM rejects keys under a world-writable directory
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })

	addr := daemon.FreeAddr(t)
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	check(t, err)
	file := filepath.Join(dir, "key.pem")
	check(t, os.WriteFile(file,
		pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}), 0o600))

	host, port, err := net.SplitHostPort(addr)
	check(t, err)
	conf := filepath.Join(dir, "opendkim.conf")
	check(t, os.WriteFile(conf,
		fmt.Appendf(nil,
			"Domain example.org\nSelector test\nKeyFile %s\nSocket inet:%s@%s\nMode s\n"+
				"Canonicalization relaxed/simple\nInternalHosts 127.0.0.0/8\n",
			file, port, host), 0o644))
	daemon.Serve(t, []string{addr}, program, "-f", "-x", conf)
	return "inet:" + addr
}

// The signer runs on the Postfix service that takes mail back from Valise's filter, so it signs the message after its
// attachments were replaced with links.
func TestDKIMSignsRewrittenMessage(t *testing.T) {
	t.Parallel()
	signer := startOpenDKIM(t)
	dovecot := startDovecot(t)
	// Use the manual's configuration "After the queue", with the signer added to its last service.
	setup := startOutgoing(t, "After the queue", dovecot, "  -o smtpd_milters="+signer)

	attached := files{"plan.pdf": random(300 << 10)}
	sender := setup.sender.Address
	check(t, submit(t, setup.submissionAddr, sender, dovecot.Password, sender, []string{recipient},
		compose(sender, attached)))
	m, err := setup.cluster.Mail.Next(setup.ctx, 0)
	check(t, err)
	if diff := cmp.Diff(attached, downloadLinks(t, setup.ctx, setup.cluster, m.Data)); diff != "" {
		t.Errorf("downloaded files differ from the attachments:\n%.2000s", diff)
	}

	header, body, _ := bytes.Cut(m.Data, []byte("\r\n\r\n"))
	// Compute the DKIM body hash with "simple" canonicalisation (RFC 6376, section 3.4.3).
	sum := sha256.Sum256(append(bytes.TrimRight(body, "\r\n"), "\r\n"...))
	want := "bh=" + base64.StdEncoding.EncodeToString(sum[:])
	withoutWhitespace := strings.NewReplacer("\r\n", "", "\t", "", " ", "").Replace(string(header))
	if !strings.Contains(withoutWhitespace, want) {
		t.Errorf("the signature does not cover the rewritten body: no %s in\n%s", want, header)
	}
}
