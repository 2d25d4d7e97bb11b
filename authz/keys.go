package authz

import (
	"bytes"
	"encoding/binary"
	"strings"
)

// This file lays out the package's records in the ledger, an ordered key-value store. In the table below, the left
// column shows a key: its prefix letters, then its parts, with fixed sizes in bytes in parentheses. The right column
// shows the value. A grant is the record behind a link, and a SentMessage is the record of a sent message.

// The ledger keys of this package, which all start with 'a'. A text ID is terminated by a zero byte if more follows.
//
//	a a account                          Account
//	a b day(4) hash(32)                  codeCounter: verification messages per mailbox, grant or account
//	a c hash(32)                         Passkey, by the SHA-256 of its ID
//	a d domain 0 local                   key of the mailbox that owns this address
//	a e account 0 hash(32)               index: passkeys by account
//	a f file 0 grant(16)                 index: grants by file
//	a g grant(16)                        Grant
//	a i account 0 hash(32)               index: logins by account
//	a j day(4) grant(16) recipient(32)   challenges: codes requested for a recipient of a grant or of a ClaimID
//	a k key(4)                           SigningKey
//	a l hash(32)                         LogIn
//	a m mailbox                          Mailbox
//	a n domain                           Domain
//	a o account 0 mailbox                index: mailboxes by account
//	a p hash(32)                         AppPassword
//	a q account 0 hash(32)               index: app passwords by account
//	a r domain                           index: domains whose mail clients may log in with access tokens
//	a s message                          SentMessage
//	a t account 0 ^seconds(8) grant(16)  index: grants by account, newest first
//	a u message 0 grant(16)              index: grants by SentMessage
//	a v account                          Invitation
//	a w account                          Password
//	a x grant(16) file                   Uses: access statistics for a granted file
//	a y grant(16) file                   counter: downloads used, if the grant has a limit
//	a z a hash(32)                       Identity, by its issuer and subject
//	a z b account 0 hash(32)             index: identities by account
//	a z c provider                       Provider
//	a z d code                           DeviceRequest
//	a z e account 0 name                 Chat; account is empty for the organisation's
//	a z f grant(16) kind                 counters: uploads through a link
//	a z g account                        favourites
//	a z h account                        Unix time of the last login (8)
//	a z i                                LoginPolicy
//	a z j                                hash of the SCIM token (32)
//	a z k hash(32)                       reassignment, by its address
//	a z s account                        SecondFactor
//	a z t account                        totpAttempts
//
// Index entries have empty values. Numbers are big-endian, and ^ is the bitwise complement. A recipient is a
// RecipientHash, or all zeros if no address was verified.
const (
	accountPrefix              = "aa"
	codeCounterPrefix          = "ab"
	passkeyPrefix              = "ac"
	addressPrefix              = "ad"
	passkeyByAccountPrefix     = "ae"
	grantByFilePrefix          = "af"
	grantPrefix                = "ag"
	logInByAccountPrefix       = "ai"
	challengesPrefix           = "aj"
	signingKeyPrefix           = "ak"
	logInPrefix                = "al"
	mailboxPrefix              = "am"
	domainPrefix               = "an"
	mailboxByAccountPrefix     = "ao"
	appPasswordPrefix          = "ap"
	appPasswordByAccountPrefix = "aq"
	tokenDomainPrefix          = "ar"
	sentMessagePrefix          = "as"
	grantByAccountPrefix       = "at"
	grantBySentMessagePrefix   = "au"
	invitationPrefix           = "av"
	passwordPrefix             = "aw"
	usePrefix                  = "ax"
	downloadsPrefix            = "ay"

	identityPrefix          = "aza"
	identityByAccountPrefix = "azb"
	providerPrefix          = "azc"
	deviceRequestPrefix     = "azd"
	chatPrefix              = "aze"
	uploadCounterPrefix     = "azf"
	favouritesPrefix        = "azg"
	lastLogInPrefix         = "azh"
	loginPolicyKey          = "azi"
	scimTokenKey            = "azj"
	reassignmentPrefix      = "azk"
	secondFactorPrefix      = "azs"
	totpAttemptsPrefix      = "azt"
)

// AccountPrefix returns the key prefix of all accounts, for watching. DecodeAccount decodes the values.
func AccountPrefix() []byte { return []byte(accountPrefix) }

// MailboxPrefix returns the key prefix of all mailboxes, for watching. It is followed by the MailboxKey.
func MailboxPrefix() []byte { return []byte(mailboxPrefix) }

// LastLogInPrefix returns the key prefix of the values of LastLogIn, for watching. It is followed by the account's ID.
func LastLogInPrefix() []byte { return []byte(lastLogInPrefix) }

// SigningKeyPrefix returns the key prefix to watch in order to keep a Keyring current. SigningKeys reads the records.
func SigningKeyPrefix() []byte { return []byte(signingKeyPrefix) }

// GrantKey returns a grant's key, which callers watch to detect revocation or deletion. DecodeGrant decodes the value.
func GrantKey(id GrantID) []byte { return append([]byte(grantPrefix), id[:]...) }

// AccountKey returns an account's key, which callers watch to detect that it was disabled.
func AccountKey(id AccountID) []byte { return idKey(accountPrefix, id) }

func idKey[T ~string](prefix string, id T) []byte { return append([]byte(prefix), id...) }

// ownedPrefix returns the start of all keys under prefix that belong to one owner, such as an account or a file.
func ownedPrefix[T ~string](prefix string, owner T) []byte {
	return append(append([]byte(prefix), owner...), 0)
}

func addressKey(a Address) []byte {
	at := max(strings.LastIndexByte(string(a), '@'), 0) // the null sender of a bounce has no @ and matches nothing
	return localPrefix(a.Domain(), string(a[:at]))
}

// localPrefix returns the start of the address keys in a domain whose local part begins with local.
func localPrefix(domain, local string) []byte {
	return append(ownedPrefix(addressPrefix, domain), local...)
}

func grantByAccountKey(g *Grant) []byte {
	k := ownedPrefix(grantByAccountPrefix, g.Account)
	created := g.Created.Unix()
	if g.Archived {
		created = 0 // sorts last, so that listing the sent links need not read a whole mailbox's
	}
	k = binary.BigEndian.AppendUint64(k, ^uint64(created))
	return append(k, g.ID[:]...)
}

func grantBySentMessageKey(s SentMessageID, id GrantID) []byte {
	return append(ownedPrefix(grantBySentMessagePrefix, s), id[:]...)
}

func grantByFileKey(f FileID, id GrantID) []byte {
	return append(ownedPrefix(grantByFilePrefix, f), id[:]...)
}

func appPasswordKey(hash [32]byte) []byte { return append([]byte(appPasswordPrefix), hash[:]...) }

func appPasswordByAccountKey(a AccountID, hash [32]byte) []byte {
	return append(ownedPrefix(appPasswordByAccountPrefix, a), hash[:]...)
}

func signingKeyKey(id KeyID) []byte {
	return binary.BigEndian.AppendUint32([]byte(signingKeyPrefix), uint32(id))
}

// scan yields a copy of every key with the given prefix, with the prefix removed.
func scan(r Reader, prefix []byte) func(yield func(suffix []byte) bool) {
	return scanTo(r, prefix, prefixEnd(prefix))
}

// scanTo is like scan, but stops before the key to.
func scanTo(r Reader, prefix, to []byte) func(yield func(suffix []byte) bool) {
	return func(yield func([]byte) bool) {
		for k := range r.Scan(prefix, to) {
			if !yield(bytes.Clone(k[len(prefix):])) {
				return
			}
		}
	}
}

// prefixEnd returns the first key after all keys with the given prefix, which must not end in 0xff.
func prefixEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	end[len(end)-1]++
	return end
}
