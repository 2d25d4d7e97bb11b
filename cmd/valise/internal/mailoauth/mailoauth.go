// Package mailoauth runs the OAuth flows in which a mailbox's owner grants Valise access to it.
package mailoauth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"golang.org/x/oauth2"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/netio/entra"
	"github.com/valise-mail/valise/node/api"
)

// A Request has the flags of "valise mailbox add --oauth".
type Request struct {
	Provider, Client, SecretFile, Tenant, Scope, Flow string

	transport http.RoundTripper // replaces the network in tests
}

// The values of Request.Flow, which may also be empty.
const (
	flowCode   = "code"
	flowDevice = "device"
)

// Prompter prints instructions to the user and reads their input.
type Prompter struct {
	Out      io.Writer
	ReadLine func(ctx context.Context, prompt string) (string, error)
	// Listen, if not nil, opens the port at which a local browser delivers the redirect. ReadLine must then return when
	// its context is cancelled.
	Listen func(network, addr string) (net.Listener, error)
}

// providerTimeout limits each HTTP request to the provider. It does not limit the wait for the user's approval.
const providerTimeout = 30 * time.Second

// Authorize asks the mailbox's owner to grant access, and returns the refresh token with the settings needed to use it.
func (r Request) Authorize(ctx context.Context, p Prompter) (*api.TokenAccess, error) {
	if r.Client == "" {
		return nil, &errhint.Error{
			Err:  errors.New("--oauth requires --client-id"),
			Hint: "register Valise with the provider as a desktop or device application to get a client ID",
		}
	}

	if r.Flow != "" && r.Flow != flowCode && r.Flow != flowDevice {
		return nil, errhint.Add(fmt.Errorf("unknown flow %q", r.Flow), `use "code" or "device"`)
	}

	client := &http.Client{Timeout: providerTimeout, Transport: r.transport}
	prov, err := r.resolveProvider(ctx, client)
	if err != nil {
		return nil, err
	}
	prov.ClientID = r.Client
	prov.Endpoint.AuthStyle = oauth2.AuthStyleInParams
	if r.Scope != "" {
		prov.Scopes = strings.Fields(r.Scope)
	}
	if r.SecretFile != "" {
		prov.ClientSecret, err = textinput.Line(r.SecretFile)
		if err != nil {
			return nil, err
		}
	}

	token, err := p.runFlow(context.WithValue(ctx, oauth2.HTTPClient, client), r.Flow, prov)
	if denial, ok := errors.AsType[*oauth2.RetrieveError](err); ok && denial.ErrorCode != "" {
		err = providerError(denial.ErrorCode, denial.ErrorDescription)
	}
	if err != nil {
		return nil, fmt.Errorf("request access to the mailbox: %w", err)
	}
	if token.RefreshToken == "" {
		return nil, &errhint.Error{
			Err:  errors.New("the provider issued a short-lived access token, but no refresh token"),
			Hint: `many providers issue one if you add --scope "offline_access ..."`,
		}
	}

	return &api.TokenAccess{
		URL:          prov.Endpoint.TokenURL,
		ClientID:     prov.ClientID,
		ClientSecret: prov.ClientSecret,
		RefreshToken: token.RefreshToken,
	}, nil
}

// runFlow runs the named flow. The default is the device flow if the provider offers it, because an app that is
// registered for that flow may have no redirect URI.
func (p Prompter) runFlow(ctx context.Context, flow string, prov provider) (*oauth2.Token, error) {
	switch {
	case flow != flowCode && prov.Endpoint.DeviceAuthURL != "":
		return p.deviceFlow(ctx, prov)
	case flow != flowDevice && prov.Endpoint.AuthURL != "":
		return p.codeFlow(ctx, prov)
	}
	return nil, fmt.Errorf("the provider does not offer the %s flow for mail", cmp.Or(flow, flowCode))
}

// providerError describes an OAuth error response (RFC 6749, sections 4.1.2.1 and 5.2).
func providerError(code, description string) error {
	if summary, _, _ := strings.Cut(description, "\n"); summary != "" {
		code += ": " + strings.TrimSpace(summary)
	}
	err := fmt.Errorf("the provider returned the error %q", code)
	if hint := entra.Hint(entra.Code(description)); hint != "" {
		return errhint.Add(err, hint)
	}
	return err
}

// deviceFlow runs the device authorization grant (RFC 8628): the user enters a code in a browser on any machine.
func (p Prompter) deviceFlow(ctx context.Context, prov provider) (*oauth2.Token, error) {
	d, err := prov.DeviceAuth(ctx)
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(p.Out,
		"Ask the mailbox's owner to open this page, log in, and enter the code:\n\n  %s\n  %s\n\n"+
			"%sWaiting for approval...\n", d.VerificationURI, d.UserCode, prov.deviceNote)
	return prov.DeviceAccessToken(ctx, d)
}
