package driveapi

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/internal/format/filebatch"
	"github.com/valise-mail/valise/internal/netio/httpcompress"
	"github.com/valise-mail/valise/internal/types/apitypes"
)

// Compression is what a Client knows about its server and its link. The zero value is ready for concurrent use.
type Compression struct {
	isOffered          atomic.Bool // by the server's last response (RFC 7694)
	uploads, downloads httpcompress.Meter

	isAccepted atomic.Bool // by the proxies on the way
	mu         sync.Mutex  // held during a test of that
	nextTest   time.Time
}

// HasSlowUplink reports whether recent uploads have been slow enough for compression.
func (c *Client) HasSlowUplink() bool { return c.Compression != nil && c.Compression.uploads.IsSlow() }

// doCompressed sends a request, and compresses the content of files in either direction.
func (c *Client) doCompressed(req *http.Request, request Request) (*http.Response, error) {
	state := c.Compression
	if state == nil {
		return c.do(req)
	}
	switch {
	case !state.isOffered.Load():
	case request.sendsContent:
		httpcompress.EncodeRequest(req, &state.uploads, func() bool { return c.proxiesAcceptCompression(req) })
	case request.receivesContent && state.downloads.IsSlow():
		httpcompress.RequestContent(req)
	}
	isCompressed := req.Header.Get("Content-Encoding") == httpcompress.Zstd
	if isCompressed {
		req.URL.Path = strings.Replace(req.URL.Path, "/api/v1/", apitypes.CompressedPrefix, 1)
	}
	resp, err := c.do(req)
	isOffered := err == nil && strings.Contains(resp.Header.Get("Accept-Encoding"), httpcompress.Zstd)
	if isCompressed && !isOffered { // it has met an older node, or another proxy
		state.isAccepted.Store(false)
	}
	if err != nil {
		return nil, err
	}
	state.isOffered.Store(isOffered)
	if isCompressed && !isOffered && resp.StatusCode/100 == 4 {
		resp.Body.Close()
		return nil, fmt.Errorf("a compressed upload was refused (%s)", resp.Status) // a retry is not compressed
	}
	if request.receivesContent {
		httpcompress.DecodeResponse(resp, &state.downloads)
	}
	return resp, nil
}

// proxiesAcceptCompression sends an empty batch first, because some firewalls refuse compressed requests.
func (c *Client) proxiesAcceptCompression(req *http.Request) bool {
	state := c.Compression
	state.mu.Lock()
	defer state.mu.Unlock()
	if !state.isAccepted.Load() && time.Now().After(state.nextTest) {
		header := map[string]string{"Content-Type": filebatch.MediaType, "Content-Encoding": httpcompress.Zstd}
		test := Request{Method: http.MethodPost, Path: "batch/upload", Header: header, Body: httpcompress.EmptyBody()}
		err := c.WithBatcher(nil).Call(req.Context(), test, nil, &struct{}{})
		state.isAccepted.Store(err == nil)
		state.nextTest = time.Now().Add(5 * time.Minute)
	}
	return state.isAccepted.Load()
}
