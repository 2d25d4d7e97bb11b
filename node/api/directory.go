package api

// SCIMRequest changes the SCIM settings. The zero value changes nothing.
type SCIMRequest struct {
	NewToken    bool  `json:"new_token,omitempty"` // create a token, and revoke the previous one
	RevokeToken bool  `json:"revoke_token,omitempty"`
	KeepLinks   *bool `json:"keep_links,omitempty"`
}

// SCIMStatus describes the SCIM endpoint.
type SCIMStatus struct {
	URL       string `json:"url"`
	Enabled   bool   `json:"enabled"`         // there is a token
	Token     string `json:"token,omitempty"` // only in the response that creates it
	KeepLinks bool   `json:"keep_links"`      // deactivating a user does not close their links
	Users     int    `json:"users"`
	Groups    int    `json:"groups"`
}

// LoginPolicy restricts how users log in with a browser. In a request, an empty field is left unchanged.
type LoginPolicy struct {
	Require string `json:"require,omitempty"` // none, second-factor, provider, passkey or either
	For     string `json:"for,omitempty"`     // everyone or administrators
}

// MaxImportBatch is the maximum number of accounts in an ImportRequest.
const MaxImportBatch = 100

// ImportRequest creates accounts without credentials. If any account is invalid, none is created.
type ImportRequest struct {
	Accounts []ImportAccount `json:"accounts"`
	DryRun   bool            `json:"dry_run,omitempty"`
}

// ImportAccount is an account to create. If the address has an account already, only Groups is applied.
type ImportAccount struct {
	Line    int      `json:"line"` // in the source file
	Address string   `json:"address"`
	Name    string   `json:"name,omitempty"`
	Role    string   `json:"role,omitempty"`
	Quota   string   `json:"quota,omitempty"`
	Groups  []string `json:"groups,omitempty"`
}

// ImportResult is the outcome of an import, or the expected outcome of a dry run.
type ImportResult struct {
	New      []ImportAccount `json:"new,omitempty"`
	Existing []ImportAccount `json:"existing,omitempty"`
	Errors   []ImportError   `json:"errors,omitempty"`
}

// ImportError explains why a line cannot be imported.
type ImportError struct {
	Line    int    `json:"line"`
	Message string `json:"message"`
}
