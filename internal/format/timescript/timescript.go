// Package timescript adds small scripts to pages, so that times appear in the reader's time zone. Without scripts, they
// appear in UTC.
package timescript

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"slices"
	"strings"
)

// Convert rewrites a page's <time> elements in the browser. The server learns nothing about the reader.
func Convert(h http.Header, page []byte) []byte {
	if !bytes.Contains(page, []byte("<time ")) {
		return page
	}
	return add(h, page, `for (const time of document.querySelectorAll('time')) {
  const date = new Date(time.dateTime), n = 'numeric'
  const format = { year: n, month: 'long', day: n, hour: n, minute: n, timeZoneName: 'short' }
  if (date.getTimezoneOffset()) time.textContent = date.toLocaleString(document.documentElement.lang, format)
}`)
}

// Remember sets the cookie that web.TimeZone reads, for the pages that follow a login.
func Remember(h http.Header, page []byte) []byte {
	return add(h, page, "document.cookie = `valise-zone=${Intl.DateTimeFormat().resolvedOptions().timeZone}; path=/; samesite=lax; max-age=31536000`")
}

// add allows the script by its hash in the page's content security policy.
func add(h http.Header, page []byte, script string) []byte {
	const header, directive = "Content-Security-Policy", "; script-src"
	end := bytes.LastIndex(page, []byte("</body>"))
	if end < 0 {
		return page
	}
	sum := sha256.Sum256([]byte(script))
	before, after, _ := strings.Cut(h.Get(header), directive)
	h.Set(header, before+directive+" 'sha256-"+base64.StdEncoding.EncodeToString(sum[:])+"'"+after)
	return slices.Insert(page, end, []byte("<script>"+script+"</script>")...)
}
