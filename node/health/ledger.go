package health

import (
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/damage"
	"github.com/valise-mail/valise/node/backup/journal"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/health/checks"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/mail/mailrules"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// addLedgerState fills in the fields of state that come from the ledger (the replicated metadata database) and from the
// revocation journal (the file that keeps links revoked after a restore).
func (c *Collector) addLedgerState(tx *replication.Tx, state *checks.State) (err error) {
	state.KeepsJournal = c.Backups.Journal.File != ""
	state.JournalFailure = c.Backups.Journal.Failure()
	rules, err := orgsettings.LoadMailRules(tx)
	if err != nil {
		return err
	}
	_, state.HasMailRules = tx.Get(orgsettings.MailRulesKey)
	state.MailRuleProblems = mailrules.Problems(tx, rules)
	state.BackupWritten, err = backup.NewestComplete(tx)
	if err != nil {
		return err
	}
	state.BackupSeparate, err = backup.NewestSeparate(tx)
	if err != nil {
		return err
	}
	state.BackupIncomplete, err = backup.NewestIncomplete(tx)
	if err != nil {
		return err
	}
	state.BackupHasJournal, state.BackupJournalFailure = c.Schedule.JournalStatus()
	state.BackupChanges = c.Backups.ChangesStatus()
	state.BackupLag = state.BackupChanges.Lag
	state.BackupHistory, err = backup.LoadHistory(tx)
	if err != nil {
		return err
	}
	state.BackupNode, err = c.Backups.FindLostNode(tx)
	if err != nil {
		return err
	}
	state.Restored, err = links.LoadRestored(tx)
	if err != nil {
		return err
	}
	gate := c.Cluster.RollbackGate()
	state.Rollback = checks.Rollback{Outstanding: gate.Outstanding(), Serving: gate.IsOpen()}
	state.Rollback.RetiredKeys, state.Rollback.RemovedNodes, err = journal.Unrepeated(tx)
	if err != nil {
		return err
	}
	if !state.Restored.At.IsZero() {
		state.LacksSCIMToken, err = provisioning.LacksSCIMToken(tx)
		if err != nil {
			return err
		}
	}
	state.BackupDamage, err = backup.LoadDamage(tx)
	if err != nil {
		return err
	}
	state.RestoreTested, err = backup.LastRestoreTest(tx)
	if err != nil {
		return err
	}
	state.KeyExportOutdated, err = backup.KeysFileOutdated(tx)
	return err
}

// addDamage adds the details of damaged disks, lost files and currently unavailable files to s, which is the input of
// the health checks.
func (c *Collector) addDamage(tx *replication.Tx, s *checks.State, withFiles bool) (err error) {
	s.FaultyPacks = blobs.DescribeFaults(c.Blobs.Store.Health())
	s.BlocksOnlyDisks = c.Blobs.BlocksOnlyDisks()
	unavailable, err := c.Blobs.Replicas.Unavailable(tx)
	if err != nil {
		return err
	}
	s.Unavailable = len(unavailable)
	if !withFiles {
		return nil
	}

	s.LostFiles, err = damage.FirstFiles(tx, c.Blobs.Replicas, checks.MaxListed)
	if err != nil {
		return err
	}
	s.UnavailableFiles, err = damage.FirstFilesWith(tx, unavailable, checks.MaxListed)
	return err
}

// unmanagedFolders lists the shared folders that no active user manages. A folder is Abandoned if it has no members
// left, and Receiving if the files of a departed user are still being moved into it.
func unmanagedFolders(tx *replication.Tx) (unmanaged []checks.UnmanagedFolder, err error) {
	folders, err := drivetree.UnmanagedFolders(tx)
	for _, f := range folders {
		unmanaged = append(unmanaged, checks.UnmanagedFolder{
			ID: string(f.Drive), Name: drivetree.SharedPath(tx, f),
			Abandoned: !f.AbandonedAt.IsZero(), Receiving: drivetree.IsReceivingEntries(tx, f.Drive),
		})
	}
	return unmanaged, err
}
