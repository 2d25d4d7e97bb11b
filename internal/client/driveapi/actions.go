package driveapi

import (
	"context"
	"iter"
	"net/http"
	"net/url"

	"github.com/valise-mail/valise/node/api"
)

// actionsPerRequest keeps a batch of usual actions below api.MaxRequest.
const actionsPerRequest = 250

// Do yields the result or the error of each action, in their order and with few requests. An action may have been
// performed before an earlier one is yielded.
func (c *Client) Do(ctx context.Context, actions ...api.Action) iter.Seq2[api.ActionResult, error] {
	return func(yield func(api.ActionResult, error) bool) {
		size := actionsPerRequest
		for queue := actions; len(queue) > 0; {
			batch := queue[:min(len(queue), size)]
			if len(batch) == 1 {
				queue = queue[1:]
				if !yield(c.doOne(ctx, batch[0])) {
					return
				}
				continue
			}

			var answer api.ActionResults
			err := c.Call(ctx, Request{Method: http.MethodPost, Path: "batch/actions"}, api.ActionBatch{Actions: batch}, &answer)
			if isClientError(err) { // none has begun, so each gets its own result
				size = 1
				continue
			}
			for i := range batch {
				var result api.ActionResult
				if err == nil && i == len(answer.Results) {
					break
				}
				failure := err
				if err == nil {
					result = answer.Results[i]
				}
				if result.Error != nil {
					failure = problemError(result.Error)
				}
				queue = queue[1:]
				if !yield(result, failure) {
					return
				}
			}
		}
	}
}

func (c *Client) doOne(ctx context.Context, a api.Action) (result api.ActionResult, err error) {
	switch {
	case a.Copy != nil:
		result.Copy, err = c.Copy(ctx, a.ID, *a.Copy)
	case a.Preview != nil:
		result.Preview, err = c.PreviewAccess(ctx, *a.Preview)
	case a.Seen:
		err = c.Call(ctx, Request{Method: http.MethodPost, Path: "shared/" + url.PathEscape(a.ID) + "/seen"}, nil, &struct{}{})
	case a.Force:
		err = c.Call(ctx, Request{Method: http.MethodDelete, Path: drivePath(a.ID), Query: url.Values{"force": {"1"}}}, nil, &struct{}{})
	default:
		err = c.Purge(ctx, a.ID)
	}
	return result, err
}
