//go:build long

package upgrade

import (
	"context"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// Besides an office's backup, keys and journal file, an archive in golden/journals has these files.
const (
	exportedJournalName = "exported"
	accessListName      = "accesses.json"
)

// Each release has made a backup, and has then taken access away in many ways. None of it returns, with any of its three journals.
func TestRestoreWithJournalsOfEarlierReleases(t *testing.T) {
	t.Parallel()
	if archive := archiveToWrite("journals"); archive != "" {
		writeJournalsFixture(t, archive)
		return
	}

	for _, archive := range goldenArchives(t, "journals") {
		t.Run(filepath.Base(archive), func(t *testing.T) {
			t.Parallel()
			restoreWithEachJournal(t, archive)
		})
	}
}

func restoreWithEachJournal(t *testing.T, archive string) {
	c := proctest.New(t, proctest.Binary(t), nil)
	ctx, cancel := context.WithTimeout(t.Context(), 3*clustertest.Timeout)
	defer cancel()
	o := officeOf(t, ctx, c)
	must.OK(t, proctest.Unpack(archive, o.LogDir))
	var list accessList
	must.OK(t, json.Unmarshal(must.Value[[]byte](t)(os.ReadFile(filepath.Join(o.LogDir, accessListName))), &list))
	if len(list) == 0 {
		t.Fatal("the archive lists no access")
	}

	for name, flag := range map[string]string{
		"export": "--revocations=" + filepath.Join(o.LogDir, exportedJournalName),
		"file":   "--revocations=" + o.journalFile,
		"target": "--revocations-from-backup",
	} {
		t.Run(name, func(t *testing.T) {
			restored, _ := o.restore(t, c.Binary, flag)
			list.check(restored)
			if !restored.canRead(ann, "Team/file.txt") || !restored.canRead(bob, "Edited/file.txt") {
				t.Error("a remaining member has lost a shared folder")
			}
		})
	}
}

func writeJournalsFixture(t *testing.T, archive string) {
	binary := proctest.Binary(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*clustertest.Timeout)
	defer cancel()
	o := newOffice(t, ctx, proctest.StartWith(t, ctx, binary, nil, []string{"berlin"}, 1))
	list := o.grant(slices.Sorted(maps.Keys(accesses))...)
	const last = "revoked link"
	earlier := maps.Clone(list)
	delete(earlier, last)
	earlier.remove(o)
	accessList{last: list[last]}.remove(o)

	dir := t.TempDir()
	o.admin("revocations", filepath.Join(dir, exportedJournalName))
	o.admin("backup", o.target)
	isRevoked := func(restored *office) bool { return !linkWorks(restored, list[last]) }
	o.restoreWhenWritten(t, binary, "--revocations="+o.journalFile, isRevoked)
	o.KillNodes(0)

	for _, name := range []string{o.target, o.keysFile, o.journalFile} {
		must.OK(t, os.Rename(name, filepath.Join(dir, filepath.Base(name))))
	}
	manifest := must.Value[[]byte](t)(json.MarshalIndent(list, "", "\t"))
	must.OK(t, os.WriteFile(filepath.Join(dir, accessListName), manifest, 0o600))
	must.OK(t, pack(archive, dir))
}
