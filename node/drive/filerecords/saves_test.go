package filerecords

import (
	"encoding/hex"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
)

// This record must stay readable, so its bytes must never change.
func TestGoldenPlaceholder(t *testing.T) {
	t.Parallel()
	const golden = "a6" + "014401550000" + "0200" + "0401" + "054107" + "061a6b49d200" + "10f5"
	v, err := DecodeContent(must.Value[[]byte](t)(hex.DecodeString(golden)))
	must.OK(t, err)
	if !v.placeholder || v.Size != 0 {
		t.Errorf("read %+v, want a placeholder", v)
	}
}
