package foldersync

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
)

// The conditions of a simNetwork. Each is also the name of the operation that sets it.
const (
	simConnected = "connect"
	simSlow      = "slow down"
	simOffline   = "disconnect"
	simSilent    = "hang"           // requests get no response, as after a change of network
	simLossy     = "lose responses" // changes take effect, but their responses are lost
)

var errSimNetwork = errors.New("network is unreachable")

// A simNetwork connects one computer with the drive.
type simNetwork struct {
	drive http.Handler

	mu        sync.Mutex
	condition string
	link      context.Context // done when the open connections break
	breakLink context.CancelFunc
}

func (n *simNetwork) set(condition string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.condition = condition
	if n.link != nil && (condition == simOffline || condition == simSilent) {
		n.breakLink()
	}
	if n.link == nil || n.link.Err() != nil {
		n.link, n.breakLink = context.WithCancel(context.Background())
	}
}

// RoundTrip implements http.RoundTripper.
func (n *simNetwork) RoundTrip(r *http.Request) (*http.Response, error) {
	n.mu.Lock()
	condition, link := n.condition, n.link
	n.mu.Unlock()
	var body []byte
	if r.Body != nil {
		var err error
		body, err = io.ReadAll(r.Body)
		r.Body.Close()
		if err != nil {
			return nil, err
		}
	}

	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(link, cancel)()
	latency := 10 * time.Millisecond
	switch condition {
	case simOffline:
		return nil, errSimNetwork
	case simSilent:
		<-ctx.Done()
	case simSlow:
		latency = 700 * time.Millisecond
	}
	if !lifecycle.Sleep(ctx, latency) {
		return nil, errSimNetwork
	}

	received := r.Clone(ctx)
	received.Body = io.NopCloser(bytes.NewReader(body))
	response := httptest.NewRecorder()
	n.drive.ServeHTTP(response, received)
	if !lifecycle.Sleep(ctx, latency) || condition == simLossy && r.Method != http.MethodGet {
		return nil, errSimNetwork
	}
	result := response.Result()
	result.Request = r
	return result, nil
}
