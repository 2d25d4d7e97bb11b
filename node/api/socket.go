package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/valise-mail/valise/internal/base/unheard"
)

// SocketName is the name of the admin socket in a node's data directory.
const SocketName = "admin.sock"

// maxSocketPath is the longest path that fits in sockaddr_un.sun_path on Linux, leaving space for the NUL.
const maxSocketPath = 107

var (
	// ErrNotRunning means that no node is listening on the data directory's socket.
	ErrNotRunning = errors.New("no node is running in this data directory")
	// ErrTimeout means that the node did not respond in time. The operation may still have taken effect.
	ErrTimeout = errors.New("the node is not responding")
	// ErrConnectionClosed means that the node stopped before it responded. The operation may still have taken effect.
	ErrConnectionClosed = errors.New("the node stopped before it responded")
)

// requestTimeout applies to all calls except uploads and streamed responses. It is several times the timeout of a write
// to the cluster's metadata.
const requestTimeout = 30 * time.Second

// Listen opens the admin socket in dir with mode 0600, replacing a stale one. The listener accepts connections only
// from the node's own user and root.
func Listen(dir string) (net.Listener, error) {
	path, release, err := socketPath(dir)
	if err != nil {
		return nil, err
	}
	defer release()

	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("listen on admin socket: %w", err)
	}

	// The umask is process-wide, so the mode is set afterwards. That is safe, because Accept checks each peer.
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, err
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false) // the path may go through a descriptor that is closed by then
	return &peerCredListener{UnixListener: l.(*net.UnixListener), file: filepath.Join(dir, SocketName)}, nil
}

// peerCredListener accepts connections only from this process's user and from root.
type peerCredListener struct {
	*net.UnixListener
	file string
}

func (l *peerCredListener) Accept() (net.Conn, error) {
	for {
		c, err := l.AcceptUnix()
		if err != nil {
			return nil, err
		}
		if uid, err := peerUID(c); err == nil && (uid == 0 || int(uid) == os.Getuid()) {
			return c, nil
		}
		c.Close()
	}
}

func (l *peerCredListener) Close() error {
	err := l.UnixListener.Close()
	os.Remove(l.file)
	return err
}

// socketPath returns a path to the socket that fits in a socket address, and a function to call after using it. If the
// direct path is too long, the result goes through an open descriptor of dir in /proc.
func socketPath(dir string) (string, func(), error) {
	path := filepath.Join(dir, SocketName)
	if len(path) <= maxSocketPath {
		return path, func() {}, nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return "", nil, err
	}
	return "/proc/self/fd/" + strconv.Itoa(int(d.Fd())) + "/" + SocketName, func() { d.Close() }, nil
}

// NewServer returns an HTTP server for the admin socket.
func NewServer(h http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler:           h,
		ReadHeaderTimeout: 10 * time.Second,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
}

// A Client calls the admin API of a node on this machine.
type Client struct {
	http    *http.Client
	timeout time.Duration
}

// Dial returns a client for the node in dir. No connection is made yet.
func Dial(dir string) *Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return connectWithRetry(ctx, dir)
	}
	return &Client{http: &http.Client{Transport: &http.Transport{DialContext: dial}}, timeout: requestTimeout}
}

// connectWithRetry connects to the socket in dir. It retries for startupTimeout, as the node may still be starting.
func connectWithRetry(ctx context.Context, dir string) (net.Conn, error) {
	deadline := time.Now().Add(startupTimeout)
	for {
		c, err := connect(ctx, dir)
		if err == nil {
			return c, nil
		}
		if errors.Is(err, os.ErrPermission) || time.Now().After(deadline) || !dirExists(dir) {
			return nil, err
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// startupTimeout is how long a client waits for a starting node to open its socket.
const startupTimeout = 3 * time.Second

func connect(ctx context.Context, dir string) (net.Conn, error) {
	path, release, err := socketPath(dir)
	if err != nil {
		return nil, err
	}
	defer release()
	var d net.Dialer
	c, err := d.DialContext(ctx, "unix", path)
	switch {
	case errors.Is(err, os.ErrPermission):
		return nil, fmt.Errorf("admin socket of %s: only the node's own user and root may connect: %w", dir, err)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrNotRunning, err)
	}
	return bulkConn{c}, nil
}

// A bulkConn sends request bodies in large writes. With the small writes of net/http, context switches between the two
// processes dominate the transfer time.
type bulkConn struct{ net.Conn }

// ReadFrom sends r to the connection, with sendfile(2) if r is a file.
func (c bulkConn) ReadFrom(r io.Reader) (int64, error) {
	var sent int64
	if part, ok := r.(*io.LimitedReader); ok {
		if file, ok := part.R.(countedFile); ok {
			sent = sendfile(c.Conn, file, part.N)
			part.N -= sent
		}
	}

	// The wrapper struct hides the connection's own ReadFrom, so that CopyBuffer uses the large buffer.
	copied, err := io.CopyBuffer(struct{ io.Writer }{c.Conn}, r, make([]byte, uploadWriteSize))
	return sent + copied, err
}

const uploadWriteSize = 512 << 10

// A countedFile is a request body that can be sent with sendfile. Count reports the bytes that bypassed Read.
type countedFile interface {
	syscall.Conn
	Count(bytes int)
}

func dirExists(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && info.IsDir()
}

// Status returns the node's view of the cluster.
func (c *Client) Status(ctx context.Context) (s Status, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/status", nil, &s)
	return s, err
}

// Invite creates a join ticket, with which a new node joins the cluster.
func (c *Client) Invite(ctx context.Context, r InviteRequest) (InviteResponse, error) {
	return callInvite.invoke(ctx, c, r)
}

// Remove removes a node from the cluster, or does a dry run.
func (c *Client) Remove(ctx context.Context, r RemoveRequest) (Removal, error) {
	return callRemove.invoke(ctx, c, r)
}

// Drain moves all replicas off a node, or undoes that.
func (c *Client) Drain(ctx context.Context, r DrainRequest) (DrainResponse, error) {
	return callDrain.invoke(ctx, c, r)
}

// Move changes a node's site, the label of its physical location.
func (c *Client) Move(ctx context.Context, r MoveRequest) (MoveResponse, error) {
	return callMove.invoke(ctx, c, r)
}

// Witness turns a node into a witness, which votes but stores no file content, or undoes that.
func (c *Client) Witness(ctx context.Context, r WitnessRequest) (WitnessResponse, error) {
	return callWitness.invoke(ctx, c, r)
}

// Copies returns or changes the replication policy.
func (c *Client) Copies(ctx context.Context, r ReplicationRequest) (ReplicationPolicy, error) {
	return callReplication.invoke(ctx, c, r)
}

// AddAccount adds an account.
func (c *Client) AddAccount(ctx context.Context, r AccountRequest) (AccountAdded, error) {
	return callAddAccount.invoke(ctx, c, r)
}

// AddMailbox adds a mailbox.
func (c *Client) AddMailbox(ctx context.Context, r MailboxRequest) error {
	_, err := callAddMailbox.invoke(ctx, c, r)
	return err
}

// AddPassword gives an account another app password.
func (c *Client) AddPassword(ctx context.Context, r PasswordRequest) (AccountAdded, error) {
	return callAddPassword.invoke(ctx, c, r)
}

// CancelTicket revokes an unused join ticket.
func (c *Client) CancelTicket(ctx context.Context, r CancelRequest) error {
	_, err := callCancelTicket.invoke(ctx, c, r)
	return err
}

// Files lists an account's files.
func (c *Client) Files(ctx context.Context, r FilesRequest) (FilesResponse, error) {
	return callFiles.invoke(ctx, c, r)
}

// Delete permanently deletes a file.
func (c *Client) Delete(ctx context.Context, r DeleteRequest) (ReceiptResponse, error) {
	return callDelete.invoke(ctx, c, r)
}

// Receipt returns the deletion receipt of a file.
func (c *Client) Receipt(ctx context.Context, r ReceiptRequest) (ReceiptResponse, error) {
	return callReceipt.invoke(ctx, c, r)
}

// Share creates links to an existing file.
func (c *Client) Share(ctx context.Context, r ShareRequest) (ShareResponse, error) {
	return callShare.invoke(ctx, c, r)
}

// Links lists an account's links.
func (c *Client) Links(ctx context.Context, r LinksRequest) (LinksResponse, error) {
	return callLinks.invoke(ctx, c, r)
}

// RotateKeys creates a new generation of each of the organisation's secrets.
func (c *Client) RotateKeys(ctx context.Context) (KeysRotated, error) {
	return callRotateKeys.invoke(ctx, c, struct{}{})
}

// Revoke revokes links.
func (c *Client) Revoke(ctx context.Context, r RevokeRequest) (RevokeResponse, error) {
	return callRevoke.invoke(ctx, c, r)
}

// Put stores a file. size is used only as the Content-Length, and is -1 if unknown.
func (c *Client) Put(ctx context.Context, r PutRequest, content io.Reader, size int64) (result PutDone, err error) {
	// A node that has not been restarted since an upgrade would ignore the password, and does not know this call either.
	if r.Terms.Password != "" {
		if _, err := c.Settings(ctx); err != nil {
			return PutDone{}, fmt.Errorf("check that the node supports link passwords: %w", err)
		}
	}
	terms, err := json.Marshal(r.Terms)
	if err != nil {
		return result, err
	}
	q := url.Values{"account": {r.Account}, "name": {r.Name}, "replace": {r.Replace}, "terms": {string(terms)}}
	if r.Everywhere {
		q.Set("everywhere", "1")
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://valise/v1/files?"+q.Encode(), content)
	if err != nil {
		return result, err
	}
	req.ContentLength = size

	// Package net/http has no error type for a body of the wrong length, so match its text.
	if err = c.send(req, &result); err != nil && strings.Contains(err.Error(), "with Body length") {
		err = errors.New("the file changed its size while it was read, and was not stored; try again when it is complete")
	}
	return result, err
}

// do sends in as JSON, unless it is nil, and decodes the response into out. It applies the client's timeout.
func (c *Client) do(ctx context.Context, method, path string, in, out any) error {
	var body io.Reader
	if in != nil {
		data, err := json.Marshal(in)
		if err != nil {
			return err
		}
		body = bytes.NewReader(data)
	}

	ctx, cancel := context.WithTimeoutCause(ctx, c.timeout, ErrTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://valise"+path, body)
	if err != nil {
		return err
	}
	err = c.send(req, out)
	if err != nil && errors.Is(context.Cause(ctx), ErrTimeout) {
		return ErrTimeout
	}
	return err
}

// send performs req and decodes the JSON response into out, unless that is nil.
func (c *Client) send(req *http.Request, out any) error {
	resp, err := unheard.Do(c.http, req)
	if err != nil {
		if errors.Is(err, ErrNotRunning) {
			return ErrNotRunning
		}
		return mapClosedError(req.Context(), err)
	}
	defer resp.Body.Close()

	if resp.StatusCode/100 != 2 {
		return decodeProblem(resp)
	}
	if out == nil {
		return nil
	}
	if err := json.NewDecoder(resp.Body).Decode(out); err != nil {
		return fmt.Errorf("read response: %w", err)
	}
	return nil
}

// mapClosedError returns ErrConnectionClosed if err means that the node closed the connection, and err otherwise.
func mapClosedError(ctx context.Context, err error) error {
	for _, closed := range []error{syscall.EPIPE, syscall.ECONNRESET, io.EOF, io.ErrUnexpectedEOF, net.ErrClosed} {
		if errors.Is(err, closed) && ctx.Err() == nil {
			return ErrConnectionClosed
		}
	}
	return err
}
