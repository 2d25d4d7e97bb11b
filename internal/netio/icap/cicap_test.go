//go:build external

package icap

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/icaptest"
)

func TestVerdictsOfCICAP(t *testing.T) {
	t.Parallel()
	const limit = 5 << 20
	antivirus, dlp := icaptest.StartAntivirus(t, limit), icaptest.StartDLP(t, limit)
	for _, test := range []struct {
		url, method, start, end string
		size                    int
		want                    string
	}{
		{antivirus + "/avscan", RespMod, "", "", 0, "passed"},
		{antivirus + "/avscan", RespMod, "", "", 3 << 20, "passed"},
		{antivirus + "/avscan", RespMod, "", icaptest.Virus, 100, "blocked: " + icaptest.VirusName},
		{antivirus + "/avscan", ReqMod, "", icaptest.Virus, 3 << 20, "blocked: " + icaptest.VirusName},
		{antivirus + "/virus_scan", RespMod, "", "", 3 << 20, "passed"},
		{antivirus + "/virus_scan", RespMod, "", icaptest.Virus, 3 << 20, changed},
		{antivirus + "/virus_scan", RespMod, "", icaptest.Virus, 6 << 20, "unscanned"},
		{antivirus + "/misspelt", RespMod, "", "", 100, "error"},
		{dlp, ReqMod, "", "", 0, "passed"},
		{dlp, ReqMod, "", "", 3 << 20, "passed"},
		{dlp, ReqMod, "BMW ", icaptest.Mark, 100, "blocked"},
		{dlp, ReqMod, "", icaptest.Mark, 3 << 20, "blocked"},
		{dlp, RespMod, "", icaptest.Mark, 100, "blocked"},
	} {
		c := Client{URL: test.url, Method: test.method, MaxSize: limit}
		text := test.start + strings.Repeat("text\n", test.size/5) + test.end
		sizes := []int64{int64(len(text))}
		if test.url != dlp { // see File.Size
			sizes = append(sizes, -1)
		}
		for _, size := range sizes {
			v, err := c.Scan(t.Context(), File{Name: "a.bin", User: "ann@example.org", Size: size, Content: strings.NewReader(text)})
			if got := describe(v, err); !strings.HasPrefix(got, test.want) {
				t.Errorf("%+v, declared size %d: got %q, %v", test, size, got, err)
			}
		}
		if err := c.Ping(t.Context()); (err != nil) != (test.want == "error") {
			t.Errorf("ping %s: %v", test.url, err)
		}
	}
}
