//go:build external

package branches

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// HAProxy and the nodes use the manual's configuration, with the lab's addresses and certificate.
func TestProxyInDMZ(t *testing.T) {
	t.Parallel()
	o := startOffices(t, layout{nodes: []string{"hq", "paris", "rome"}, otherSites: []string{"dmz", "internet"}, voters: 3})
	cert, key := filepath.Join(o.LogDir, "cert.pem"), filepath.Join(o.LogDir, "key.pem")
	o.Run(t, t.Context(), "", "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", cert,
		"-subj", "/CN=files.example.org", "-addext", "subjectAltName=DNS:files.example.org")
	recipe := strings.NewReplacer(
		"192.0.2.10", o.lab.Address("dmz"),
		"10.1.0.10", o.lab.Address("hq"),
		"10.2.0.10", o.lab.Address("paris"),
		"/etc/ssl/certs/ca-certificates.crt", cert,
	).Replace(manualSection(t, "Publish links through a proxy in a DMZ"))

	o.lab.Firewall(t, "dmz", "443")
	for i, site := range o.nodes {
		o.lab.Cut("internet", site)
		o.lab.Run(t, site, "nft add table ip dmz; add chain ip dmz input { type filter hook input priority 0; }")
		o.lab.Run(t, site, "nft add rule ip dmz input ip saddr %s tcp dport != 8443 drop", o.lab.Address("dmz"))
		o.reconfigure(t, i, codeBlocks(recipe, "toml")[0]+fmt.Sprintf("[tls]\ncert = %q\nkey = %q\n", cert, key))
	}
	o.startHAProxy(t, codeBlocks(recipe, "haproxy")[0])

	expect := func(when, link string, body []byte, status string) {
		t.Helper()
		eventually(t, when, func(ctx context.Context) error {
			out, err := proctest.Output(exec.CommandContext(ctx, "ip", "netns", "exec", o.lab.Namespace("internet"),
				"curl", "-sS", "--noproxy", "*", "--cacert", cert, "--connect-to", "::"+o.lab.Address("dmz")+":",
				"--write-out", "%{http_code}", link))
			if err == nil && !strings.HasSuffix(out, string(body)+status) {
				return fmt.Errorf("got %d bytes and status %s, want %s", len(out)-3, out[len(out)-3:], status)
			}
			return err
		})
	}
	kept, revoked := mustStore(t, o.upload, 0, 300_000), mustStore(t, o.upload, 0, 1000)
	o.waitForReplicas(t, 0)
	eventually(t, "the first node logs the client's address", func(context.Context) error {
		expect("without a fault", revoked.link, revoked.content, "200")
		return exec.Command("grep", "-qF", "client="+o.lab.Address("internet"), o.LogFile(0)).Run()
	})

	o.lab.Cut("hq", "paris")
	o.lab.Cut("hq", "rome")
	o.revoke(t, 1, revoked.link)
	expect("the first node has missed a revocation", revoked.link, nil, "403")

	o.lab.Cut("paris", "rome")
	expect("no node is current", "https://files.example.org/freshz", nil, "503")
	expect("the proxy returns to the first node", revoked.link, revoked.content, "200")
	expect("without a quorum", kept.link, kept.content, "200")
}

// reconfigure changes settings in a node's configuration file, and restarts the node.
func (o *offices) reconfigure(t *testing.T, i int, settings string) {
	config := o.Host(i).Config()
	must.OK(t, toml.NewDecoder(strings.NewReader(settings)).DisallowUnknownFields().Decode(&config))
	var text bytes.Buffer
	must.OK(t, config.WriteTOML(&text))
	must.OK(t, os.WriteFile(config.File, text.Bytes(), 0o600))
	o.StopNode(t, i)
	o.StartNode(t, i)
	o.WaitReady(t, t.Context())
}

func (o *offices) startHAProxy(t *testing.T, config string) {
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	must.OK(t, os.WriteFile(file, []byte(config), 0o600))
	o.Run(t, t.Context(), "", "haproxy", "-c", "-f", file)
	cmd := exec.CommandContext(t.Context(), "ip", "netns", "exec", o.lab.Namespace("dmz"), "haproxy", "-db", "-f", file)
	cmd.Stderr = t.Output()
	must.OK(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // it is killed when the test's context ends
}
