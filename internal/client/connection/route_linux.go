package connection

import (
	"context"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

const gnomeSchema = "org.gnome.system.proxy"

// findSystemRoute is the routeFinder for GNOME's manual proxy settings. Other desktops do not maintain those.
func findSystemRoute(target string, report func(route)) {
	if !slices.Contains(strings.Split(os.Getenv("XDG_CURRENT_DESKTOP"), ":"), "GNOME") {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), maxRouteWait)
	defer cancel()
	cmd := exec.CommandContext(ctx, "gsettings", "list-recursively", gnomeSchema)
	cmd.WaitDelay = time.Second
	if listing, err := cmd.Output(); err == nil {
		report(gnomeRoute(string(listing), target))
	}
}

// gnomeRoute applies the settings to an HTTPS server at target (host:port). Each line of the listing has a schema, a key
// and a value. The schema's descriptions define the rules.
func gnomeRoute(listing, target string) route {
	settings := map[string]string{} // by names such as "mode" and "http host"
	for line := range strings.Lines(listing) {
		if fields := strings.SplitN(strings.TrimSpace(line), " ", 3); len(fields) == 3 {
			name := strings.TrimLeft(strings.TrimPrefix(fields[0], gnomeSchema)+" "+fields[1], ". ")
			settings[name] = strings.Trim(fields[2], "' ")
		}
	}
	if settings["mode"] != "manual" || isBypassed(gnomePatterns(settings["ignore-hosts"]), target) {
		return route{}
	}

	for _, scheme := range []string{"https", "http"} {
		host := strings.Trim(settings[scheme+" host"], "[]")
		port := settings[scheme+" port"]
		if _, rest, found := strings.Cut(host, "://"); found {
			host = strings.TrimSuffix(rest, "/")
		}
		if host != "" && port != "0" {
			return route{proxies: []string{net.JoinHostPort(host, port)}}
		}
	}
	return route{}
}

// gnomePatterns converts a list such as ['a', '*.b'] to patterns for isBypassed. In GNOME, a name matches itself and its
// subdomains, with or without a leading wildcard.
func gnomePatterns(list string) (patterns []string) {
	for i, quoted := range strings.Split(strings.ToLower(list), "'") {
		if name := strings.TrimLeft(quoted, "*. "); i%2 == 1 && name != "" {
			patterns = append(patterns, name, "."+name)
		}
	}
	return patterns
}
