package message

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var update = flag.Bool("update", false, "regenerate testdata/golden/*/out.eml; review each file before committing")

func goldenLanguage(name string) string {
	switch prefix, _, _ := strings.Cut(name, "-"); prefix {
	case "de":
		return "de"
	case "zh":
		return "zh-CN"
	}
	return "en"
}

// There is one golden message for each rule and pitfall, rewritten with threshold 0. A directory name that starts with
// zh or de selects that language.
func TestGoldenMessages(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/golden/*/in.eml")
	if err != nil || len(files) < 40 {
		t.Fatalf("%d messages, want 40 at least (%v)", len(files), err)
	}
	for _, f := range files {
		dir := filepath.Dir(f)
		t.Run(filepath.Base(dir), func(t *testing.T) {
			t.Parallel()
			in, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			lang := goldenLanguage(filepath.Base(dir))

			r := rewrite(t, bytes.NewReader(in), Options{}, lang)
			if !bytes.Equal(r.original, normalForm(in)) {
				t.Error("the original is not the normal form")
			}
			again := rewrite(t, bytes.NewReader(r.rewritten), Options{}, lang)
			if d := cmp.Diff(string(r.rewritten), string(again.rewritten)); d != "" {
				t.Errorf("a second pass changes it again (-once +twice):\n%s", d)
			}

			out := filepath.Join(dir, "out.eml")
			if *update {
				if err := os.WriteFile(out, r.rewritten, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(out)
			if err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(string(want), string(r.rewritten)); d != "" {
				t.Errorf("%s (-want +got):\n%s", r.msg.vetoReason, d)
			}
		})
	}
}
