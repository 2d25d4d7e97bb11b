package entitytag

import (
	"net/http"
	"strings"
	"testing"
)

func TestOnlyTheChangesOfProxiesAreUndone(t *testing.T) {
	t.Parallel()
	for tag, want := range map[string]string{
		`"x"`: `"x"`, ` W/"x" `: `"x"`, `"x-gzip"`: `"x"`, `W/"x-zstd-br"`: `"x"`, `x`: `"x"`, ` * `: `*`,
		`"x-2"`: `"x-2"`, `"x-gzip-2"`: `"x-gzip-2"`, `"xgzip"`: `"xgzip"`, `"-gzip"`: `"-gzip"`, `W/"*"`: `"*"`, ``: `""`,
	} {
		if got := Original(tag); got != want {
			t.Errorf("%s: got %s, want %s", tag, got, want)
		}
	}
}

func TestIfRangeIsRestoredOnlyForUncompressedBytes(t *testing.T) {
	t.Parallel()
	const changed, date = `"x-gzip"`, "Fri, 20 Nov 2026 09:41:00 GMT"
	for _, c := range []struct{ accepted, ifRange, want string }{
		{"", changed, `"x"`},
		{"identity;q=1, *;q=0", changed, `"x"`},
		{"identity, gzip;q=0.5", changed, changed},
		{"*", changed, changed},
		{"gzip", `"x"`, `"x"`},
		{"", date, date},
	} {
		h := http.Header{"Accept-Encoding": {c.accepted}, "If-Range": {c.ifRange}}
		Restore(h)
		if got := h.Get("If-Range"); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func FuzzValue(f *testing.F) {
	f.Add(`W/"x-gzip"`)
	f.Fuzz(func(t *testing.T, tag string) {
		if got := Value(tag); !strings.Contains(tag, got) {
			t.Errorf("%q has the value %q", tag, got)
		}
	})
}
