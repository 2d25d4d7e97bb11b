package driveapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/connection"
	"github.com/valise-mail/valise/node/api"
)

// This file tells Valise's responses from those of proxies, firewalls and captive portals.

// describeTransportError rewords an error of the HTTP client. It drops the request URL, which does not help users.
func (c *Client) describeTransportError(ctx context.Context, err error) error {
	urlErr, ok := errors.AsType[*url.Error](err)
	if !ok {
		return err
	}
	cause := urlErr.Err
	if errors.Is(cause, errModified) { // the local file changed during its upload
		return errModified
	}
	if isPermanent(cause) || ctx.Err() != nil {
		return cause
	}
	return cmp.Or(connection.Intercepted(cause), errhint.Add(fmt.Errorf("no response from %s: %w", c.Site, cause),
		`check your network connection, or run "valise login" with the URL of another node`))
}

// responseError converts a response whose status is not 2xx to an error.
func responseError(resp *http.Response) error {
	var problem api.Problem
	status, mediaType := resp.StatusCode, resp.Header.Get("Content-Type")
	err := json.NewDecoder(io.LimitReader(resp.Body, maxResponseSize)).Decode(&problem)
	if err == nil && strings.HasPrefix(mediaType, "application/problem+json") && problem.Status == status && problem.Detail != "" {
		return problemError(&problem)
	}

	// These need no proof. A server error only causes a retry, and a download's precondition changes nothing.
	isServerError := status >= http.StatusInternalServerError && status <= http.StatusGatewayTimeout
	isUnmet := status == http.StatusPreconditionFailed || status == http.StatusRequestedRangeNotSatisfiable
	if isServerError || isUnmet && resp.Request.Method == http.MethodGet {
		return &api.Problem{Status: status, Detail: "unexpected response: " + resp.Status}
	}
	return connection.Foreign(resp)
}

func problemError(p *api.Problem) error {
	if p.Status == http.StatusUnauthorized {
		return errhint.Add(ErrLoggedOut, `run "valise login" again`)
	}
	return p
}

func decodeResult(resp *http.Response, result any) error {
	err := json.NewDecoder(io.LimitReader(resp.Body, maxResponseSize)).Decode(result)
	_, isInvalid := errors.AsType[*json.SyntaxError](err)
	isPage := isInvalid && !strings.Contains(resp.Header.Get("Content-Type"), "json") // otherwise it was damaged on the way
	if isPage || err == nil && lacksRequiredField(result) {
		return connection.Foreign(resp)
	}
	return err
}

// lacksRequiredField keeps someone else's JSON from passing as an empty folder or a successful change.
func lacksRequiredField(result any) bool {
	switch r := result.(type) {
	case *api.DriveChanges:
		return r.Cursor == ""
	case *api.Listing:
		return r.Entry.ID == ""
	case *api.ActionResults:
		return len(r.Results) == 0
	case *api.Listings:
		return len(r.Results) == 0
	case *api.DriveEntry:
		return r.ID == "" && r.Name == ""
	case *api.BatchResult:
		return r.Entries == nil
	case *api.FileVersions:
		return r.Versions == nil
	case *api.UploadState:
		return r.ID == ""
	case *api.MyShared:
		return r.Account == ""
	}
	return false
}

// IsBlocked reports whether a proxy or firewall has responded with a 4xx status, which may concern only this request.
func IsBlocked(err error) bool { return connection.ForeignStatus(err)/100 == 4 }
