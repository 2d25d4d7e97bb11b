package foldersync

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
)

// This file lets commands such as "valise status" talk to the running sync process, over HTTP on the loopback
// interface. The requests are executed by the engine, the goroutine that owns the sync state.

// controlName is the file with the loopback URL at which other commands reach the sync process. The URL contains a
// secret, and only the folder's owner can read the file. A Unix socket would not work, because synced folders can have
// long paths and be on any file system.
const controlName = "control"

// A controlServer queues requests for the engine, which serves them right after it has checked the disk and the drive
// for changes.
type controlServer struct {
	server     http.Server
	serving    sync.WaitGroup
	queued     chan struct{}          // signalled when a request is queued
	downReason atomic.Pointer[string] // set while no engine is running

	mu    sync.Mutex
	queue []queuedRequest

	reload atomic.Pointer[func()] // stops the engine, so that the next one reads the settings again
	// watching is signalled when a paused folder has been scanned, or cannot be.
	watching atomic.Pointer[chan struct{}]
}

func (c *controlServer) noteWatching() {
	if watching := c.watching.Load(); watching != nil {
		lifecycle.Wake(*watching)
	}
}

// A queuedRequest is work for the engine's goroutine.
type queuedRequest struct {
	serve  func(*engine)
	stamps *stampCheck // optional; the engine advances it before it calls serve
}

// openControl starts the control server, and writes its URL to the control file.
func openControl(f *folder) (*controlServer, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}

	c := &controlServer{queued: make(chan struct{}, 1)}
	secret := "/" + rand.Text()
	c.server.ReadHeaderTimeout = requestTimeout
	c.server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q, ok := f.readControlRequest(r, secret)
		if !ok {
			http.NotFound(w, r)
			return
		}
		_ = json.NewEncoder(w).Encode(c.serve(q))
	})

	c.serving.Go(func() { _ = c.server.Serve(listener) })
	address := "http://" + listener.Addr().String() + secret
	err = writeJSON(filepath.Join(f.metaDir.Name(), controlName), address)
	if err != nil {
		c.close()
	}
	return c, err
}

// readControlRequest decodes a request, and reports whether it has the right secret and is meant for this folder.
func (f *folder) readControlRequest(r *http.Request, secret string) (q request, ok bool) {
	if !hmac.Equal([]byte(r.URL.Path), []byte(secret)) {
		return q, false
	}
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		return q, false
	}
	// The directory is checked because a copy of the folder contains the same URL.
	return q, q.Dir == f.Dir || q.Dir == f.displayDir() || f.Virtual == nil && isSameFolder(q.Dir, f.Dir)
}

// isSameFolder recognises another path of a folder, such as through a bind mount or a second drive letter.
func isSameFolder(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

func (c *controlServer) close() {
	c.server.Close()
	c.serving.Wait()
}

// serve passes a request to the engine, and waits a limited time for its reply.
func (c *controlServer) serve(q request) reply {
	if q.Reload {
		if reload := c.reload.Load(); reload != nil {
			(*reload)()
		}
		return reply{Reloaded: true}
	}
	if reason := c.downReason.Load(); reason != nil {
		return reply{Status: Status{Problem: *reason}}
	}

	replies := make(chan reply, 1)
	// Either the engine or the timeout claims the request, so one that has timed out is never executed.
	var claimed atomic.Bool
	execute := func(e *engine) {
		if claimed.CompareAndSwap(false, true) {
			replies <- e.handleRequest(q)
		}
	}
	c.enqueue([]queuedRequest{{serve: execute, stamps: &q.Stamps}})
	select {
	case r := <-replies:
		return r
	case <-time.After(slowResponseTime + 2*time.Second):
	}

	if !claimed.CompareAndSwap(false, true) { // the engine has just started to execute it
		return <-replies
	}
	problem := "still scanning the folder or waiting for the server"
	if reason := c.downReason.Load(); reason != nil {
		problem = *reason
	}
	return reply{Status: Status{Problem: problem}}
}

func (c *controlServer) dequeueAll() (requests []queuedRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	requests = c.queue
	c.queue = nil
	return requests
}

func (c *controlServer) enqueue(requests []queuedRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue = append(c.queue, requests...)
	if len(requests) > 0 {
		lifecycle.Wake(c.queued)
	}
}

// rejectFor sleeps for d, and meanwhile responds to all requests with err.
func (c *controlServer) rejectFor(ctx context.Context, d time.Duration, err error) {
	c.downReason.Store(new(errorWithHint(err)))
	lifecycle.Sleep(ctx, d)
	c.downReason.Store(nil)
}

// sendRequest sends a request to the process that syncs q.Dir.
func sendRequest(ctx context.Context, q request) (r reply) {
	q.Dir = RealPath(q.Dir)
	marker, err := readMarker(q.Dir)
	if err != nil {
		r.Problem = err.Error()
	} else {
		err = post(ctx, q, &r)
		r.Running = err == nil
		if !r.Running {
			r.Problem = `"valise sync" is not running for this folder`
		}
	}
	r.Dir = q.Dir
	r.Drive = marker.Path
	return r
}

// post sends q to the URL in the folder's control file, and decodes the response into r.
func post(ctx context.Context, q request, r *reply) error {
	var address string
	data, err := os.ReadFile(filepath.Join(q.Dir, metaDirName, controlName))
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, &address); err != nil {
		return err
	}

	body, _ := json.Marshal(q)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil || req.URL.Hostname() != "127.0.0.1" {
		return errDamaged
	}
	req.Close = true
	resp, err := (&http.Client{Timeout: requestTimeout}).Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return json.NewDecoder(resp.Body).Decode(r)
}
