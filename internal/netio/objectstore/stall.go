package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// stallTransport cancels a request that makes no progress. Time that the caller spends between reads does not count.
type stallTransport struct {
	next    http.RoundTripper
	timeout time.Duration
}

func (t *stallTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(req.Context())
	timer := time.AfterFunc(t.timeout, func() { cancel(fmt.Errorf("no progress for %v", t.timeout)) })
	defer timer.Stop()
	req = req.WithContext(ctx)
	if req.Body != nil && req.Body != http.NoBody {
		req.Body = &requestBody{req.Body, timer, t.timeout}
	}
	resp, err := t.next.RoundTrip(req)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	resp.Body = &responseBody{resp.Body, timer, t.timeout, cancel}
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
	timer   *time.Timer
	timeout time.Duration
}

func (b *requestBody) Read(p []byte) (int, error) {
	b.timer.Reset(b.timeout)
	return b.ReadCloser.Read(p)
}

type responseBody struct {
	io.ReadCloser
	timer   *time.Timer
	timeout time.Duration
	cancel  context.CancelCauseFunc
}

func (b *responseBody) Read(p []byte) (int, error) {
	b.timer.Reset(b.timeout)
	defer b.timer.Stop()
	return b.ReadCloser.Read(p)
}

func (b *responseBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}
