package session

import (
	"encoding/hex"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
)

// A credential is a way to access an account other than its password. The invitation page lists them for revocation,
// because the old password may have been compromised or belonged to someone else.
type credential struct {
	ID, Kind, Label, Created string

	revoke func(authz.ReadWriter) error
}

// credentialsOf lists an account's app passwords, tokens, passkeys and provider identities, and its second factor if the
// invitation can reset that. Each ID starts with a letter for its kind.
func credentialsOf(
	tx authz.Reader, id authz.AccountID, lang i18n.Lang, zone *time.Location,
) (credentials []credential, err error) {
	add := func(idPrefix string, key []byte, kindLabel, label, created string, revoke func(authz.ReadWriter) error) {
		credentials = append(credentials, credential{
			ID:      idPrefix + hex.EncodeToString(key),
			Kind:    kindLabel,
			Label:   i18n.Printable(label),
			Created: created,
			revoke:  revoke,
		})
	}

	for p, err := range authz.AppPasswords(tx, id) {
		if err != nil {
			return nil, err
		}
		add("a", p.Hash[:], lang.T("invitation.credentials.app_password"), p.Label, lang.TimeIn(p.Created, zone),
			func(rw authz.ReadWriter) error { return authz.RemoveAppPassword(rw, p.Hash) })
	}

	for l, err := range authz.LogIns(tx, id) {
		if err != nil {
			return nil, err
		}
		if l.Kind == authz.Device {
			add("l", l.Hash[:], lang.T("invitation.credentials.token"), l.Label, lang.TimeIn(l.Created, zone),
				func(rw authz.ReadWriter) error { return authz.RevokeLogIn(rw, id, l.Hash) })
		}
	}

	for p, err := range authz.Passkeys(tx, id) {
		if err != nil {
			return nil, err
		}
		add("p", p.ID, lang.T("invitation.credentials.passkey"), p.Label, lang.TimeIn(p.Created, zone),
			func(rw authz.ReadWriter) error { return authz.RemovePasskey(rw, id, p.ID) })
	}

	for i, err := range authz.Identities(tx, id) {
		if err != nil {
			return nil, err
		}
		label := i.Name
		if i.Email != "" {
			label = string(i.Email)
		}
		hash := i.Hash()
		add("i", hash[:], lang.T("invitation.credentials.identity", "provider", methodLabel(tx, lang, i.Provider)),
			label, lang.TimeIn(i.Created, zone), func(rw authz.ReadWriter) error {
				return authz.RemoveIdentity(rw, id, hash)
			})
	}

	factor, err := authz.LoadSecondFactor(tx, id)
	if factor.ID != "" && !authz.ResetNeedsCode(tx, id) {
		add("s", []byte(factor.ID), lang.T("invitation.credentials.second_factor"), "", lang.TimeIn(factor.Created, zone),
			func(rw authz.ReadWriter) error {
				authz.RemoveSecondFactor(rw, id)
				return nil
			})
	}
	return credentials, err
}

// revokeCredentials revokes all credentials whose IDs are not in keep, and returns their number.
func revokeCredentials(tx authz.ReadWriter, id authz.AccountID, keep []string) (revoked int, err error) {
	kept := map[string]bool{}
	for _, credentialID := range keep {
		kept[credentialID] = true
	}

	credentials, err := credentialsOf(tx, id, i18n.English, time.UTC)
	if err != nil {
		return 0, err
	}
	for _, c := range credentials {
		if !kept[c.ID] {
			if err := c.revoke(tx); err != nil {
				return revoked, err
			}
			revoked++
		}
	}
	return revoked, nil
}
