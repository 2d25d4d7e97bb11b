package accounts

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errfield"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// This file implements "valise account offboard": it validates the request, starts the offboarding (offboard.go), and
// reports its effects. In a drivetree.Offboarding, Account is the user who has left, To is the colleague, and Folder is
// the new shared folder that receives the user's files.

// offboardTimeout is how long one request works on an offboarding. The client then repeats the request.
const offboardTimeout = 10 * time.Second

// Offboard disables the account of a user who has left, and hands its files and managed folders over to a colleague. It
// works for up to offboardTimeout and reports what remains. With r.DryRun it only reports.
func (a Admin) Offboard(ctx context.Context, r api.OffboardRequest) (api.Offboarding, error) {
	requested, err := a.requestedOffboarding(ctx, r)
	if err != nil {
		return api.Offboarding{}, err
	}
	if r.DryRun {
		return a.describeOffboarding(requested)
	}

	o, err := a.startOffboarding(ctx, requested)
	if err != nil {
		return api.Offboarding{}, records.WithHint(err)
	}

	stepCtx, cancel := context.WithTimeout(ctx, offboardTimeout)
	defer cancel()
	d := a.Service.departure(o.Account, a.NewEvent(adminlog.FolderShared), reasonOffboarded)
	err = d.finishOffboarding(stepCtx, o)
	timedOut := stepCtx.Err() != nil && ctx.Err() == nil // not an error: the client repeats the request
	if err != nil && !timedOut {
		return api.Offboarding{}, errhint.Add(err,
			"the account is disabled; repeat the offboarding to do the rest, or wait until the cluster has done it")
	}

	report, err := a.describeOffboarding(o)
	if report.Done {
		// Unheard lists the nodes that may not know of the change yet.
		report.Unconfirmed = a.Service.Cluster.Unapplied(ctx)
	}
	return report, err
}

// requestedOffboarding resolves the names in a request.
func (a Admin) requestedOffboarding(ctx context.Context, r api.OffboardRequest) (drivetree.Offboarding, error) {
	if r.Links != api.KeepLinks && r.Links != api.RevokeLinks {
		return drivetree.Offboarding{}, errfield.Add(errkind.Invalidf("links %q: expected %s or %s",
			r.Links, api.KeepLinks, api.RevokeLinks), "links")
	}

	// Wait for the cluster's latest changes, because another node may have just given the address to a new user.
	if err := a.Service.Cluster.CatchUp(ctx); err != nil {
		return drivetree.Offboarding{}, records.WithHint(err)
	}
	leaver, err := a.Account(ctx, r.Account)
	if err != nil {
		return drivetree.Offboarding{}, err
	}
	if leaver == a.By {
		return drivetree.Offboarding{}, api.ErrOwnAccount
	}
	colleague, err := a.Account(ctx, r.To)
	if err != nil {
		return drivetree.Offboarding{}, errfield.Add(err, "to")
	}

	return drivetree.Offboarding{
		Account: leaver,
		To:      colleague,
		// Shared folders have the same kind of ID as accounts.
		Folder:    authz.AccountID(filerecords.NewFileID()),
		At:        a.Service.Cluster.Now(),
		KeepLinks: r.Links == api.KeepLinks,
	}, nil
}

// checkOffboarding validates a requested offboarding. If the account is already offboarded, it returns that record
// with the requested choice for links, so that a repeated command continues the first one.
func checkOffboarding(tx authz.Reader, requested drivetree.Offboarding) (drivetree.Offboarding, error) {
	if drivetree.IsMerging(tx, requested.Account) {
		return requested, drivetree.ErrMerging
	}
	if requested.To == requested.Account {
		err := errhint.Add(errkind.Invalidf("an account cannot be handed over to itself"), "name a colleague with --to")
		return requested, errfield.Add(err, "to")
	}

	account, err := authz.LoadAccount(tx, requested.Account)
	if err != nil {
		return requested, err
	}
	if account.Status != authz.Active && account.Status != authz.Disabled {
		return requested, fmt.Errorf("account %s: %w", account.ID, authz.ErrGone)
	}

	earlier, err := drivetree.Offboardings(tx, requested.Account)
	if err != nil {
		return requested, err
	}
	if len(earlier) > 0 {
		last := earlier[len(earlier)-1]
		stillOffboarded := account.Offboarded && account.Status == authz.Disabled
		if !last.Done || stillOffboarded {
			return repeatedOffboarding(tx, last, requested)
		}
		if !requested.At.After(last.At) { // records are ordered by time, in whole seconds
			requested.At = last.At.Add(time.Second)
		}
	}

	return requested, errfield.Add(checkColleague(tx, requested.To), "to")
}

// checkColleague checks that the account that is to receive the files is in use.
func checkColleague(tx authz.Reader, id authz.AccountID) error {
	colleague, err := authz.LoadAccount(tx, id)
	if err != nil {
		return err
	}
	left, err := authz.HasLeft(tx, id)
	if err != nil {
		return err
	}
	if left || !colleague.CanLogIn() {
		return errhint.Add(errkind.Invalidf("the colleague's account %s is disabled or no longer in use", colleague.ID),
			`name an active account with --to; "valise account list" shows the state of each`)
	}
	return nil
}

// repeatedOffboarding applies a repeated request to the last record. The colleague must be the same, and links can only
// change from kept to revoked.
func repeatedOffboarding(tx authz.Reader, last, requested drivetree.Offboarding) (drivetree.Offboarding, error) {
	if last.To != requested.To {
		address, err := firstAddress(tx, last.To)
		if err != nil || address == "" {
			address = authz.Address(last.To)
		}
		return last, errhint.Add(errkind.Invalidf("the account was already handed over to %s", address),
			`"valise cluster folders FOLDER ADDRESS" gives a shared folder to another user`)
	}
	if requested.KeepLinks && !last.KeepLinks {
		return last, errhint.Add(errkind.Invalidf("the account's links were already revoked"),
			"revoked links cannot be restored; the colleague can send new ones")
	}

	if last.KeepLinks != requested.KeepLinks { // the links still have to be revoked
		last.KeepLinks = requested.KeepLinks
		last.Done = false
	}
	return last, nil
}

// startOffboarding disables the account and audits the operator's decision, unless an earlier request did.
func (a Admin) startOffboarding(ctx context.Context, requested drivetree.Offboarding) (o drivetree.Offboarding, err error) {
	event := a.NewEvent(adminlog.AccountOffboarded)
	now := a.Service.Cluster.Clock()
	err = a.Update(ctx, func(tx *replication.Tx) (err error) {
		o, err = checkOffboarding(tx, requested)
		if err != nil {
			return err
		}
		account, err := authz.LoadAccount(tx, o.Account)
		if err != nil {
			return err
		}

		o, err = beginOffboarding(tx, o)
		if err != nil {
			return err
		}
		// A repeated request that changes nothing is not audited again.
		if account.Status == authz.Disabled && account.Offboarded && account.KeepLinks == o.KeepLinks {
			return nil
		}

		adminlog.Record(tx, offboardingEvent(event, o))
		// beginOffboarding leaves the account alone if the request is a repeat. Apply the choice for links again,
		// because "account disable" may have disabled the kept links since the first request.
		if err := authz.Offboard(tx, o.Account, o.KeepLinks); err != nil {
			return err
		}
		return authz.RevokeVerifications(tx, o.Account, now)
	})
	return o, err
}

// describeOffboarding reports the work that is left of an offboarding, or that a new one would do.
func (a Admin) describeOffboarding(requested drivetree.Offboarding) (report api.Offboarding, err error) {
	now := a.Service.Cluster.Now()
	err = a.Service.Cluster.Ledger.View(func(tx *replication.Tx) error {
		o, err := checkOffboarding(tx, requested)
		if err != nil {
			return err
		}
		account, err := authz.LoadAccount(tx, o.Account)
		if err != nil {
			return err
		}
		status, err := statusOf(tx, account)
		if err != nil {
			return err
		}
		_, underLegalHold, err := filerecords.LoadHold(tx, o.Account)
		if err != nil {
			return err
		}

		report = api.Offboarding{
			Account:   string(o.Account),
			Addresses: status.Addresses,
			To:        string(o.To),
			Held:      underLegalHold,
			Done:      o.Done,
		}
		if err := describeFiles(tx, o, &report); err != nil {
			return err
		}
		if err := describeMemberships(tx, o.Account, &report); err != nil {
			return err
		}

		links, err := countLinks(tx, o, now)
		if err != nil {
			return err
		}
		report.Links = links.active
		report.LinksLost = links.lost
		report.Warnings, err = a.offboardingWarnings(tx, account, o, links)
		return err
	})
	return report, err
}

func describeFiles(tx authz.Reader, o drivetree.Offboarding, report *api.Offboarding) (err error) {
	report.Files, err = operator.Count(filerecords.Files(tx, o.Account), nil)
	if err != nil {
		return err
	}

	folder, err := drivetree.LoadShared(tx, o.Folder)
	if errors.Is(err, drivetree.ErrNotFound) {
		report.FolderName, err = folderName(tx, o.Account)
		return err
	}
	report.Folder = string(folder.Drive)
	report.FolderName = folder.Name
	return err
}

func describeMemberships(tx authz.Reader, id authz.AccountID, report *api.Offboarding) error {
	managed, err := managedFolders(tx, id)
	if err != nil {
		return err
	}

	report.Managed = []api.FolderName{}
	report.Other = []api.FolderName{}
	for _, folder := range drivetree.SharedWith(tx, id) {
		s, err := drivetree.LoadShared(tx, folder)
		if err != nil {
			return err
		}
		name := api.FolderName{ID: string(folder), Name: s.Name}
		if slices.Contains(managed, folder) {
			report.Managed = append(report.Managed, name)
		} else {
			report.Other = append(report.Other, name)
		}
	}

	for range drivetree.FilesOfGrantee(tx, drivetree.Grantee{Account: id}) {
		report.SharedFiles++
	}

	groups, err := drivetree.GroupsOf(tx, id)
	report.Groups = append([]string{}, groups...)
	return err
}

// linkCounts counts the links of a user who is being offboarded. One link can lead to several files and folders. All
// counts except active are zero unless the links are to be kept.
type linkCounts struct {
	active           int // links that have not expired or been revoked
	needVerification int // active links that require email verification
	passedOn         int // active links that need a manager of a shared folder, and pass to the colleague
	lost             int // those that cannot pass to the colleague
	acceptUploads    int // other active file requests, and links that allow replies

	stopped []string // a warning for each message or share with lost links
}

// countLinks counts the user's working links, and those that an offboarding would affect even though they are kept.
func countLinks(tx authz.Reader, o drivetree.Offboarding, now time.Time) (counts linkCounts, err error) {
	needsManager := map[authz.GrantID]bool{}
	if o.KeepLinks {
		if err := counts.addTeamLinks(tx, o, needsManager, now); err != nil {
			return counts, err
		}
	}

	for link, err := range authz.ListGrants(tx, o.Account) {
		if err != nil {
			return counts, err
		}
		if link.Archived || !link.Ended(now).IsZero() {
			continue
		}
		counts.active++
		if !o.KeepLinks || needsManager[link.ID] {
			continue
		}
		if hasLostItsFolders(tx, &link) {
			if err := counts.addLost(tx, &link, 1, "has stopped working, because the user no longer manages it"); err != nil {
				return counts, err
			}
			continue
		}

		if linkstate.UploadsOf(tx, &link).Allowed {
			counts.acceptUploads++
		}
		if len(link.Recipients) > 0 {
			counts.needVerification++
		}
	}
	return counts, nil
}

// addTeamLinks counts the links that need a manager of a shared folder, and adds them to a set.
func (c *linkCounts) addTeamLinks(tx authz.Reader, o drivetree.Offboarding, set map[authz.GrantID]bool, now time.Time) error {
	messages, err := teamMessagesOf(tx, o.Account)
	if err != nil {
		return err
	}
	managed, err := managedFolders(tx, o.Account)
	if err != nil {
		return err
	}
	for _, m := range messages {
		active := 0
		for _, g := range m.grants {
			set[g.ID] = true
			if g.Ended(now).IsZero() {
				active++
			}
		}
		mayPass, err := m.mayPassTo(tx, o.To, managed)
		if err != nil {
			return err
		}
		if mayPass || active == 0 {
			c.passedOn += active
			continue
		}
		if err := c.addLost(tx, &m.grants[0], active, "stops working, because the colleague may not create it"); err != nil {
			return err
		}
	}
	return nil
}

func (c *linkCounts) addLost(tx authz.Reader, g *authz.Grant, count int, outcome string) error {
	link, err := describeLink(tx, g)
	c.lost += count
	if warning := link + " " + outcome + ". A manager of its folder can send a new one."; !slices.Contains(c.stopped, warning) {
		c.stopped = append(c.stopped, warning)
	}
	return err
}

// offboardingWarnings lists consequences that the operator may not expect.
func (a Admin) offboardingWarnings(
	tx authz.Reader, account authz.Account, o drivetree.Offboarding, links linkCounts,
) ([]string, error) {
	var warnings []string
	linksClosedNow := account.Status == authz.Disabled && !account.KeepLinks
	// Warn only if at least one link would work again.
	if o.KeepLinks && links.active > links.lost && linksClosedNow {
		warnings = append(warnings, "Disabling the account had closed its links. Keeping them opens them again.")
	}

	id := account.ID
	left, err := authz.HasLeft(tx, id)
	if err != nil {
		return nil, err
	}
	if left && !account.Offboarded {
		warnings = append(warnings, "This user lost all memberships when a successor got the address, so the colleague "+
			`may not receive the folders that the user managed. The health checks list those without a manager.`)
	}
	if links.passedOn > 0 {
		warnings = append(warnings, errhint.Plural(links.passedOn, "link to a shared folder passes", "links to shared folders pass")+
			" to the colleague. The recipients continue to see the members' work.")
	}
	warnings = append(warnings, links.stopped...)
	if links.acceptUploads > 0 {
		warnings = append(warnings, errhint.Plural(links.acceptUploads, "link", "links")+
			" will stop accepting uploads, because file requests and replies cannot be kept.")
	}
	if shared := countFilesWithMembers(tx, id); shared > 0 {
		warnings = append(warnings, errhint.Plural(shared, "file stays", "files stay")+
			" shared with individual members, who will see the colleague's later changes.")
	}
	slimmed, which, err := describeSlimmed(tx, id)
	if err != nil {
		return nil, err
	}
	if slimmed > 0 {
		warnings = append(warnings, "The files include the only copy of the attachments of "+which+
			`. Their links will not open for anybody. If the mailbox is kept or handed over, run "valise mailbox unslim" `+
			"before the colleague deletes files, and before the account is deleted.")
	}

	systemSenders, err := a.Service.Mailboxes.SystemSenders(tx)
	if err != nil {
		return nil, err
	}
	if links.needVerification > 0 && len(systemSenders) == 0 {
		warnings = append(warnings, fmt.Sprintf("%d of the kept links require email verification, and their codes "+
			`can no longer be sent from this user's mailbox. Run "valise setup --system-sender ADDRESS".`, links.needVerification))
	}

	aboutMailboxes, err := mailboxWarnings(tx, id, systemSenders)
	if err != nil {
		return nil, err
	}
	return append(warnings, aboutMailboxes...), nil
}

func countFilesWithMembers(tx authz.Reader, owner authz.AccountID) (count int) {
	prefix := drivetree.FileSharePrefix()
	for key := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		id := authz.FileID(key[len(prefix):])
		if file, _, err := filerecords.Newest(tx, id); err == nil && file.Account == owner {
			members, _ := drivetree.FileGrantees(tx, id) // a failure only omits the warning
			count += min(len(members), 1)
		}
	}
	return count
}

// mailboxWarnings warns if the account has the system sender, or an address that another account had before.
func mailboxWarnings(tx authz.Reader, id authz.AccountID, systemSenders []authz.Address) ([]string, error) {
	var warnings []string
	for mailbox, err := range authz.Mailboxes(tx, id) {
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(systemSenders, mailbox.Has); i >= 0 {
			warnings = append(warnings, fmt.Sprintf("%s is the system sender, so codes and notices can no longer "+
				`be sent from it. Choose another with "valise setup --system-sender ADDRESS".`, systemSenders[i]))
		}
		former, err := authz.FormerOwners(tx, mailbox.Address)
		if err != nil {
			return nil, err
		}
		for _, predecessor := range former {
			if predecessor != id {
				warnings = append(warnings, fmt.Sprintf("This is the account that has %s now. "+
					"To offboard its predecessor, name the account %s instead.", mailbox.Address, predecessor))
			}
		}
	}
	return warnings, nil
}
