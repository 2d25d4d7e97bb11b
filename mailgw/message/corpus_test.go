//go:build external

package message

import (
	"bytes"
	"os"
	"testing"
)

// corpus returns the real messages in the folder that VALISE_MAIL_CORPUS names. Without one, it skips the test.
func corpus(t testing.TB) map[string][]byte {
	t.Helper()
	dir := os.Getenv("VALISE_MAIL_CORPUS")
	if dir == "" {
		t.Skip("set VALISE_MAIL_CORPUS to a directory of real messages to run this test")
	}
	return readCorpus(t, dir)
}

// TestCorpusProperties runs the checks that other tests apply to the messages in testdata.
func TestCorpusProperties(t *testing.T) {
	t.Parallel()
	messages := corpus(t)
	tests := map[string]func(*testing.T, map[string][]byte){
		"rewriting":       checkProperties,
		"large parts":     checkLargeParts,
		"read boundaries": checkReadBoundaries,
		"dropped fields":  checkFieldsDropped,
		"originals":       checkOriginalsRestored,
	}
	for name, check := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			check(t, messages)
		})
	}
}

func TestCorpusIsUnchangedAtDefaultThreshold(t *testing.T) {
	t.Parallel()
	for name, in := range corpus(t) {
		r := rewrite(t, bytes.NewReader(in), Options{Threshold: 256 << 10}, "en")
		if len(r.offered) > 0 {
			t.Errorf("%s: %d parts offered, want none", name, len(r.offered))
		}
		if !bytes.Equal(r.original, normalForm(in)) || !bytes.Equal(r.rewritten, normalForm(in)) {
			t.Errorf("%s: not the normal form", name)
		}
	}
}

func TestCorpusRewriteIsIdempotent(t *testing.T) {
	t.Parallel()
	numExtracted := 0
	for name, in := range corpus(t) {
		r := rewrite(t, bytes.NewReader(in), Options{}, "en")
		if !bytes.Equal(r.original, normalForm(in)) {
			t.Errorf("%s: original is not the normal form", name)
		}
		t.Log(name, r.msg.vetoReason, r.msg.Taken())
		numExtracted += len(r.extracted)
		again := rewrite(t, bytes.NewReader(r.rewritten), Options{}, "zh-CN")
		if !bytes.Equal(again.rewritten, r.rewritten) {
			t.Errorf("%s: a second pass changes it again: %v", name, again.msg.Taken())
		}
	}
	t.Log(numExtracted)
}
