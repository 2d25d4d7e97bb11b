package console

import (
	"slices"
	"testing"

	"github.com/valise-mail/valise/internal/adminapi"
)

func TestOperatorOperationsAreUnreachable(t *testing.T) {
	t.Parallel()
	operatorOnly := []adminapi.Operation{
		// Keys and credentials
		adminapi.BackupKeys, adminapi.RotateKeys, adminapi.AddPassword, adminapi.AddAccount, adminapi.ConfigureSCIM,
		// Content, file names and link tokens
		adminapi.Original, adminapi.Share, adminapi.Put, adminapi.Files, adminapi.DriveFiles, adminapi.LostFiles,
		// Paths on the server, and restores
		adminapi.Export, adminapi.Backup, adminapi.RestoreFile, adminapi.Revocations, adminapi.OpenLinks,
		adminapi.DeclareRollback,
		// Permanent deletion
		adminapi.Delete, adminapi.DeleteAccount, adminapi.AuditErase, adminapi.Hold,
	}
	for _, allowed := range slices.Concat(reading, changing) {
		if slices.ContainsFunc(operatorOnly, func(op adminapi.Operation) bool { return op.Pattern() == allowed.Pattern() }) {
			t.Errorf("pages can call %s", allowed.Pattern())
		}
	}
}
