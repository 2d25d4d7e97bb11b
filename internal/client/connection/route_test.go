package connection

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestWindowsProxyList(t *testing.T) {
	t.Parallel()
	for list, want := range map[string]string{
		"":                              "",
		"proxy:3128":                    "proxy:3128",
		"Proxy":                         "proxy:80",
		"http://proxy:3128/":            "proxy:3128",
		"[fd00::1]:3128":                "[fd00::1]:3128",
		"a:1; b:2\tc:3":                 "a:1 b:2 c:3",
		"http=a:1;HTTPS=b:2;ftp=c:3":    "b:2",
		"a:1;https=https://b:2":         "b:2",
		"http=a:1":                      "",
		"socks=a:1;socks://b:2":         "",
		"https=;:1;a:port;good:1;%zz:1": "good:1",
	} {
		if got := strings.Join(windowsRoute(list, "", "valise.test:443").proxies, " "); got != want {
			t.Errorf("%q: got %q, want %q", list, got, want)
		}
	}
}

func TestWindowsBypassList(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ list, direct, proxied string }{
		{"<local>", "valise:443", "valise.test:443 10.0.0.1:443 [fd00::1]:443"},
		{"a.test; B.test", "A.test:443 b.test.:8443", "x.a.test:443 aa.test:443"},
		{"*.test", "a.test:443 a.b.test:443", "test:443 a.test.example:443"},
		{".test", "a.test:443", "atest:443"},
		{"10.*;*val*", "10.1.2.3:443 a.valise.test:443", "110.1.2.3:443"},
		{"a.test:8443", "a.test:8443", "a.test:443"},
		{"https://a.test/;http://b.test", "a.test:443", "b.test:443"},
		{"10.0.0.0/8;[fd00::1];fd00::2", "10.9.9.9:443 [fd00::1]:443 [fd00::2]:443", "11.0.0.1:443 [fd00::3]:443"},
		{"*", "a.test:443", ""},
		{`<-loopback>;[;\`, "", "a.test:443"},
	} {
		for target := range strings.FieldsSeq(tt.direct + " " + tt.proxied) {
			isDirect := len(windowsRoute("proxy:1", tt.list, target).proxies) == 0
			if want := slices.Contains(strings.Fields(tt.direct), target); isDirect != want {
				t.Errorf("%q: %s is direct: %t, want %t", tt.list, target, isDirect, want)
			}
		}
	}
}

func FuzzWindowsRoute(f *testing.F) {
	f.Add("http=a:1;https=http://[fd00::1]:2 c", "<local>;*.test:443;10.0.0.0/8")
	f.Fuzz(func(t *testing.T, proxies, bypass string) {
		for _, proxy := range windowsRoute(proxies, bypass, "valise.example:443").proxies {
			if !strings.Contains(proxy, ":") {
				t.Errorf("%q has no port", proxy)
			}
		}
	})
}

func TestLoopbackIsRecognised(t *testing.T) {
	t.Parallel()
	for host, want := range map[string]bool{
		"127.0.0.1": true, "127.8.9.1": true, "::1": true, "::ffff:127.0.0.1": true, "LocalHost.": true, "a.localhost": true,
		"127.0.0.1.test": false, "localhost.test": false, "10.0.0.1": false,
	} {
		if got := isLoopback(net.JoinHostPort(host, "443")); got != want {
			t.Errorf("%s: got %t, want %t", host, got, want)
		}
	}
}

func wantProxy(t *testing.T, c *routeCache, want string) {
	t.Helper()
	r := must.Value[route](t)(c.get(t.Context(), "valise.test:443"))
	if got := strings.Join(r.proxies, " "); got != want {
		t.Errorf("got proxy %q, want %q", got, want)
	}
}

func TestRouteFollowsAChangeOfNetwork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		proxy := "office:1"
		c := &newProxyDialer(nil, func(_ string, report func(route)) { report(route{proxies: []string{proxy}}) }, nil).routes
		wantProxy(t, c, "office:1")
		proxy = "home:1"
		wantProxy(t, c, "office:1")
		time.Sleep(routeExpiry)
		wantProxy(t, c, "home:1")
	})
}

func TestSlowScriptDelaysConnectionsOnlyOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var lookups atomic.Int32
		c := &newProxyDialer(nil, func(_ string, report func(route)) {
			lookups.Add(1)
			report(route{proxies: []string{"manual:1"}})
			time.Sleep(time.Minute)
			report(route{proxies: []string{"script:1"}})
		}, nil).routes
		start := time.Now()

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.get(ctx, "valise.test:443"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the context's error", err)
		}
		wantProxy(t, c, "manual:1")
		wantProxy(t, c, "manual:1")
		if waited := time.Since(start); waited != maxRouteWait {
			t.Errorf("waited %v, want %v", waited, maxRouteWait)
		}
		time.Sleep(time.Minute)
		wantProxy(t, c, "script:1")
		if got := lookups.Load(); got != 1 {
			t.Errorf("got %d lookups, want 1", got)
		}
	})
}
