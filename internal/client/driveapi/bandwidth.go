package driveapi

import (
	"cmp"
	"context"
	"io"
	"net/http"

	"golang.org/x/time/rate"

	"github.com/valise-mail/valise/internal/format/filebatch"
)

// WithBandwidth returns a copy of c whose requests together send and receive at most the given bytes of content per
// second. Zero means no limit.
func WithBandwidth(c *http.Client, upload, download int64) *http.Client {
	limited := *c
	limited.Transport = limitedTransport{cmp.Or(c.Transport, http.DefaultTransport), newLimiter(upload), newLimiter(download)}
	return &limited
}

func newLimiter(bytesPerSecond int64) *rate.Limiter {
	const readsPerSecond = 20 // so that each of many transfers makes steady progress
	if bytesPerSecond <= 0 {
		return nil
	}
	return rate.NewLimiter(rate.Limit(bytesPerSecond), int(min(bytesPerSecond/readsPerSecond+1, 1<<30)))
}

type limitedTransport struct {
	next             http.RoundTripper
	upload, download *rate.Limiter // nil: no limit
}

// RoundTrip leaves JSON responses unlimited, because listings have a deadline.
func (t limitedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	hasContent := r.Method != http.MethodPost || r.Header.Get("Content-Type") == filebatch.MediaType
	if t.upload != nil && r.Body != nil && r.Body != http.NoBody && hasContent {
		r = r.WithContext(r.Context())
		r.Body = limitedBody{r.Body, r.Context(), t.upload}
	}
	resp, err := t.next.RoundTrip(r)
	if err == nil && t.download != nil && resp.Header.Get("Content-Type") != "application/json" {
		resp.Body = limitedBody{resp.Body, r.Context(), t.download}
	}
	return resp, err
}

type limitedBody struct {
	io.ReadCloser
	ctx     context.Context
	limiter *rate.Limiter
}

// Read implements io.Reader.
func (b limitedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p[:min(len(p), b.limiter.Burst())])
	return n, cmp.Or(b.limiter.WaitN(b.ctx, n), err)
}
