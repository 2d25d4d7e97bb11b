package cli

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/nodedir"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/internal/client/foldersync"
)

// A Program is the set of commands that the binary offers.
type Program struct {
	Commands []Command
	Groups   []Group     // all commands, for "valise help GROUP"
	Everyday []Group     // the commands that "valise help" shows
	Umask    os.FileMode // the umask at start-up, which applies to the user's own files
}

// Run runs the command that args name and returns the exit code: 0 for success, 1 for failure, 2 for wrong usage, and
// 3 if nothing wrong was found but not everything could be checked.
func (p *Program) Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	if len(args) == 0 {
		p.printOverview(stderr)
		return 2
	}
	if isHelp(args[0]) {
		return p.help(args[1:], stdout, stderr)
	}
	if isCompletionRequest(args[0]) {
		return p.complete(args, stdout, stderr)
	}
	if strings.TrimLeft(args[0], "-") == "version" {
		args = append([]string{"version"}, args[1:]...)
	}

	cmd, rest, ok := p.find(args)
	if !ok {
		return p.unknownCommand(args, stdout, stderr)
	}

	c := &Call{
		Program: p,
		Name:    cmd.Name,
		Flags:   flag.NewFlagSet("valise "+cmd.Name, flag.ContinueOnError),
		Stdin:   stdin,
		Stdout:  output.Terminal{Writer: stdout},
		Stderr:  output.Terminal{Writer: stderr},
	}
	c.Stderr.Edit = c.CompleteCommands
	run := cmd.Prepare(c)
	err := c.parseFlags(rest)
	if errors.Is(err, flag.ErrHelp) {
		p.printHelp(stdout, cmd)
		return 0
	}
	if err != nil {
		fmt.Fprintf(stderr, "valise: error: %v\nvalise: hint: %s\n", err, c.usageHint())
		return 2
	}

	if err := c.resolveArguments(ctx, cmd); err != nil {
		return c.report(err)
	}
	started := time.Now()
	err = run(ctx)
	if cmd.OpensNode || cmd.CreatesNode {
		err = cmp.Or(err, nodedir.GiveToOwner(c.Dir, started))
	}
	return c.report(err)
}

// find returns the command with the longest name that args begin with, and the arguments after that name.
func (p *Program) find(args []string) (found Command, rest []string, ok bool) {
	for _, cmd := range p.Commands {
		words := strings.Fields(cmd.Name)
		matches := len(args) >= len(words) && slices.Equal(args[:len(words)], words)
		if matches && len(cmd.Name) > len(found.Name) {
			found = cmd
			rest = args[len(words):]
		}
	}
	return found, rest, found.Name != ""
}

// Parse finds the command that args name and parses its flags, without running it.
func (p *Program) Parse(args []string) (Command, *flag.FlagSet, error) {
	cmd, rest, ok := p.find(args)
	if !ok {
		return Command{}, nil, fmt.Errorf("unknown command %q", strings.Join(args, " "))
	}
	c := &Call{Flags: cmd.FlagSet()}
	err := c.parseFlags(rest)
	return cmd, c.Flags, err
}

// parseFlags parses args into c.Flags, and rewords the errors of package flag to match the help.
func (c *Call) parseFlags(args []string) error {
	c.Flags.SetOutput(io.Discard)
	c.Flags.Usage = func() {}
	c.Flags.VisitAll(func(f *flag.Flag) {
		if restrictingFlags[f.Name] {
			f.Value = nonEmptyValue{f.Value}
		}
	})

	err := parseInterspersed(c.Flags, args)
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return err
	}
	if _, name, ok := strings.Cut(err.Error(), "not defined: "); ok && strings.Contains(name, ".") {
		return fmt.Errorf("unknown flag %s; if this is a file name, write it as ./%s", name, name)
	}
	message := strings.Replace(err.Error(), "flag provided but not defined:", "unknown flag", 1)
	return errors.New(longFlagInError.ReplaceAllString(message, "$1--$2"))
}

// longFlagInError matches the name of a long flag in an error from package flag. That package prints it with one dash,
// whereas the help uses two.
var longFlagInError = regexp.MustCompile(`(flag |argument: )-([a-z][a-z0-9-]+)`)

// resolveArguments checks the arguments, chooses the data directory, and makes drive paths absolute.
func (c *Call) resolveArguments(ctx context.Context, cmd Command) error {
	if c.beforeRun != nil {
		if err := c.beforeRun(ctx); err != nil {
			return err
		}
	}
	args := c.Flags.Args()
	if slices.ContainsFunc(args, func(a string) bool { return strings.TrimSpace(a) == "" }) {
		return c.UsageError("an argument is empty; check for an unset shell variable")
	}
	if cmd.Args == "" && len(args) > 0 {
		return c.UsageError("unexpected argument %q: this command takes only flags", args[0])
	}
	if err := c.chooseDir(cmd); err != nil {
		return err
	}
	return foldersync.ResolvePaths(ctx, DriveClient, args[:min(cmd.PathArgs, len(args))])
}

// chooseDir defaults --dir to the data directory of the Debian package, unless the command line or the current
// directory implies another one.
func (c *Call) chooseDir(cmd Command) error {
	if c.Dir != "." || c.hasLocationFlag() {
		return nil
	}
	if cmd.CreatesNode {
		return nil
	}
	if foldersync.FindRoot(".") != "" { // inside a synced folder
		return nil
	}

	c.Dir = nodedir.Default()
	if c.Dir != "." && cmd.OpensNode {
		return nodedir.SwitchToOwner(c.Dir) // switch to the user that owns the directory
	}
	return nil
}

// hasLocationFlag reports whether the command line has --dir, or a --config that is not empty.
func (c *Call) hasLocationFlag() (found bool) {
	c.Flags.Visit(func(f *flag.Flag) {
		if f.Name == "dir" || (f.Name == "config" && f.Value.String() != "") {
			found = true
		}
	})
	return found
}

// report prints the error of a command with its hint, and returns the exit code.
func (c *Call) report(err error) int {
	if err == nil {
		return 0
	}
	if code, ok := errors.AsType[Exit](err); ok {
		return int(code)
	}

	fmt.Fprintf(c.Stderr, "valise: error: %v\n", err)
	if hint := c.hintFor(err); hint != "" {
		fmt.Fprintf(c.Stderr, "valise: hint: %s\n", hint)
	}
	switch {
	case errors.Is(err, ErrUsage):
		return 2
	case errors.Is(err, ErrUnchecked):
		return 3
	}
	return 1
}
