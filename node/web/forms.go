package web

import (
	"crypto/sha256"
	"encoding/base64"
	"html/template"
	"net/http"
	"net/url"
	"strings"
)

// AllowForms relaxes the content security policy that Headers has set. Forms may be submitted to this origin and
// redirect to the origins of targets. If script is not empty, an inline script with exactly that text may run. It is
// allowed by hash, because 'self' would also allow files that users have uploaded.
func AllowForms(h http.Header, script string, targets ...string) {
	policy := "default-src 'none'; style-src 'self'; img-src 'self'; base-uri 'none'; " +
		"frame-ancestors 'none'; form-action 'self'"
	for _, address := range targets {
		u, err := url.Parse(address)
		if err != nil {
			continue
		}
		// CSP has no syntax for IPv6 addresses, so "[::1]:8080" becomes "*:8080".
		if _, port, isIPv6 := strings.Cut(u.Host, "]"); isIPv6 {
			u.Host = "*" + port
		}
		policy += " " + u.Scheme + "://" + u.Host
	}

	if script != "" {
		sum := sha256.Sum256([]byte(script))
		policy += "; connect-src 'self'; script-src 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
	}
	h.Set("Content-Security-Policy", policy)
}

// InlineScript returns the element for a script that AllowForms permits. The script must be a constant.
func InlineScript(script string) template.HTML {
	return template.HTML("<script>" + script + "</script>")
}

// AllowPreviews lets a page embed media and frames from its own origin. Call it after AllowForms.
func AllowPreviews(h http.Header) {
	h.Set("Content-Security-Policy", h.Get("Content-Security-Policy")+"; media-src 'self'; frame-src 'self'")
}

// AllowOwnFrame lets pages of the same origin show this page in a frame. Call it after Headers.
func AllowOwnFrame(h http.Header) {
	policy := strings.Replace(h.Get("Content-Security-Policy"), "frame-ancestors 'none'", "frame-ancestors 'self'", 1)
	h.Set("Content-Security-Policy", policy)
}
