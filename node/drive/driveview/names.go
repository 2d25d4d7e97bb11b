package driveview

import (
	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

// MemberName returns an account's display name. It returns "" if suggestions are turned off, because a user could
// otherwise look up any address by adding it to a folder.
func MemberName(tx authz.Reader, id authz.AccountID) string {
	if id == "" || !ShowsDirectory(tx) {
		return ""
	}
	a, _ := authz.LoadAccount(tx, id)
	return a.Name
}

// NameAndAddress returns an account's name and address, or else only the address, as the first result. Users choose their
// own names, so a name alone identifies nobody.
func NameAndAddress(tx authz.Reader, id authz.AccountID) (label, address string) {
	if name := MemberName(tx, id); name != "" {
		return name, DisplayName(tx, id)
	}
	return DisplayName(tx, id), ""
}

// ShowsDirectory reports whether users may search for colleagues.
func ShowsDirectory(tx authz.Reader) bool {
	policy, err := orgsettings.LoadPolicy(tx)
	return err == nil && !policy.HideDirectory
}

// The results of DisplayName for an ID without an address.
const (
	OperatorName   = "an operator"
	FormerUserName = "a former user"
)

// DisplayName returns the name that users see for an account. If its address was reassigned, the name is marked, to
// distinguish it from the account that has the address now.
func DisplayName(tx authz.Reader, id authz.AccountID) string {
	if address := auditlog.LabelOf(tx, string(id)); address != "" {
		return address
	}
	// a version restored from a backup has its folder as its author
	if _, err := drivetree.LoadShared(tx, id); err == nil {
		return OperatorName
	}
	return FormerUserName
}

// AccountAt returns the account that owns an address, or "" if there is none.
func AccountAt(tx authz.Reader, address authz.Address) authz.AccountID {
	box, err := authz.FindMailbox(tx, address)
	if err != nil {
		return ""
	}
	return box.Account
}

// PrimaryAddress returns the account's first address, which member lists show.
func PrimaryAddress(tx authz.Reader, account authz.AccountID) (authz.Address, error) {
	for m, err := range authz.Mailboxes(tx, account) {
		return m.Address, err
	}
	return "", nil
}
