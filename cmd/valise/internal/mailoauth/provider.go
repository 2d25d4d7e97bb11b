package mailoauth

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/endpoints"

	"github.com/valise-mail/valise/internal/base/errhint"
)

// A provider holds the settings for one authorization server.
type provider struct {
	oauth2.Config
	authOptions []oauth2.AuthCodeOption // for the login page of the code flow
	deviceNote  string                  // printed with the instructions for the device flow
}

// resolveProvider returns the provider's endpoints, redirect URL and default scopes.
func (r Request) resolveProvider(ctx context.Context, client *http.Client) (provider, error) {
	switch r.Provider {
	case "microsoft":
		return r.microsoft()
	case "google":
		endpoint := endpoints.Google
		endpoint.DeviceAuthURL = "" // Google's device flow does not allow the mail scope
		return standardProvider(endpoint, "https://mail.google.com/"), nil
	}
	endpoint, err := discover(ctx, client, r.Provider)
	return standardProvider(endpoint, "offline_access"), err
}

// standardProvider always prompts for consent, without which many providers issue no refresh token.
func standardProvider(endpoint oauth2.Endpoint, scope string) provider {
	return provider{
		Config:      oauth2.Config{Endpoint: endpoint, Scopes: []string{scope}, RedirectURL: "http://" + redirectAddr + "/"},
		authOptions: []oauth2.AuthCodeOption{oauth2.AccessTypeOffline, oauth2.ApprovalForce},
	}
}

// tenantPattern matches a tenant's ID or domain, and names such as "common".
var tenantPattern = regexp.MustCompile(`^[\pL\d][\pL\d.-]*$`)

func (r Request) microsoft() (provider, error) {
	const hint = `set --tenant to the "Directory (tenant) ID" of the app registration, ` +
		`or to "common" if the app is registered for several tenants`
	if r.Tenant == "" && r.Flow == flowCode {
		// Microsoft rejects a single-tenant app at the common endpoint, but only after the owner has logged in.
		return provider{}, errhint.Add(errors.New("--oauth microsoft --flow code requires --tenant"), hint)
	}
	if r.Tenant != "" && !tenantPattern.MatchString(r.Tenant) {
		return provider{}, errhint.Add(fmt.Errorf("invalid tenant %q", r.Tenant), hint)
	}
	return provider{
		Config: oauth2.Config{
			Endpoint: endpoints.AzureAD(r.Tenant),
			Scopes:   []string{"https://outlook.office.com/SMTP.Send", "offline_access"},
			// The registration form accepts http only for the name localhost. The port need not be registered.
			RedirectURL: "http://localhost:" + redirectPort,
		},
		// The browser may be logged in to the administrator's account. A forced consent prompt would stop users who may
		// not consent, even after an administrator has done so.
		authOptions: []oauth2.AuthCodeOption{oauth2.SetAuthURLParam("prompt", "select_account")},
		deviceNote:  "Many tenants block this kind of login. If yours does, use --flow code and --tenant.\n",
	}, nil
}

// discover fetches the endpoints of an OpenID issuer.
func discover(ctx context.Context, client *http.Client, issuer string) (oauth2.Endpoint, error) {
	u, err := url.Parse(issuer)
	if err != nil || u.Host == "" {
		return oauth2.Endpoint{}, &errhint.Error{
			Err:  fmt.Errorf("unknown provider %q", issuer),
			Hint: `use "google", "microsoft", or a URL such as "https://login.example.org"`,
		}
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet,
		strings.TrimRight(issuer, "/")+"/.well-known/openid-configuration", nil)
	if err != nil {
		return oauth2.Endpoint{}, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return oauth2.Endpoint{}, err
	}
	defer resp.Body.Close()

	var metadata struct {
		Auth   string `json:"authorization_endpoint"`
		Token  string `json:"token_endpoint"`
		Device string `json:"device_authorization_endpoint"`
	}
	const maxMetadataSize = 1 << 20
	err = json.NewDecoder(io.LimitReader(resp.Body, maxMetadataSize)).Decode(&metadata)
	if err != nil || resp.StatusCode != http.StatusOK || metadata.Token == "" {
		return oauth2.Endpoint{}, fmt.Errorf("fetch the OpenID configuration from %s: %s", req.URL, resp.Status)
	}
	return oauth2.Endpoint{AuthURL: metadata.Auth, TokenURL: metadata.Token, DeviceAuthURL: metadata.Device}, nil
}
