package imapconn

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/valise-mail/valise/internal/netio/smtpclient"
)

func (c *Conn) logIn(ctx context.Context, cfg Config) error {
	err := c.needCapabilities()
	if err != nil {
		return err
	}
	switch {
	case strings.ContainsRune(cfg.Identity+cfg.User+cfg.Password, 0):
		err = errors.New("the login contains a NUL character")
	case cfg.Token != nil && cfg.Identity != "":
		err = errors.New("a master login needs a password")
	case cfg.Token != nil:
		err = c.logInWithToken(ctx, cfg)
	case cfg.Identity != "" || c.Has("AUTH=PLAIN"):
		// LOGIN does not support non-ASCII passwords, and would open a master login's own mailbox.
		err = c.authenticate("PLAIN", []byte(cfg.Identity+"\x00"+cfg.User+"\x00"+cfg.Password))
	default:
		err = c.sendLogin(Line("LOGIN").Quoted(cfg.User).Quoted(cfg.Password))
	}
	if err != nil {
		return fmt.Errorf("log in as %s: %w", cfg.User, err)
	}

	if c.Has("ID") { // NetEase (163.com, 126.com, yeah.net) requires ID before SELECT
		// The command is harmless on other servers (RFC 2971, section 3.1).
		var name string
		_, err = c.Pipeline(Handler{Data: func(r Response) {
			if r.Name == "ID" {
				name = r.Args.At(0).List.Get("name").Text
			}
		}}, Line(`ID ("name" "Valise" "vendor" "Valise")`))
		c.Server += " " + name
	}
	return err
}

// logInWithToken retries once with a new token, because any token may be revoked early.
func (c *Conn) logInWithToken(ctx context.Context, cfg Config) error {
	mechanism := smtpclient.XOAuth2
	if !c.Has("AUTH=" + mechanism) {
		mechanism = smtpclient.OAuthBearer
	}
	if !c.Has("AUTH=" + mechanism) {
		return smtpclient.ErrNoBearer
	}

	token, err := cfg.Token(ctx, "")
	if err != nil {
		return fmt.Errorf("access token: %w", err)
	}
	rejection := c.authenticate(mechanism, smtpclient.FormatBearer(mechanism, cfg.User, token))
	if !Refused(rejection) {
		return rejection
	}
	renewed, err := cfg.Token(ctx, token)
	if err != nil || renewed == token {
		return errors.Join(rejection, err)
	}
	return c.authenticate(mechanism, smtpclient.FormatBearer(mechanism, cfg.User, renewed))
}

// authenticate runs a SASL mechanism that has a single message.
func (c *Conn) authenticate(mechanism string, message []byte) error {
	command := Line("AUTHENTICATE %s", mechanism)
	command.answers = []string{base64.StdEncoding.EncodeToString(message), smtpclient.BearerErrorAck(mechanism)}
	return c.sendLogin(command)
}

// sendLogin sends a command that logs in, and thereby changes the capabilities.
func (c *Conn) sendLogin(command Command) error {
	r, err := c.Do(command, nil)
	if err != nil {
		return err
	}
	c.caps = nil
	c.noteCapabilities(r)
	return c.needCapabilities()
}

func (c *Conn) needCapabilities() error {
	if len(c.caps) > 0 {
		return nil
	}
	_, err := c.Do(Line("CAPABILITY"), c.noteCapabilities)
	return err
}
