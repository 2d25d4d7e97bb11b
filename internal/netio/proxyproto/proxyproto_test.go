package proxyproto

import (
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
)

const (
	headerV1    = "PROXY TCP4 192.0.2.1 192.0.2.9 4711 25\r\n"
	signatureV2 = "\r\n\r\n\x00\r\nQUIT\n"
	// headerV2 describes a TCP connection from 192.0.2.2:4711 to 192.0.2.9:25.
	headerV2 = signatureV2 + "\x21\x11\x00\x0c\xc0\x00\x02\x02\xc0\x00\x02\x09\x12\x67\x00\x19"
)

// The test connects from 127.0.0.1, so it is a load balancer if that address is in the balancers' network.
func TestHeaderSetsRemoteAddrOnlyForBalancers(t *testing.T) {
	t.Parallel()
	tests := []struct{ balancers, sent, wantAddr, wantPayload string }{
		{balancers: "127.0.0.0/8", sent: headerV1 + "hello", wantAddr: "192.0.2.1:4711", wantPayload: "hello"},
		{balancers: "127.0.0.0/8", sent: headerV2 + "hello", wantAddr: "192.0.2.2:4711", wantPayload: "hello"},
		// A version 2 LOCAL header, as in a health check, names no client.
		{
			balancers:   "127.0.0.0/8",
			sent:        signatureV2 + "\x20\x00\x00\x00hello",
			wantAddr:    "127.0.0.1:",
			wantPayload: "hello",
		},
		// The peer is not a load balancer, so its header is ordinary data.
		{
			balancers:   "192.0.2.0/24",
			sent:        headerV1 + "hello",
			wantAddr:    "127.0.0.1:",
			wantPayload: headerV1 + "hello",
		},
	}
	for _, c := range tests {
		inner, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		l := Listen(inner, []netip.Prefix{netip.MustParsePrefix(c.balancers)}, slog.New(slog.DiscardHandler))
		defer l.Close()

		send := func(text string) *net.TCPConn {
			out, err := net.DialTCP("tcp", nil, inner.Addr().(*net.TCPAddr))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { out.Close() })
			io.WriteString(out, text)
			return out
		}

		isBalancer := c.balancers == "127.0.0.0/8"
		if isBalancer { // idle and headerless connections must not be accepted or delay the next one
			send("")
			io.Copy(io.Discard, send("GET / HTTP/1.1\r\n\r\n"))
		}
		send(c.sent).CloseWrite()

		in, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		payload, _ := io.ReadAll(in)
		if string(payload) != c.wantPayload || !strings.HasPrefix(in.RemoteAddr().String(), c.wantAddr) {
			t.Errorf("sent %q: got %q from %s, want %q from %s", c.sent, payload, in.RemoteAddr(), c.wantPayload, c.wantAddr)
		}
	}
}

func FuzzHeader(f *testing.F) {
	f.Add(headerV1 + "hello")
	f.Add(headerV2 + "hello")
	f.Fuzz(func(t *testing.T, sent string) {
		server, client := net.Pipe()
		defer server.Close()
		go func() {
			io.WriteString(client, sent)
			client.Close()
		}()

		c, err := readHeader(server)
		if err != nil {
			return
		}
		payload, _ := io.ReadAll(c)
		if len(payload) >= len(sent) || !strings.HasSuffix(sent, string(payload)) {
			t.Errorf("sent %q: payload = %q, want a proper suffix of the input", sent, payload)
		}
	})
}

// noDeadlines is a listener whose connections never time out.
type noDeadlines struct{ net.Listener }

type noDeadlineConn struct{ net.Conn }

func (l noDeadlines) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return noDeadlineConn{c}, nil
}

func (noDeadlineConn) SetReadDeadline(time.Time) error { return nil }

func TestSilentConnectionsDoNotBlockOthers(t *testing.T) {
	t.Parallel()
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	l := Listen(noDeadlines{inner}, []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}, slog.New(slog.DiscardHandler))
	defer l.Close()
	clients := make([]net.Conn, maxPending+1)
	for i := range clients {
		clients[i], err = net.Dial("tcp", l.Addr().String())
		must.OK(t, err)
		defer clients[i].Close()
	}

	must.OK(t, clients[0].SetReadDeadline(time.Now().Add(time.Minute)))
	if _, err := clients[0].Read(make([]byte, 1)); err != io.EOF {
		t.Fatalf("reading the oldest silent connection: got %v, want EOF", err)
	}
	_, err = io.WriteString(clients[maxPending], headerV1)
	must.OK(t, err)
	c, err := l.Accept()
	must.OK(t, err)
	defer c.Close()
	if got := c.RemoteAddr().String(); got != "192.0.2.1:4711" {
		t.Errorf("accepted a connection from %s, want the client that sent a header", got)
	}
}
