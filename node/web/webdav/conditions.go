package webdav

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/format/entitytag"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/folders"
)

// A conditionList is one list of an If header (RFC 4918, section 10.4). The header is true if all conditions of at
// least one list hold.
type conditionList struct {
	target     string // a URL; empty for the requested resource
	conditions []condition
}

type condition struct {
	not         bool
	token, etag string // exactly one is set
}

const maxLists = 200

var errIf = httpError(http.StatusBadRequest, "malformed If header")

// parseIf parses an If header, such as:
//
//	</dav/a.txt> (<urn:uuid:1> ["etag"]) (Not <urn:uuid:2>)
//
// Each list is in parentheses, and applies to the last URL before it.
func parseIf(text string) (ifLists []conditionList, err error) {
	var target string
	for text = strings.TrimSpace(text); text != ""; {
		if text[0] == '<' {
			target, text = enclosed(text, ">")
			if target == "" {
				return nil, errIf
			}
		}
		rest, opens := strings.CutPrefix(text, "(")
		list := conditionList{target: target}
		list.conditions, text = parseConditions(strings.TrimSpace(rest))
		if !opens || list.conditions == nil || len(ifLists) == maxLists {
			return nil, errIf
		}
		ifLists = append(ifLists, list)
	}
	return ifLists, nil
}

// parseConditions parses up to the end of a list. It returns nil if the list is malformed.
func parseConditions(text string) (conditions []condition, rest string) {
	for !strings.HasPrefix(text, ")") {
		var c condition
		c.not = len(text) > 3 && strings.EqualFold(text[:3], "not")
		if c.not {
			text = strings.TrimSpace(text[3:])
		}
		if strings.HasPrefix(text, "<") {
			c.token, text = enclosed(text, ">")
		} else if strings.HasPrefix(text, "[") {
			c.etag, text = enclosed(text, "]")
		}
		if c.token == "" && c.etag == "" {
			return nil, ""
		}
		conditions = append(conditions, c)
	}
	return conditions, strings.TrimSpace(text[1:])
}

// enclosed returns the text between the opening byte and end, and the text after end.
func enclosed(text, end string) (inside, rest string) {
	inside, rest, closed := strings.Cut(text[1:], end)
	if !closed {
		return "", ""
	}
	return inside, strings.TrimSpace(rest)
}

// hasLockToken reports whether a lock token appears anywhere in the If header.
func (r *request) hasLockToken(token string) bool {
	return slices.ContainsFunc(r.ifLists, func(l conditionList) bool {
		return slices.ContainsFunc(l.conditions, func(c condition) bool { return c.token == token })
	})
}

// checkConditions evaluates the HTTP conditional headers and the WebDAV If header.
func (r *request) checkConditions(tx *folders.Tx, res resource) error {
	if r.Method != http.MethodGet && r.Method != http.MethodHead { // ServeContent checks these for GET and HEAD
		if header := r.failedHeader(tx, res); header != "" {
			return httpError(http.StatusPreconditionFailed, header+" precondition failed")
		}
	}

	for _, list := range r.ifLists {
		if holds, err := r.listHolds(tx, list, res); holds || err != nil {
			return err
		}
	}
	if len(r.ifLists) > 0 {
		return httpError(http.StatusPreconditionFailed, "the lock has expired, or the file has changed")
	}
	return nil
}

// failedHeader returns the first conditional header that fails, or "" (RFC 9110, section 13.2.2).
func (r *request) failedHeader(tx *folders.Tx, res resource) string {
	// matches reports whether a header lists the resource's ETag or "*".
	matches := func(header string) bool {
		return res.exists && slices.ContainsFunc(entitytag.List(r.Header, header), func(tag string) bool {
			return tag == "*" || tag == etagOf(tx, res.Item)
		})
	}

	hasIfMatch := r.Header.Get("If-Match") != ""
	since, dateErr := http.ParseTime(r.Header.Get("If-Unmodified-Since"))
	switch {
	case hasIfMatch && !matches("If-Match"):
		return "If-Match"
	case !hasIfMatch && dateErr == nil && modificationTime(res.Item).Truncate(time.Second).After(since):
		return "If-Unmodified-Since"
	case matches("If-None-Match"):
		return "If-None-Match"
	}
	return ""
}

// listHolds reports whether all conditions of a list hold for its target, or for res if it has none.
func (r *request) listHolds(tx *folders.Tx, list conditionList, res resource) (bool, error) {
	if list.target != "" {
		loc, err := r.locate(list.target)
		if err != nil {
			return false, err
		}
		res = resource{} // a URL outside the drive counts as a missing resource
		if loc.prefix != "" {
			res, err = find(tx, loc)
			if err != nil {
				return false, err
			}
		}
	}

	locks, err := departedLocks(tx, res, r.began)
	if err != nil {
		return false, err
	}
	locks = append(locks, locksFor(tx, res)...)
	for _, c := range list.conditions {
		var holds bool
		if c.etag != "" {
			holds = res.exists && entitytag.Original(c.etag) == etagOf(tx, res.Item)
		} else {
			holds = slices.ContainsFunc(locks, func(l drivetree.Lock) bool { return l.Token == c.token })
		}
		if c.not {
			holds = !holds
		}
		if !holds {
			return false, nil
		}
	}
	return true, nil
}

func etagOf(tx *folders.Tx, item folders.Item) string {
	if item.Folder {
		return fmt.Sprintf(`"%s"`, tx.Tag(item.Resource))
	}
	return etagOfContent(item.CID)
}

// etagOfContent uses only the end of the CID (the content hash), because some clients limit the length of the If
// header.
func etagOfContent(cid string) string {
	const length = 26
	return `"` + cid[max(0, len(cid)-length):] + `"`
}

// modificationTime returns the modification time that the client reported, or else the time of the last change in the drive.
func modificationTime(item folders.Item) time.Time {
	switch {
	case !item.Modified.IsZero():
		return item.Modified
	case item.Changed.IsZero(): // a built-in folder
		// Nextcloud's client rejects the Unix epoch. A sync with any error does not store oc:data-fingerprint,
		// so the client would then miss a restore and overwrite its newer files.
		return time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	}
	return item.Changed
}

// lastModified formats the modification time. The desktop apps reject a file that is dated at or before the Unix epoch, so
// they get its upload time instead.
func (r *request) lastModified(item folders.Item) string {
	modified := modificationTime(item)
	if modified.Unix() <= 0 && r.isDesktopSync() {
		modified = item.Changed
	}
	return modified.Format(http.TimeFormat)
}
