package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/cmd/valise/internal/progress"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/node/api"
)

// This file starts and watches the runs of "valise mailbox slim" and "valise mailbox unslim".

// A slimResult is the outcome for one mailbox.
type slimResult struct {
	api.SlimStatus
	Error string `json:"error,omitempty"`
	err   error
}

// forEach applies step to one mailbox after another, and prints each result. A failure does not stop the others.
func (c *slimCall) forEach(
	ctx context.Context, addresses []string, step func(context.Context, string) (api.SlimStatus, error),
) []slimResult {
	results := make([]slimResult, len(addresses))
	for i, address := range addresses {
		result := slimResult{err: errors.New("interrupted before this mailbox")}
		attempted := ctx.Err() == nil
		if attempted {
			result.SlimStatus, result.err = step(ctx, address)
		}
		result.Address = address
		if result.err != nil {
			result.Error = result.err.Error()
		}
		if attempted && !c.JSON {
			c.printResult(result)
		}
		results[i] = result
	}
	return results
}

// revisit repeats the runs that saw another user's messages, which a later run may have restored in a shared folder.
func (c *slimCall) revisit(ctx context.Context, results []slimResult) {
	hasChanges := func(r slimResult) bool { return r.Run != nil && r.Run.Changed > 0 }
	for i, first := range results {
		if first.Run == nil || first.Run.Skipped["no-access"] == 0 || !slices.ContainsFunc(results[i+1:], hasChanges) {
			continue
		}
		fmt.Fprintf(c.Stderr, "Checking %s again, now that its colleagues are done.\n", first.Address)
		second := c.forEach(ctx, []string{first.Address}, c.perform)[0]
		if second.Run != nil {
			second.Run.Changed += first.Run.Changed
			second.Run.Files += first.Run.Files
			second.Run.Freed += first.Run.Freed
			results[i] = second
		}
	}
}

func (c *slimCall) requestFor(address string) api.SlimRequest {
	request := c.request
	request.Address = address
	return request
}

func (c *slimCall) statusOf(ctx context.Context, address string) (api.SlimStatus, error) {
	return c.node.SlimStatus(ctx, c.requestFor(address))
}

// inspect implements --status and --cancel.
func (c *slimCall) inspect(ctx context.Context, address string) (api.SlimStatus, error) {
	status, err := c.statusOf(ctx, address)
	if err != nil || !c.cancel || !isRunning(status) {
		return status, err
	}
	return c.stop(ctx, status)
}

// perform starts a run and waits for its end. If ctx ends first, it cancels the run.
func (c *slimCall) perform(ctx context.Context, address string) (api.SlimStatus, error) {
	uncancelled := context.WithoutCancel(ctx) // an abandoned request could start a run that nothing cancels
	status, err := c.node.StartSlim(uncancelled, c.requestFor(address))
	if err != nil {
		status, _ = c.statusOf(ctx, address)
		status.Run = nil // an earlier one
		if c.request.Bulk && status.Obstacle.IsExemption() && c.request.Mode != api.ModeUnslim {
			return status, nil
		}
		return status, err
	}

	status, err = c.watch(ctx, status)
	if ctx.Err() != nil && isRunning(status) {
		fmt.Fprintln(c.Stderr, "Stopping. Replacements that have begun are finished first.")
		status, err = c.stop(uncancelled, status)
	}
	if err != nil {
		return status, errhint.Add(fmt.Errorf("watch the run: %w", err),
			"no mail is lost; when the node is running, see the state with --status, and repeat the command to continue")
	}
	return status, outcomeOf(status)
}

func (c *slimCall) stop(ctx context.Context, status api.SlimStatus) (api.SlimStatus, error) {
	err := c.node.CancelSlim(ctx, api.SlimRunName{Address: status.Address, ID: status.Run.ID})
	if err != nil {
		return status, fmt.Errorf("cancel the run: %w", err)
	}
	return c.watch(ctx, status)
}

func isRunning(status api.SlimStatus) bool {
	return status.Run != nil && status.Run.State == api.SlimRunning
}

// watch shows a run's progress until it ends. After an error, it returns the last known status.
func (c *slimCall) watch(ctx context.Context, status api.SlimStatus) (api.SlimStatus, error) {
	line := progress.New(c.Stderr, 0)
	defer line.End()
	for delay := 10 * time.Millisecond; isRunning(status); delay = min(2*delay, 250*time.Millisecond) {
		line.Show(status.Address + ": " + progressText(status.Run))
		if !lifecycle.Sleep(ctx, delay) {
			return status, ctx.Err()
		}
		next, err := c.statusOf(ctx, status.Address)
		if err != nil {
			return status, err
		}
		if next.Run == nil || next.Run.ID != status.Run.ID {
			return status, errors.New("it has ended, and the mailbox has another run or owner now")
		}
		status = next
	}
	return status, nil
}

// outcomeOf returns an error unless a run did everything that it should.
func outcomeOf(status api.SlimStatus) error {
	const resume = "no mail is lost; repeat the command to continue"
	run := status.Run
	switch {
	case run == nil:
		return errors.New("the mailbox has another owner now")
	case run.State == api.SlimFailed:
		return errhint.Add(errors.New(run.Error), cmp.Or(run.Hint, resume))
	case run.State != api.SlimDone:
		return errhint.Add(fmt.Errorf("the run was %s", run.State), resume)
	case run.CopyOnly != "" && run.Mode != api.ModeCopyOnly:
		return errhint.Add(fmt.Errorf("messages on this IMAP server cannot be replaced safely (%s)", run.CopyOnly),
			`"valise mailbox slim --copy-only" adds the attachments to the drive without changing any message`)
	case run.DryRun:
		return nil
	}

	for _, f := range run.Folders {
		if slimReasons[f.Skip].isFailure || f.Skip != "" && len(run.Selected) > 0 {
			return fmt.Errorf("the folder %q was skipped: %s", f.Name, reasonText(f.Skip))
		}
	}
	failed := 0
	for reason, count := range run.Skipped {
		if slimReasons[reason].isFailure {
			failed += count
		}
	}
	if run.Mode == api.ModeUnslim {
		failed = max(failed, len(run.Problems))
	}
	if failed == 0 {
		return nil
	}
	err := fmt.Errorf("%s could not be %s", output.Plural(failed, "message"), slimWording[run.Mode].participle)
	if run.Skipped[api.SlimSkipOneCopy] > 0 {
		return errhint.Add(err, `run "valise backup TARGET" and "valise backup keys FILE", and then this command again. `+
			"TARGET must not be on the node's own file system. With scheduled backups or a second node, one run is enough")
	}
	return err
}
