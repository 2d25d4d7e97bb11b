package checks

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/node/internal/backups"
)

func TestBackupHistory(t *testing.T) {
	t.Parallel()
	for want, history := range map[string]backups.History{
		"no retention policy":      {Generations: 1},
		"9 generations are kept":   {HasPolicy: true, Generations: 9, Overdue: 2},
		"767 generations are kept": {HasPolicy: true, Generations: 767, Overdue: 720, SameDay: 690},
		"are due for pruning":      {HasPolicy: true, Overdue: maxOverdueGenerations + 1},
		"extend the object locks":  {HasPolicy: true, Unlocked: true},
		"1 generation is damaged":  {HasPolicy: true, Unreadable: 1},
	} {
		if got := (State{BackupHistory: history}).backupHistory(); !strings.Contains(got.What, want) {
			t.Errorf("%+v: got %q, want %q", history, got.What, want)
		}
	}
}
