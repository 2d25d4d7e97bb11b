package linktypes

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/valise-mail/valise/authz"
)

// BaseURL returns the scheme and host of origin.
func BaseURL(origin *url.URL) string { return origin.Scheme + "://" + origin.Host }

// FilePath returns the path of the link to one file.
func FilePath(cid string, token authz.Token, name string) string {
	return "/a/" + Escape(cid) + "/" + Escape(string(token)) + "/" + EscapeName(name)
}

// EscapeName is Escape for the name at the end of a link. It also encodes a final "-", "_" or "~", which mail clients take
// for punctuation or markup.
func EscapeName(name string) string {
	escaped := Escape(name)
	if last := len(escaped) - 1; last >= 0 && strings.IndexByte("-_~", escaped[last]) >= 0 {
		return fmt.Sprintf("%s%%%02X", escaped[:last], escaped[last])
	}
	return escaped
}

// Escape percent-encodes everything except letters, digits, "-", "_", "~" and dots that are not last. Mail clients that
// detect links in plain text stop at quotes, brackets and trailing dots.
func Escape(s string) string {
	const hex = "0123456789ABCDEF"
	var b strings.Builder
	b.Grow(len(s))
	for i := range len(s) {
		c := s[i]
		isInnerDot := c == '.' && i < len(s)-1
		if isLinkSafe(c) || isInnerDot {
			b.WriteByte(c)
		} else {
			b.WriteByte('%')
			b.WriteByte(hex[c>>4])
			b.WriteByte(hex[c&15])
		}
	}
	return b.String()
}

func isLinkSafe(c byte) bool {
	isLetter := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
	isDigit := '0' <= c && c <= '9'
	return isLetter || isDigit || c == '-' || c == '_' || c == '~'
}

// FileURL returns the link to one file: ORIGIN/a/{cid}/{token}/{name}.
func FileURL(origin *url.URL, cid string, token authz.Token, name string) string {
	return BaseURL(origin) + FilePath(cid, token, name)
}

// LandingURL returns the link to all files of one message: ORIGIN/m/{token}.
func LandingURL(origin *url.URL, token authz.Token) string {
	return BaseURL(origin) + "/m/" + Escape(string(token))
}

// UploadPath returns the path of the page for uploading files through a link: /u/{token}.
func UploadPath(token authz.Token) string { return "/u/" + Escape(string(token)) }

// UploadURL is UploadPath at an origin.
func UploadURL(origin *url.URL, token authz.Token) string { return BaseURL(origin) + UploadPath(token) }

// IsLinkPath reports whether path starts like that of a link.
func IsLinkPath(path string) bool {
	return strings.HasPrefix(path, "/a/") || strings.HasPrefix(path, "/m/") || strings.HasPrefix(path, "/u/")
}

// PartnerPrefix starts the paths of partner organisations' links.
const PartnerPrefix = "/p/"

// PartnerPath returns the prefix of a partner's links: /p/{name}. The path that the link has at the partner follows it.
func PartnerPath(name string) string { return PartnerPrefix + name }

// CutPartner splits a path into a partner's name and the path of the link. The name is empty if there is no such prefix.
func CutPartner(path string) (name, linkPath string) {
	rest, ok := strings.CutPrefix(path, PartnerPrefix)
	if !ok {
		return "", path
	}
	name, rest, _ = strings.Cut(rest, "/")
	return name, "/" + rest
}
