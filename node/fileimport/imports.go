// Package fileimport stores the files and folders that "valise import" sends, and remembers which it has stored. See
// node/fileimport/importer/DESIGN.md.
package fileimport

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api/importtypes"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/drive/folders"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// Admin implements the operations of an import. Each can be repeated after a failure.
type Admin struct {
	operator.Operator
	Folders *folders.Folders
	LDAP    LDAP
}

// LDAP is the organisation's directory.
type LDAP interface {
	// EmptyGroups returns the names of the groups without users, or none if no directory is connected.
	EmptyGroups(ctx context.Context) ([]string, error)
}

// Directory lists the users and groups.
func (a Admin) Directory(ctx context.Context) (result importtypes.Directory, err error) {
	const ldapTimeout = 20 * time.Second // shorter than that of the request
	ctx, cancel := context.WithTimeout(ctx, ldapTimeout)
	defer cancel()
	result.EmptyGroups, err = a.LDAP.EmptyGroups(ctx)
	if err != nil { // an unknown group only reduces access
		result.Warning = "cannot read the LDAP directory, so a deny entry for an empty group applies to everyone: " + err.Error()
	}

	err = a.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		for account, err := range authz.Accounts(tx) {
			if err != nil {
				return err
			}
			user, err := describeUser(tx, account.ID)
			if err != nil {
				return err
			}
			if len(user.Addresses) > 0 {
				result.Users = append(result.Users, user)
			}
		}

		var quota blobs.QuotaRecord
		if _, err := records.Get(tx, blobs.QuotaKey, &quota); err != nil {
			return err
		}
		result.DefaultQuota = quota.Bytes
		result.Groups, err = drivetree.Groups(tx)
		return err
	})
	return result, err
}

func describeUser(tx authz.Reader, id authz.AccountID) (user importtypes.User, err error) {
	user.HasLeft, err = authz.HasLeft(tx, id)
	if err != nil {
		return user, err
	}
	for mailbox, err := range authz.Mailboxes(tx, id) {
		if err != nil {
			return user, err
		}
		user.Addresses = append(user.Addresses, string(mailbox.Address))
	}
	provisioned, err := provisioning.LoadUser(tx, id)
	if err != nil && !errors.Is(err, authz.ErrNotFound) {
		return user, err
	}
	user.LogonNames = provisioned.LogonNames
	user.Stored = filerecords.Space(tx, id)
	user.Quota, err = blobs.QuotaOf(tx, id)
	if err != nil {
		return user, err
	}
	user.Groups, err = drivetree.GroupsOf(tx, id)
	return user, err
}

// Entries creates the folders of a batch in order, carries out its other actions, and compares its files with their records.
func (a Admin) Entries(ctx context.Context, batch io.Reader) ([]importtypes.Result, error) {
	items, err := readItems(bufio.NewReader(batch))
	if err != nil {
		return nil, err
	}
	if err := a.Cluster.CatchUp(ctx); err != nil {
		return nil, records.WithHint(err)
	}
	results := make([]importtypes.Result, len(items))
	if err := a.createFolders(ctx, items, results); err != nil {
		return nil, records.WithHint(err)
	}
	a.applyChanges(ctx, items, results)
	err = a.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for i, item := range items {
			isCompared := item.Action == importtypes.Copy || item.Action == importtypes.CutOver && results[i].Status != importtypes.Failed
			if item.Folder || !isCompared {
				continue
			}
			target, err := findTarget(tx, item)
			switch {
			case err == nil:
				results[i] = importtypes.Result{Status: importtypes.Wanted}
			case errors.Is(err, errUnchanged) && results[i].Status == importtypes.Moved:
			case errors.Is(err, errMisplaced):
				results[i], err = misplacedResult(tx, item, target.record, target.existing, a.Cluster.Now())
				if err != nil {
					results[i] = resultOf(err)
				}
			default:
				results[i] = resultOf(err)
				results[i].Name = target.existing.Name
			}
		}
		return nil
	})
	return results, err
}

func readItems(batch *bufio.Reader) (items []importtypes.Item, err error) {
	line, err := batch.ReadBytes('\n')
	if err != nil {
		return nil, fmt.Errorf("read import batch: %w", err)
	}
	if err := json.Unmarshal(line, &items); err != nil {
		return nil, errkind.Invalidf("invalid import batch: %v", err)
	}
	if len(items) > importtypes.MaxBatch {
		return nil, errkind.Invalidf("an import batch has at most %d items", importtypes.MaxBatch)
	}
	return items, nil
}

// A refusal is a reason to leave an item as it is.
type refusal struct {
	status importtypes.Status
	detail string
}

func (r refusal) Error() string { return r.detail }

var (
	errUnchanged     = refusal{importtypes.Unchanged, ""}
	errKeptDeleted   = refusal{importtypes.Unchanged, "deleted in Valise, or moved to another drive"}
	errDeleted       = refusal{importtypes.Conflict, "changed in the source, but deleted in Valise or moved to another drive"}
	errEdited        = refusal{importtypes.Conflict, "changed both in the source and in Valise"}
	errLocked        = refusal{importtypes.Conflict, "changed in the source, but locked in Valise"}
	errFolderDeleted = refusal{importtypes.Conflict, "new, but its folder was deleted in Valise or moved to another drive"}
	errElsewhere     = refusal{importtypes.Conflict, "belongs in another folder now, but was moved in Valise; check who can open it"}
	errMisplaced     = refusal{importtypes.Conflict, "belongs in another folder now, because its permissions or the plan have changed"}
)

func resultOf(err error) importtypes.Result {
	if r, ok := errors.AsType[refusal](err); ok {
		return importtypes.Result{Status: r.status, Detail: r.detail}
	}
	return importtypes.Result{Status: importtypes.Failed, Detail: blobs.QuotaError(err).Error()}
}
