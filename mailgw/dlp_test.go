package mailgw

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/mailhooks"
)

// A fakeDLP blocks what a fakeScanner rejects, and what cannot be read.
type fakeDLP struct{ fakeScanner }

func (*fakeDLP) NeedsDLP(string, []string) bool { return true }

func (d *fakeDLP) CheckAttached(ctx context.Context, f mailhooks.AttachedFile, size int64, r io.Reader) error {
	if r == nil {
		return &errkind.FileError{Why: "cannot be checked"}
	}
	return d.Scan(ctx, f, io.LimitReader(r, size))
}

func TestAttachedFilesAreCheckedForDLP(t *testing.T) {
	t.Parallel()
	marked := messageOf(filePart("plan.doc", "UNWANTED"))
	outgoing := []string{"submission", "filter", "milter", "connector"}
	keep := func(c *Config) { c.Threshold = -1 }
	for name, tt := range map[string]struct {
		paths   []string
		change  func(*Config)
		failure error
		want    string
	}{
		"kept":       {append(outgoing, "per-recipient"), keep, nil, "plan.doc"},
		"fallback":   {outgoing, func(c *Config) { c.Fallback, c.Threshold = new(fakeFallback), 1 }, nil, "plan.doc"},
		"outage":     {[]string{"submission", "filter", "milter"}, keep, errkind.ErrNotChecked, "451"},
		"incoming":   {[]string{"incoming"}, keep, nil, "sent"},
		"too large":  {[]string{"milter"}, func(c *Config) { c.MaxMessageBytes = 100 }, nil, "cannot be checked"},
		"recipients": {[]string{"milter"}, func(c *Config) { c.Limits.Recipients = 1 }, nil, "plan.doc"},
	} {
		for _, path := range tt.paths {
			got := outcomeBy(t, path, marked, func(b *fakeBackend) {
				b.overQuota = "ann"
				b.configure = func(c *Config) {
					c.DLP = &fakeDLP{fakeScanner{failure: tt.failure}}
					tt.change(c)
				}
			})
			if !strings.Contains(got, tt.want) || tt.want == "sent" && got != tt.want {
				t.Errorf("%s, %s: got %q, want %q", name, path, got, tt.want)
			}
		}
	}
}
