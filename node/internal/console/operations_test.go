package console

import (
	"errors"
	"slices"
	"testing"

	"github.com/valise-mail/valise/internal/adminapi"
	"github.com/valise-mail/valise/internal/types/apitypes"
)

func TestOperatorOperationsAreUnreachable(t *testing.T) {
	t.Parallel()
	operatorOnly := []adminapi.Operation{
		// Keys and credentials
		adminapi.BackupKeys, adminapi.RotateKeys, adminapi.AddPassword, adminapi.AddAccount, adminapi.ConfigureSCIM,
		adminapi.SyncLDAP,
		// Content, file names and link tokens
		adminapi.Original, adminapi.Share, adminapi.Put, adminapi.Files, adminapi.DriveFiles, adminapi.LostFiles,
		// Paths on the server, and restores
		adminapi.Export, adminapi.Backup, adminapi.RestoreFile, adminapi.Revocations, adminapi.OpenLinks,
		adminapi.DeclareRollback, adminapi.ImportEntries, adminapi.ImportContent,
		// Permanent deletion
		adminapi.Delete, adminapi.DeleteAccount, adminapi.AuditErase, adminapi.Hold,
	}
	for _, allowed := range slices.Concat(reading, changing) {
		if slices.ContainsFunc(operatorOnly, func(op adminapi.Operation) bool { return op.Pattern() == allowed.Pattern() }) {
			t.Errorf("pages can call %s", allowed.Pattern())
		}
	}
}

func TestPagesCannotSetTheQuotaOrRevokeCredentials(t *testing.T) {
	t.Parallel()
	ops, errs := readOnly(nil), map[string]error{}
	_, errs["quota"] = adminapi.Quota.On(ops)(t.Context(), apitypes.QuotaRequest{Quota: "1GiB"})
	_, errs["revoke"] = adminapi.Credentials.On(ops)(t.Context(), apitypes.CredentialsRequest{End: []string{"a1"}})
	_, errs["revoke all"] = adminapi.Credentials.On(ops)(t.Context(), apitypes.CredentialsRequest{EndAll: true})
	for name, err := range errs {
		if !errors.Is(err, ErrReadOnly) {
			t.Errorf("%s: got %v, want %v", name, err, ErrReadOnly)
		}
	}
}
