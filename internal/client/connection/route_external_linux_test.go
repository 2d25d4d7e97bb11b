//go:build external

package connection

import (
	"net"
	"os/exec"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestGNOMEProxyIsUsedInItsSession(t *testing.T) {
	clearProxyVariables(t)
	t.Setenv("GSETTINGS_BACKEND", "keyfile")
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	p := startProxy(t, nil)
	host, port, _ := net.SplitHostPort(p.address)
	must.OK(t, exec.Command("gsettings", "set", gnomeSchema, "mode", "manual").Run())
	must.OK(t, exec.Command("gsettings", "set", gnomeSchema+".https", "host", host).Run())
	must.OK(t, exec.Command("gsettings", "set", gnomeSchema+".https", "port", port).Run())

	t.Setenv("XDG_CURRENT_DESKTOP", "ubuntu:GNOME")
	must.OK(t, p.get(NewTransport(Timeout), remoteURL))
	p.wantTunnels(t, 1)

	for _, desktop := range []string{"", "KDE"} {
		t.Setenv("XDG_CURRENT_DESKTOP", desktop)
		findSystemRoute("valise.test:443", func(r route) { t.Errorf("desktop %q has the route %v", desktop, r) })
	}
}
