// Package entitytag recognises Valise's entity tags after they have passed through proxies.
//
// A proxy that compresses a response changes its tag (RFC 9110, section 8.8.3.3), and clients send the changed tag back.
// nginx makes it weak, as in W/"x". Apache and Caddy append the coding, as in "x-gzip". Valise's own tags are all strong,
// and are hashes without hyphens. A changed tag therefore still identifies exactly one version, and matches even where
// RFC 9110 asks for the strong comparison.
package entitytag

import (
	"net/http"
	"slices"
	"strings"
)

var codings = []string{"gzip", "zstd", "br", "deflate"}

// Value returns the text that Valise put between the quotes of a tag.
func Value(tag string) string {
	value := strings.Trim(strings.TrimPrefix(strings.TrimSpace(tag), "W/"), `"`)
	for {
		i := strings.LastIndexByte(value, '-')
		if i <= 0 || !slices.Contains(codings, value[i+1:]) {
			return value
		}
		value = value[:i]
	}
}

// Original returns a tag as Valise sent it. The wildcard "*" stays as it is.
func Original(tag string) string {
	if strings.TrimSpace(tag) == "*" {
		return "*"
	}
	return `"` + Value(tag) + `"`
}

// List returns the originals of the tags in a field such as If-Match.
func List(h http.Header, field string) (tags []string) {
	for _, line := range h.Values(field) {
		for tag := range strings.SplitSeq(line, ",") {
			tags = append(tags, Original(tag))
		}
	}
	return tags
}

// Restore replaces the tags in a request's preconditions with their originals, for http.ServeContent.
func Restore(h http.Header) {
	for _, field := range []string{"If-Match", "If-None-Match"} {
		if h.Get(field) != "" {
			h.Set(field, strings.Join(List(h, field), ", "))
		}
	}
	// A client that resumes a compressed response may be counting compressed bytes. It must get the whole file.
	if tag := h.Get("If-Range"); strings.HasSuffix(tag, `"`) && !acceptsCoding(h) {
		h.Set("If-Range", Original(tag))
	}
}

func acceptsCoding(h http.Header) bool {
	for item := range strings.SplitSeq(strings.Join(h.Values("Accept-Encoding"), ","), ",") {
		name, weight, _ := strings.Cut(strings.ToLower(strings.ReplaceAll(item, " ", "")), ";q=")
		isRefused := weight != "" && strings.Trim(weight, "0.") == ""
		if name != "" && name != "identity" && !isRefused {
			return true
		}
	}
	return false
}
