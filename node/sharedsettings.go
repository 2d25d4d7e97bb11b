package node

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"

	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/mail/mailserver"
)

// This file handles the mail rules and scanner settings, which all nodes should share. They are passed around as a partial
// config file that has only the keys that differ from the defaults.

var sharedKeys = []string{
	"mail.threshold", "mail.never", "mail.always", "mail.internal", "mail.rule", "mail.intro", "mail.links", "mail.restore",
	"mail.max-message", "mail.daily-messages", "mail.daily-recipients", "scan.clamd", "scan.away", "scan.unfinished",
	"mail.attach-tags", "mail.link-tags", "scan.icap", "scan.icap-method", "scan.icap-max-size",
	"scan.clamd-max-size", "scan.link-uploads",
}

// sharedSettings returns c's shared settings as TOML, or "" if all have their defaults.
func (c *Config) sharedSettings() (string, error) {
	changed, err := c.Differences(DefaultConfig(0))
	if err != nil {
		return "", err
	}
	values, err := c.values()
	if err != nil {
		return "", err
	}
	values["mail.rule"] = exactRules(c.Mail.Rules)
	tables := map[string]map[string]any{}
	for _, key := range changed {
		if !slices.Contains(sharedKeys, key) {
			continue
		}
		table, name, _ := strings.Cut(key, ".")
		if tables[table] == nil {
			tables[table] = map[string]any{}
		}
		tables[table][name] = values[key]
	}
	text, err := toml.Marshal(tables)
	return string(text), err
}

// exactRules prepares rules for encoding. A MailRule omits an empty list, although that overrides the list in [mail].
func exactRules(rules []MailRule) (tables []map[string]any) {
	for _, r := range rules {
		table := map[string]any{}
		for key, list := range map[string][]string{"from": r.From, "recipients": r.Recipients, "never": r.Never, "always": r.Always} {
			if list != nil {
				table[key] = list
			}
		}
		for key, text := range map[string]string{"to": string(r.To), "links": r.Links} {
			if text != "" {
				table[key] = text
			}
		}
		if r.Threshold != nil {
			table["threshold"] = *r.Threshold
		}
		tables = append(tables, table)
	}
	return tables
}

// inherit applies another node's shared settings, unless c already has its own. Keys of newer releases are ignored.
func (c *Config) inherit(settings string) error {
	own, err := c.sharedSettings()
	if err != nil || own != "" {
		return err
	}
	inherited := struct {
		Mail Mail       `toml:"mail"`
		Scan ScanConfig `toml:"scan"`
	}{c.Mail, c.Scan}
	if err := toml.Unmarshal([]byte(settings), &inherited); err != nil {
		return fmt.Errorf("read the cluster's mail rules and scanner settings: %w", err)
	}
	c.Mail, c.Scan = inherited.Mail, inherited.Scan
	return nil
}

// SetupNotes lists what the operator must still set up on a node that has just joined or been restored. Only the Config
// that Join returns knows about the connectors of other nodes.
func (c Config) SetupNotes() (notes []string) {
	file := c.path(ConfigName)
	if c.Scan.Clamd != "" {
		notes = append(notes, fmt.Sprintf(
			"this node inherited the virus scanner settings. Run clamd at %s, or change [scan] in %s.", c.Scan.Clamd, file))
	}
	if c.Scan.ICAP != "" {
		notes = append(notes, fmt.Sprintf(
			"this node inherited the virus scanner settings. Let it reach %s, or change [scan] in %s.", c.Scan.ICAP, file))
	}
	for _, kind := range c.ClusterConnectors {
		notes = append(notes, fmt.Sprintf("this node did not inherit the cluster's %s connector. If it should receive that mail, "+
			"copy the secret file from another node, and add mail.hostname and [[mail.filter]] to %s.", kind, file))
	}
	return notes
}

// WriteWithRules is like WriteTOML, but writes mail rules and intro texts as settings instead of as examples in comments.
func (c Config) WriteWithRules(w io.Writer) error {
	mail := map[string]any{}
	if len(c.Mail.Rules) > 0 {
		mail["rule"] = exactRules(c.Mail.Rules)
	}
	if len(c.Mail.Intro) > 0 {
		mail["intro"] = c.Mail.Intro
	}
	c.Mail.Rules, c.Mail.Intro = nil, nil
	if err := c.WriteTOML(w); err != nil || len(mail) == 0 {
		return err
	}
	text, err := toml.Marshal(map[string]any{"mail": mail})
	if err != nil {
		return err
	}
	_, err = w.Write(bytes.TrimPrefix(text, []byte("[mail]"))) // that table is already defined
	return err
}

// publishJob records the running settings and the config file in the ledger, now and after each reload.
func (s *settings) publishJob(c *cluster.Cluster) lifecycle.Job {
	return lifecycle.Job{
		Name: "shared settings", AtStart: true, Wake: s.reloaded, Retry: backoff.Policy{First: time.Second},
		Failure: "cannot publish the config yet", Level: slog.LevelDebug,
		Run: func(ctx context.Context) error {
			config, _ := s.get()
			text, err := config.sharedSettings()
			if err != nil {
				return err
			}
			err = c.PublishSettings(ctx, cluster.SettingsRecord{
				TOML: text, MailHostname: config.Mail.Hostname, Connectors: mailserver.ConnectorDomains(config.filters()),
				MailSystem: config.Mail.System, HasFilter: config.hasOutgoingFilter(), RelayDomains: mailserver.RelayDomains(config.filters()),
				RemoteFilter: config.RemoteFilter(),
			})
			if err != nil {
				return err
			}
			return config.publishFile(ctx, c)
		},
	}
}

func (c *Config) sharedDifferences(settings string) ([]string, error) {
	other := DefaultConfig(0)
	if err := other.inherit(settings); err != nil {
		return nil, err
	}
	if c.Scan.isOn() && other.Scan.isOn() { // each node may have its own scanner
		own := c.Scan
		own.Away = other.Scan.Away
		own.Unfinished = other.Scan.Unfinished
		own.LinkUploads = other.Scan.LinkUploads
		other.Scan = own
	}
	keys, err := c.Differences(other)
	return slices.DeleteFunc(keys, func(key string) bool { return !slices.Contains(sharedKeys, key) }), err
}
