package directory

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errfield"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/directory/accountcsv"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/membership"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// importTimeout is how long one request works on a file. The client then repeats the request.
const importTimeout = 15 * time.Second

// An importedAccount is a validated line of an import.
type importedAccount struct {
	account authz.Account
	address authz.Address
	exists  bool
}

// An importPlan lists the changes that an import still has to make.
type importPlan struct {
	result   api.ImportResult
	accounts []importedAccount
	joins    map[string]map[authz.AccountID]bool // by group
	members  map[string][]authz.AccountID        // by group, the file's accounts that are already in it
}

// ImportAccounts creates accounts without credentials in one transaction, and then adds them to their groups. If the
// result lists errors, nothing was changed.
func (a Admin) ImportAccounts(ctx context.Context, r api.ImportRequest) (result api.ImportResult, err error) {
	if len(r.Accounts) > api.MaxImportBatch {
		return result, errkind.Invalidf("one request can import at most %d accounts", api.MaxImportBatch)
	}
	plan, err := a.planImport(ctx, r.Accounts)
	if err != nil || r.DryRun || len(plan.result.Errors) > 0 {
		return plan.result, err
	}
	return plan.result, records.WithHint(a.applyImport(ctx, plan, func() bool { return false }))
}

// ImportFile imports a CSV file for about importTimeout, and reports the work that remains. The progress is derived from
// the ledger, so any node can continue.
func (a Admin) ImportFile(ctx context.Context, r api.ImportFileRequest) (api.ImportPlan, error) {
	return ImportFileFor(ctx, a, r, importTimeout)
}

// ImportFileFor is Admin.ImportFile with another timeout.
func ImportFileFor(
	ctx context.Context, a Admin, r api.ImportFileRequest, timeout time.Duration,
) (api.ImportPlan, error) {
	list, err := accountcsv.Read(bytes.NewReader(r.File), r.Encoding)
	if err != nil {
		return api.ImportPlan{}, errfield.Add(errkind.Invalidf("%w", err), "file")
	}
	if err := list.CheckNotEmpty(); err != nil {
		return api.ImportPlan{}, errfield.Add(errkind.Invalidf("%w", err), "file")
	}
	plan, err := a.planImport(ctx, list.Accounts)
	if err == nil && !r.DryRun && len(plan.result.Errors)+len(list.Errors) == 0 {
		start := time.Now()
		if err := a.applyImport(ctx, plan, func() bool { return time.Since(start) >= timeout }); err != nil {
			return api.ImportPlan{}, errhint.Add(err, "some accounts may have been created; import the file again to add the rest")
		}
		plan, err = a.planImport(ctx, list.Accounts)
	}

	report := api.ImportPlan{ImportResult: plan.result, Warnings: list.Warnings, Joins: map[string]int{}}
	report.Errors = append(report.Errors, list.Errors...)
	slices.SortFunc(report.Errors, func(a, b api.ImportError) int { return a.Line - b.Line })
	for name, members := range plan.joins {
		report.Joins[name] = len(members)
	}
	return report, err
}

func (a Admin) planImport(ctx context.Context, lines []api.ImportAccount) (importPlan, error) {
	plan := importPlan{joins: map[string]map[authz.AccountID]bool{}, members: map[string][]authz.AccountID{}}
	if err := a.Cluster.CatchUp(ctx); err != nil {
		return plan, records.WithHint(err)
	}
	lineOf := map[authz.Address]int{}
	for _, line := range lines {
		lineOf[authz.Address(line.Address)] = line.Line
	}

	err := a.Cluster.Ledger.View(func(tx *replication.Tx) error {
		validGroups := map[string]bool{}
		for _, line := range lines {
			imported, err := a.planAccount(tx, line)
			if base, tagged := imported.address.Tagged(); tagged && !imported.exists && lineOf[base] > 0 {
				err = errkind.Invalidf("%s is an alias of %s on line %d", imported.address, base, lineOf[base])
			}
			if err == nil {
				err = a.checkGroups(tx, line.Groups, validGroups)
			}
			if err != nil {
				plan.result.Errors = append(plan.result.Errors, api.ImportError{Line: line.Line, Message: err.Error()})
				continue
			}
			plan.add(tx, line, imported)
		}
		return plan.addInterruptedJoins(tx)
	})
	return plan, err
}

// checkGroups checks the groups that are not in valid yet, and adds them to it.
func (a Admin) checkGroups(tx authz.Reader, names []string, valid map[string]bool) error {
	for _, name := range names {
		if valid[name] {
			continue
		}
		if err := membership.CheckGroupChange(tx, a.Operator, name); err != nil {
			return fmt.Errorf("group: %w", err)
		}
		valid[name] = true
	}
	return nil
}

func (p *importPlan) add(tx authz.Reader, line api.ImportAccount, imported importedAccount) {
	if imported.exists {
		p.result.Existing = append(p.result.Existing, line)
	} else {
		p.result.New = append(p.result.New, line)
		p.accounts = append(p.accounts, imported)
	}
	for _, name := range line.Groups {
		if imported.exists && drivetree.IsInGroup(tx, name, imported.account.ID) {
			p.members[name] = append(p.members[name], imported.account.ID)
		} else {
			p.join(name, imported.account.ID)
		}
	}
}

func (p *importPlan) join(group string, id authz.AccountID) {
	if p.joins[group] == nil {
		p.joins[group] = map[authz.AccountID]bool{}
	}
	p.joins[group][id] = true
}

// addInterruptedJoins repeats the joins that reached a group, but not all of its folders.
func (p *importPlan) addInterruptedJoins(tx authz.Reader) error {
	groupsOf := map[authz.AccountID][]string{} // by folder, so that each is read once
	for name := range p.members {
		for _, folder := range drivetree.FoldersOfGroup(tx, name) {
			groupsOf[folder] = append(groupsOf[folder], name)
		}
	}
	for folder, names := range groupsOf {
		unsynced, err := drivetree.UnsyncedMembers(tx, folder)
		if err != nil {
			return err
		}
		slices.Sort(unsynced)
		for _, name := range names {
			for _, id := range p.members[name] {
				if _, found := slices.BinarySearch(unsynced, id); found {
					p.join(name, id)
				}
			}
		}
	}
	return nil
}

func (a Admin) planAccount(tx authz.Reader, line api.ImportAccount) (importedAccount, error) {
	address, addressErr := authz.ParseTypedAddress(line.Address)
	roles, rolesErr := authz.ParseAdminRoles(cmp.Or(line.Role, "none"))
	quota, quotaErr := blobs.ParseQuota(cmp.Or(line.Quota, "default"))
	if err := cmp.Or(addressErr, rolesErr, quotaErr); err != nil {
		return importedAccount{}, err
	}
	if err := checkAttributes(line.Name); err != nil {
		return importedAccount{}, err
	}

	imported := importedAccount{address: address}
	mailbox, err := authz.FindMailbox(tx, address)
	if errors.Is(err, authz.ErrNotFound) {
		imported.account = authz.Account{
			ID: authz.AccountID(authz.NewID()), Name: cleanName(line.Name), Status: authz.Active, AdminRoles: roles, Quota: quota,
		}
		return imported, nil
	}
	if err != nil {
		return imported, err
	}
	if mailbox.Address != address {
		return imported, errkind.Invalidf("%s is an alias of %s", address, mailbox.Address)
	}

	imported.exists = true
	imported.account, err = authz.LoadAccount(tx, mailbox.Account)
	if err == nil && imported.account.Status != authz.Active {
		hint := returnHint(address)
		if a.By != "" {
			hint = "remove the line, enable the account, or add the new owner of the address on the Users page"
		}
		err = errkind.Invalidf("%s belongs to a disabled account; %s", address, hint)
	}
	return imported, err
}

// applyImport creates the accounts, and then adds them to their groups. After each step, it returns if paused is true.
func (a Admin) applyImport(ctx context.Context, plan importPlan, paused func() bool) error {
	for batch := range slices.Chunk(plan.accounts, api.MaxImportBatch) {
		if err := a.createAccounts(ctx, batch); err != nil || paused() {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(plan.joins)) {
		update := membership.GroupUpdate{Name: name, Members: plan.joins[name]}
		if err := a.Service.Members.UpdateGroup(ctx, a.Operator, update); err != nil {
			return fmt.Errorf("add accounts to group %q: %w", name, err)
		}
		if paused() {
			break
		}
	}
	return nil
}

func (a Admin) createAccounts(ctx context.Context, batch []importedAccount) error {
	now := a.Cluster.Clock()
	events := make([]adminlog.Event, len(batch))
	for i, imported := range batch {
		events[i] = a.NewEvent(adminlog.AccountAdded).Of(imported.account.ID).
			WithDetail("imported, roles: %s", imported.account.AdminRoles)
	}
	return a.Update(ctx, func(tx *replication.Tx) error {
		for i, imported := range batch {
			adminlog.Record(tx, events[i])
			if err := createAccount(tx, a.By, imported.account, imported.address, now); err != nil {
				return err
			}
			if err := provisioning.MarkAdded(tx, imported.account.ID); err != nil {
				return err
			}
		}
		return nil
	})
}
