package api

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// parseCondition parses If-Match and If-None-Match. It returns nil if both are absent.
func parseCondition(r *http.Request) *Condition {
	var c Condition
	for _, list := range r.Header.Values("If-Match") {
		for tag := range strings.SplitSeq(list, ",") {
			// A weak tag keeps its W/ prefix, so it never matches.
			c.Is = append(c.Is, strings.Trim(strings.TrimSpace(tag), `"`))
		}
	}
	for _, list := range r.Header.Values("If-None-Match") {
		for tag := range strings.SplitSeq(list, ",") {
			c.IsNot = append(c.IsNot, strings.Trim(strings.TrimPrefix(strings.TrimSpace(tag), "W/"), `"`))
		}
	}
	if len(c.Is) == 0 && len(c.IsNot) == 0 {
		return nil
	}
	return &c
}

// requireWholeBody rejects a partial PUT, which would otherwise be stored as the whole file (RFC 9110, section 14.5).
func requireWholeBody(r *http.Request) error {
	part := r.Header.Get("Content-Range")
	if part == "" {
		return nil
	}
	whole := fmt.Sprintf("bytes 0-%d/%d", r.ContentLength-1, r.ContentLength)
	coversFile := r.ContentLength > 0 && strings.EqualFold(strings.TrimSpace(part), whole)
	if coversFile {
		return nil
	}
	return fmt.Errorf("%w: Content-Range %q", errPartialBody, part)
}

var errPartialBody = errkind.Errorf(errkind.Malformed, "partial uploads are not supported here; send the whole file")
