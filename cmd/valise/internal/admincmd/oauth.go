package admincmd

import (
	"context"
	"net"

	"github.com/valise-mail/valise/cmd/valise/internal/mailoauth"
)

// oauthFlags declares the flags with which "valise mailbox add" logs in to a mail server through OAuth.
func oauthFlags(c *mailboxAddCall) {
	c.Flags.StringVar(&c.oauth.Provider, "oauth", "",
		"log in to the mail server with OAuth; `PROVIDER` is google, microsoft, or the URL of an OpenID "+
			"provider")
	c.Flags.StringVar(&c.oauth.Client, "client-id", "",
		"with --oauth, the client `ID` under which Valise is registered with the provider")
	c.Flags.StringVar(&c.oauth.SecretFile, "client-secret-file", "",
		"with --oauth, read the client secret, if there is one, from this `FILE`")
	c.Flags.StringVar(&c.oauth.Tenant, "tenant", "",
		"with --oauth microsoft, the ID or domain of your `TENANT`; required with --flow code (default: common)")
	c.Flags.StringVar(&c.oauth.Flow, "flow", "",
		"with --oauth, the `FLOW`: code (authorization code) or device (default: device, if the provider offers it)")
	c.Flags.StringVar(&c.oauth.Scope, "scope", "",
		"with --oauth, the `SCOPE` to request (default: the scope for sending mail, if it is known)")
}

// providerSubmissionServers holds the default SMTP server for well-known OAuth providers.
var providerSubmissionServers = map[string]string{"google": "smtp.gmail.com:587", "microsoft": "smtp.office365.com:587"}

func (c *call) oauthPrompter() mailoauth.Prompter {
	p := mailoauth.Prompter{
		Out:      c.Stderr,
		ReadLine: func(ctx context.Context, prompt string) (string, error) { return c.ReadSecret(ctx, "", prompt) },
	}
	if c.StdinIsTerminal() { // only a terminal prompt can be cancelled
		p.Listen = net.Listen
	}
	return p
}
