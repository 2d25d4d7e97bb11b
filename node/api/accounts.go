package api

import (
	"time"
)

// AccountsRequest selects one account or all accounts.
type AccountsRequest struct {
	Account string `json:"account,omitempty"` // an address or id; empty: all
}

// AccountsResponse lists accounts, sorted by their first address.
type AccountsResponse struct {
	Accounts []AccountStatus `json:"accounts"`
}

// AccountStatus describes an account.
type AccountStatus struct {
	Account    string    `json:"account"`
	Addresses  []string  `json:"addresses"`        // each mailbox address, followed by its aliases
	Former     []string  `json:"former,omitempty"` // addresses that were reassigned to another account
	Name       string    `json:"name,omitempty"`
	Status     string    `json:"status"` // active, suspended, disabled, leaving
	AdminRoles string    `json:"office"` // the role: administrator, auditor, both separated by a comma, or none
	Created    time.Time `json:"created"`
	Language   string    `json:"language,omitempty"` // language of the text around links; empty: that of each message

	Deactivated bool `json:"deactivated,omitempty"` // disabled by the directory, through SCIM

	Password     bool `json:"password"`                // whether a login password is set
	SecondFactor bool `json:"second_factor,omitempty"` // whether an authenticator app is set up
	Passkeys     int  `json:"passkeys"`
	LogIns       int  `json:"logins"`
	AppPasswords int  `json:"app_passwords"`

	Unconfirmed []string `json:"unheard,omitempty"` // unreachable nodes that may not know yet that the account is disabled

	Offboarded bool `json:"offboarded,omitempty"` // it is disabled because its user has left
	LinksKept  bool `json:"links_kept,omitempty"` // the links of an offboarded or deactivated account still work

	NoServer bool `json:"no_server,omitempty"` // one of its mailboxes has no next hop

	Space

	Mailboxes []MailboxStatus `json:"mailboxes,omitempty"` // set only if a single account was requested

	LastLogIn time.Time `json:"last_login,omitzero"` // with a browser
}

// Space is an account's storage usage. It covers all file versions and stored original messages. Identical content is
// counted once.
type Space struct {
	Stored int64 `json:"stored"`          // bytes
	Quota  int64 `json:"quota,omitempty"` // bytes; 0: unlimited
}

// QuotaRequest changes the default quota, which applies to accounts that have no quota of their own.
type QuotaRequest struct {
	Quota string `json:"quota,omitempty"` // as in ChangeAccountRequest; empty: unchanged
}

// QuotaResponse reports the default quota.
type QuotaResponse struct {
	Quota int64 `json:"quota"` // bytes; 0: unlimited
}

// MailboxStatus describes a mailbox and its mail servers.
type MailboxStatus struct {
	Address string `json:"address"`
	NextHop string `json:"next_hop,omitempty"` // host:port; if empty, app passwords cannot send mail
	TLS     string `json:"tls,omitempty"`      // as in MailboxRequest
	User    string `json:"user,omitempty"`
	IMAP    string `json:"imap,omitempty"` // host:port of the server that stores copies of sent messages
	Sent    string `json:"sent,omitempty"` // IMAP folder for the copies; empty: the server's Sent folder

	Account  string   `json:"account,omitempty"`
	Own      string   `json:"own,omitempty"` // next hop for logins with the mailbox's own password; empty: not allowed
	Aliases  []string `json:"aliases,omitempty"`
	Verified string   `json:"proven,omitempty"` // who verified the address: administrator or server

	Connector string `json:"connector,omitempty"` // the connector that serves its domain, if any: microsoft365 or google
}

// ChangeAccountRequest updates an account. Empty fields are left unchanged.
type ChangeAccountRequest struct {
	Account    string `json:"account"`          // an address or id
	Status     string `json:"status,omitempty"` // active or disabled
	AdminRoles string `json:"office,omitempty"` // the role, as in AccountStatus
	Quota      string `json:"quota,omitempty"`  // a size such as 20GiB, "none" for unlimited, or "default"
	// Language is a tag such as "en", "fr" or "zh-TW", or "message" to use the language of each message.
	Language string `json:"language,omitempty"`
	// Mailbox sets the mail servers of one of the account's mailboxes. Its Account field is ignored.
	Mailbox *MailboxRequest `json:"mailbox,omitempty"`
}

// DeleteAccountRequest names the account to delete.
type DeleteAccountRequest struct {
	Account string `json:"account"`        // an address or id
	Plan    bool   `json:"plan,omitempty"` // dry run
}

// AccountDeletion reports what deleting an account removes, and whether the deletion is complete.
type AccountDeletion struct {
	Account      string   `json:"account"`
	Addresses    []string `json:"addresses"`              // addresses that become available again
	Files        int      `json:"files"`                  // files left to delete, with all their versions
	Links        int      `json:"links"`                  // messages and shares whose links still work
	Slimmed      int      `json:"slimmed,omitempty"`      // slimmed messages that lose their attachments
	SlimmedText  string   `json:"slimmed_text,omitempty"` // their number, mailboxes and period
	LogIns       int      `json:"logins"`
	AppPasswords int      `json:"app_passwords"`
	Done         bool     `json:"done"`

	Locks []FileLock `json:"locks,omitempty"` // its files that other users have locked, by name
}

// InviteAccountRequest names the account to invite.
type InviteAccountRequest struct {
	Account string `json:"account"`        // an address or id
	Send    bool   `json:"send,omitempty"` // HTTP API only: also email the invitation
}

// AccountInvited is an invitation. Keep it secret: anyone who opens the link can set the account's password.
type AccountInvited struct {
	Account string    `json:"account"`
	Link    string    `json:"link"`
	Expires time.Time `json:"expires"`

	// If the invitation was to be emailed, one of these is set.
	SentTo    string `json:"sent_to,omitempty"`
	SendError string `json:"send_error,omitempty"`

	// Slimmed counts the slimmed messages that a predecessor has left in the mailbox.
	Slimmed int `json:"slimmed,omitempty"`
}

// CredentialsRequest lists an account's credentials, after revoking those that End or EndAll select. End holds ids or
// unique prefixes of ids.
type CredentialsRequest struct {
	Account string   `json:"account"`           // an address or id
	Kind    string   `json:"kind"`              // app-passwords, or logins (browsers, devices, passkeys, provider identities)
	End     []string `json:"end,omitempty"`     // ids, or unique prefixes of ids, of the credentials to revoke
	EndAll  bool     `json:"end_all,omitempty"` // revoke all credentials of this kind
}

// CredentialsResponse lists the remaining credentials. Ended is the number that were revoked.
type CredentialsResponse struct {
	Credentials []Credential `json:"credentials"`
	Ended       int          `json:"ended"` // number of revoked credentials
}

// A Credential authenticates a client as an account.
type Credential struct {
	ID      string     `json:"id"`
	Kind    string     `json:"kind"` // app-password, browser, device, passkey
	Label   string     `json:"label,omitempty"`
	How     string     `json:"how,omitempty"` // the login method, for a browser or device
	Created time.Time  `json:"created"`
	Expires *time.Time `json:"expires,omitempty"`
}
