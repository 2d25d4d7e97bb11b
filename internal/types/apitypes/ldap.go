package apitypes

import (
	"time"
)

// LDAPRequest applies any changes to the LDAP settings, and synchronises. Empty fields are left unchanged.
type LDAPRequest struct {
	URLs      []string `json:"urls,omitempty"`
	BindDN    string   `json:"bind_dn,omitempty"`
	Password  string   `json:"password,omitempty"`
	BaseDN    string   `json:"base_dn,omitempty"`
	CA        *string  `json:"ca,omitempty"` // PEM
	Group     *string  `json:"group,omitempty"`
	KeepLinks *bool    `json:"keep_links,omitempty"`

	DryRun     bool `json:"dry_run,omitempty"`
	Confirm    int  `json:"confirm,omitempty"` // the number of removals to allow
	Disconnect bool `json:"disconnect,omitempty"`
}

// LDAPStatus describes the connected directory. URLs is empty if there is none.
type LDAPStatus struct {
	URLs      []string `json:"urls,omitempty"`
	BindDN    string   `json:"bind_dn,omitempty"`
	BaseDN    string   `json:"base_dn,omitempty"`
	Group     string   `json:"group,omitempty"`
	KeepLinks bool     `json:"keep_links"`

	Synced    time.Time `json:"synced,omitzero"`
	Error     string    `json:"error,omitempty"` // of the latest attempt
	Users     int       `json:"users"`           // active ones in the directory
	Groups    int       `json:"groups"`
	Waiting   int       `json:"waiting"`   // removals that need a confirmation
	Conflicts int       `json:"conflicts"` // changes that could not be made

	Rejected bool             `json:"rejected,omitempty"` // the directory has rejected the service account
	Tests    []LDAPServerTest `json:"tests,omitempty"`    // by the node that answers

	Changes []LDAPChange `json:"changes,omitempty"` // only in response to an LDAPRequest
}

// An LDAPChange is a difference between the directory and Valise.
type LDAPChange struct {
	// create, adopt, update, deactivate, reactivate, release, skip, create group, update group or delete group
	Action  string `json:"action"`
	Name    string `json:"name"`              // a user's address, or a name
	Problem string `json:"problem,omitempty"` // why the change is not made
}

// An LDAPServerTest says whether a node can check passwords with a server.
type LDAPServerTest struct {
	URL     string `json:"url"`
	Problem string `json:"problem,omitempty"`
	Hint    string `json:"hint,omitempty"`
}
