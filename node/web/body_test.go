package web

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// A deadlineRecorder records its read deadline.
type deadlineRecorder struct {
	*httptest.ResponseRecorder
	deadline time.Time
}

func (d *deadlineRecorder) SetReadDeadline(at time.Time) error { d.deadline = at; return nil }

// By default one deadline covers the whole body. After RelaxDeadlines, each read gets its own. Either is cleared at
// EOF.
func TestBodyDeadlines(t *testing.T) {
	t.Parallel()
	for name, relaxed := range map[string]bool{"default": false, "relaxed": true} {
		w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
		r := WithBodyTimeout(w, httptest.NewRequest(http.MethodPost, "/", strings.NewReader("all of it")), time.Hour)
		if relaxed {
			RelaxDeadlines(w, r)
		}

		first := w.deadline
		if _, err := r.Body.Read(make([]byte, 3)); err != nil {
			t.Fatal(err)
		}
		if first.IsZero() || w.deadline.IsZero() {
			t.Errorf("%s body: the deadline was %v, and after a read %v, want both set", name, first, w.deadline)
		}
		if renewed := !w.deadline.Equal(first); renewed != relaxed {
			t.Errorf("%s body: a read renewed the deadline: %v, want %v", name, renewed, relaxed)
		}

		if rest, err := io.ReadAll(r.Body); string(rest) != " of it" || err != nil || !w.deadline.IsZero() {
			t.Errorf("%s body: got %q, %v and deadline %v, want the rest of the body and no deadline",
				name, rest, err, w.deadline)
		}
	}

	r := WithBodyTimeout(httptest.NewRecorder(),
		httptest.NewRequest(http.MethodGet, "/", strings.NewReader("all of it")), time.Hour)
	if body, err := io.ReadAll(r.Body); len(body) > 0 || err != nil {
		t.Errorf("body of a GET: got %q, %v, want it ignored", body, err)
	}
}

// HTTP/2 would end the body while the handler waits for a slow link.
func TestRelaxedHTTP2BodyHasNoDeadlineBetweenReads(t *testing.T) {
	t.Parallel()
	w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
	r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader("all of it"))
	r.ProtoMajor = 2
	r = WithBodyTimeout(w, r, time.Hour)
	RelaxDeadlines(w, r)
	before := w.deadline
	if _, err := r.Body.Read(make([]byte, 3)); err != nil || !before.IsZero() || !w.deadline.IsZero() {
		t.Errorf("the deadline is %v before a read and %v after it, want none: %v", before, w.deadline, err)
	}
}
