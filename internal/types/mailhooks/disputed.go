package mailhooks

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

const disputedPrefix = "disputed:"

// DisputedAccount returns the mailgw.Sender.Account for a login whose address two people claim. No such account exists, so
// the gateway stores nothing for it. Its mail is scanned, and must comply with the sharing policy.
func DisputedAccount(address string) string {
	hash := sha256.Sum256([]byte(address)) // logs and statistics keep account IDs, but no addresses
	return disputedPrefix + hex.EncodeToString(hash[:8])
}

// IsDisputed reports whether an account is from DisputedAccount.
func IsDisputed(account string) bool { return strings.HasPrefix(account, disputedPrefix) }
