package checks

import (
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/types/apitypes"
)

func TestMissingPreviewConvertersAreNamed(t *testing.T) {
	for previews, want := range map[Previews]string{
		{}:                        "need poppler-utils",
		{PDF: true}:               "need LibreOffice",
		{PDF: true, Office: true}: "PDF and office previews are on",
	} {
		findings := State{Previews: &previews}.Evaluate()
		if !slices.ContainsFunc(findings, func(f apitypes.Finding) bool { return strings.Contains(f.What, want) }) {
			t.Errorf("%+v: no finding mentions %q", previews, want)
		}
	}
}
