package connection

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"

	"github.com/valise-mail/valise/internal/base/errhint"
)

// A ForeignError is a response that did not come from Valise. It implies nothing about the drive or the login, and the
// request may have been executed.
type ForeignError struct {
	Status int
	reason string // replaces the usual message for the status
}

// Foreign describes a response that did not come from Valise.
func Foreign(resp *http.Response) error {
	err := &ForeignError{Status: resp.StatusCode}
	if resp.StatusCode == http.StatusProxyAuthRequired && requiresWindowsLogin(resp) {
		err.reason = "the proxy requires a Windows login (Negotiate or NTLM), " +
			"which works only on Windows, and only if HTTPS_PROXY is not set"
	}
	return err
}

func (e *ForeignError) Error() string {
	status := fmt.Sprint(e.Status, " ", http.StatusText(e.Status))
	switch {
	case e.reason != "":
		return e.reason
	case e.Status == http.StatusProxyAuthRequired:
		return "the proxy requires a user name and password; add them to HTTPS_PROXY"
	case e.Status < 400, e.Status == http.StatusNetworkAuthenticationRequired:
		return "a captive portal or proxy answered instead of Valise (" + status + "); open a browser to log in to this network"
	}
	return "a proxy or firewall answered instead of Valise (" + status + ")"
}

// ForeignStatus returns the status of a ForeignError, or 0 for any other error.
func ForeignStatus(err error) int {
	if foreign, ok := errors.AsType[*ForeignError](err); ok {
		return foreign.Status
	}
	return 0
}

// Intercepted explains an error of the transport if something may have answered in the node's place, and otherwise
// returns nil.
func Intercepted(err error) error {
	if foreign, ok := errors.AsType[*ForeignError](err); ok {
		return foreign
	}
	if unknown, ok := errors.AsType[x509.UnknownAuthorityError](err); ok && unknown.Cert != nil {
		issuer := unknown.Cert.Issuer
		return errhint.Add(
			fmt.Errorf("the server's certificate is from an unknown certificate authority, %.100q", cmp.Or(issuer.CommonName, issuer.String())),
			"if your organisation runs this authority, add it to the system's certificates or set SSL_CERT_FILE, and restart valise; "+
				"on a public network, open a browser to log in to its captive portal")
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok || errors.Is(err, http.ErrSchemeMismatch) {
		return errors.New("the answer was not encrypted, so a captive portal may have answered instead of Valise")
	}
	if other, ok := errors.AsType[x509.HostnameError](err); ok {
		return errhint.Add(fmt.Errorf("a captive portal or proxy may have answered instead of Valise: %w", other),
			"open a browser to log in to this network, and check the server's URL")
	}
	return nil
}
