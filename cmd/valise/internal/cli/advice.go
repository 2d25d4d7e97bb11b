package cli

import (
	"io"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/internal/format/shelltext"
)

// Advice returns standard output for text that suggests commands. Stdout itself also carries data, so it is never edited.
func (c *Call) Advice() io.Writer { return output.Terminal{Writer: c.Stdout, Edit: c.CompleteCommands} }

// CompleteCommands adds this call's --dir to the quoted commands in text that accept it.
func (c *Call) CompleteCommands(text string) string {
	return shelltext.EditCommands(text, func(command string) string {
		if c.Dir == "" {
			return command
		}
		cmd, _, found := c.find(strings.Fields(command)[1:])
		if !found || cmd.FlagSet().Lookup("dir") == nil {
			return command
		}
		return shelltext.WithDir(command, c.Dir)
	})
}
