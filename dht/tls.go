package dht

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/core/sec"
	libp2ptls "github.com/libp2p/go-libp2p/p2p/security/tls"
)

// secureTLS is wire-compatible with libp2p's TLS 1.3 transport, but its certificate is valid at any time. libp2p's
// certificate is valid from an hour before the process started, so nodes whose clocks differ by more than that would
// reject each other.
type secureTLS struct {
	identity *libp2ptls.Identity
	self     peer.ID
	alpn     []string // names the multiplexer, which saves a round trip
	notifier notifier
}

var _ sec.SecureTransport = (*secureTLS)(nil)

func newTLS(key crypto.PrivKey, self peer.ID, muxer protocol.ID) (*secureTLS, error) {
	identity, err := libp2ptls.NewIdentity(key, nonExpiringCert())
	if err != nil {
		return nil, err
	}
	return &secureTLS{identity: identity, self: self, alpn: []string{string(muxer), "libp2p"}}, nil
}

// nonExpiringCert makes the certificate valid from 1970 until the date that means "no expiry" (RFC 5280, 4.1.2.5).
// Peers expire through the member list instead.
func nonExpiringCert() libp2ptls.IdentityOption {
	return libp2ptls.WithCertTemplate(&x509.Certificate{
		NotBefore: time.Unix(0, 0),
		NotAfter:  time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		Subject:   pkix.Name{SerialNumber: rand.Text()}, // RFC 5280, 4.1.2.4: never empty
	})
}

// ID returns the protocol ID that is negotiated before the handshake.
func (*secureTLS) ID() protocol.ID { return libp2ptls.ID }

// SecureInbound performs the server's handshake. An empty p accepts any peer.
func (t *secureTLS) SecureInbound(ctx context.Context, insecure net.Conn, p peer.ID) (sec.SecureConn, error) {
	return t.handshake(ctx, insecure, p, tls.Server)
}

// SecureOutbound performs the client's handshake, which completes before the server has checked the client's
// certificate.
func (t *secureTLS) SecureOutbound(ctx context.Context, insecure net.Conn, p peer.ID) (sec.SecureConn, error) {
	return t.handshake(ctx, insecure, p, tls.Client)
}

// handshake secures a connection, and determines the peer's ID from its certificate. side is tls.Client or tls.Server.
// On failure, it closes the connection.
func (t *secureTLS) handshake(
	ctx context.Context, insecure net.Conn, p peer.ID, side func(net.Conn, *tls.Config) *tls.Conn,
) (sec.SecureConn, error) {
	config, remoteKeyCh := t.identity.ConfigForPeer(p)
	config.NextProtos = t.alpn
	socket := &coalescingConn{Conn: insecure}
	c := side(socket, config)
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, insecure.Close())
	}

	var remoteKey crypto.PubKey
	select {
	case remoteKey = <-remoteKeyCh:
	default: // the key is sent during the handshake, so do not wait for it
	}
	if remoteKey == nil {
		return nil, errors.Join(errors.New("tls: peer presented no key"), insecure.Close())
	}
	id, err := peer.IDFromPublicKey(remoteKey)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("tls: %w", err), insecure.Close())
	}

	conn := &secureConn{Conn: c, socket: socket, self: t.self, peer: id, key: remoteKey}
	if chosen := c.ConnectionState().NegotiatedProtocol; chosen == t.alpn[0] {
		conn.state = network.ConnectionState{StreamMultiplexer: protocol.ID(chosen), UsedEarlyMuxerNegotiation: true}
	}
	if err := t.notifier.screen(conn); err != nil {
		return nil, err
	}
	return conn, nil
}

// secureConn is a connection after its handshake.
type secureConn struct {
	*tls.Conn
	socket     *coalescingConn
	writeMu    sync.Mutex
	self, peer peer.ID
	key        crypto.PubKey
	state      network.ConnectionState
	onNotice   func([]byte) // nil once data has arrived; see removed.go
}

// maxTLSRecord is the maximum plaintext size of a record (RFC 8446, 5.1).
const maxTLSRecord = 16 << 10

// Write encrypts p. If p spans several TLS records, they are combined into fewer socket writes.
func (c *secureConn) Write(p []byte) (int, error) {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if len(p) <= maxTLSRecord {
		return c.Conn.Write(p)
	}
	c.socket.begin()
	n, err := c.Conn.Write(p)
	if flushErr := c.socket.end(); flushErr != nil {
		return 0, flushErr
	}
	return n, err
}

// Close closes the connection. Like tls.Conn, it interrupts a write in progress instead of waiting to send
// close_notify.
func (c *secureConn) Close() error {
	if !c.writeMu.TryLock() {
		return c.socket.Close()
	}
	defer c.writeMu.Unlock()
	return c.Conn.Close()
}

func (c *secureConn) LocalPeer() peer.ID                 { return c.self }
func (c *secureConn) RemotePeer() peer.ID                { return c.peer }
func (c *secureConn) RemotePublicKey() crypto.PubKey     { return c.key }
func (c *secureConn) ConnState() network.ConnectionState { return c.state }
