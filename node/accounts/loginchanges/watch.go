// Package loginchanges emails users when the ways to log in to their account change, so that they notice an intruder.
package loginchanges

import (
	"errors"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
)

// A change is one way in which an account's login methods differ. The values are stored.
type change string

const (
	passwordSet          change = "password"
	passkeyAdded         change = "passkey added"
	passkeyRemoved       change = "passkey removed"
	providerAdded        change = "provider added"
	providerRemoved      change = "provider removed"
	secondFactorOn       change = "second factor on"
	secondFactorOff      change = "second factor off"
	secondFactorReplaced change = "second factor replaced"
	newRecoveryCodes     change = "recovery codes"
)

// Watch calls update. If that changes how an account logs in, it queues an email to its user in the same transaction.
func Watch(tx authz.ReadWriter, id authz.AccountID, now time.Time, update func() error) error {
	before, err := loadMethods(tx, id)
	if err != nil {
		return err
	}
	if err := update(); err != nil {
		return err
	}
	after, err := loadMethods(tx, id)
	if err != nil {
		return err
	}

	changes := after.changesSince(before)
	if len(changes) == 0 {
		return nil
	}
	return enqueue(tx, id, changes, now)
}

// methods are the ways to log in to an account.
type methods struct {
	password   authz.Password
	passkeys   []string
	identities [][32]byte
	factor     authz.SecondFactor
}

func loadMethods(tx authz.Reader, id authz.AccountID) (m methods, err error) {
	m.password, err = authz.LoadPassword(tx, id)
	if err != nil && !errors.Is(err, authz.ErrNotFound) {
		return m, err
	}
	for passkey, err := range authz.Passkeys(tx, id) {
		if err != nil {
			return m, err
		}
		m.passkeys = append(m.passkeys, string(passkey.ID))
	}
	for identity, err := range authz.Identities(tx, id) {
		if err != nil {
			return m, err
		}
		m.identities = append(m.identities, identity.Hash())
	}
	m.factor, err = authz.LoadSecondFactor(tx, id)
	return m, err
}

func (m methods) isEmpty() bool {
	return m.password.PHC == "" && len(m.passkeys) == 0 && len(m.identities) == 0 && m.factor.ID == ""
}

// changesSince omits what happens in normal use: an account's first password, a new hash of the same password, and a
// recovery code that is spent.
func (m methods) changesSince(before methods) (changes []change) {
	note := func(c change, hasHappened bool) {
		if hasHappened {
			changes = append(changes, c)
		}
	}
	note(passwordSet, !before.isEmpty() && !m.password.Changed.Equal(before.password.Changed))
	note(passkeyAdded, hasOthers(m.passkeys, before.passkeys))
	note(passkeyRemoved, hasOthers(before.passkeys, m.passkeys))
	note(providerAdded, hasOthers(m.identities, before.identities))
	note(providerRemoved, hasOthers(before.identities, m.identities))

	switch {
	case m.factor.ID == before.factor.ID:
		note(newRecoveryCodes, hasOthers(m.factor.RecoveryCodes, before.factor.RecoveryCodes))
	case before.factor.ID == "":
		changes = append(changes, secondFactorOn)
	case m.factor.ID == "":
		changes = append(changes, secondFactorOff)
	default:
		changes = append(changes, secondFactorReplaced)
	}
	return changes
}

// hasOthers reports whether items has an element that known lacks.
func hasOthers[T comparable](items, known []T) bool {
	return slices.ContainsFunc(items, func(item T) bool { return !slices.Contains(known, item) })
}
