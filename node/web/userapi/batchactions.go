package userapi

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
)

const (
	concurrentActions = 8
	actionBatchTime   = 5 * time.Second // no action begins later, so that a proxy does not give up on the response
)

// actionBatch runs requests that would each cost the client a round trip.
func (s *userServer) actionBatch(r *http.Request, c authtypes.Caller, batch api.ActionBatch) (api.ActionResults, error) {
	results := make([]api.ActionResult, len(batch.Actions))
	slots, start := make(chan struct{}, concurrentActions), time.Now()
	var running sync.WaitGroup
	begun := 0
	for i, action := range batch.Actions {
		slots <- struct{}{}
		if i > 0 && time.Since(start) > actionBatchTime {
			break
		}
		begun++
		running.Go(func() {
			defer func() { <-slots }()
			err := lifecycle.Contain(r.Context(), s.Log, "batch of actions", func() error { return s.act(r.Context(), c, action, &results[i]) })
			if err != nil {
				s.Log.InfoContext(r.Context(), "API request failed", "request", r.Pattern, "err", err)
				results[i] = api.ActionResult{Error: s.NewProblem(api.HTTPStatus(err), err)}
			}
		})
	}
	running.Wait()
	return api.ActionResults{Results: results[:begun]}, nil
}

// act requires the same rights as the action's own route.
func (s *userServer) act(ctx context.Context, c authtypes.Caller, a api.Action, result *api.ActionResult) (err error) {
	kinds := 0
	for _, isSet := range []bool{a.Copy != nil, a.Purge, a.Seen, a.Preview != nil} {
		if isSet {
			kinds++
		}
	}
	switch {
	case kinds != 1:
		return errkind.Invalidf("an action needs exactly one of copy, purge, seen and preview")
	case (a.Seen || a.Preview != nil) && !c.May(authz.Share, authz.Drive), (a.Purge || a.Copy != nil) && !c.May(authz.Change, authz.Drive):
		return api.ErrForbidden
	case a.Copy != nil:
		result.Copy, err = s.Folders.Copy(ctx, c, a.ID, *a.Copy)
	case a.Preview != nil:
		result.Preview, err = s.Folders.PreviewAccess(ctx, c, *a.Preview)
	case a.Seen:
		err = s.Folders.Members.MarkSeen(ctx, c, a.ID)
	case a.Force:
		err = s.Folders.ForcePurge(ctx, c, a.ID)
	default:
		err = s.Folders.Purge(ctx, c, a.ID)
	}
	return err
}
