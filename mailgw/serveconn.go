package mailgw

import (
	"crypto/tls"
	"errors"
	"net"
	"time"
)

// Values for the greeted argument of runDialogue.
const (
	notGreeted     = false
	alreadyGreeted = true
)

// serveConn runs one SMTP dialogue, or two with STARTTLS between them. go-smtp sees those as separate connections, so
// no state survives the upgrade (RFC 3207, section 4.2), and input pipelined after STARTTLS is discarded.
func (srv *server) serveConn(conn net.Conn) {
	defer conn.Close()
	if srv.port.Milter {
		srv.serveMilter(conn)
		return
	}

	limitReceiveBuffer(conn)
	authDeadline := time.Now().Add(srv.gateway.cfg.Timeouts.Stranger) // the time limit for unauthenticated clients
	if tlsConn, ok := conn.(*tls.Conn); ok {
		srv.runDialogue(conn, tlsConn, authDeadline, notGreeted)
		return
	}
	startTLS := srv.runDialogue(conn, nil, authDeadline, notGreeted)
	if !startTLS {
		return
	}

	conn.SetDeadline(authDeadline)
	if _, err := conn.Write([]byte("220 2.0.0 ready to start TLS\r\n")); err != nil {
		return
	}
	tlsConn := tls.Server(conn, srv.tls)
	defer tlsConn.Close() // sends close_notify
	srv.runDialogue(conn, tlsConn, authDeadline, alreadyGreeted)
}

// runDialogue runs go-smtp on tlsConn, or on conn if that is nil, and reports whether the client requested STARTTLS. If
// greeted is set, go-smtp's greeting is suppressed.
func (srv *server) runDialogue(conn net.Conn, tlsConn *tls.Conn, authDeadline time.Time, greeted bool) (startTLS bool) {
	transport, listener := conn, srv.plainHandoff
	if tlsConn != nil {
		transport, listener = tlsConn, srv.tlsHandoff
	}
	isTLS := tlsConn != nil
	offerSTARTTLS := !isTLS && srv.tls != nil
	cc := newClientConn(transport, &srv.port, isTLS, offerSTARTTLS, &srv.gateway.cfg)
	cc.authDeadline = authDeadline
	cc.dropReply = greeted
	cc.report = func(err error) { srv.reportAttempt(conn.RemoteAddr(), nil, err) }
	srv.track(cc, conn)
	defer srv.untrack(cc, conn)

	if tlsConn != nil {
		conn.SetDeadline(authDeadline)
		if err := tlsConn.HandshakeContext(srv.ctx); err != nil {
			srv.gateway.log.DebugContext(srv.ctx, "TLS handshake with a mail client failed", "remote",
				conn.RemoteAddr().String(), "err", err)
			if srv.port.isFilter() && srv.port.Connector == nil {
				cc.report(errClientHandshake)
			}
			return false
		}
		conn.SetDeadline(time.Time{})
	}

	// Hand the connection to go-smtp, which closes it at the end of the dialogue.
	select {
	case listener.conns <- cc:
		<-cc.closed
		if errors.Is(cc.readErr, errUnexpectedTLS) {
			srv.gateway.log.InfoContext(srv.ctx, "mail client uses the wrong TLS mode", "remote", conn.RemoteAddr().String(),
				"err", cc.readErr)
		}
	case <-srv.ctx.Done():
	}
	return cc.restartWithTLS
}
