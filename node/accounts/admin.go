package accounts

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/precondition"
	"github.com/valise-mail/valise/internal/format/shelltext"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/accounts/loginchanges"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// Accounts lists all accounts that are not deleted, sorted by address, or returns one account with its mailboxes.
func (a Admin) Accounts(ctx context.Context, r api.AccountsRequest) (api.AccountsResponse, error) {
	response := api.AccountsResponse{Accounts: []api.AccountStatus{}}
	if r.Account != "" {
		id, err := a.Account(ctx, r.Account)
		if err != nil {
			return response, err
		}
		status, err := a.accountWithMailboxes(id)
		response.Accounts = append(response.Accounts, status)
		return response, err
	}

	err := a.Service.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for account, err := range authz.Accounts(tx) {
			if err != nil {
				return err
			}
			if account.Status == authz.Gone {
				continue
			}
			s, err := statusOf(tx, account)
			if err != nil {
				return err
			}
			response.Accounts = append(response.Accounts, s)
		}
		return nil
	})

	slices.SortFunc(response.Accounts, func(a, b api.AccountStatus) int {
		return cmp.Compare(strings.Join(a.Addresses, " "), strings.Join(b.Addresses, " "))
	})
	return response, err
}

func (a Admin) accountWithMailboxes(id authz.AccountID) (api.AccountStatus, error) {
	status, err := a.AccountStatus(id)
	if err != nil {
		return status, err
	}
	status.Mailboxes, err = a.mailboxes().MailboxesOf(id)
	return status, err
}

// AccountStatus returns the summary of one account.
func (a Admin) AccountStatus(id authz.AccountID) (s api.AccountStatus, err error) {
	err = a.Service.Cluster.Ledger.View(func(tx *replication.Tx) error {
		account, err := authz.LoadAccount(tx, id)
		if err != nil {
			return err
		}
		s, err = statusOf(tx, account)
		return err
	})
	if s.Status == authz.Disabled.String() {
		// Unheard lists the nodes that may not know yet that the account is disabled.
		s.Unconfirmed = a.Service.Cluster.UnreachableFullNodes()
	}
	return s, err
}

// statusOf summarises an account's state, addresses, credentials and storage use.
func statusOf(tx *replication.Tx, account authz.Account) (api.AccountStatus, error) {
	status := api.AccountStatus{
		Account:    string(account.ID),
		Addresses:  []string{},
		Name:       account.Name,
		Status:     stateOf(account),
		AdminRoles: account.AdminRoles.String(), // the account's roles
		Created:    account.Created,
		Language:   account.Language,
		LastLogIn:  authz.LastLogIn(tx, account.ID),
		Former:     operator.AddressStrings(account.Former), // addresses that it no longer has
	}
	if account.Status == authz.Disabled {
		status.Offboarded = account.Offboarded
		status.LinksKept = account.KeepLinks
		status.Deactivated = account.Deactivated
	}

	for mailbox, err := range authz.Mailboxes(tx, account.ID) {
		if err != nil {
			return status, err
		}
		status.Addresses = append(status.Addresses, string(mailbox.Address))
		mailbox, err = authz.ResolveServer(tx, mailbox)
		if err != nil {
			return status, err
		}
		if mailbox.NextHop == "" { // no outgoing mail server
			status.NoServer = true
		}
		for _, alias := range mailbox.Aliases {
			status.Addresses = append(status.Addresses, string(alias))
		}
	}

	_, err := authz.LoadPassword(tx, account.ID)
	if err != nil && !errors.Is(err, authz.ErrNotFound) {
		return status, err
	}
	status.Password = err == nil
	status.SecondFactor = authz.HasSecondFactor(tx, account.ID)
	// Count's second argument is an optional filter; nil counts everything.
	status.Passkeys, err = operator.Count(authz.Passkeys(tx, account.ID), nil)
	if err != nil {
		return status, err
	}
	status.LogIns, err = operator.Count(liveLogIns(tx, account.ID), nil)
	if err != nil {
		return status, err
	}
	status.AppPasswords, err = operator.Count(authz.AppPasswords(tx, account.ID), nil)
	if err != nil {
		return status, err
	}
	status.Space, err = blobs.SpaceOf(tx, account.ID)
	return status, err
}

// statusUnchanged is the status of an accountChange that neither enables nor disables the account.
const statusUnchanged authz.Status = 0

// An accountChange holds the validated settings of a ChangeAccountRequest. Nil fields are left unchanged.
type accountChange struct {
	status   authz.Status
	roles    *authz.AdminRoles
	quota    *int64
	language *string // "" follows the language of each message
}

// parseAccountChange validates all settings of a request except the mail server.
func parseAccountChange(r api.ChangeAccountRequest) (accountChange, error) {
	var change accountChange
	switch r.Status {
	case "":
		change.status = statusUnchanged
	case authz.Active.String():
		change.status = authz.Active
	case authz.Disabled.String():
		change.status = authz.Disabled
	default:
		return change, errkind.Invalidf("status %q: expected active or disabled", r.Status)
	}

	if r.AdminRoles != "" {
		roles, err := authz.ParseAdminRoles(r.AdminRoles)
		if err != nil {
			return change, err
		}
		change.roles = &roles
	}
	if r.Quota != "" {
		quota, err := blobs.ParseQuota(r.Quota)
		if err != nil {
			return change, err
		}
		change.quota = &quota
	}
	if r.Language != "" {
		language, err := parseLanguage(r.Language)
		if err != nil {
			return change, err
		}
		change.language = &language
	}
	return change, nil
}

func parseLanguage(name string) (string, error) {
	if name == "message" {
		return "", nil
	}
	if !slices.Contains(mailgw.Languages(), name) {
		return "", errhint.Add(errkind.Invalidf("unsupported language %q", name),
			`use "message" to follow each message's language, or one of `+strings.Join(mailgw.Languages(), ", "))
	}
	return name, nil
}

// applySettings stores the roles, quota and language. It does not change the status.
func (c accountChange) applySettings(ctx context.Context, tx *replication.Tx, id authz.AccountID) error {
	if c.roles != nil {
		account, err := authz.LoadAccount(tx, id)
		if err != nil {
			return err
		}
		if err := precondition.Check(ctx, account.AdminRoles.String(), c.roles.String()); err != nil {
			return err
		}
		if err := authz.SetRoles(tx, id, *c.roles); err != nil {
			return err
		}
	}
	if c.quota != nil {
		if err := authz.SetQuota(tx, id, *c.quota); err != nil {
			return err
		}
	}
	if c.language != nil {
		return authz.SetLanguage(tx, id, *c.language)
	}
	return nil
}

// describeChange returns the text of a request's audit event, such as "active auditor quota none".
func describeChange(r api.ChangeAccountRequest) string {
	details := []string{r.Status, r.AdminRoles}
	if r.Language != "" {
		details = append(details, "language "+r.Language)
	}
	if r.Quota != "" {
		details = append(details, "quota "+r.Quota)
	}
	words := strings.Fields(strings.Join(details, " ")) // drops empty details and extra spaces
	return strings.Join(words, " ")
}

// ChangeAccount updates an account's status, roles, quota, language or mail server. Empty fields are left
// unchanged.
func (a Admin) ChangeAccount(ctx context.Context, r api.ChangeAccountRequest) (api.AccountStatus, error) {
	change, err := parseAccountChange(r)
	if err != nil {
		return api.AccountStatus{}, err
	}
	id, err := a.Account(ctx, r.Account)
	if err != nil {
		return api.AccountStatus{}, err
	}

	if r.Mailbox != nil {
		r.Mailbox.Account = string(id)
		if err := a.mailboxes().SetServer(ctx, id, *r.Mailbox); err != nil {
			return api.AccountStatus{}, err
		}
		if change == (accountChange{}) { // only the mailbox was to be changed
			return a.AccountStatus(id)
		}
	}

	event := a.NewEvent(adminlog.AccountChanged).Of(id).WithDetail("%s", describeChange(r))
	if err := a.applyChange(ctx, id, change, event); err != nil {
		return api.AccountStatus{}, records.WithHint(err)
	}

	response, err := a.AccountStatus(id)
	if change.status == authz.Disabled {
		// Unheard lists the nodes that may not know yet that the account is disabled.
		response.Unconfirmed = a.Service.Cluster.Unapplied(ctx)
	}
	return response, err
}

// applyChange stores the settings and the audit event in one transaction. A status change may need further ones.
func (a Admin) applyChange(ctx context.Context, id authz.AccountID, change accountChange, event adminlog.Event) error {
	var done bool
	err := a.Update(ctx, func(tx *replication.Tx) (err error) {
		adminlog.Record(tx, event)
		if err := change.applySettings(ctx, tx, id); err != nil {
			return err
		}
		done, err = setStatus(tx, id, change.status)
		return err
	})
	if err != nil || done {
		return err
	}
	return paging.UpdateUntilDone(ctx, a.Update, func(tx *replication.Tx) (more bool, err error) {
		done, err := setStatus(tx, id, change.status)
		return !done, err
	})
}

// setStatus enables or disables an account. Call it in new transactions until it reports done.
//
// Disabling takes effect in the first transaction. Enabling only takes effect once all earlier logins and app passwords
// are revoked, so that a stolen device does not regain access even if the disabling was interrupted.
func setStatus(tx *replication.Tx, id authz.AccountID, newStatus authz.Status) (done bool, err error) {
	account, err := authz.LoadAccount(tx, id)
	if err != nil || newStatus == statusUnchanged {
		return true, err
	}

	enabling := newStatus == authz.Active
	if enabling {
		if isSuspended(account) {
			return false, suspendedError(string(id))
		}
		if account.Status == authz.Active {
			return true, nil
		}
		if user, err := provisioning.LoadUser(tx, id); err == nil && account.Deactivated && !user.Removed && provisioning.HasLDAPPassword(tx, id) {
			return false, errhint.Add(errkind.Errorf(errkind.Forbidden, "this user is disabled or expired in the directory, so enable them there"),
				`for a shared mailbox, run "valise ldap --settle local `+shelltext.Argument(user.Address)+`"`)
		}
		if err := CheckNotOffboarding(tx, id); err != nil {
			return false, err
		}
	}

	allRevoked, err := authz.RevokeSecrets(tx, id, blobs.DeleteBatchSize)
	if err != nil {
		return false, err
	}
	if enabling && !allRevoked {
		return false, nil
	}
	return allRevoked, errors.Join(authz.SetStatus(tx, id, newStatus), CloseUnmergedLinks(tx, id))
}

// invitationTTL is how long an invitation is valid.
const invitationTTL = 24 * time.Hour

// InviteAccount returns a single-use link at which the account's user can set up their login.
func (a Admin) InviteAccount(ctx context.Context, r api.InviteAccountRequest) (api.AccountInvited, error) {
	if a.Service.Config.HasNoPages() {
		return api.AccountInvited{},
			errhint.Add(errkind.Invalidf("cannot create an invitation: this node has no app server"),
				"run it on a node with [listen] app, or set public.app")
	}
	id, err := a.Account(ctx, r.Account)
	if err != nil {
		return api.AccountInvited{}, err
	}

	invitation, response := a.Invitation(id)
	event := a.NewEvent(adminlog.AccountInvited).Of(id)
	err = a.Update(ctx, func(tx *replication.Tx) error {
		if err := checkCanLogIn(tx, id, r.Account); err != nil {
			return err
		}
		// The account needs an address. The loop returns at its first mailbox.
		for _, err := range authz.Mailboxes(tx, id) {
			adminlog.Record(tx, event)
			return errors.Join(err, authz.PutInvitation(tx, invitation))
		}
		return errhint.Add(fmt.Errorf("%s: %w", r.Account, api.ErrNoAddress),
			`add an address first with "valise mailbox add --account"`)
	})
	if err != nil {
		return api.AccountInvited{}, records.WithHint(err)
	}
	return response, nil
}

// checkCanLogIn returns an error with a hint if the account is disabled or suspended, and so must not get new
// credentials.
func checkCanLogIn(tx *replication.Tx, id authz.AccountID, name string) error {
	account, err := authz.LoadAccount(tx, id)
	if err != nil {
		return err
	}
	if account.Status == authz.Disabled {
		hint := `run "valise account enable" first`
		if account.Offboarded {
			hint = `the user was offboarded; to give the address to a new user, run "valise account add --successor"`
		}
		return errhint.Add(fmt.Errorf("account %s: %w", name, authz.ErrDisabled), hint)
	}
	if isSuspended(account) {
		return suspendedError(name)
	}
	return nil
}

// Invitation generates an invitation. It returns the record for the caller to store, and the response to show
// afterwards.
func (a Admin) Invitation(id authz.AccountID) (authz.Invitation, api.AccountInvited) {
	now := a.Service.Cluster.Now()
	secret := authz.NewSecret()
	record := authz.Invitation{Account: id, Hash: secret.Hash(), Created: now, Expires: now.Add(invitationTTL), IssuedBy: a.By}
	return record, api.AccountInvited{
		Account: string(id),
		Link:    a.Service.LoginURLs.InvitationURL(id, secret),
		Expires: record.Expires,
	}
}

// A credential pairs the API's description of a credential with a function that revokes it.
type credential struct {
	api.Credential
	revoke func(tx *replication.Tx) error
}

// A credentialLister returns an account's credentials of one kind.
type credentialLister func(*replication.Tx, authz.AccountID) ([]credential, error)

// Credentials lists an account's app passwords or logins. It first revokes those whose IDs are in r.End, or all of them
// if r.EndAll is set.
func (a Admin) Credentials(ctx context.Context, r api.CredentialsRequest) (api.CredentialsResponse, error) {
	response := api.CredentialsResponse{Credentials: []api.Credential{}}
	listers := map[string]credentialLister{
		"app-passwords": appPasswordsOf,
		"logins":        logInsOf,
	}
	list := listers[r.Kind]
	if list == nil {
		return response, errkind.Invalidf("credentials of kind %q: expected app-passwords or logins", r.Kind)
	}
	id, err := a.Account(ctx, r.Account)
	if err != nil {
		return response, err
	}

	if r.EndAll || len(r.End) > 0 {
		response.Ended, err = a.revokeCredentials(ctx, id, list, r)
		if err != nil {
			return response, records.WithHint(err)
		}
	}

	err = a.Service.Cluster.Ledger.View(func(tx *replication.Tx) error {
		credentials, err := list(tx, id)
		for _, c := range credentials {
			response.Credentials = append(response.Credentials, c.Credential)
		}
		return err
	})
	return response, err
}

// revokeCredentials revokes the credentials that r selects, and returns their number.
func (a Admin) revokeCredentials(
	ctx context.Context, id authz.AccountID, list credentialLister, r api.CredentialsRequest,
) (count int, err error) {
	event := a.NewEvent(adminlog.CredentialRevoked).Of(id)
	now := a.Service.Cluster.Clock()
	err = a.Update(ctx, func(tx *replication.Tx) error {
		credentials, err := list(tx, id)
		if err != nil {
			return err
		}
		if !r.EndAll {
			credentials, err = selectByIDPrefix(credentials, r.End)
			if err != nil {
				return err
			}
		}

		err = loginchanges.Watch(tx, id, now, func() error { return revokeAll(tx, credentials) })
		if err != nil {
			return err
		}
		count = len(credentials)
		if count > 0 {
			adminlog.Record(tx, event.WithDetail("%d %s", count, r.Kind))
		}
		// Logging out everywhere also ends the email verifications with which browsers open the user's links.
		if r.EndAll && r.Kind == "logins" {
			return authz.RevokeVerifications(tx, id, now)
		}
		return nil
	})
	return count, err
}

func revokeAll(tx *replication.Tx, credentials []credential) error {
	for _, c := range credentials {
		if err := c.revoke(tx); err != nil {
			return err
		}
	}
	return nil
}

// selectByIDPrefix returns the credential for each ID prefix. It fails unless each prefix has exactly one match.
func selectByIDPrefix(credentials []credential, prefixes []string) (selected []credential, err error) {
	for _, prefix := range prefixes {
		var found []credential
		for _, c := range credentials {
			if prefix != "" && strings.HasPrefix(c.ID, prefix) {
				found = append(found, c)
			}
		}
		switch len(found) {
		case 0:
			return nil, errhint.Add(errkind.Invalidf("the account has no credential %q", prefix),
				"run the command without that option to list the IDs")
		case 1:
			selected = append(selected, found[0])
		default:
			return nil, errhint.Add(errkind.Invalidf("%d credential IDs begin with %q", len(found), prefix), "give a longer prefix")
		}
	}
	return selected, nil
}

func appPasswordsOf(tx *replication.Tx, id authz.AccountID) (credentials []credential, err error) {
	for p, err := range authz.AppPasswords(tx, id) {
		if err != nil {
			return nil, err
		}
		credentials = append(credentials, credential{
			api.Credential{ID: shortID(p.Hash), Kind: "app-password", Label: p.Label, Created: p.Created},
			func(tx *replication.Tx) error { return authz.RemoveAppPassword(tx, p.Hash) },
		})
	}
	return credentials, nil
}

// liveLogIns yields an account's logins, except for sessions that a key rotation has invalidated.
func liveLogIns(tx *replication.Tx, id authz.AccountID) iter.Seq2[authz.LogIn, error] {
	return func(yield func(authz.LogIn, error) bool) {
		epochs, err := keyring.LoadEpochs(tx)
		if err != nil {
			yield(authz.LogIn{}, err)
			return
		}
		for login, err := range authz.LogIns(tx, id) {
			// An epoch is the generation of a key. Skip sessions from before the cookie key was last rotated.
			if err == nil && login.Outlived(epochs.Of(keyring.Cookie)) {
				continue
			}
			if !yield(login, err) {
				return
			}
		}
	}
}

// logInsOf returns an account's sessions, device tokens, passkeys and provider identities.
func logInsOf(tx *replication.Tx, id authz.AccountID) (credentials []credential, err error) {
	for login, err := range liveLogIns(tx, id) {
		if err != nil {
			return nil, err
		}
		c := api.Credential{ID: shortID(login.Hash), Kind: login.Kind.String(), Label: login.Label, How: login.How, Created: login.Created}
		if !login.Expires.IsZero() {
			c.Expires = &login.Expires
		}
		credentials = append(credentials, credential{
			c,
			func(tx *replication.Tx) error { return authz.RevokeLogIn(tx, id, login.Hash) },
		})
	}

	for passkey, err := range authz.Passkeys(tx, id) {
		if err != nil {
			return nil, err
		}
		credentials = append(credentials, credential{
			api.Credential{ID: shortID(sha256.Sum256(passkey.ID)), Kind: "passkey", Label: passkey.Label, Created: passkey.Created},
			func(tx *replication.Tx) error { return authz.RemovePasskey(tx, id, passkey.ID) },
		})
	}

	for identity, err := range authz.Identities(tx, id) {
		if err != nil {
			return nil, err
		}
		credentials = append(credentials, credential{
			api.Credential{
				ID:      shortID(identity.Hash()),
				Kind:    "identity",
				Label:   identity.Provider,
				How:     cmp.Or(string(identity.Email), identity.Name),
				Created: identity.Created,
			},
			func(tx *replication.Tx) error { return authz.RemoveIdentity(tx, id, identity.Hash()) },
		})
	}
	return credentials, nil
}

// shortID returns an ID that is long enough to distinguish one account's credentials.
func shortID(hash [32]byte) string { return hex.EncodeToString(hash[:5]) }
