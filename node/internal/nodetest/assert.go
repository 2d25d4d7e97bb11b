package nodetest

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"
)

// Eventually polls done until it returns true, and fails the test after maxWait.
func Eventually(t testing.TB, what string, done func() bool) {
	t.Helper()
	began := time.Now()
	for !done() {
		waited := time.Since(began)
		if waited > maxWait {
			t.Fatalf("waited %s for %s", maxWait, what)
		}
		pause := min(max(waited/10, 10*time.Millisecond), 200*time.Millisecond) // long waits poll less often
		select {
		case <-time.After(pause):
		case <-t.Context().Done():
			t.Fatal(t.Context().Err())
		}
	}
}

// WantEqual fails the test if the two values differ.
func WantEqual[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// ContainsAll reports whether text contains every one of parts.
func ContainsAll(text string, parts ...string) bool {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return false
		}
	}
	return true
}

// A LogBuffer captures a node's log as text.
type LogBuffer struct {
	mu  sync.Mutex
	Buf bytes.Buffer
}

func (b *LogBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buf.Write(p)
}

// Has reports whether one line contains all the words.
func (b *LogBuffer) Has(words ...string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for line := range strings.Lines(b.Buf.String()) {
		if ContainsAll(line, words...) {
			return true
		}
	}
	return false
}

func (b *LogBuffer) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(b, nil)) }
