package cli

import (
	"context"
	"fmt"
	"strings"
)

// Confirm asks a question on standard error, and reports whether the answer on standard input is yes. It fails only if
// ctx is cancelled.
func (c *Call) Confirm(ctx context.Context, question string) (bool, error) {
	fmt.Fprint(c.Stderr, question+" [y/N] ")
	if !c.StdinIsTerminal() {
		defer fmt.Fprintln(c.Stderr) // the answer is not echoed
	}

	answers := make(chan string, 1)
	go func() { // a terminal read cannot be cancelled; the process exits in that case
		line, _ := c.Lines().ReadString('\n')
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
		return false, ctx.Err()
	case answer := <-answers:
		return answer == "y" || answer == "yes", nil
	}
}
