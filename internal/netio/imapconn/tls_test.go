package imapconn

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net"
	"net/http/httptest"
	"testing"

	"github.com/emersion/go-imap/v2/imapserver"
	"github.com/emersion/go-imap/v2/imapserver/imapmemserver"

	"github.com/valise-mail/valise/authz"
)

func TestLoginRequiresATrustedCertificate(t *testing.T) {
	t.Parallel()
	web := httptest.NewTLSServer(nil) // supplies a certificate for 127.0.0.1
	web.Close()
	tlsConfig := &tls.Config{Certificates: web.TLS.Certificates}
	users := imapmemserver.New()
	users.AddUser(imapmemserver.NewUser("anna", `pä"ss\`))
	server := imapserver.New(&imapserver.Options{
		NewSession: func(*imapserver.Conn) (imapserver.Session, *imapserver.GreetingData, error) {
			return users.NewSession(), nil, nil
		},
		TLSConfig: tlsConfig,
		Logger:    log.New(io.Discard, "", 0),
	})
	defer server.Close()

	for _, mode := range []authz.TLSMode{authz.StartTLS, authz.Implicit} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		if mode == authz.Implicit {
			listener = tls.NewListener(listener, tlsConfig)
		}
		go server.Serve(listener)

		cfg := Config{Addr: listener.Addr().String(), TLS: mode, RootCAs: x509.NewCertPool()}
		cfg.User, cfg.Password = "anna", `pä"ss\`
		_, err = Open(t.Context(), cfg)
		if _, ok := errors.AsType[*tls.CertificateVerificationError](err); !ok {
			t.Fatalf("%v, untrusted: got %v", mode, err)
		}
		cfg.RootCAs.AddCert(web.Certificate())
		c, err := Open(t.Context(), cfg)
		if err != nil {
			t.Fatalf("%v: %v", mode, err)
		}
		c.Abort()

		// Without AUTH=PLAIN, the client falls back to LOGIN.
		if c, err = open(t.Context(), cfg, false); err == nil {
			c.caps = []string{"IMAP4REV1"}
			err = c.logIn(t.Context(), cfg)
			c.Abort()
		}
		if err != nil {
			t.Fatalf("%v, LOGIN: %v", mode, err)
		}
	}
}
