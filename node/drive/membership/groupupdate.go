package membership

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

const (
	// MaxGroupSize limits the accounts in a group.
	MaxGroupSize = 50_000
	// groupBatch is the number of memberships that one transaction changes.
	groupBatch = 500
)

// A GroupUpdate changes the members of a group.
type GroupUpdate struct {
	Name    string
	Members map[authz.AccountID]bool // true adds an account, and false removes it
	Replace bool                     // also remove all accounts that Members does not list
}

// CheckGroupChange checks that by may change the members of the group with a name, which need not exist yet. Only an
// operator can override SCIM. Nobody can override LDAP, since its next run would undo the change.
func CheckGroupChange(tx authz.Reader, by operator.Operator, name string) error {
	if err := drivetree.CheckGroupName(name); err != nil {
		return err
	}
	if err := drivetree.CheckNotFormerName(tx, name); err != nil {
		return err
	}
	group, _ := drivetree.LoadGroup(tx, name)
	server, err := provisioning.LoadLDAPServer(tx)
	if followsLDAP := server.IsConnected() && provisioning.IsFromLDAP(group.SCIM.ExternalID); err != nil || by.By == "" && !followsLDAP {
		return err
	}
	return drivetree.CheckLocalGroup(tx, name)
}

// UpdateGroup applies an update, removals first, and then updates the group's folders. It creates the group if
// necessary, and does not add users who have left. It returns authz.ErrTooMany if the group would be too large.
//
// A large update takes several transactions. If it fails, part of it may have been applied, and it can be repeated.
func (s *Members) UpdateGroup(ctx context.Context, by operator.Operator, u GroupUpdate) error {
	err := s.Cluster.Ledger.View(func(tx *replication.Tx) error {
		u.Name = drivetree.GroupRef(tx, u.Name) // the group may be renamed between the transactions
		return nil
	})
	if err != nil {
		return err
	}

	err = s.tryUpdateGroup(ctx, by, u)
	for errors.Is(err, errRecount) {
		err = s.tryUpdateGroup(ctx, by, u)
	}
	// Even after an error, the removals so far must reach the folders.
	return cmp.Or(err, s.syncFoldersOfGroup(ctx, u, drivetree.Actor{Account: by.By, At: s.Cluster.Now()}))
}

var errRecount = errkind.Errorf(errkind.Unavailable, "concurrent updates may have filled the group")

func (s *Members) tryUpdateGroup(ctx context.Context, by operator.Operator, u GroupUpdate) error {
	plan, err := records.Read(s.Cluster.Ledger, u.plan)
	if err != nil {
		return err
	}

	for batch := range slices.Chunk(plan.accounts, groupBatch) {
		event := by.NewEvent(adminlog.GroupChanged)
		apply := func(tx authz.ReadWriter) error {
			if by.By != "" {
				if err := drivetree.CheckLocalGroup(tx, u.Name); err != nil {
					return err
				}
			}
			return u.apply(tx, batch, plan.maxAdditions)
		}
		err := by.Update(ctx, func(tx *replication.Tx) error { return auditlog.RecordMembers(tx, event, apply) })
		if err != nil {
			return err
		}
	}
	return nil
}

// A groupPlan lists the changes that an update makes.
type groupPlan struct {
	accounts []authz.AccountID // those to remove, followed by those to add
	// maxAdditions is the value of Group.Additions at which the group may be full. A writing transaction checks it
	// because it cannot scan enough keys to count the members.
	maxAdditions int64
}

// plan compares the update with the group's members, and checks the new size.
func (u GroupUpdate) plan(tx *replication.Tx) (groupPlan, error) {
	group, groupErr := drivetree.LoadGroup(tx, u.Name)
	current, membersErr := drivetree.GroupMembers(tx, u.Name)
	if err := cmp.Or(groupErr, membersErr); err != nil && !errors.Is(err, drivetree.ErrNoGroup) {
		return groupPlan{}, err
	}

	var removed, added []authz.AccountID
	for _, id := range current {
		if stays, listed := u.Members[id]; !stays && (listed || u.Replace) {
			removed = append(removed, id)
		}
	}
	for id, wanted := range u.Members {
		if _, present := slices.BinarySearch(current, id); wanted && !present {
			added = append(added, id)
		}
	}
	slices.Sort(added)

	kept := len(current) - len(removed)
	size := kept + len(added)
	if len(added) > 0 && size > MaxGroupSize {
		return groupPlan{}, errkind.Errorf(authz.ErrTooMany, "the group would have %d accounts, but the limit is %d", size, MaxGroupSize)
	}
	return groupPlan{accounts: append(removed, added...), maxAdditions: group.Additions + int64(MaxGroupSize-kept)}, nil
}

func (u GroupUpdate) apply(tx authz.ReadWriter, accounts []authz.AccountID, maxAdditions int64) error {
	drivetree.PutGroup(tx, u.Name)
	group, err := drivetree.LoadGroup(tx, u.Name)
	if err != nil {
		return err
	}
	for _, id := range accounts {
		if !u.Members[id] {
			drivetree.RemoveFromGroup(tx, u.Name, id)
			continue
		}
		left, err := authz.HasLeft(tx, id)
		if err != nil {
			return err
		}
		if left {
			continue
		}
		if group.Additions >= maxAdditions {
			return errRecount
		}
		group.Additions++
		drivetree.AddToGroup(tx, u.Name, id)
	}
	drivetree.SaveGroup(tx, group)
	drivetree.DropUnusedGroup(tx, u.Name)
	return nil
}

// syncFoldersOfGroup updates the member records of the group's folders. A small update does not read the other members.
// Nobody is notified, because the email would name the folder and be sent from the administrator's mailbox.
func (s *Members) syncFoldersOfGroup(ctx context.Context, u GroupUpdate, actor drivetree.Actor) error {
	ctx, cancel := s.outliveRequest(ctx)
	defer cancel()

	shared, err := records.Read(s.Cluster.Ledger, func(tx *replication.Tx) ([]authz.AccountID, error) {
		return drivetree.FoldersOfGroup(tx, u.Name), nil
	})
	if err != nil {
		return err
	}

	for _, folder := range shared {
		if u.Replace || len(u.Members) > memberSyncBatch {
			err = s.syncMembers(ctx, folder, actor, 0)
		} else {
			err = s.syncMemberBatch(ctx, folder, slices.Sorted(maps.Keys(u.Members)), actor, false)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
