package sitecmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/valise-mail/valise/internal/adminapi"
	"github.com/valise-mail/valise/internal/types/apitypes"
)

var systemSenderQuestion = question{
	flag: "system-sender",
	usage: "send codes, invitations and alerts from this `ADDRESS`, after a test message; " +
		"a password is read from the terminal or standard input if the server requires one (default: none)",
	text: `The sender address for Valise's own mail, or "none"`,
	explanation: "Valise sends verification codes, invitations and alerts. Use a dedicated mailbox on your mail server. " +
		"Setup sends a test message, and asks for the password if necessary.",
	defaultValue: constant(none), optional: true, check: checkAddress,
}

// setSystemSender sends the test message to the administrator if one was named, and otherwise to the address itself.
func (s *setup) setSystemSender(ctx context.Context, client adminapi.Target, address, admin string) error {
	r := apitypes.SystemSenderRequest{Address: address, To: admin}
	result, err := adminapi.SetSystemSender.On(client)(ctx, r)
	if err == nil && result.NeedsPassword {
		s.printLine("\nThe password of %s is needed: %s.", address, result.Reason)
		r.Password, err = s.ReadSecret(ctx, "", "Password: ")
		if err == nil && r.Password == "" {
			err = errors.New("it is empty")
		}
		if err != nil {
			return fmt.Errorf("read the password of %s: %w", address, err)
		}
		result, err = adminapi.SetSystemSender.On(client)(ctx, r)
	}
	if err != nil {
		return err
	}
	s.printLine("\nThe system sender is %s. Check that its test message arrives at %s.", address, result.SentTo)
	return nil
}
