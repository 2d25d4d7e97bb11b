package linktypes

import "testing"

func TestTrimmingArrivesAtTheName(t *testing.T) {
	for _, name := range []string{"a.pdf", "报告（终）.tar.gz", "v1.2版.7z", "見積（案）", "notes-", "a.b、c/README"} {
		for _, text := range []string{".", "。", "」、", "＞", ")。", "。)", "\u3000", "…", "，请查收。", "）をご覧ください。"} {
			got := name + text
			for got != name && TrimName(got) != got {
				got = TrimName(got)
			}
			if got != name {
				t.Errorf("%q is trimmed to %q", name+text, got)
			}
		}
	}
}
