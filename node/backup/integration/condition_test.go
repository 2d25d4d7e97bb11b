package integration

import (
	"crypto/rand"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// A conditionFixture damages the backup of a node.
type conditionFixture struct{ rollbackFixture }

// backUpAndDamage writes two generations that share a damaged block of plan.bin.
func (f conditionFixture) backUpAndDamage() api.DriveEntry {
	content := make([]byte, 200_000)
	rand.Read(content)
	file := f.ann().Save("", "plan.bin", string(content))
	f.Backup()
	f.AddGeneration()
	f.flipBit(f.filesIn("blocks")[1]) // the first file has the metadata
	return file
}

func (f conditionFixture) filesIn(dir string) (paths []string) {
	for _, name := range must.Value[[]string](f.T)(f.BackupFS.List("/backup/" + dir)) {
		if !strings.HasSuffix(name, ".new") {
			paths = append(paths, "/backup/"+dir+"/"+name)
		}
	}
	slices.Sort(paths)
	return paths
}

func (f conditionFixture) flipBit(path string) {
	data := must.Value[[]byte](f.T)(atomicfile.Read(f.BackupFS, path))
	data[len(data)/2] ^= 1
	must.OK(f.T, atomicfile.Write(f.BackupFS, path, data))
}

func (f conditionFixture) verify() error {
	_, err := backupformat.Folder(f.BackupFS, "/backup").Verify(f.T.Context(), backupformat.Selector{})
	return err
}

// wantDamage expects check to fail and to mention each text, or to pass if there is none.
func (f conditionFixture) wantDamage(texts ...string) {
	f.T.Helper()
	findings := must.Value[api.Checked](f.T)(f.Node.Admin().Check(f.T.Context())).Findings
	got := findings[slices.IndexFunc(findings, func(f api.Finding) bool { return f.Check == "backup integrity" })]
	lacksText := slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(got.What, text) })
	if lacksText || (got.Level == api.Failure) != (len(texts) > 0) {
		f.T.Fatalf("check reports %+v, want %q", got, texts)
	}
}

func (f conditionFixture) wantStates(want ...string) {
	f.T.Helper()
	var got []string
	for _, b := range must.Value[api.BackupsResponse](f.T)(f.Node.Admin().Backups(f.T.Context())).Backups {
		got = append(got, b.Condition)
	}
	if !slices.Equal(got, want) {
		f.T.Errorf("the generations are %q, want %q", got, want)
	}
}

func TestEvidenceOfAnyCommandFailsCheckUntilRepaired(t *testing.T) {
	t.Parallel()
	for name, command := range map[string]func(conditionFixture, restore.Options) error{
		"verify while the node is stopped": func(f conditionFixture, _ restore.Options) (err error) {
			f.Restart(func() { err = f.verify() })
			return err
		},
		"test-restore": func(f conditionFixture, o restore.Options) error {
			_, _, err := node.RunRestoreTest(f.T.Context(), filepath.Join(f.T.TempDir(), "scratch"), o)
			return err
		},
		"restore": func(f conditionFixture, o restore.Options) error {
			_, err := node.Restore(f.T.Context(), f.Config(), o)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := conditionFixture{newRollbackFixture(t)}
			f.backUpAndDamage()
			keys := must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), f.Node.Admin())).Keys
			err := command(f, restore.Options{FS: f.BackupFS, From: "/backup", Keys: keys})
			if !errors.Is(err, backupformat.ErrDamaged) || strings.Contains(errhint.Of(backup.Hint(err)), "delete") {
				t.Fatalf("got %v with the hint %q", err, errhint.Of(err))
			}
			f.wantDamage("generations 1, 2", ".car", "plan.bin")
			f.wantStates("damaged", "damaged")

			must.OK(t, f.BackupFS.Rename("/backup", "/unmounted"))
			f.wantDamage("generations 1, 2")
			must.OK(t, f.BackupFS.Rename("/unmounted", "/backup"))

			f.AddGeneration()
			f.wantDamage()
			must.OK(t, f.verify())
			f.wantStates("verified", "verified")
			must.OK(t, f.BackupFS.Rename("/backup", "/unmounted"))
			f.wantDamage()
		})
	}
}

func TestDamageThatRestoreFileFindsCanBeGivenUp(t *testing.T) {
	t.Parallel()
	f, ctx := conditionFixture{newRollbackFixture(t)}, t.Context()
	file := f.backUpAndDamage()
	files := &fileRestoreFixture{t: t, node: f.Node, drive: f.ann().Client, disk: f.BackupFS}
	files.keys = must.Value[api.KeysResponse](t)(apitest.BackupKeys(ctx, f.Node.Admin())).Keys
	files.purge(file)
	_, err := files.tryRestore(api.RestoreFileRequest{Account: "ann@example.org", File: file.ID, IncludeDeleted: true})
	if !errors.Is(err, api.ErrPartial) {
		t.Fatalf("restore of the damaged file: %v", err)
	}
	f.wantDamage("generations 1, 2")
	f.AddGeneration()
	f.wantDamage("generation 2")

	admin := backup.Admin{Service: f.Node.Schedule.Backups}
	must.OK(t, admin.GiveUpGenerations(ctx, api.GiveUpRequest{Dir: "/backup", Generations: []uint64{2}}))
	f.wantDamage()
	f.wantStates("given up", "unverified")
}

// damageJournal damages the newest segment of the journal.
func (f conditionFixture) damageJournal(damage string) {
	nodetest.Eventually(f.T, "both twins of the last segment", func() bool { return len(f.filesIn("journal"))%2 == 0 })
	first := strings.TrimSuffix(slices.Max(f.filesIn("journal")), ".twin")
	switch damage {
	case "one twin":
		f.flipBit(first)
	case "both twins":
		f.flipBit(first)
		f.flipBit(first + ".twin")
	case "end lost":
		must.OK(f.T, errors.Join(f.BackupFS.Remove(first), f.BackupFS.Remove(first+".twin")))
	}
}

func TestNextBackupRepairsTheJournal(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"manual", "continuous"} {
		for _, damage := range []string{"one twin", "both twins", "end lost"} {
			t.Run(mode+"/"+damage, func(t *testing.T) {
				t.Parallel()
				testJournalRepair(conditionFixture{newRollbackFixture(t)}, mode == "continuous", damage)
			})
		}
	}
}

func testJournalRepair(f conditionFixture, isContinuous bool, damage string) {
	t := f.T
	revoked, open := f.link("secret"), f.link("plan")
	if isContinuous {
		f.schedule()
	}
	f.Backup()
	backUp := func() uint64 {
		o := backup.Options{FS: f.BackupFS, Dir: "/backup", Retention: backupformat.Retention{Last: 9}}
		return must.Value[api.BackupDone](t)(f.Node.Backup(t.Context(), o)).State
	}
	wantRestore := func() {
		restored := f.RestoreWith(restore.Options{JournalFromBackup: true})
		nodetest.WantEqual(t, "the revoked link", serves(t, restored, revoked), false)
		nodetest.WantEqual(t, "the other link", serves(t, restored, open), true)
	}
	f.Generation = backUp()
	f.revoke(revoked)
	if isContinuous {
		f.awaitJournal()
	} else {
		backUp()
	}

	f.damageJournal(damage)
	if !isContinuous || damage != "end lost" { // which only the writer knows until the next generation
		if err := f.verify(); !errors.Is(err, backupformat.ErrJournalDamaged) {
			t.Fatalf("verify: %v", err)
		}
		f.wantDamage("journal")
	}
	if damage == "one twin" {
		wantRestore()
	}
	backUp()
	nodetest.Eventually(t, "the repair by either writer", func() bool { return f.verify() == nil })
	f.wantDamage()
	wantRestore()
}

func TestIntactJournalIsNotCopiedAgain(t *testing.T) {
	t.Parallel()
	f := conditionFixture{newRollbackFixture(t)}
	f.Backup()
	before := f.filesIn("journal")
	f.AddGeneration()
	f.schedule()
	for _, name := range f.filesIn("journal") {
		if strings.HasPrefix(name, "/backup/journal/0000000000000001-") && !slices.Contains(before, name) {
			t.Errorf("%s is another full copy", name)
		}
	}
}
