package httpcompress

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

func FuzzFrames(f *testing.F) {
	f.Add(bytes.Repeat([]byte("text "), 300), true)
	f.Add(appendFrame(nil, []byte("text"), new(Meter)), false)
	f.Fuzz(func(t *testing.T, data []byte, isFast bool) {
		_, _ = io.CopyN(io.Discard, Decode(bytes.NewReader(data)), 1<<20)
		frames := &frameReader{source: bytes.NewReader(data), meter: &Meter{isFast: isFast, since: time.Now()}}
		if got, err := io.ReadAll(Decode(frames)); err != nil || !bytes.Equal(got, data) {
			t.Errorf("got %d bytes and %v, want %d", len(got), err, len(data))
		}
	})
}

func TestPaddingIsReadAndHasNoContent(t *testing.T) {
	t.Parallel()
	var wire bytes.Buffer
	if got, err := io.ReadAll(Decode(io.TeeReader(EmptyBody(1<<20), &wire))); err != nil || len(got) > 0 || wire.Len() < 1<<20 {
		t.Errorf("got %d bytes from %d, and %v", len(got), wire.Len(), err)
	}
}

func TestPartIsServedWithoutCompressionToo(t *testing.T) {
	t.Parallel()
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/?part=1000-", nil)
	_ = ServeContent(w, r, func(w http.ResponseWriter) error {
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(strings.Repeat("a", 50_000)))
		return nil
	})
	if w.Body.Len() != 49_000 || w.Header().Get(partHeader) != "bytes 1000-49999/50000" {
		t.Errorf("got %d bytes with %v", w.Body.Len(), w.Header())
	}
}

func TestBrokenConnectionBetweenFramesIsAnError(t *testing.T) {
	t.Parallel()
	cut := io.MultiReader(bytes.NewReader(appendFrame(nil, []byte("text"), new(Meter))), iotest.ErrReader(io.ErrUnexpectedEOF))
	if _, err := io.ReadAll(Decode(cut)); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v", err)
	}
}

func TestIncompleteResponseIsAborted(t *testing.T) {
	t.Parallel()
	defer func() {
		if recover() == nil {
			t.Error("the response ended normally")
		}
	}()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil)
	RequestContent(r)
	_ = ServeContent(httptest.NewRecorder(), r, func(w http.ResponseWriter) error {
		w.Header().Set("Content-Length", "100000")
		_, err := io.WriteString(w, strings.Repeat("a", 99_999))
		return err
	})
}

func TestMeterFollowsTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Meter
		for _, rate := range []int{2e6, 100e6, 10e6, 100e6} {
			for range 500 {
				<-time.After(10 * time.Millisecond)
				m.Add(rate / 100)
			}
			if m.IsSlow() != (rate < 100e6) {
				t.Errorf("at %d bytes a second, IsSlow is %t", rate, m.IsSlow())
			}
		}
	})
}

func TestMeterIgnoresWhatBuffersAbsorb(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Meter
		m.Add(10e6)
		<-time.After(meterInterval)
		if m.Add(1); !m.IsSlow() {
			t.Error("the first burst ended compression")
		}
	})
}
