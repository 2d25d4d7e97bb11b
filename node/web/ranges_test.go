package web

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// admit requests a range of a file that has changed, or all of it for "".
func admit(d *Downloads, client, content, ranges string) bool {
	r := httptest.NewRequest(http.MethodGet, "/film", nil)
	if ranges != "" {
		r.Header.Set("Range", "bytes="+ranges)
	}
	return d.Admit(r, client, content, true /* hasChanged */)
}

func TestRangeFromTheMiddleMustFollowTheStartOfItsVersion(t *testing.T) {
	type request struct{ client, content, ranges string }
	for name, c := range map[string]struct {
		requests []request
		want     bool // for the last one
	}{
		"axel":               {[]request{{"a", "2", "0-"}, {"a", "2", "0-9"}, {"a", "2", "10-19"}}, true},
		"axel resumes":       {[]request{{"a", "1", "0-9"}, {"a", "2", "0-"}, {"a", "2", "5-9"}}, false},
		"axel, same version": {[]request{{"a", "2", "0-9"}, {"a", "2", "0-"}, {"a", "2", "5-9"}}, true},
		"axel starts again":  {[]request{{"a", "1", "0-9"}, {"a", "2", "0-9"}, {"a", "2", "10-19"}}, true},
		"aria2 resumes":      {[]request{{"a", "2", ""}, {"a", "2", "5-19"}}, false},
		"curl resumes":       {[]request{{"a", "2", ""}, {"a", "2", "5-"}}, false},
		"a player seeks":     {[]request{{"a", "2", "0-"}, {"a", "2", "5-"}}, true},
		"saved meanwhile":    {[]request{{"a", "1", "0-"}, {"a", "2", "5-"}}, false},
		"an old one is back": {[]request{{"a", "1", "0-9"}, {"a", "2", ""}, {"a", "1", "5-"}}, false},
		"another client":     {[]request{{"a", "2", "0-9"}, {"b", "2", "10-19"}}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := NewDownloads()
			var got bool
			for _, r := range c.requests {
				got = admit(d, r.client, r.content, r.ranges)
			}
			if got != c.want {
				t.Errorf("%s: admitted = %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestLaterPartMayOvertakeTheFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, admitted := NewDownloads(), make(chan bool)
		go func() { admitted <- admit(d, "a", "2", "10-19") }()
		synctest.Wait()
		admit(d, "b", "2", "0-9")
		synctest.Wait()
		admit(d, "a", "2", "0-9")
		if !<-admitted {
			t.Error("the part that arrived first was refused")
		}
	})
}

func TestDownloadIsForgottenOnlyWhileIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := NewDownloads()
		admit(d, "a", "2", "0-")
		for range 3 {
			time.Sleep(downloadIdle / 2)
			if !admit(d, "a", "2", "5-") {
				t.Error("a running download was refused")
			}
		}
		time.Sleep(2 * downloadIdle)
		if admit(d, "a", "2", "5-") {
			t.Error("an abandoned download still counts")
		}
	})
}
