package ignore

import (
	"testing"

	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestSetAffectsOnlyTheGivenPath(t *testing.T) {
	for _, name := range []string{"Photos", "*", "[!a] draft?", `a\b`, "#1", "x.o", "space ", "space\u00a0"} {
		text := []byte("\ufeff*.o\r\n/Old")
		for _, ignored := range []bool{true, false, true} {
			var err error
			text, err = Set(text, "Work/"+name, ignored)
			must.OK(t, err)
			rules, err := Parse(text)
			must.OK(t, err)
			if rules.Match("Work", name, true) != ignored || rules.Match("Work", "other", true) || !rules.Match(".", "Old", true) {
				t.Errorf("%q, ignored %t: got the rules %q", name, ignored, text)
			}
		}
	}
	if _, err := Set([]byte("/Old"), "Old/a", false); err == nil {
		t.Error("a path inside an excluded folder was reported as included")
	}
}

func TestFollowCopiesOnlyRulesThatNameThePath(t *testing.T) {
	t.Parallel()
	const rules = "\ufeff# /Photos\r\nphotos/*\r\n!/Photos/2026/\r\nPhotos\r\n/Pho*/x\r\n/Photos2"
	const want = "# /Photos\nphotos/*\n/old/[[]a]/*\n!/Photos/2026/\n!/old/[[]a]/2026/\nPhotos\n/Pho*/x\n/Photos2"
	for _, text := range []string{rules, want} {
		if got, err := Follow([]byte(text), "Photos", "old/[a]"); string(got) != want {
			t.Errorf("got %q and %v, want %q", got, err, want)
		}
	}
}

func TestFollowAddsNoRuleThatDiffersOnlyInCase(t *testing.T) {
	t.Parallel()
	for to, want := range map[string]string{"AB": "/Ab/v\n/ab/v", "c": "/Ab/v\n/c/v\n/ab/v"} {
		if got, err := Follow([]byte("/Ab/v\n/ab/v"), "ab", to); string(got) != want {
			t.Errorf("got %q and %v, want %q", got, err, want)
		}
	}
}

func FuzzFollow(f *testing.F) {
	f.Add("/a/b/\n!a/../a/c", "a", "x*")
	f.Fuzz(func(t *testing.T, text, from, to string) {
		if _, err := Parse([]byte(text)); err != nil || filename.Check(to) != nil {
			return
		}
		followed, _ := Follow([]byte(text), from, to)
		if _, err := Parse(followed); err != nil {
			t.Errorf("%q: %v", followed, err)
		}
	})
}
