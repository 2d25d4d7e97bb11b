package node

import (
	"bytes"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/backups/journal"
	"github.com/valise-mail/valise/node/internal/backups/journal/journaltest"
)

func TestBackupRefusesTargetWhoseJournalWouldDeleteRestoredData(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(*fileRestoreFixture, api.DriveEntry){
		"file": (*fileRestoreFixture).purge,
		"version": func(f *fileRestoreFixture, file api.DriveEntry) {
			requireNoError(f.t, f.drive.DeleteVersion(f.t.Context(), file.ID, 1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRestoreFixture(t)
			f := &fileRestoreFixture{t: t, drive: driveOf(t, r.n, addSender(t, r.n))}
			file := f.store(api.DriveTop, "plan.txt", "first")
			f.replace(file, "second")
			r.backup()
			outdated, _ := r.journals()
			remove(f, file)
			r.addGeneration()
			r.advance(time.Minute)

			for _, o := range []RestoreOptions{{Lost: true}, {Journal: bytes.NewReader(outdated)}} {
				restored := r.restoreWith(o)
				_, err := restored.Backup(t.Context(), BackupOptions{FS: r.backupFS, Dir: "/backup"})
				if !errors.Is(err, journal.ErrNotReplayed) {
					t.Fatalf("got %v, want ErrNotReplayed", err)
				}
				must[api.BackupDone](t)(restored.Backup(t.Context(), BackupOptions{Dir: t.TempDir()}))
			}
			r.n = r.restoreWith(RestoreOptions{JournalFromBackup: true})
			r.addGeneration()
		})
	}
}

// backUpAndPlaceHold returns a journal with a legal hold that the backup lacks.
func (f *restoreFixture) backUpAndPlaceHold() []byte {
	addSender(f.t, f.n)
	f.backup()
	requireNoError(f.t, f.n.admin().Hold(f.t.Context(), api.HoldRequest{Of: "sender@example.org", Why: "a lawsuit"}))
	exported, _ := f.journals()
	f.advance(time.Minute)
	return exported
}

func wantReplayedHold(t *testing.T, n *Node, revocations []byte) {
	t.Helper()
	result := must[api.ReplayResult](t)(n.Admin().OpenLinks(t.Context(), api.OpenRequest{}, bytes.NewReader(revocations)))
	if result.Holds != 1 {
		t.Errorf("the replay placed %d legal holds, want 1", result.Holds)
	}
}

func TestJournalAppliesToBackupTakenBeforeItsReplay(t *testing.T) {
	t.Parallel()
	r := newRestoreFixture(t)
	revocations := r.backUpAndPlaceHold()
	r.n = r.restore(nil)
	r.backup()
	r.advance(time.Minute)
	wantReplayedHold(t, r.restore(nil), revocations)
}

func TestJournalFileIsNotWrittenBeforeItsReplay(t *testing.T) {
	t.Parallel()
	r := newRestoreFixture(t)
	r.backUpAndPlaceHold()
	keys := must[api.KeysResponse](t)(r.n.Admin().BackupKeys(t.Context())).Keys
	r.n.Close()
	readJournal := func() []byte { return must[[]byte](t)(os.ReadFile(r.journalFile)) }
	size := len(readJournal())

	c := r.config()
	c.Backup.Journal = r.journalFile
	must[Restored](t)(Restore(t.Context(), c, RestoreOptions{FS: r.backupFS, From: "/backup", Keys: keys}))
	n := startNode(t, c)
	caughtUp := func() bool {
		var exported bytes.Buffer
		requireNoError(t, n.Admin().Revocations(t.Context(), &exported))
		text := readJournal()
		return len(text) > size && journaltest.Lag(text, exported.Bytes()) == nil
	}
	eventually(t, "the node to wait or to write", func() bool { return n.backups.Journal.Failure() != nil || caughtUp() })
	wantReplayedHold(t, n, readJournal())
	eventually(t, "the journal to resume", func() bool { return n.backups.Journal.Failure() == nil && caughtUp() })
}
