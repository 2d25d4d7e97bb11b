package session

import (
	"encoding/hex"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/textmatch"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/internal/types/mailhooks"
	"github.com/valise-mail/valise/node/web"
)

// This file renders the account page, which lists a user's mailboxes and credentials: browser sessions, device tokens,
// app passwords, passkeys and linked identities. Its forms are handled in accountforms.go.

// recentLoginWindow is how long after authenticating a user may create credentials. It stops someone at an unattended
// browser from gaining lasting access.
const recentLoginWindow = time.Hour

// A credentialItem is a revocable credential on the account page.
type credentialItem struct {
	ID, Label string
	How       string // the login method
	Scope     string // a token's restrictions, if any
	Created   string
	Current   bool // the session of this request

	createdAt time.Time
}

// An accountView is the data of the account page.
type accountView struct {
	Name      string
	Addresses []string
	Mailboxes []mailboxItem
	Adding    bool   // the user can add mailboxes
	Done      string // confirmation of the previous action
	Problem   string

	RejectedName string
	NameManaged  bool // by a directory

	Language  i18n.Lang // the user's choice, if any
	Languages []i18n.Lang

	AttachList, AttachListProblem string // the recipients who get ordinary attachments
	Mail                          mailhooks.SenderStatus

	Browsers, Devices, AppPasswords, Passkeys, Identities []credentialItem

	Headings  []web.Heading // of every table
	Filter    string
	HasFilter bool // there are enough rows to offer a filter

	SecondFactor     secondFactorItem
	Providers        []providerButton
	HasPassword      bool
	PasswordManaged  bool          // by a directory
	FolderTokens     bool          // tokens can be restricted to folders
	Stored           string        // storage use and quota
	NeedsReauth      bool          // the login is too old to create credentials
	Ceremony         *ceremonyView // nil if no passkey can be registered
	AuditLog, People bool          // whether to link to these admin pages
}

// doneMessages maps the query parameter "done" to a confirmation. Other values show nothing.
var doneMessages = map[string]i18n.Key{
	"welcome":  "account.done.password_set",
	"anew":     "account.done.password_reset",
	"before":   "secret.already_shown",
	"password": "account.done.password_changed",
	"ended":    "account.done.session_revoked",
	"revoked":  "account.done.app_password_revoked",
	"passkey":  "account.done.passkey_added",
	"linked":   "account.done.identity_added",
	"unlinked": "account.done.identity_removed",
	"added":    "account.done.mailbox_added",
	"login":    "account.done.mailbox_credentials_saved",
	"gone":     "account.done.mailbox_removed",
	"removed":  "account.done.passkey_removed",

	"name":        "account.done.name_saved",
	"language":    "account.done.language_saved",
	"attachments": "account.done.attach_list_saved",
	"factor-off":  "account.done.second_factor_off",
	"recovered":   "account.done.recovery_code_used",
}

func (pages *Pages) showAccount(w http.ResponseWriter, r *http.Request) {
	caller, err := pages.auth.callerFromCookie(r)
	if err != nil {
		pages.AskToLogIn(w, r, err)
		return
	}

	var v accountView
	if key, ok := doneMessages[r.FormValue("done")]; ok {
		v.Done = pages.langOf(r).T(key)
	}
	pages.sendAccount(w, r, http.StatusOK, caller, v)
}

// accountError shows the account page with an error message.
func (pages *Pages) accountError(w http.ResponseWriter, r *http.Request, caller authtypes.Caller, err error) {
	problem := pages.userMessage(pages.langOf(r), err)
	if problem == "" {
		pages.fail(w, r, err)
		return
	}
	pages.sendAccount(w, r, rejectionStatus(w, err), caller, accountView{Problem: problem})
}

// sendAccount completes v with the account's current state and renders the account page.
func (pages *Pages) sendAccount(w http.ResponseWriter, r *http.Request, status int, caller authtypes.Caller, v accountView) {
	lang := pages.langOf(r)
	config := &pages.auth.config
	err := config.Ledger.View(func(tx authz.Reader) (err error) {
		if config.Space != nil {
			v.Stored, err = pages.auth.storageSummary(tx, caller.Account, lang)
			if err != nil {
				return err
			}
		}
		v.Providers, err = pages.auth.providerButtons(tx)
		if err != nil {
			return err
		}
		v.NameManaged = pages.isNameManaged(tx, caller)
		v.PasswordManaged = pages.auth.hasDirectoryPassword(tx, caller.Account)
		return v.load(tx, caller, lang, web.TimeZone(r), config.Sealer.Epoch(), config.Folders)
	})
	if err == nil {
		err = v.countSlimmed(config.Mailboxes)
	}
	if err != nil {
		pages.fail(w, r, err)
		return
	}

	v.Mail = pages.senderStatus(r, caller)
	v.arrangeTables(r, lang)
	v.FolderTokens = config.Folders != nil
	v.NeedsReauth = !pages.auth.AuthenticatedRecently(caller)
	v.Adding = config.Mailboxes != nil
	v.AuditLog = caller.May(authz.Get, authz.AuditLog)
	v.People = caller.May(authz.List, authz.AllAccounts)

	if !v.NeedsReauth {
		v.Ceremony, err = pages.auth.beginPasskeyRegistration(r, caller)
		if err != nil {
			pages.fail(w, r, err)
			return
		}
	}
	if v.Ceremony != nil {
		v.Ceremony.Script = pages.script
	}
	pages.send(w, r, status, pages.account, lang.T("account.title"), v)
}

// arrangeTables filters and sorts the credentials as the request's query says.
func (v *accountView) arrangeTables(r *http.Request, lang i18n.Lang) {
	const minRowsForFilter = 6
	v.Filter = strings.TrimSpace(r.URL.Query().Get("filter"))
	isHidden := func(c credentialItem) bool {
		return !textmatch.Parse(v.Filter).Matches(c.Label, c.How, c.Scope)
	}
	rows := 0
	for _, table := range []*[]credentialItem{&v.Browsers, &v.Devices, &v.AppPasswords, &v.Passkeys} {
		rows += len(*table)
		*table = slices.DeleteFunc(*table, isHidden)
		v.Headings = web.SortTable(r, *table, "-created",
			web.TextColumn("name", lang.T("drive.list.column.name"), func(c credentialItem) string { return c.Label }),
			web.NumberColumn("created", lang.T("account.created"), func(c credentialItem) int64 { return c.createdAt.Unix() }),
		)
	}
	for i := range v.Headings { // after an error, the page has the URL of a form
		v.Headings[i].URL = "/account" + v.Headings[i].URL
	}
	v.HasFilter = rows >= minRowsForFilter || v.Filter != ""
}

// load fills in the account's name, mailboxes and credentials. epoch is the generation number of the current cookie
// key. Sessions from before a key rotation no longer work, and are omitted.
func (v *accountView) load(
	tx authz.Reader, caller authtypes.Caller, lang i18n.Lang, zone *time.Location, cookieKeyEpoch uint32, folders authtypes.Folders,
) error {
	account, err := authz.LoadAccount(tx, caller.Account)
	if err != nil {
		return err
	}
	v.Name = account.Name
	v.Language = i18n.Lang(account.ChosenLanguage)
	v.Languages = i18n.AppLanguages()
	if v.AttachListProblem == "" {
		v.AttachList = account.AttachFor
	}
	if err := v.loadMailboxes(tx, account.ID); err != nil {
		return err
	}

	// An authz.LogIn is a browser session or a device token.
	for login, err := range authz.LogIns(tx, account.ID) {
		if err != nil {
			return err
		}
		if login.Outlived(cookieKeyEpoch) {
			continue
		}
		entry := credentialItem{
			ID:        hex.EncodeToString(login.Hash[:]),
			Label:     i18n.Printable(login.Label),
			How:       methodLabel(tx, lang, login.How),
			Created:   lang.TimeIn(login.Created, zone),
			Current:   login.Hash == caller.LogIn,
			createdAt: login.Created,
		}
		if login.Kind == authz.Device {
			entry.Scope = scopeSummary(tx, lang, zone, login, folders)
			v.Devices = append(v.Devices, entry)
		} else {
			v.Browsers = append(v.Browsers, entry)
		}
	}

	for p, err := range authz.AppPasswords(tx, account.ID) {
		if err != nil {
			return err
		}
		v.AppPasswords = append(v.AppPasswords, credentialItem{
			ID:        hex.EncodeToString(p.Hash[:]),
			Label:     i18n.Printable(p.Label),
			Created:   lang.TimeIn(p.Created, zone),
			createdAt: p.Created,
		})
	}

	for p, err := range authz.Passkeys(tx, account.ID) {
		if err != nil {
			return err
		}
		v.Passkeys = append(v.Passkeys, credentialItem{
			ID:        hex.EncodeToString(p.ID),
			Label:     i18n.Printable(p.Label),
			Created:   lang.TimeIn(p.Created, zone),
			createdAt: p.Created,
		})
	}

	v.Identities, err = identityItems(tx, account.ID, lang, zone)
	if err != nil {
		return err
	}

	_, err = authz.LoadPassword(tx, account.ID)
	v.HasPassword = err == nil
	if err != nil && !errors.Is(err, authz.ErrNotFound) {
		return err
	}
	return v.loadSecondFactor(tx, account, func(t time.Time) string { return lang.TimeIn(t, zone) })
}

func (auth *Authenticator) storageSummary(tx authz.Reader, id authz.AccountID, lang i18n.Lang) (string, error) {
	stored, quota, err := auth.config.Space(tx, id)
	if err != nil {
		return "", err
	}
	if quota == 0 {
		return lang.T("account.storage.used", "used", lang.Size(stored)), nil
	}
	return lang.T("account.storage.used_of_quota", "used", lang.Size(stored), "quota", lang.Quota(quota)), nil
}

// scopeSummary describes a token's scope, folder and expiry.
func scopeSummary(tx authz.Reader, lang i18n.Lang, zone *time.Location, token authz.LogIn, folders authtypes.Folders) string {
	text := ""
	switch token.Scope {
	case authz.Reading:
		text = lang.T("account.tokens.summary.read")
	case authz.Adding:
		text = lang.T("account.tokens.summary.add")
	case authz.Editing:
		text = lang.T("account.tokens.summary.write")
	}

	if token.Folder != "" && folders != nil {
		folderPath := folders.FolderPath(tx, token.Account, token.Folder)
		if folderPath == "" {
			return lang.T("account.tokens.summary.folder_deleted", "access", text)
		}
		text = lang.T("account.tokens.summary.in_folder", "access", text, "folder", i18n.Printable(folderPath))
	}
	if !token.Expires.IsZero() {
		text = lang.T("account.tokens.summary.until", "access", text, "date", lang.TimeIn(token.Expires, zone))
	}
	return text
}

// methodLabel translates an authentication method, which may also be the name of an identity provider.
func methodLabel(tx authz.Reader, lang i18n.Lang, method string) string {
	switch method {
	case "password":
		return lang.T("account.sessions.method.password")
	case "passkey":
		return lang.T("account.sessions.method.passkey")
	case authz.ByTOTP:
		return lang.T("account.sessions.method.totp")
	case authz.ByRecoveryCode:
		return lang.T("account.sessions.method.recovery_code")
	case "code":
		return lang.T("account.sessions.method.code")
	case "invitation":
		return lang.T("account.sessions.method.invitation")
	}
	if p, err := authz.LoadProvider(tx, method); err == nil { // otherwise show the stored name
		method = p.Label
	}
	return i18n.Printable(method)
}

// AuthenticatedRecently reports whether the caller authenticated recently enough to create credentials, for any account. Tokens are
// meant for unattended use and always qualify.
func (auth *Authenticator) AuthenticatedRecently(caller authtypes.Caller) bool {
	return caller.Device || auth.config.Clock().Sub(caller.Since) < recentLoginWindow
}
