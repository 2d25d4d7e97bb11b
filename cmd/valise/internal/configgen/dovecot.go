package configgen

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
)

// A DovecotService is the LMTP service to which the filter for incoming mail delivers.
type DovecotService struct {
	NextHop string       // as in the config
	addrs   []netip.Addr // empty for a unix socket
}

// Dovecot returns the next hop of the first filter for incoming mail.
func (v Values) Dovecot() DovecotService {
	return DovecotService{NextHop: v.Filter("in").NextHop, addrs: v.dovecotAddrs}
}

// ResolveDovecot looks up the addresses at which the node reaches Dovecot. The template "dovecot" needs them.
func (v *Values) ResolveDovecot(ctx context.Context) error {
	d := v.Dovecot()
	if d.NextHop == "" || d.Socket() != "" {
		return nil
	}
	host, _, _ := net.SplitHostPort(d.endpoint()) // the config has been validated

	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return errhint.Add(fmt.Errorf("resolve next-hop %q: %w", d.NextHop, err), "add the name to the DNS, or to /etc/hosts")
	}
	for _, addr := range addrs {
		v.dovecotAddrs = append(v.dovecotAddrs, addr.Unmap())
	}
	return nil
}

func (d DovecotService) endpoint() string { return strings.TrimPrefix(d.NextHop, "lmtp:") }

// Socket returns the name of the service's unix_listener, or "" if it uses TCP. A socket in Dovecot's own directory gets a
// relative path, so that the section changes the default listener instead of colliding with it.
func (d DovecotService) Socket() string {
	path, isSocket := strings.CutPrefix(d.endpoint(), "unix:")
	if !isSocket {
		return ""
	}
	for _, baseDir := range []string{"/run/dovecot/", "/var/run/dovecot/"} {
		path = strings.TrimPrefix(path, baseDir)
	}
	return path
}

// Addresses returns the addresses of the service's inet_listener.
func (d DovecotService) Addresses() string {
	var texts []string
	for _, addr := range d.addrs {
		texts = append(texts, addr.String())
	}
	return strings.Join(texts, ", ")
}

// Port returns the port of the service's inet_listener.
func (d DovecotService) Port() string { return port(d.endpoint()) }
