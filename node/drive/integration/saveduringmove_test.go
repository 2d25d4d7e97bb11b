package integration

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

func TestSaveThatAMoveOvertakesCanBeRepeated(t *testing.T) {
	o, ctx := newDrawingOffice(t), t.Context()
	archive := o.ann.NewSharedFolder("Archive", o.bob.Address, "write").ID
	base := must.Value[api.DriveEntry](t)(o.bob.Stat(ctx, o.deck, "")).CID
	request := api.StoreRequest{In: o.deck, If: &api.Condition{Is: []string{base}}}

	content := strings.NewReader("3")
	move := sync.OnceFunc(func() { o.ann.Apply(api.DriveStep{Move: o.bridge, In: archive}) })
	_, err := o.Folders.Store(ctx, o.bob.Caller(), request, nodetest.ReaderFunc(func(p []byte) (int, error) {
		move()
		return content.Read(p)
	}))
	if api.HTTPStatus(err) != http.StatusServiceUnavailable || errors.Is(err, api.ErrChanged) || !strings.Contains(err.Error(), "deck.dwg") {
		t.Errorf("the save got status %d: %v", api.HTTPStatus(err), err)
	}
	must.Value[api.DriveEntry](t)(o.Folders.Store(ctx, o.bob.Caller(), request, strings.NewReader("3")))
	o.dav(o.bob).WantContent("Archive/Bridge/deck.dwg", "3")
}

func TestResumableUploadStartsAgainAfterAMove(t *testing.T) {
	o, ctx := newDrawingOffice(t), t.Context()
	archive := o.ann.NewSharedFolder("Archive", o.bob.Address, "write").ID
	var state api.UploadState
	must.OK(t, o.bob.Call(ctx, driveapi.Request{
		Method: http.MethodPost, Path: "uploads",
		Query: url.Values{"in": {o.bridge}, "path": {"pier.dwg"}}, Header: map[string]string{"Upload-Length": "1"},
	}, nil, &state))
	upload := "/api/v1/uploads/" + state.ID
	o.ann.Apply(api.DriveStep{Move: o.bridge, In: archive})

	header := map[string]string{"Upload-Complete": "?1", "Upload-Offset": "0", "Content-Type": "application/partial-upload"}
	last := rawRequest(t, ctx, o.bob.Client, http.MethodPatch, upload, header, strings.NewReader("2"))
	nodetest.WantEqual(t, "the last part", last.StatusCode, http.StatusServiceUnavailable)
	retry := rawRequest(t, ctx, o.bob.Client, http.MethodGet, upload, nil, nil)
	nodetest.WantEqual(t, "the retry", retry.StatusCode, http.StatusNotFound)
}
