package driveapi

import (
	"context"
	"net/http"
	"net/url"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitext"
)

// Access reports who has access to the entry at a path.
func (c *Client) Access(ctx context.Context, path string) (api.Access, error) {
	return c.AccessIn(ctx, api.DriveTop, Path(path))
}

// AccessIn is like Access, for a path that is relative to a folder.
func (c *Client) AccessIn(ctx context.Context, folder, path string) (result api.Access, err error) {
	request := Request{Method: http.MethodGet, Path: drivePath(folder) + "/access", Query: url.Values{"path": {path}}}
	err = c.Call(ctx, request, nil, &result)
	return result, err
}

// PreviewAccess reports who would gain or lose access through an action.
func (c *Client) PreviewAccess(ctx context.Context, action api.AccessAction) (result api.AccessChange, err error) {
	err = c.Call(ctx, Request{Method: http.MethodPost, Path: "access/preview"}, action, &result)
	return result, err
}

// announce reports the side effects of actions that the Copier is about to perform.
func (c *Copier) announce(actions ...api.AccessAction) {
	isOwnRoot := len(actions) == 1 && actions[0].Upload && actions[0].ID == api.DriveTop
	if c.Preview == nil || isOwnRoot {
		return
	}
	if warnings := c.Preview(actions...); len(warnings) > 0 {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.OnWarnings(warnings)
	}
}

// maxOverwritePreviews limits the round trips for a large copy into a linked folder, where all files are marked.
const maxOverwritePreviews = 20

// announceOverwrite reports which of a file's links serve its new version.
func (c *Copier) announceOverwrite(t target) {
	if !t.existing.Outsiders.IsLinked() || c.KeepBoth || c.Preview == nil {
		return
	}
	c.overwritePreviews++
	if c.overwritePreviews <= maxOverwritePreviews {
		c.announce(api.AccessAction{ID: t.existing.ID, Upload: true})
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.OnWarnings([]string{`links serve more of the files that this overwrites; "valise ls" marks them`})
}

func (c *Copier) warnIfOmitted(stored api.DriveEntry) {
	if c.Preview != nil && stored.Outsiders.Omitted != "" {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.OnWarnings([]string{apitext.OmittedFile(stored.Path)})
	}
}
