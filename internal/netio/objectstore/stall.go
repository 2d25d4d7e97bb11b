package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
)

// stallTransport cancels a request that makes no progress. Time that the caller spends between reads does not count.
// Any traffic counts as progress of the background job that made the request.
type stallTransport struct {
	next    http.RoundTripper
	timeout time.Duration
}

func (t *stallTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	lifecycle.Progress(req.Context())
	ctx, cancel := context.WithCancelCause(req.Context())
	timer := time.AfterFunc(t.timeout, func() { cancel(fmt.Errorf("no progress for %v", t.timeout)) })
	defer timer.Stop()
	req = req.WithContext(ctx)
	if req.Body != nil && req.Body != http.NoBody {
		req.Body = &requestBody{req.Body, ctx, timer, t.timeout}
	}
	resp, err := t.next.RoundTrip(req)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	resp.Body = &responseBody{resp.Body, ctx, timer, t.timeout, cancel}
	// The library would report the 404 page of a load balancer that has lost its route as a missing object.
	isXML := strings.Contains(resp.Header.Get("Content-Type"), "xml")
	if resp.StatusCode == http.StatusNotFound && req.Method != http.MethodHead && !isXML {
		resp.Body.Close()
		return nil, errors.New("HTTP 404 from a server that does not speak S3")
	}
	return resp, nil
}

type requestBody struct {
	io.ReadCloser
	ctx     context.Context
	timer   *time.Timer
	timeout time.Duration
}

func (b *requestBody) Read(p []byte) (int, error) {
	lifecycle.Progress(b.ctx)
	b.timer.Reset(b.timeout)
	return b.ReadCloser.Read(p)
}

type responseBody struct {
	io.ReadCloser
	ctx     context.Context
	timer   *time.Timer
	timeout time.Duration
	cancel  context.CancelCauseFunc
}

func (b *responseBody) Read(p []byte) (int, error) {
	lifecycle.Progress(b.ctx)
	b.timer.Reset(b.timeout)
	defer b.timer.Stop()
	return b.ReadCloser.Read(p)
}

func (b *responseBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}
