package connection

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestUnknownAuthorityIsNamed(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	resp, err := (&http.Client{Transport: NewTransport(Timeout)}).Get(server.URL)
	if err == nil {
		resp.Body.Close()
	}
	if got := Intercepted(err); got == nil || !strings.Contains(got.Error(), `unknown certificate authority, "O=Acme Co"`) {
		t.Errorf("got %v for %v", got, err)
	}
}

// Both peers stop taking data at the same time, but only one stops acknowledging packets.
func TestDeadPeerIsToldFromASlowOne(t *testing.T) {
	t.Parallel()
	const size, timeout = 32 << 20, 3 * time.Second
	listener := must.Value[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	defer listener.Close()
	connect := func(timeout time.Duration) (client, peer net.Conn) {
		client = must.Value[net.Conn](t)(NewTransport(timeout).DialContext(t.Context(), "tcp", listener.Addr().String()))
		peer = must.Value[net.Conn](t)(listener.Accept())
		t.Cleanup(func() { client.Close(); peer.Close() })
		return client, peer
	}
	toSlow, slow := connect(timeout)
	toDead, dead := connect(3 * timeout)
	raw, _ := dead.(*net.TCPConn).SyscallConn()
	must.OK(t, raw.Control(func(fd uintptr) {
		dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET}}
		must.OK(t, unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll))
	}))

	go func() { _, _ = toSlow.Write(make([]byte, size)) }()
	must.OK(t, toDead.SetDeadline(time.Now().Add(time.Minute)))
	if _, err := toDead.Write(make([]byte, size)); !errors.Is(err, ErrLost) {
		t.Errorf("got %v, want ErrLost", err)
	}
	must.Value[int64](t)(io.CopyN(io.Discard, slow, size))
}
