package checks

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/types/apitypes"
)

func TestFindingsWithoutFileNames(t *testing.T) {
	t.Parallel()
	files := []apitypes.LostFile{{Kind: apitypes.LostCurrent, Path: "dismissals.pdf"}}
	lost := State{LostFiles: files}
	lost.Copies.Lost = 1
	for _, s := range []State{
		lost,
		{Unavailable: 1, UnavailableFiles: files},
		{BackupDamage: []apitypes.BackupDamage{{Affected: files}}},
		{Unmanaged: []UnmanagedFolder{{Name: "dismissals"}}},
		{BackupFailure: errhint.As(errors.New("incomplete:\n  dismissals.pdf"), apitypes.ErrPartial)},
	} {
		redacted, full := Sorted(s.WithoutFileNames().Evaluate()), Sorted(s.Evaluate())
		if strings.Contains(fmt.Sprint(redacted), "dismissals") || redacted.Count(apitypes.Good) != full.Count(apitypes.Good) {
			t.Errorf("for the console: %v", redacted)
		}
		if !strings.Contains(fmt.Sprint(full), "dismissals") {
			t.Errorf("for the operator: %v", full)
		}
	}
}
