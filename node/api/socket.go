package api

import (
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/valise-mail/valise/internal/adminapi"
)

// SocketName is the name of the admin socket in a node's data directory.
const SocketName = adminapi.SocketName

var (
	// ErrNotRunning means that no node is listening on the data directory's socket.
	ErrNotRunning = adminapi.ErrNotRunning
	// ErrTimeout means that the node did not respond in time. The operation may still have taken effect.
	ErrTimeout = adminapi.ErrTimeout
	// ErrConnectionClosed means that the node stopped before it responded. The operation may still have taken effect.
	ErrConnectionClosed = adminapi.ErrConnectionClosed
)

// Listen opens the admin socket in dir with mode 0600, replacing a stale one. The listener accepts connections only
// from the node's own user and root.
func Listen(dir string) (net.Listener, error) { return adminapi.Listen(dir) }

// NewServer returns an HTTP server for the admin socket.
func NewServer(h http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler:           h,
		ReadHeaderTimeout: 10 * time.Second,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
}
