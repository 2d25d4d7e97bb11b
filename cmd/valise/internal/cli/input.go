package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/term"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/format/textinput"
)

// Lines returns a buffered reader of standard input that all prompts share.
func (c *Call) Lines() *bufio.Reader {
	if c.in == nil {
		const maxInputSize = 64 << 10
		c.in = bufio.NewReader(io.LimitReader(c.Stdin, maxInputSize))
	}
	return c.in
}

// StdinIsTerminal reports whether standard input is a terminal.
func (c *Call) StdinIsTerminal() bool { return IsTerminal(c.Stdin) }

// IsTerminal reports whether a standard stream is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// ReadSecret reads one line from a file, from the terminal without echo, or from standard input. Cancelling ctx aborts
// the terminal prompt.
func (c *Call) ReadSecret(ctx context.Context, file, prompt string) (string, error) {
	if file != "" && file != "-" {
		return textinput.Line(file)
	}
	if f, ok := c.Stdin.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return c.promptWithoutEcho(ctx, f, prompt)
	}

	line, err := c.Lines().ReadString('\n')
	if errors.Is(err, io.EOF) && line != "" {
		err = nil
	}
	if errors.Is(err, io.EOF) {
		err = &errhint.Error{
			Err:  errors.New("standard input is empty"),
			Hint: "redirect a file to standard input, or run the command in a terminal",
		}
	}
	line = strings.TrimPrefix(line, "\ufeff") // byte order mark
	return strings.TrimRight(line, "\r\n"), err
}

// promptWithoutEcho reads a line from the terminal f without echo. If ctx is cancelled, it restores the terminal's
// settings.
func (c *Call) promptWithoutEcho(ctx context.Context, f *os.File, prompt string) (string, error) {
	fd := int(f.Fd())
	savedState, err := term.GetState(fd)
	if err != nil {
		return "", err
	}

	type result struct {
		data []byte
		err  error
	}
	fmt.Fprint(c.Stderr, prompt)
	defer fmt.Fprintln(c.Stderr)
	read := make(chan result, 1)
	// A terminal read cannot be cancelled. The goroutine leaks only when the process is about to exit.
	go func() {
		data, err := term.ReadPassword(fd)
		read <- result{data, err}
	}()

	select {
	case r := <-read:
		return strings.TrimSpace(string(r.data)), r.err
	case <-ctx.Done():
		return "", errors.Join(ctx.Err(), term.Restore(fd, savedState))
	}
}

// KeyPassphrase returns the passphrase of the node's key, from its file or else from the user.
func (c *Call) KeyPassphrase(ctx context.Context) (string, error) {
	if text, ok, err := c.KeyPassphraseFromFile(); ok || err != nil {
		return text, err
	}
	return c.ReadSecret(ctx, "", "Passphrase for the node's key: ")
}

// KeyPassphraseFromFile reads the passphrase from --key-passphrase-file or from a systemd credential. ok is false if
// neither is provided.
func (c *Call) KeyPassphraseFromFile() (text string, ok bool, err error) {
	name := c.PassphraseFile
	if dir := os.Getenv("CREDENTIALS_DIRECTORY"); name == "" && dir != "" {
		name = filepath.Join(dir, CredentialName)
		if _, err := os.Stat(name); errors.Is(err, os.ErrNotExist) {
			return "", false, nil
		}
	}
	if name == "" {
		return "", false, nil
	}
	text, err = ReadPassphraseFile(name)
	return text, true, err
}

// ReadPassphraseFile returns the passphrase that a file holds on its one line.
func ReadPassphraseFile(name string) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", &errhint.Error{
			Err: err,
			Hint: "the file must contain the passphrase on a single line, " +
				"and should be readable only by the user that runs the node",
		}
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxPassphraseFile))
	return strings.TrimRight(string(data), "\r\n"), err
}

// CredentialName is the name of the passphrase in a systemd unit's LoadCredential or LoadCredentialEncrypted.
const CredentialName = "valise-node-key-passphrase"

const maxPassphraseFile = 64 << 10
