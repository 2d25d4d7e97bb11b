package authz

import (
	"net/netip"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/net/idna"
	"golang.org/x/text/unicode/norm"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// An Address is a valid email address, normalised for lookups by ParseAddress. The domain consists of lower-case
// A-labels (RFC 5890) or is an address literal. The local part is in NFC with ASCII letters in lower case, and is
// quoted only if necessary.
//
// RFC 5321, section 2.4 lets the receiving server treat local parts as case-sensitive, so outgoing mail always uses the
// client's spelling instead of this form.
type Address string

// Length limits in bytes (RFC 5321, section 4.5.3.1). The 256-byte limit for a path includes the angle brackets, so the
// 255-byte limit for a domain cannot be reached.
const (
	maxLocal   = 64
	maxAddress = 254
)

// ParseAddress parses a Mailbox (RFC 5321, section 4.1.2; RFC 6531, section 3.3 for UTF-8): a dot-string or a quoted
// string, followed by a domain or an address literal. It rejects source routes, comments, display names, angle
// brackets, invalid UTF-8, and control, format and space characters other than a plain space in a quoted string. The
// limits of RFC 5321, section 4.5.3.1 apply to both the input and the result. Errors match ErrInvalid.
func ParseAddress(s string) (Address, error) {
	a, err := parseAddress(s)
	if err != nil {
		return "", errkind.Errorf(ErrInvalid, "invalid email address: %w", err)
	}
	return a, nil
}

// ParseTypedAddress is a lenient ParseAddress for typed or pasted input. It also accepts surrounding white space and
// the form "Name <address>".
func ParseTypedAddress(s string) (Address, error) {
	if a, err := ParseAddress(s); err == nil {
		return a, nil
	}

	s = strings.TrimFunc(s, func(r rune) bool { return !printable(r) || r == ' ' || r == ',' || r == ';' })
	name, inside, hasOpening := strings.Cut(s, "<")
	address, hasClosing := strings.CutSuffix(inside, ">")
	if hasOpening && hasClosing && !strings.ContainsAny(address, "<>") {
		// If the display name is a different address, the input is ambiguous.
		if !strings.Contains(name, "@") || strings.EqualFold(strings.Trim(name, ` "'`), address) {
			s = strings.TrimSpace(address)
		}
	}
	return ParseAddress(strings.TrimPrefix(s, "mailto:"))
}

// parseAddress implements ParseAddress. It checks the lengths twice, because normalisation can change them.
func parseAddress(s string) (Address, error) {
	if len(s) > maxAddress {
		return "", addressError("longer than 254 octets")
	}
	if !utf8.ValidString(s) {
		return "", addressError("not UTF-8")
	}
	for _, r := range s {
		if !printable(r) {
			return "", addressError("contains a control, format or space character")
		}
	}

	raw, rest, err := cutLocal(s)
	if err != nil {
		return "", err
	}
	if rest == "" || rest[0] != '@' {
		return "", addressError("expected the form name@domain")
	}
	if len(s)-len(rest) > maxLocal {
		return "", addressError("local part longer than 64 octets")
	}
	local := quoteLocal(lowerASCII(norm.NFC.String(raw)))
	if len(local) > maxLocal {
		return "", addressError("local part longer than 64 octets")
	}

	domain, err := parseDomain(rest[1:])
	if err != nil {
		return "", err
	}
	if len(local)+1+len(domain) > maxAddress {
		return "", addressError("longer than 254 octets")
	}
	return Address(local + "@" + domain), nil
}

// An addressError describes a syntax error. It never quotes the address, which is untrusted input.
type addressError string

func (e addressError) Error() string { return string(e) }
func (e addressError) Unwrap() error { return errkind.Invalid }

// printable reports whether r may appear in an address. RFC 5321 forbids control characters, even if quoted. Format
// characters (joiners, bidi controls) are rejected because they make different addresses look alike.
func printable(r rune) bool {
	return r == ' ' || r != utf8.RuneError && unicode.IsGraphic(r) && !unicode.IsSpace(r)
}

// cutLocal splits s into its unquoted local part and the rest.
func cutLocal(s string) (local, rest string, err error) {
	if strings.HasPrefix(s, `"`) {
		return cutQuoted(s)
	}
	end := strings.IndexByte(s, '@')
	if end < 0 {
		end = len(s)
	}
	if !isDotString(s[:end]) {
		return "", "", addressError("the local part is neither a dot-string nor a quoted string")
	}
	return s[:end], s[end:], nil
}

// cutQuoted parses Quoted-string = DQUOTE *QcontentSMTP DQUOTE (RFC 5321, section 4.1.2).
func cutQuoted(s string) (local, rest string, err error) {
	var b strings.Builder
	for i := 1; i < len(s); i++ {
		switch c := s[i]; c {
		case '"':
			return b.String(), s[i+1:], nil
		case '\\': // quoted-pairSMTP: a backslash, then %d32-126
			i++
			if i == len(s) || s[i] < ' ' || s[i] > '~' {
				return "", "", addressError("invalid backslash escape")
			}
			b.WriteByte(s[i])
		default:
			b.WriteByte(c)
		}
	}
	return "", "", addressError("unterminated quoted string")
}

// isDotString reports whether s matches Dot-string = Atom *("." Atom) (RFC 5321, section 4.1.2), where atext includes
// UTF8-non-ascii (RFC 6531, section 3.3).
func isDotString(s string) bool {
	for atom := range strings.SplitSeq(s, ".") {
		if atom == "" || strings.ContainsFunc(atom, func(r rune) bool { return !isAtext(r) }) {
			return false
		}
	}
	return true
}

// isAtext reports whether r is atext (RFC 5322, section 3.2.3).
func isAtext(r rune) bool {
	return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r >= utf8.RuneSelf ||
		strings.ContainsRune("!#$%&'*+-/=?^_`{|}~", r)
}

// quoteLocal quotes a local part if necessary. The quoted and unquoted forms are equivalent (RFC 5321, section 4.1.2).
func quoteLocal(local string) string {
	if isDotString(local) {
		return local
	}
	return `"` + escapeLocal(local) + `"`
}

func escapeLocal(local string) string {
	return strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(local)
}

func lowerASCII(s string) string {
	return strings.Map(func(r rune) rune {
		if r >= 'A' && r <= 'Z' {
			return r + 'a' - 'A'
		}
		return r
	}, s)
}

func parseDomain(s string) (string, error) {
	if strings.HasPrefix(s, "[") {
		return parseLiteral(s)
	}
	domain, err := idna.Lookup.ToASCII(s)
	if err != nil {
		return "", addressError("not a domain name")
	}
	if !isDomain(domain) {
		return "", addressError("not a domain name")
	}
	return domain, nil
}

// isDomain reports whether s matches Domain = sub-domain *("." sub-domain) (RFC 5321, section 4.1.2). Each label
// consists of letters, digits and inner hyphens, and has at most 63 bytes (RFC 1035, section 2.3.4).
func isDomain(s string) bool {
	for label := range strings.SplitSeq(s, ".") {
		if label == "" || len(label) > 63 || label[0] == '-' || label[len(label)-1] == '-' {
			return false
		}
		for _, c := range []byte(label) {
			isLetterOrDigit := (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9')
			if !isLetterOrDigit && c != '-' {
				return false
			}
		}
	}
	return true
}

// parseLiteral parses an address literal such as [192.0.2.1] or [IPv6:2001:db8::1] (RFC 5321, section 4.1.3). Zones are
// not allowed.
func parseLiteral(s string) (string, error) {
	inner, ok := strings.CutSuffix(s[1:], "]")
	if !ok {
		return "", addressError("unterminated address literal")
	}

	const ipv6Tag = "IPv6:"
	isIPv6 := len(inner) >= len(ipv6Tag) && strings.EqualFold(inner[:len(ipv6Tag)], ipv6Tag)
	if isIPv6 {
		inner = inner[len(ipv6Tag):]
	}
	ip, err := netip.ParseAddr(inner)
	if err != nil || ip.Is6() != isIPv6 || ip.Zone() != "" {
		return "", addressError("not an address literal")
	}

	if isIPv6 {
		return "[ipv6:" + ip.String() + "]", nil
	}
	return "[" + ip.String() + "]", nil
}

// Domain returns the part after the @.
func (a Address) Domain() string { return string(a[strings.LastIndexByte(string(a), '@')+1:]) }

// Local returns the local part, without quotes.
func (a Address) Local() string {
	local, _, err := cutLocal(string(a))
	if err != nil {
		return "" // not made by ParseAddress
	}
	return local
}

// isPlain reports whether the local part is a dot-string in ASCII.
func (a Address) isPlain() bool {
	return !strings.ContainsFunc(string(a), func(r rune) bool { return r == '"' || r >= utf8.RuneSelf })
}

// Tagged strips a +tag. For user+tag@example.org it returns user@example.org and true; for an untagged address it
// returns a and false. The tag starts at the first +, unless that is the first character.
func (a Address) Tagged() (base Address, tagged bool) {
	local, _, found := strings.Cut(a.Local(), "+")
	if !found || local == "" {
		return a, false
	}
	return Address(quoteLocal(local) + "@" + a.Domain()), true
}
