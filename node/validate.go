package node

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/internal/netio/netaddr"
	"github.com/valise-mail/valise/internal/netio/objectstore"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/cluster"
)

// Validate returns an error with a hint for the first invalid setting.
func (c *Config) Validate() error {
	validators := []func() error{
		c.checkGeneral,
		c.checkListeners,
		c.checkPublicAccess,
		c.checkACME,
		c.checkStorage,
		c.Scan.check,
		c.checkMail,
		c.checkFoundAt,
		c.checkNotWanted,
		c.Mail.rules().Check,
	}
	for _, validate := range validators {
		if err := validate(); err != nil {
			return err
		}
	}
	return nil
}

// checkGeneral validates the node's names and its language.
func (c *Config) checkGeneral() error {
	if c.Organisation == "" {
		return errhint.Add(errors.New("organisation is empty"), `set organisation = "example.org"`)
	}
	if err := cluster.CheckSite(c.Site); err != nil {
		return err
	}
	if len(c.Name) > cluster.MaxName {
		return errhint.Add(fmt.Errorf("name is %d bytes long", len(c.Name)), `use a short word such as "berlin-1"`)
	}
	if !netaddr.IsHostname(c.mailHostname()) || len(c.mailHostname()) > 253 {
		return errhint.Add(fmt.Errorf("%q is not a valid host name for SMTP", c.mailHostname()),
			`set mail.hostname = "mail.example.org"; it is the organisation's name unless set`)
	}
	if len(c.Advertise) > cluster.MaxAddrs/2 {
		return errhint.Add(fmt.Errorf("advertise has %d names, %d are allowed", len(c.Advertise), cluster.MaxAddrs/2),
			"list only the ones that other nodes should use")
	}
	if !slices.Contains(mailgw.Languages(), c.Language) {
		return errhint.Add(fmt.Errorf("unknown language %q", c.Language),
			"use one of "+strings.Join(mailgw.Languages(), ", "))
	}
	return nil
}

// checkListeners validates the listen addresses, and that there is a certificate for those that need one.
func (c *Config) checkListeners() error {
	for _, l := range c.Listen.all() {
		if l.addr == "" && !l.required {
			continue
		}
		if err := netaddr.CheckHostPort(l.addr); err != nil {
			return errhint.Add(fmt.Errorf("listen.%s %q: %w", l.key, l.addr, err),
				`use host:port, such as "127.0.0.1:2525"`)
		}
		if l.tls && !netaddr.IsLoopback(l.addr) && c.TLS.disabled() {
			return errhint.Add(fmt.Errorf("listen.%s %q is not loopback and there is no certificate", l.key, l.addr),
				"set tls.acme = true, or tls.cert and tls.key, or tls.self-signed = true for a trial")
		}
	}
	if c.Listen.SMTPS != "" && c.TLS.disabled() {
		return errhint.Add(fmt.Errorf("listen.smtps %q uses implicit TLS, and there is no certificate", c.Listen.SMTPS),
			"set tls.acme = true, or tls.cert and tls.key, or tls.self-signed = true for a trial")
	}
	return nil
}

// checkPublicAccess validates the public URLs, the certificate's files and the networks of proxies.
func (c *Config) checkPublicAccess() error {
	if c.Public.Files == "" && c.Listen.Files != "" && !netaddr.IsLoopback(c.Listen.Files) {
		return errhint.Add(fmt.Errorf("listen.files %q is not loopback and public.files is empty", c.Listen.Files),
			`links need a name that recipients can open: public.files = "https://files.example.org"`)
	}
	if c.Public.App == "" && c.Listen.App != "" && !netaddr.IsLoopback(c.Listen.App) {
		return errhint.Add(fmt.Errorf("listen.app %q is not loopback and public.app is empty", c.Listen.App),
			`set public.app = "https://app.example.org"`)
	}
	filesHost := publicHostname(c.Public.Files)
	appHost := publicHostname(c.Public.App)
	if c.Listen.sharesPort() && (filesHost == "" || appHost == "" || strings.EqualFold(filesHost, appHost)) {
		return errhint.Add(fmt.Errorf("listen.files and listen.app are both %s", c.Listen.App),
			"give public.files and public.app two different names, or the servers two ports")
	}
	if (c.TLS.Cert == "") != (c.TLS.Key == "") {
		return errhint.Add(errors.New("tls.cert and tls.key must be set together"), "set both or neither")
	}

	for _, u := range []struct{ key, value string }{{"files", c.Public.Files}, {"app", c.Public.App}} {
		if u.value != "" && !isWebOrigin(u.value) {
			return errhint.Add(fmt.Errorf("public.%s %q is not a valid origin", u.key, u.value),
				`use scheme and host only, such as "https://files.example.org"`)
		}
	}
	proxyNetworks := map[string][]string{
		"trusted-proxies": c.Public.TrustedProxies,
		"proxy-protocol":  c.Public.ProxyProtocol,
	}
	for key, texts := range proxyNetworks {
		if _, err := netaddr.ParsePrefixes(texts); err != nil {
			return errhint.Add(fmt.Errorf("public.%s: %w", key, err), `use networks such as "10.0.0.0/8"`)
		}
	}
	return nil
}

// isWebOrigin reports whether text is an HTTP or HTTPS URL without a path, a query or a user name.
func isWebOrigin(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return false
	}
	if u.Scheme != "http" && u.Scheme != "https" {
		return false
	}
	return strings.Trim(u.Path, "/") == "" && u.RawQuery == "" && u.User == nil
}

// checkStorage validates the settings for replication, the block store and backups. The test hook TestHooks.Fast allows
// shorter intervals.
func (c *Config) checkStorage() error {
	if err := c.Replication.check(c.TestHooks.Fast); err != nil {
		return err
	}
	if err := c.Store.checkBucket(); err != nil {
		return err
	}
	if c.Store.CollectEvery < Duration(time.Minute) && !c.TestHooks.Fast {
		return errhint.Add(fmt.Errorf("store.collect-every = %s is too short", c.Store.CollectEvery),
			`use at least "1m", so that recent uploads are recorded before they can be collected`)
	}
	if c.Store.ScrubEvery < 0 || c.Store.ScrubRate < 1<<10 || c.Store.CacheSize < 0 {
		return errhint.Add(fmt.Errorf("store.scrub-every = %s, scrub-rate = %s, cache-size = %s", c.Store.ScrubEvery,
			c.Store.ScrubRate, c.Store.CacheSize), `scrub-every = "0s" turns scrubbing off; scrub-rate is at least "1KiB"`)
	}
	if c.Store.RepairRate != 0 && c.Store.RepairRate < 64<<10 {
		return errhint.Add(fmt.Errorf("store.repair-rate = %s is too low", c.Store.RepairRate),
			`use at least "64KiB", or "0B" for no limit`)
	}
	if c.Backup.Dir != "" && c.Backup.Every < Duration(10*time.Minute) && !c.TestHooks.Fast {
		return errhint.Add(fmt.Errorf("backup.every = %s is too short", c.Backup.Every),
			`use at least "10m"; the default is "24h"`)
	}
	return c.Backup.checkTarget()
}

// checkMail validates the limits, the link mode and the filters of the mail gateway.
func (c *Config) checkMail() error {
	if c.Mail.DailyMessages < 0 || c.Mail.DailyRecipients < 0 {
		return errhint.Add(fmt.Errorf("mail.daily-messages = %d, daily-recipients = %d",
			c.Mail.DailyMessages, c.Mail.DailyRecipients), "use a positive limit, or 0 for unlimited")
	}
	if c.Mail.MaxMessage < 1<<20 {
		return errhint.Add(fmt.Errorf("mail.max-message = %s is too small", c.Mail.MaxMessage), `use at least "1MiB"`)
	}
	if c.Mail.Links != linksShared && c.Mail.Links != linksEach {
		return errhint.Add(fmt.Errorf("mail.links: unknown value %q", c.Mail.Links), `use "shared" or "each"`)
	}
	if c.Mail.RetryFor < Duration(time.Hour) || c.Mail.RetryFor > Duration(5*24*time.Hour) {
		return errhint.Add(fmt.Errorf("mail.retry-for = %s is out of range", c.Mail.RetryFor),
			`use at least "1h" and at most "120h"`)
	}
	for i, f := range c.filters() {
		if err := f.Check(i + 1); err != nil {
			return err
		}
	}
	return nil
}

// A listenAddr is one key of [listen]. required means that it may not be empty, and tls that it needs a certificate
// unless it is on loopback.
type listenAddr struct {
	key, addr     string
	required, tls bool
}

func (l Listen) all() []listenAddr {
	return []listenAddr{
		{key: "smtp", addr: l.SMTP, tls: true},
		{key: "smtps", addr: l.SMTPS, tls: true},
		{key: "files", addr: l.Files, tls: true},
		{key: "app", addr: l.App, tls: true},
		{key: "http", addr: l.HTTP, tls: false},
		{key: "metrics", addr: l.Metrics, tls: false},
		{key: "libp2p", addr: l.Libp2p, required: true, tls: false},
		{key: "ledger", addr: l.Ledger, required: true, tls: false},
	}
}

// sharesPort reports whether the files and app servers use one listener.
func (l Listen) sharesPort() bool {
	// With port 0, each server gets its own random port.
	return l.App != "" && l.App == l.Files && !strings.HasSuffix(l.App, ":0")
}

// checkFoundAt validates the found-at table, which gives the new hosts of nodes that have moved.
func (c *Config) checkFoundAt() error {
	for name, host := range c.FoundAt {
		// Only the host is checked, so any port will do.
		if _, err := cluster.HostMultiaddr(host, 1); err != nil || host == "" {
			return errhint.Add(fmt.Errorf("found-at: %q for %s is not a valid host", host, name),
				`use a host name or an address without a port, such as paris = "192.0.2.7"; the node keeps its previous ports`)
		}
	}
	return nil
}

func (c *ScanConfig) check() error {
	policies := []struct{ key, value string }{{"away", c.Away}, {"unfinished", c.Unfinished}, {"link-uploads", c.LinkUploads}}
	for _, p := range policies {
		if p.value != failOpen && p.value != failClosed {
			return errhint.Add(fmt.Errorf("scan.%s: unknown value %q", p.key, p.value), `use "fail-open" or "fail-closed"`)
		}
	}

	if c.Clamd != "" && c.ICAP != "" {
		return errhint.Add(errors.New("scan.clamd and scan.icap are both set"), "remove one of them")
	}
	if client := c.icapClient(); c.ICAP != "" {
		if err := client.Validate(); err != nil {
			return errhint.Add(fmt.Errorf("scan.icap: %w", err), "check icap, icap-method and icap-max-size under [scan]")
		}
	}
	if c.Clamd == "" {
		return nil
	}
	if c.ClamdMaxSize < icap.MinSizeLimit {
		return errhint.Add(fmt.Errorf("scan.clamd-max-size must be at least %d KiB", icap.MinSizeLimit>>10),
			"use the lower of StreamMaxLength and MaxFileSize in clamd.conf")
	}
	if err := checkClamdAddr(c.Clamd); err != nil {
		return errhint.Add(fmt.Errorf("scan.clamd %q: %w", c.Clamd, err),
			`use "unix:/run/clamav/clamd.ctl", or host:port such as "127.0.0.1:3310"`)
	}
	return nil
}

// checkClamdAddr accepts host:port, or "unix:" followed by an absolute path.
func checkClamdAddr(addr string) error {
	path, isSocket := strings.CutPrefix(addr, "unix:")
	if !isSocket {
		return netaddr.CheckHostPort(addr)
	}
	if !strings.HasPrefix(path, "/") {
		return errors.New("the path is not absolute")
	}
	return nil
}

// checkBucket validates the settings for pack files in S3.
func (c *StoreConfig) checkBucket() error {
	if c.S3URL == "" {
		if c.S3Recall {
			return errhint.Add(errors.New("store.s3-recall is set without store.s3-url"),
				`keep both until "valise check" reports that all pack files are back, and then remove both`)
		}
		if c.S3Adopt != "" {
			return errhint.Add(errors.New("store.s3-adopt is set without store.s3-url"), "set both or neither")
		}
		return nil
	}
	if _, err := objectstore.Parse(c.S3URL); err != nil {
		return fmt.Errorf("store.s3-url: %w", err)
	}
	return nil
}

func (c BackupConfig) checkTarget() error {
	if err := backup.CheckLocation(c.Dir); err != nil {
		return errhint.Add(fmt.Errorf("backup.dir: %w", err), `use a directory, or a location such as "s3://backups/valise"`)
	}
	if err := c.retention().Validate(); err != nil {
		return errhint.Add(fmt.Errorf("backup.%w", err), "for a long history, use keep-weekly or keep-monthly")
	}
	return nil
}

// check validates the policy. If fast is set, it allows the short timeouts that tests use.
func (c ReplicationConfig) check(fast bool) error { return c.record().Check(fast) }
