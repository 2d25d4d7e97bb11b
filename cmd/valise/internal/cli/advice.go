package cli

import (
	"io"
	"regexp"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/internal/format/shelltext"
)

// Advice returns standard output for text that suggests commands. Stdout itself also carries data, so it is never edited.
func (c *Call) Advice() io.Writer { return output.Terminal{Writer: c.Stdout, Edit: c.CompleteCommands} }

var requiredArguments = regexp.MustCompile(`^[A-Z-]+( [A-Z-]+)*`)

// CompleteCommands adds this call's --dir to the quoted commands in text that accept it, and placeholders for their
// missing arguments.
func (c *Call) CompleteCommands(text string) string {
	return shelltext.EditCommands(text, func(command string) string {
		if c.Dir == "" {
			return command
		}
		cmd, args, found := c.find(strings.Fields(command)[1:])
		if !found || cmd.FlagSet().Lookup("dir") == nil {
			return command
		}
		if required := requiredArguments.FindString(cmd.Args); len(args) == 0 && required != "" {
			command += " " + required
		}
		return shelltext.WithDir(command, c.Dir)
	})
}
