package connection

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"
)

const (
	// loginPause is how long a rejected login is not sent again. A client retries often, and each attempt with an outdated
	// password counts towards locking the user's Windows account.
	loginPause = 5 * time.Minute

	maxLoginSteps = 4 // NTLM takes two
)

// windowsSchemes are the authentication schemes that use the Windows login, in order of preference.
var windowsSchemes = []string{"Negotiate", "NTLM"}

var (
	errLoginRejected = &ForeignError{
		Status: http.StatusProxyAuthRequired,
		reason: "the proxy rejected your Windows login; if your password has changed, sign in to Windows again",
	}
	errDiscoveredNTLM = &ForeignError{
		Status: http.StatusProxyAuthRequired,
		reason: "an automatically detected proxy requires your Windows login (NTLM); " +
			"if you trust this proxy, enter it or its setup script in Windows' proxy settings",
	}
)

// A proxyLogin is one attempt to authenticate as the logged-in user. It is not safe for concurrent use. The caller
// closes it.
type proxyLogin interface {
	// next returns the token that answers a challenge. The first challenge is nil.
	next(challenge []byte) ([]byte, error)
	close()
}

// A loginFunc starts a login to the proxy on a host, with one of windowsSchemes.
type loginFunc func(scheme, host string) (proxyLogin, error)

// openTunnelWithLogin tries each of windowsSchemes that a response with status 407 offers.
func (d *proxyDialer) openTunnelWithLogin(ctx context.Context, t tunnel, refusal *http.Response) (net.Conn, error) {
	if rejected, ok := d.rejections.Load(t.proxy); ok && time.Since(rejected.(time.Time)) < loginPause {
		return nil, errLoginRejected
	}

	failure := Foreign(refusal)
	for _, scheme := range windowsSchemes {
		if _, offered := challengeOf(refusal, scheme); !offered {
			continue
		}
		conn, err := d.dialer.DialContext(ctx, "tcp", t.proxy) // many proxies close the connection after a refusal
		if err != nil {
			return nil, fmt.Errorf("connect to the system's proxy %s: %w", t.proxy, err)
		}
		err = d.logIn(ctx, conn, t, scheme)
		if err == nil {
			return conn, nil
		}
		conn.Close()
		if ForeignStatus(err) != http.StatusProxyAuthRequired {
			return nil, err
		}
		if !errors.Is(failure, errLoginRejected) {
			failure = err
		}
	}
	if errors.Is(failure, errLoginRejected) {
		d.rejections.Store(t.proxy, time.Now())
	}
	return nil, failure
}

// logIn repeats CONNECT on one connection until the proxy accepts or rejects the login (RFC 4559, section 5).
func (d *proxyDialer) logIn(ctx context.Context, conn net.Conn, t tunnel, scheme string) error {
	host, _, _ := net.SplitHostPort(t.proxy)
	login, err := d.newLogin(scheme, host)
	if err != nil {
		return loginUnavailable(scheme, err)
	}
	defer login.close()

	var challenge []byte
	for range maxLoginSteps {
		token, err := login.next(challenge)
		if err != nil {
			return loginUnavailable(scheme, err)
		}
		// Any public network can announce a proxy, and could guess the password offline from an NTLM response. Negotiate
		// falls back to NTLM, so the token decides, not the scheme.
		if t.discovered && bytes.Contains(token, []byte("NTLMSSP\x00")) {
			return errDiscoveredNTLM
		}

		resp, err := d.connect(ctx, conn, t, scheme+" "+base64.StdEncoding.EncodeToString(token))
		switch {
		case err != nil:
			return err
		case isEstablished(resp):
			return nil
		case resp.StatusCode != http.StatusProxyAuthRequired:
			return Foreign(resp)
		}
		challenge, _ = challengeOf(resp, scheme)
		if len(challenge) == 0 {
			break
		}
	}
	return errLoginRejected
}

func loginUnavailable(scheme string, cause error) error {
	reason := fmt.Sprintf("the proxy requires your Windows login (%s), which is not available: %v", scheme, cause)
	return &ForeignError{Status: http.StatusProxyAuthRequired, reason: reason}
}

// challengeOf reports whether a proxy's response offers a scheme, and returns its token, if it has a valid one.
func challengeOf(resp *http.Response, scheme string) (token []byte, offered bool) {
	for challenge := range strings.SplitSeq(strings.Join(resp.Header.Values("Proxy-Authenticate"), ","), ",") {
		name, encoded, _ := strings.Cut(strings.TrimSpace(challenge), " ")
		if !strings.EqualFold(name, scheme) {
			continue
		}
		token, err := base64.StdEncoding.DecodeString(strings.TrimSpace(encoded))
		if err != nil {
			return nil, true
		}
		return token, true
	}
	return nil, false
}

// requiresWindowsLogin reports whether a proxy's response offers one of windowsSchemes, but not Basic.
func requiresWindowsLogin(resp *http.Response) bool {
	offers := func(scheme string) bool {
		_, offered := challengeOf(resp, scheme)
		return offered
	}
	return !offers("Basic") && slices.ContainsFunc(windowsSchemes, offers)
}
