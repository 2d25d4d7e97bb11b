package dht

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/muxer/yamux"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/multiformats/go-multistream"
)

// A node that was removed while it was offline must learn of that, but may open no stream. It therefore gets a notice as
// the only data after the TLS handshake, and nothing that it sends is parsed. A yamux session begins with a zero byte, so
// the two cannot be confused.
const (
	noticePrefix  = "\xffremoved"
	maxNotice     = 64
	noticeTimeout = 2 * time.Second
)

// RemovalNotices informs former members of their removal. Its methods must not block.
type RemovalNotices interface {
	// NoticeFor returns up to 64 bytes for a peer that the list does not admit, or nil unless it is a former member.
	NoticeFor(id peer.ID) []byte
	// HandleNotice receives a notice from a peer that is a Member in this node's list.
	HandleNotice(notice []byte)
}

var (
	errNoticeSent     = errors.New("peer was removed from the cluster")
	errNoticeReceived = errors.New("peer reports that this node was removed from the cluster")
)

// A notifier applies RemovalNotices to new connections. Its zero value does nothing.
type notifier struct {
	notices RemovalNotices
	gate    *gate
}

// screen sends the notice to a former member, and then closes the connection and returns an error. On a connection to a
// member, it arranges for a notice to be recognised.
func (n notifier) screen(c *secureConn) error {
	if n.notices == nil || !n.gate.isReachable(c.peer) {
		return nil
	}
	if class := n.gate.class(c.peer); class != 0 {
		if class == Member {
			c.onNotice = n.notices.HandleNotice
		}
		return nil
	}
	notice := n.notices.NoticeFor(c.peer)
	if notice == nil {
		return nil // the gate rejects it
	}

	n.gate.rejected.Add(1)
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(noticeTimeout))
	if _, err := c.Write(append([]byte(noticePrefix), notice...)); err != nil {
		return err
	}
	// Closing with unread data would reset the connection, which may discard the notice.
	_ = c.CloseWrite()
	_, _ = io.CopyN(io.Discard, c.socket, maxTLSRecord)
	return errNoticeSent
}

// Read decrypts data. If the first data is a removal notice, it delivers that and fails.
func (c *secureConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	onNotice := c.onNotice
	if onNotice == nil || n == 0 {
		return n, err
	}
	c.onNotice = nil
	if p[0] != noticePrefix[0] {
		return n, err
	}
	_ = c.SetReadDeadline(time.Now().Add(noticeTimeout))
	data, err := io.ReadAll(io.LimitReader(io.MultiReader(bytes.NewReader(p[:n]), c.Conn), int64(len(noticePrefix)+maxNotice)))
	if notice, ok := bytes.CutPrefix(data, []byte(noticePrefix)); ok && err == nil {
		onNotice(notice)
	}
	return 0, errNoticeReceived
}

// NotifyRemoved dials a former member to send it its notice, in case it cannot dial this node. It returns nil if that
// peer was at the address, which does not prove that it has acted on the notice.
func (n *Network) NotifyRemoved(ctx context.Context, id peer.ID, addr multiaddr.Multiaddr) error {
	transport, err := newTLS(n.config.Key, n.self, yamux.ID)
	if err != nil {
		return err
	}
	transport.notifier = notifier{n.config.RemovalNotices, n.gate}
	network, address, err := manet.DialArgs(addr)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	if err := multistream.SelectProtoOrFail(transport.ID(), conn); err != nil {
		return err
	}
	if _, err := transport.SecureOutbound(ctx, conn, id); !errors.Is(err, errNoticeSent) {
		return errors.Join(fmt.Errorf("no removal notice was sent to %s", id), err)
	}
	return nil
}
