//go:build external

package message

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// pyLeaf is a leaf as Python's email package sees it.
type pyLeaf struct {
	media, sum, text string
}

// parseWithPython returns the leaves of each message, as parsed by Python.
func parseWithPython(t *testing.T, messages [][]byte) (results [][]pyLeaf) {
	t.Helper()
	// The script describes each leaf as [media type, SHA-256 of the content, text or null].
	for _, raw := range runPython[[][]*string](t, "testdata/leaves.py", messages) {
		var leaves []pyLeaf
		for _, r := range raw {
			l := pyLeaf{media: *r[0], sum: *r[1]}
			if r[2] != nil {
				l.text = *r[2]
			}
			leaves = append(leaves, l)
		}
		results = append(results, leaves)
	}
	return results
}

// runPython runs a script and returns its JSON output for each message.
func runPython[T any](t *testing.T, script string, messages [][]byte) (results []T) {
	t.Helper()
	exe, err := exec.LookPath("python3")
	if err != nil {
		t.Fatalf("install the package python3, which is the second, independent parser: %v", err)
	}

	dir := t.TempDir()
	var paths strings.Builder
	for i, m := range messages {
		p := filepath.Join(dir, fmt.Sprintf("message%d", i))
		if err := os.WriteFile(p, m, 0o600); err != nil {
			t.Fatal(err)
		}
		paths.WriteString(p + "\n")
	}

	cmd := exec.CommandContext(t.Context(), exe, script)
	cmd.Stdin = strings.NewReader(paths.String())
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("python3: %v", err)
	}

	lines := bufio.NewScanner(bytes.NewReader(out))
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		var result T
		if err := json.Unmarshal(lines.Bytes(), &result); err != nil {
			t.Fatal(err)
		}
		results = append(results, result)
	}
	if len(results) != len(messages) {
		t.Fatalf("python3 read %d messages, want %d", len(results), len(messages))
	}
	return results
}

// According to Python's email package, the extracted content must match the original parts, and the only changed parts
// must be texts that contain the link.
func TestPythonAgreesOnStructure(t *testing.T) {
	t.Parallel()
	t.Run("own", func(t *testing.T) { compareWithPython(t, goldenMessages(t)) })
	t.Run("corpus", func(t *testing.T) { compareWithPython(t, corpus(t)) })
}

// compareWithPython rewrites each input, and compares Python's view of its parts before and after.
func compareWithPython(t *testing.T, inputs map[string][]byte) {
	var names []string
	var messages [][]byte
	var results []result
	for name, in := range inputs {
		r := rewrite(t, bytes.NewReader(in), Options{}, "en")
		names = append(names, name)
		results = append(results, r)
		messages = append(messages, normalForm(in), r.rewritten)
	}

	// Each original is followed by its rewritten form.
	parsed := parseWithPython(t, messages)
	numCompared := 0
	for i, name := range names {
		before := parsed[2*i]
		after := parsed[2*i+1]
		r := results[i]
		// Each extracted file must match a part of the original, which is then removed from the list.
		for index, content := range r.extracted {
			sum := sha256.Sum256(content)
			at := slices.IndexFunc(before, func(l pyLeaf) bool { return l.sum == hex.EncodeToString(sum[:]) })
			if at < 0 {
				t.Errorf("%s: python decodes no part to the content of part %d", name, index)
				continue
			}
			before = slices.Delete(before, at, at+1)
			numCompared++
		}

		for _, l := range before { // discard the unchanged parts
			if at := slices.Index(after, l); at >= 0 {
				after = slices.Delete(after, at, at+1)
			} else if len(r.extracted) == 0 || !strings.HasPrefix(l.media, "text/") {
				t.Errorf("%s: a part of type %s is lost or changed", name, l.media)
			}
		}

		// Only new and changed parts remain in after.
		anyChanged := len(after) > 0
		anyExtracted := len(r.extracted) > 0
		if anyChanged != anyExtracted {
			t.Errorf("%s: %d parts changed, %d were taken", name, len(after), len(r.extracted))
		}
		for _, l := range after {
			link := "https://files.example.org/"
			if !strings.HasPrefix(l.media, "text/") || !strings.Contains(l.text, link) {
				t.Errorf("%s: a part of type %s changed and has no link", name, l.media)
			}
		}
	}

	if numCompared < 45 {
		t.Errorf("%d parts compared, want 45 at least", numCompared)
	}
}
