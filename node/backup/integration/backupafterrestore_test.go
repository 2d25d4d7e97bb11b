package integration

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// The journal in the target has a deletion that the operator has chosen not to repeat.
func TestReusedTargetDoesNotDeleteRestoredData(t *testing.T) {
	t.Parallel()
	for _, journal := range []string{"lost", "outdated"} {
		t.Run(journal, func(t *testing.T) {
			t.Parallel()
			r := nodetest.NewRestoreFixture(t)
			ann := nodetest.NewEmployee(t, r.Node, "ann")
			ann.Save("", "plan.txt", "first")
			plan, notes := ann.Save("", "plan.txt", "second").ID, ann.Save("", "notes.txt", "notes").ID
			r.Backup()
			outdated, _ := r.Journals()
			must.OK(t, ann.DeleteVersion(t.Context(), plan, 1))
			ann.DeleteAndPurge(notes)
			r.AddGeneration()
			r.Advance(time.Minute)

			o := restore.Options{Lost: true}
			if journal == "outdated" {
				o = restore.Options{Journal: bytes.NewReader(outdated)}
			}
			r.Node = r.RestoreWith(o)
			r.Backup()
			r.Advance(time.Minute)
			ann = ann.On(r.RestoreWith(restore.Options{JournalFromBackup: true}))
			ann.WantDrive("notes.txt: notes", "plan.txt: second")
			nodetest.WantEqual(t, "versions", len(must.Value[api.FileVersions](t)(ann.Versions(t.Context(), plan)).Versions), 2)
		})
	}
}

func wantHoldFrom(t *testing.T, n *nodetest.Node, revocations []byte) {
	t.Helper()
	compareWith(t, n, revocations)
	holds, err := n.Admin().Holds(t.Context())
	must.OK(t, err)
	nodetest.WantEqual(t, "legal holds", len(holds.Holds), 1)
}

func TestJournalAppliesToBackupTakenBeforeTheComparison(t *testing.T) {
	t.Parallel()
	r := nodetest.NewRestoreFixture(t)
	revocations := r.BackUpAndPlaceHold()
	r.Node = r.Restore(nil)
	r.Backup()
	r.Advance(time.Minute)
	wantHoldFrom(t, r.Restore(nil), revocations)
}

func TestJournalFileIsNotWrittenBeforeTheComparison(t *testing.T) {
	t.Parallel()
	r := nodetest.NewRestoreFixture(t)
	r.BackUpAndPlaceHold()
	keys := must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), r.Node.Admin())).Keys
	r.Node.Close()
	readJournal := func() []byte { return must.Value[[]byte](t)(os.ReadFile(r.JournalFile)) }
	before := readJournal()

	c := r.Config()
	c.Backup.Journal = r.JournalFile
	must.Value[restore.Result](t)(node.Restore(t.Context(), c,
		restore.Options{FS: r.BackupFS, From: "/backup", Keys: keys}))
	n := nodetest.Start(t, c)
	caughtUp := func() bool {
		text := readJournal()
		return !bytes.Equal(text, before) && nodetest.JournalLag(n, text) == nil
	}
	nodetest.Eventually(t, "the node to wait or to write",
		func() bool { return n.Backups.Journal.Failure() != nil || caughtUp() })
	wantHoldFrom(t, n, readJournal())
	nodetest.Eventually(t, "the journal to resume", func() bool { return n.Backups.Journal.Failure() == nil && caughtUp() })
}
