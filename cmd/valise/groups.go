package main

import "github.com/valise-mail/valise/cmd/valise/internal/cli"

// overviewGroups is the content of "valise help". Keep it to about one screen.
var overviewGroups = []cli.Group{
	{Title: "Connect this computer", Commands: []string{"login", "sync", "mount", "status"}},
	{Title: "Work with your files", Commands: []string{"ls", "cp", "mv", "rm", "search", "versions", "trash"}},
	{Title: "Share your files", Commands: []string{"link", "send", "sent", "folder share"}},
	{
		Title:    "Run a server (for operators)",
		Commands: []string{"setup", "check", "account add", "cluster invite", "backup"},
	},
}

// groups lists every command. The name of a group must not be the name of a command, because
// "valise help NAME" accepts both.
var groups = []cli.Group{
	{
		Name: "device", Title: "Log in, sync and mount",
		Commands: []string{
			"login", "logout", "whoami", "sync", "unsync", "pause", "resume", "bandwidth", "exclude", "include",
			"mount", "keep-offline", "unmount", "status", "version", "completion",
		},
	},
	{
		Name: "drive", Title: "Work with the files in your drive",
		Commands: []string{
			"ls", "cp", "mv", "mkdir", "rm", "search", "watch", "versions", "rewind",
			"lock", "unlock", "trash", "trash restore", "trash empty",
		},
	},
	{
		Name: "sharing", Title: "Share files and folders",
		Commands: []string{
			"access", "link", "edit-link", "request", "send", "sent", "restrict",
			"members", "folder share", "folder list", "folder members", "folder links",
		},
	},
	{
		Name: "server", Title: "Set up and run a node", Operator: true,
		Commands: []string{
			"demo", "setup", "init", "serve", "check", "reload", "scrub", "node passphrase", "node prepare-restart",
		},
	},
	{
		Name: "cluster", Title: "Manage nodes and replication", Operator: true,
		Commands: []string{
			"cluster invite", "cluster revoke-ticket", "join", "cluster replication", "cluster primary-site",
			"node capacity", "node drain", "node undrain", "node witness", "node move", "node leave",
			"cluster remove", "cluster recover", "cluster rolled-back", "keys rotate",
		},
	},
	{
		Name: "accounts", Title: "Manage accounts, groups and single sign-on", Operator: true,
		Commands: []string{
			"account add", "account invite", "account list", "account show",
			"account password", "account passwords", "account logins",
			"account role", "account quota", "account language",
			"account disable", "account enable", "account merge", "account offboard", "account delete",
			"group", "provider add", "provider list", "provider remove",
			"account import", "account login-policy", "ldap", "scim",
		},
	},
	{
		Name: "mail", Title: "Manage mail delivery and chat integrations", Operator: true,
		Commands: []string{
			"mail rules", "mail rules add", "mail rules edit", "mail rules remove", "mail explain",
			"domain add", "domain list", "domain remove",
			"mailbox add", "mailbox list", "mailbox test", "mailbox rotate", "mailbox alias", "mailbox remove",
			"mailbox slim", "mailbox unslim", "domain slimming",
			"outbox", "outbox retry", "outbox drop", "mail archive", "mail stats", "trace", "message restore",
			"chat add", "chat list", "chat remove",
		},
	},
	{
		Name: "partners", Title: "Manage partner organisations", Operator: true,
		Commands: []string{"partner add", "partner list", "partner test", "partner remove"},
	},
	{
		Name: "content", Title: "Manage the files and links of any account", Operator: true,
		Commands: []string{
			"files", "put", "import", "share", "links", "revoke", "delete", "receipt", "cluster folders", "cluster access",
			"account access", "account undelete", "sharing policy", "dlp", "scan test", "branding",
		},
	},
	{
		Name: "backups", Title: "Back up and restore", Operator: true,
		Commands: []string{
			"backup", "backup keys", "revocations", "backup list", "backup verify", "backup test-restore",
			"backup prune", "backup give-up", "backup forget", "restore-file", "backup restore", "links open",
			"links unlock", "reopen",
		},
	},
	{
		Name: "compliance", Title: "Audit, retention and legal holds", Operator: true,
		Commands: []string{
			"audit list", "audit head", "audit verify", "audit erase", "hold", "cluster retention", "export",
		},
	},
	{
		Name: "config", Title: "Generate configuration and documentation", Operator: true,
		Commands: []string{
			"config example", "config systemd", "config dns", "config nginx", "config caddy",
			"config postfix", "config dovecot", "config microsoft365", "config google", "config alerts", "config dashboard", "manual",
		},
	},
}
