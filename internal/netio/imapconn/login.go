package imapconn

import (
	"context"
	"errors"
	"fmt"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-sasl"

	"github.com/valise-mail/valise/internal/netio/smtpclient"
)

func (c *Conn) logIn(ctx context.Context, cfg Config) error {
	var err error
	switch {
	case cfg.Token != nil && cfg.Identity != "":
		err = errors.New("a master login needs a password")
	case cfg.Token != nil:
		err = c.logInWithToken(ctx, cfg)
	case cfg.Identity != "" || c.Caps().Has(imap.AuthCap(sasl.Plain)):
		// LOGIN does not support non-ASCII passwords, and would open a master login's own mailbox.
		err = c.Authenticate(sasl.NewPlainClient(cfg.Identity, cfg.User, cfg.Password))
	default:
		err = c.Login(cfg.User, cfg.Password).Wait()
	}
	if err != nil {
		return fmt.Errorf("log in as %s: %w", cfg.User, err)
	}

	if c.Caps().Has(imap.CapID) { // NetEase (163.com, 126.com, yeah.net) requires ID before SELECT
		// The command is harmless on other servers (RFC 2971, section 3.1).
		if id, err := c.ID(&imap.IDData{Name: "Valise", Vendor: "Valise"}).Wait(); err == nil {
			c.Server = id.Name
		}
	}
	return nil
}

// logInWithToken retries once with a new token, because any token may be revoked early.
func (c *Conn) logInWithToken(ctx context.Context, cfg Config) error {
	mechanism := smtpclient.XOAuth2
	if !c.Caps().Has(imap.AuthCap(mechanism)) {
		mechanism = smtpclient.OAuthBearer
	}
	if !c.Caps().Has(imap.AuthCap(mechanism)) {
		return smtpclient.ErrNoBearer
	}

	token, err := cfg.Token(ctx, "")
	if err != nil {
		return fmt.Errorf("access token: %w", err)
	}
	rejection := c.Authenticate(bearer{mechanism, cfg.User, token})
	if !Refused(rejection) {
		return rejection
	}
	renewed, err := cfg.Token(ctx, token)
	if err != nil || renewed == token {
		return errors.Join(rejection, err)
	}
	return c.Authenticate(bearer{mechanism, cfg.User, renewed})
}

// A bearer is the SASL client for an access token.
type bearer struct{ mechanism, user, token string }

// Start implements sasl.Client.
func (b bearer) Start() (string, []byte, error) {
	return b.mechanism, smtpclient.FormatBearer(b.mechanism, b.user, b.token), nil
}

// Next acknowledges the challenge that explains a rejection (RFC 7628, section 3.2.3).
func (b bearer) Next([]byte) ([]byte, error) { return []byte{1}, nil }
