// Package configgen generates configuration for the software around a node, such as systemd, nginx and Postfix.
package configgen

import (
	"embed"
	"encoding/json"
	"io"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"text/template"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
)

//go:embed *.tmpl
var files embed.FS

// Values is the data passed to the templates.
type Values struct {
	node.Config
	Program string // path of the valise binary
	User    string // system user that runs the node
	Secret  string // the newest secret of the connector that is being configured; set by Write

	// Members is nil if the node is not running.
	Members []api.MemberStatus

	dovecotAddrs []netip.Addr // set by ResolveDovecot
}

// Write generates the named configuration. name is the base name of a template, or "dashboard". It writes nothing if the
// mail server's settings for the node's filter would not work, or would be unsafe.
func Write(w io.Writer, name string, v Values) error {
	if name == "dashboard" {
		return writeDashboard(w)
	}
	if err := v.checkFilter(name); err != nil {
		return err
	}
	if connector := v.Connector(name); connector.SecretFile != "" {
		secrets, err := connector.Secrets(v.Config)
		if err != nil {
			return err
		}
		v.Secret = secrets[len(secrets)-1]
	}
	t, err := template.New("").Funcs(template.FuncMap{
		"port":   port,
		"local":  localAddr,
		"socket": postfixSocket,
		"host":   host,
		"unit":   quoteForSystemd,
	}).ParseFS(files, name+".tmpl", "postfixclient.tmpl")
	if err != nil {
		return err
	}
	return t.ExecuteTemplate(w, name+".tmpl", &v)
}

func port(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}

// localAddr returns the address at which a listener is reachable from the same machine.
func localAddr(addr string) string {
	if host, port, err := net.SplitHostPort(addr); err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		return "127.0.0.1:" + port
	}
	return addr
}

// postfixSocket formats a listener's address in Postfix syntax. A socket in the queue directory gets a relative path,
// which also works for services that run in a chroot.
func postfixSocket(addr string) string {
	if strings.HasPrefix(addr, "unix:") {
		return strings.Replace(addr, "unix:/var/spool/postfix/", "unix:", 1)
	}
	return "inet:" + localAddr(addr)
}

func host(origin string) string {
	u, err := url.Parse(origin)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// quoteForSystemd escapes a path as a single word in a unit file; see systemd.syntax(7).
func quoteForSystemd(path string) string {
	path = strings.ReplaceAll(path, "%", "%%")
	if !strings.ContainsAny(path, " \t\n\"'\\") {
		return path
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`).Replace(path) + `"`
}

// A Server is the files server or the app server.
type Server struct{ Name, Addr, Scheme string }

// Servers returns the web servers that have both a listener and a public host name.
func (v Values) Servers() (servers []Server) {
	scheme := "http"
	if v.TLS.Cert != "" || v.TLS.SelfSigned || v.TLS.ACME {
		scheme = "https"
	}
	candidates := []Server{
		{Name: host(v.Public.Files), Addr: localAddr(v.Listen.Files), Scheme: scheme},
		{Name: host(v.Public.App), Addr: localAddr(v.Listen.App), Scheme: scheme},
	}
	for _, s := range candidates {
		if s.Name != "" && s.Addr != "" {
			servers = append(servers, s)
		}
	}
	return servers
}

// UsesHTTPSPort reports whether the node listens on port 443, which a reverse proxy would need.
func (v Values) UsesHTTPSPort() bool {
	return port(v.Listen.Files) == "443" || port(v.Listen.App) == "443"
}

// WritableDirs returns the configured directories that the node writes to in addition to its data directory.
func (v Values) WritableDirs() (dirs []string) {
	dirs = []string{v.Backup.Dir, v.Mail.SpoolDir, filepath.Dir(v.Backup.Journal)}
	for _, f := range v.Mail.Filters {
		if path, ok := strings.CutPrefix(f.Listen, "unix:"); ok {
			dirs = append(dirs, filepath.Dir(path))
		}
	}
	return slices.DeleteFunc(dirs, func(dir string) bool { return !filepath.IsAbs(dir) })
}

// NeedsHomeAccess reports whether the service needs access to a home directory.
func (v Values) NeedsHomeAccess() bool {
	return slices.ContainsFunc(append(v.WritableDirs(), v.Dir, v.Program), func(p string) bool {
		return strings.HasPrefix(p, "/home/") || strings.HasPrefix(p, "/root/")
	})
}

// Connector returns the first filter for a mail host, or the zero value if none is configured.
func (v Values) Connector(protocol string) node.Filter {
	if i := slices.IndexFunc(v.Mail.Filters, func(f node.Filter) bool { return f.Protocol == protocol }); i >= 0 {
		return v.Mail.Filters[i]
	}
	return node.Filter{}
}

// Filter returns the first mail filter for a direction, or the zero value if none is configured.
func (v Values) Filter(direction string) node.Filter {
	for _, f := range v.Mail.Filters {
		if f.Direction == direction && f.SecretFile == "" { // not a connector
			return f
		}
	}
	return node.Filter{}
}

// dashboardPanels lists the graphs of the Grafana dashboard. The queries are in PromQL.
var dashboardPanels = []struct{ title, query, unit string }{
	{"Accepting attachments", "valise_ready", "none"},
	{"Failed checks", "valise_check_failures", "none"},
	{"Unreachable nodes", "valise_members_away", "none"},
	{"Missing replicas", "valise_copies_missing", "none"},
	{"Stored files", "valise_contents", "short"},
	{"Free space", "valise_store_free_bytes", "bytes"},
	{"Ledger age", "valise_ledger_age_seconds", "s"},
	{"Changes per second", "rate(valise_ledger_applied_index[5m])", "short"},
	{"Pending messages", "valise_outbox_letters", "none"},
	{"Backup age", "time() - (valise_backup_timestamp_seconds > 0)", "s"},
	{"Certificate expires in", "(valise_certificate_end_timestamp_seconds > 0) - time()", "s"},
	{"Memory", "process_resident_memory_bytes and on (instance) valise_ready", "bytes"},
}

// writeDashboard writes a Grafana dashboard with a selectable data source.
func writeDashboard(w io.Writer) error {
	const (
		columns = 3
		width   = 8 // of a panel, in Grafana's grid units
		height  = 7
	)
	type object = map[string]any

	var panels []object
	for i, panel := range dashboardPanels {
		column, row := i%columns, i/columns
		panels = append(panels, object{
			"id":          i + 1,
			"type":        "timeseries",
			"title":       panel.title,
			"datasource":  object{"type": "prometheus", "uid": "${source}"},
			"gridPos":     object{"x": column * width, "y": row * height, "w": width, "h": height},
			"fieldConfig": object{"defaults": object{"unit": panel.unit}, "overrides": []object{}},
			"targets":     []object{{"refId": "A", "expr": panel.query, "legendFormat": "{{instance}}"}},
		})
	}

	for _, panel := range mailPanels {
		i := len(panels)
		position := object{"x": i % columns * width, "y": i / columns * height, "w": width, "h": height}
		panels = append(panels, panel.encode(i+1, position))
	}

	out := json.NewEncoder(w)
	out.SetIndent("", "  ")
	out.SetEscapeHTML(false)
	return out.Encode(object{
		"uid":           "valise",
		"title":         "Valise",
		"schemaVersion": 39,
		"refresh":       "1m",
		"time":          object{"from": "now-24h", "to": "now"},
		"panels":        panels,
		"templating":    object{"list": []object{{"name": "source", "type": "datasource", "query": "prometheus"}}},
	})
}
