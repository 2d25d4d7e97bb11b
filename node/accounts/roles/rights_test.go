package roles

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"github.com/valise-mail/valise/node/api"
)

func TestOperatorOperationsAreUnreachable(t *testing.T) {
	t.Parallel()
	operatorOnly := []string{
		// Keys and credentials
		"RotateKeys", "AddPassword", "AddAccount", "ConfigureSCIM",
		"SyncLDAP", "NewKeysFile", "KeysFileStored",
		// Content, file names and link tokens
		"Original", "Share", "Put", "Files", "DriveFiles", "LostFiles",
		// Paths on the server, and restores
		"Export", "Backup", "RestoreFile", "Revocations", "OpenLinks",
		"DeclareRollback", "ImportRecords", "ImportEntries", "ImportContent",
		// Permanent deletion
		"Delete", "DeleteAccount", "AuditErase", "Hold",
	}
	for _, name := range operatorOnly {
		field, ok := reflect.TypeFor[api.Admin]().FieldByName(name)
		if !ok || field.Tag.Get("console") != "" {
			t.Errorf("pages can call %s, or it does not exist", name)
		}
	}
	if _, err := acting(&api.Admin{}).NewKeysFile(t.Context()); !errors.Is(err, errOperatorOnly) {
		t.Errorf("a form's call of NewKeysFile: got %v, want %v", err, errOperatorOnly)
	}
}

func TestPagesCannotSetTheQuotaOrRevokeCredentials(t *testing.T) {
	t.Parallel()
	ops, errs := reading(&api.Admin{}), map[string]error{}
	_, errs["quota"] = ops.Quota(t.Context(), api.QuotaRequest{Quota: "1GiB"})
	_, errs["revoke"] = ops.Credentials(t.Context(), api.CredentialsRequest{End: []string{"a1"}})
	_, errs["revoke all"] = ops.Credentials(t.Context(), api.CredentialsRequest{EndAll: true})
	errs["remove domain"] = ops.RemoveDomain(t.Context(), api.DomainName{})
	for name, err := range errs {
		if !errors.Is(err, errReadOnly) {
			t.Errorf("%s: got %v, want %v", name, err, errReadOnly)
		}
	}
}

func TestFormsChangeOnlyTheQuotaOfAnyAccount(t *testing.T) {
	t.Parallel()
	ops := acting(&api.Admin{ChangeAccount: func(context.Context, api.ChangeAccountRequest) (api.AccountStatus, error) {
		return api.AccountStatus{}, nil
	}})
	change := api.ChangeAccountRequest{Account: "ann@example.org", Quota: "1GiB"}
	if _, err := ops.ChangeAccount(t.Context(), change); err != nil {
		t.Errorf("a quota: %v", err)
	}
	change.AdminRoles = "auditor"
	if _, err := ops.ChangeAccount(t.Context(), change); !errors.Is(err, errOperatorOnly) {
		t.Errorf("a role: got %v, want %v", err, errOperatorOnly)
	}
}
