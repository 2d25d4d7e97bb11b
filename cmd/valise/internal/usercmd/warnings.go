package usercmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitext"
)

// This file warns about an action's side effects on access. A command previews the action, performs it, and then warns.

// sideEffects returns the warnings for actions. A failed preview does not prevent its action.
func (c *call) sideEffects(ctx context.Context, client *driveapi.Client, actions ...api.AccessAction) (warnings []string) {
	var previews []api.Action
	for _, action := range actions {
		previews = append(previews, api.Action{Preview: &action})
	}
	for result, err := range client.Do(ctx, previews...) {
		if err != nil && driveapi.Status(err)/100 != 4 { // 4xx: a restricted token or an invalid action
			return append(warnings, `could not check who gains or loses access; run "valise access PATH"`)
		}
		change, steps := result.Preview, actions[0].Steps
		actions = actions[1:]
		if trashes := len(steps) > 0 && steps[0].Delete != ""; trashes && !c.JSON { // printLostAccess reports the rest
			change.Lost.Members = nil
			change.Lost.Links = slices.DeleteFunc(change.Lost.Links, func(l api.AccessLink) bool { return !l.Inherited })
		}
		warnings = append(warnings, apitext.AccessWarnings(change)...)
	}
	return warnings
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
