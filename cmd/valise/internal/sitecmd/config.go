package sitecmd

import (
	"cmp"
	"context"
	"os"
	"path/filepath"

	"github.com/valise-mail/valise/cmd/valise/internal/configgen"
	"github.com/valise-mail/valise/cmd/valise/internal/nodedir"
	"github.com/valise-mail/valise/node"
)

var exampleCommand = command{
	Name: "config example", Short: "print an example configuration with all settings explained",
	Long: `
Prints a valid valise.toml that contains every setting, with a comment that
explains it. The organisation, site, mail rules and filters in it are examples; the
other values are the defaults.`,
	Examples: `
valise config example | less`,
	Run: printExample,
}

// printExample prints the default configuration, with sample values for the settings that have no default.
func printExample(_ context.Context, c *call) error {
	cfg := node.DefaultConfig(0)
	cfg.Organisation = "example.org"
	cfg.Site = "berlin"
	cfg.Name = "berlin-1"
	large := node.Size(25 << 20)
	cfg.Mail.Rules = []node.MailRule{
		{Recipients: []string{"*@fax.example.org"}, Never: []string{"*"}},
		{To: "internal", Threshold: &large},
		{From: []string{"press.example.org"}, Always: []string{"*"}, Links: "each"},
	}
	cfg.Mail.Intro = map[string]string{"en": "{count} files ({size}) from Example Ltd.:"}
	cfg.Check.NotWanted = []string{"journal"}
	cfg.FoundAt = map[string]string{"paris": "192.0.2.7"}
	cfg.Mail.Filters = []node.Filter{
		{
			Listen:      "0.0.0.0:10025",
			Protocol:    "smtp",
			Direction:   "out",
			Login:       "received",
			LoginDomain: "example.org",
			NextHop:     "mail.example.org:10026",
			Peers:       []string{"192.0.2.25/32"},
			ClientCA:    "mta-ca.pem",
		},
		{
			Listen:     "unix:/var/spool/postfix/valise/in",
			Protocol:   "lmtp",
			Direction:  "in",
			AuthServID: "mx.example.org",
			Untouched:  []string{"sales@example.org"},
			NextHop:    "lmtp:unix:/run/dovecot/lmtp",
		},
		{
			Listen:         "0.0.0.0:25",
			Protocol:       "microsoft365",
			Direction:      "out",
			NextHop:        "example-org.mail.protection.outlook.com:25",
			SecretFile:     "connector-secrets",
			Tenant:         "00000000-0000-0000-0000-000000000000",
			ClientName:     "mail.protection.outlook.com",
			Domains:        []string{"example.org"},
			CreateAccounts: true,
		},
		{
			Listen:       "0.0.0.0:2526",
			Protocol:     "google",
			Direction:    "out",
			NextHop:      "smtp-relay.gmail.com:587",
			SecretFile:   "connector-secrets",
			User:         "valise@example.org",
			PasswordFile: "relay-password",
		},
	}
	return cfg.WriteTOML(c.Stdout)
}

// A snippet is a piece of configuration for another program. Package configgen has its template.
type snippet struct{ name, short, long, example string }

var snippets = []snippet{
	{
		name: "systemd", short: "print a hardened systemd unit",
		long: `
Prints a hardened systemd unit that runs this binary as the owner of the node's
data directory.`,
		example: `valise config systemd --dir /srv/valise > /etc/systemd/system/valise.service`,
	},
	{
		name: "dns", short: "print the DNS records for this node",
		long: `
Prints the DNS records for the node's public host names, and those for mail client
autoconfiguration. Replace the placeholder with this machine's address.`,
		example: `valise config dns`,
	},
	{
		name: "alerts", short: "print alerting rules for Prometheus",
		long: `
Prints alerting rules for Prometheus. A comment at the top shows the scrape
configuration for this node.`,
		example: `valise config alerts > /etc/prometheus/valise.rules.yml`,
	},
	{
		name: "dashboard", short: "print a dashboard for Grafana",
		long: `
Prints a Grafana dashboard for the node's metrics, as JSON. Import it in Grafana
and select your Prometheus data source.`,
		example: `valise config dashboard > valise-dashboard.json`,
	},
	{
		name: "nginx", short: "print a reverse proxy configuration for nginx",
		long: `
Prints nginx server blocks that forward the node's public host names to its
listeners. Comments describe the changes that valise.toml needs.`,
		example: `valise config nginx > /etc/nginx/conf.d/valise.conf`,
	},
	{
		name: "caddy", short: "print a reverse proxy configuration for Caddy",
		long: `
Prints Caddyfile site blocks that forward the node's public host names to its
listeners. Comments describe the changes that valise.toml needs.`,
		example: `valise config caddy >> /etc/caddy/Caddyfile`,
	},
	{
		name: "postfix", short: "print the Postfix settings for filtering outgoing mail",
		long: `
Prints the settings for main.cf and master.cf that make Postfix pass outgoing mail
through this node. If Postfix is on another machine, they include all nodes that
have a filter with the same next hop. If the node has no filter for outgoing mail
yet, it prints the section to add to valise.toml instead.`,
		example: `valise config postfix`,
	},
	{
		name: "dovecot", short: "print the Dovecot settings for filtering incoming mail",
		long: `
Prints the Dovecot and Postfix settings that make incoming mail pass through this
node on its way to Dovecot. If the node has no filter for incoming mail yet, it
prints the section to add to valise.toml instead.`,
		example: `valise config dovecot`,
	},
	{
		name: "microsoft365", short: "print the PowerShell that routes Microsoft 365 mail through Valise",
		long: `
Prints a script for Exchange Online PowerShell that creates two connectors and a
mail flow rule for a pilot group. The script contains the connector's secret. If the
node has no connector yet, it prints the section to add to valise.toml instead.`,
		example: `valise config microsoft365`,
	},
	{
		name: "google", short: "print the steps that route Google Workspace mail through Valise",
		long: `
Prints the settings to enter in the Google Admin console. They contain the
connector's secret. If the node has no connector yet, it prints the section to add
to valise.toml instead.`,
		example: `valise config google`,
	},
}

func snippetCommands() []command {
	var commands []command
	for _, s := range snippets {
		commands = append(commands, command{
			Name: "config " + s.name, Short: s.short, Long: s.long, Examples: s.example,
			Flags: func(c *call) {
				c.DirFlag()
				c.Flags.BoolVar(&c.opt.packaged, "packaged", false,
					"use the settings of a new installation from the Debian package instead of this node's")
			},
			Run: func(ctx context.Context, c *call) error {
				v, err := c.templateValues(c.opt.packaged)
				if err != nil {
					return err
				}
				if s.name == "postfix" && v.RemoteFilter().Address != "" {
					status, _ := c.Client().Status(ctx) // the output says so if the other nodes are unknown
					v.Members = status.Members
				}
				if s.name == "dovecot" {
					if err := v.ResolveDovecot(ctx); err != nil {
						return err
					}
				}
				return configgen.Write(c.Stdout, s.name, v)
			},
		})
	}
	return commands
}

// templateValues returns the template data for this node, or for a new installation of the Debian package.
func (c *call) templateValues(packaged bool) (v configgen.Values, err error) {
	if packaged {
		v = configgen.Values{Config: node.DefaultConfig(0), Program: "/usr/bin/valise", User: "valise"}
		v.Dir = nodedir.Packaged
		v.Organisation = "example.org"
		return v, nil
	}

	v.Config, err = node.LoadConfig(c.configFile())
	if err != nil {
		return v, err
	}
	v.Program, err = os.Executable()
	if err != nil {
		return v, err
	}
	v.User = cmp.Or(nodedir.Owner(c.Dir), "valise")
	v.Dir, err = filepath.Abs(c.Dir)
	return v, err
}
