package usercmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitext"
)

// This file warns about an action's side effects on access. A command previews the action, performs it, and then warns. Only
// a colleague's lock is reported before the action.

// sideEffects returns the warnings for actions. A failed preview does not prevent its action.
func (c *call) sideEffects(ctx context.Context, client *driveapi.Client, actions ...api.AccessAction) []string {
	warnings, _ := c.preview(ctx, client, actions)
	return warnings
}

// confirmMemberChange is like sideEffects for a change of members. It first names the locks that the change ends, and on a
// terminal asks whether to continue. A script continues, so that a lock never preserves someone's access.
func (c *call) confirmMemberChange(ctx context.Context, client *driveapi.Client, actions ...api.AccessAction) ([]string, error) {
	warnings, endedLocks := c.preview(ctx, client, actions)
	if len(endedLocks) == 0 {
		return warnings, nil
	}
	for _, locks := range endedLocks {
		c.warn([]string{apitext.EndedLocks(locks)})
	}
	if c.opt.yes || !cli.IsTerminal(c.Stdin) {
		return warnings, nil
	}
	if confirmed, err := c.Confirm(ctx, "Their unsaved changes cannot be saved afterwards. Continue?"); confirmed || err != nil {
		return warnings, err
	}
	return nil, errors.New("cancelled: the members were not changed")
}

// preview returns the warnings for actions, and a list of locks for each action that ends some.
func (c *call) preview(
	ctx context.Context, client *driveapi.Client, actions []api.AccessAction,
) (warnings []string, endedLocks [][]api.FileLock) {
	var previews []api.Action
	for _, action := range actions {
		previews = append(previews, api.Action{Preview: &action})
	}
	for result, err := range client.Do(ctx, previews...) {
		if err != nil && driveapi.Status(err)/100 != 4 { // 4xx: a restricted token or an invalid action
			return append(warnings, `could not check who gains or loses access; run "valise access PATH"`), endedLocks
		}
		change, steps := result.Preview, actions[0].Steps
		actions = actions[1:]
		if trashes := len(steps) > 0 && steps[0].Delete != ""; trashes && !c.JSON { // printLostAccess reports the rest
			change.Lost.Members = nil
			change.Lost.Links = slices.DeleteFunc(change.Lost.Links, func(l api.AccessLink) bool { return !l.Inherited })
		}
		warnings = append(warnings, apitext.AccessWarnings(change)...)
		if len(change.EndedLocks) > 0 {
			endedLocks = append(endedLocks, change.EndedLocks)
		}
	}
	return warnings, endedLocks
}

// warn prints the warnings that this command has not printed yet.
func (c *call) warn(warnings []string) {
	for _, w := range warnings {
		if !slices.Contains(c.warned, w) {
			c.warned = append(c.warned, w)
			fmt.Fprintln(c.Stderr, "warning: "+w)
		}
	}
}

// logWarning adds a line to the log of a synced folder or mount, without a desktop notification.
func (c *call) logWarning(text string) {
	fmt.Fprintln(c.Stdout, time.Now().Format(time.TimeOnly), text)
}
