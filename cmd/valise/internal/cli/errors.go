package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/credentials"
	"github.com/valise-mail/valise/internal/format/shelltext"
	"github.com/valise-mail/valise/node/api"
)

// ErrUsage means that the command line is wrong. The exit code is 2.
var ErrUsage = errors.New("invalid usage")

// ErrUnchecked means that a verification found nothing wrong but could not check everything. The exit code is 3.
var ErrUnchecked = errors.New("part of the audit log could not be checked")

// UsageError returns an error that matches ErrUsage, with a hint that points to the command's help.
func (c *Call) UsageError(format string, args ...any) error {
	return &errhint.Error{Err: fmt.Errorf("%w: %w", ErrUsage, fmt.Errorf(format, args...)), Hint: c.usageHint()}
}

func (c *Call) usageHint() string {
	return fmt.Sprintf(`run "valise %s -h" for usage and examples`, c.Name)
}

// HintOf returns the next thing to try after err, whether it came from a node or from this process.
func HintOf(err error) string {
	if p, ok := errors.AsType[*api.Problem](err); ok {
		return p.Hint
	}
	if errors.Is(err, api.ErrNotRunning) {
		return `start it with "valise serve --dir DIR", or use --dir to select the data directory of a running node`
	}
	if errors.Is(err, api.ErrTimeout) {
		return "the process may be hung, suspended or starved of CPU; " +
			"check its log, and restart it if necessary; the operation may still have been carried out"
	}
	if errors.Is(err, api.ErrConnectionClosed) {
		return "check its log for the cause, restart it, and run the command again; " +
			"only operations that it confirmed are known to be complete"
	}
	return errhint.Of(err)
}

// HintIfNotFound replaces the node's hint if its response was 404.
func HintIfNotFound(err error, hint string) error {
	if p, ok := errors.AsType[*api.Problem](err); ok && p.Status == http.StatusNotFound {
		p.Hint = hint
	}
	return err
}

// hintFor is like HintOf, but adapts the hint to a user who is not an operator, and so cannot run an operator's
// commands.
func (c *Call) hintFor(err error) string {
	hint := HintOf(err)
	// Someone who is logged in and gave no --dir is probably a user who picked an operator's command by mistake.
	if errors.Is(err, api.ErrNotRunning) && c.Dir == "." && isLoggedIn() {
		return "this command is for operators, and needs --dir; " +
			"as a user, try " + cmp.Or(userEquivalents[c.Name], `"valise ls", "cp", "link", "send" or "sent"`)
	}
	if errors.Is(err, api.ErrNotRunning) {
		if _, err := os.Stat(c.Dir); errors.Is(err, os.ErrNotExist) {
			return fmt.Sprintf(`%s does not exist; check --dir, or create a node there with "valise init"`, c.Dir)
		}
		if c.Dir == "." {
			return `no --dir was given, so the current directory was used; add --dir, or start a node with "valise serve"`
		}
		return fmt.Sprintf(`start it with "valise serve --dir %s", or check --dir`, shelltext.Argument(c.Dir))
	}

	// Only operators' commands have --dir, and their hints need no adjustment.
	_, fromNode := errors.AsType[*api.Problem](err)
	if !fromNode || c.Flags.Lookup("dir") != nil {
		return hint
	}
	if strings.Contains(hint, "operator") { // the hint already says who can run its command
		return hint
	}
	if c.suggestsOperatorCommand(hint) {
		return fmt.Sprintf("ask your operator for help (hint for operators: %s)", hint)
	}
	return hint
}

// suggestsOperatorCommand reports whether hint quotes a command that only an operator can run.
func (c *Call) suggestsOperatorCommand(hint string) bool {
	for _, quoted := range quotedCommand.FindAllStringSubmatch(hint, -1) {
		cmd, _, _ := c.find(strings.Fields(quoted[1]))
		if g, ok := c.GroupOf(cmd); ok && g.Operator {
			return true
		}
	}
	return false
}

// userEquivalents maps operator commands to the user commands with a similar purpose.
var userEquivalents = map[string]string{
	"put":    `"valise cp"`,
	"files":  `"valise ls"`,
	"share":  `"valise link" or "valise folder share"`,
	"links":  `"valise sent"`,
	"revoke": `"valise sent --revoke"`,
	"delete": `"valise rm"`,
}

// quotedCommand matches a command line that a hint suggests.
var quotedCommand = regexp.MustCompile(`"valise ([^"]+)"`)

func isLoggedIn() bool {
	_, err := credentials.Load()
	return err == nil
}

// An Exit is an error that only sets the exit code. The command has already printed its reason.
type Exit int

// Error returns the exit code as text.
func (e Exit) Error() string { return fmt.Sprint("exit status ", int(e)) }
