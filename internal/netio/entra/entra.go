// Package entra explains the errors with which Microsoft Entra ID denies OAuth access to a mailbox.
package entra

import "regexp"

var codePattern = regexp.MustCompile(`\bAADSTS\d{1,10}\b`)

// Code returns the error code in an OAuth error description, such as "AADSTS50194", or "" if there is none. Unlike the
// description, it is safe to log.
func Code(description string) string { return codePattern.FindString(description) }

// Hint returns the remedy for an error code, or "" if none is known.
func Hint(code string) string {
	switch code {
	case "AADSTS50059", "AADSTS50194", "AADSTS90002":
		return `set --tenant to the "Directory (tenant) ID" of the app registration`
	case "AADSTS700016":
		return "compare --client-id and --tenant with the overview page of the app registration"
	case "AADSTS50011", "AADSTS7000218":
		return `register the redirect URI http://localhost under "Mobile and desktop applications"; ` +
			`the device flow needs "Allow public client flows" instead`
	case "AADSTS7000215", "AADSTS7000222":
		return `the client secret is wrong or has expired; run "valise mailbox add --oauth" with a new one`
	case "AADSTS65001", "AADSTS90094":
		return `an administrator of the tenant must grant consent under "API permissions" in the app registration`
	case "AADSTS53003", "AADSTS530035", "AADSTS530036":
		return "a policy of the tenant blocks this login; if it used the device flow, " +
			`run "valise mailbox add --oauth microsoft" with --flow code, and otherwise check the tenant's sign-in log`
	}
	return ""
}
