package node

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/drive/folders"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/replication"
)

// addBareAccounts stores accounts without mailboxes, and returns them as the members of a group update.
func addBareAccounts(t testing.TB, n *Node, count int) ([]authz.AccountID, map[authz.AccountID]bool) {
	t.Helper()
	members := map[authz.AccountID]bool{}
	for range count {
		members[authz.AccountID(authz.NewID())] = true
	}
	ids := slices.Collect(maps.Keys(members))
	for batch := range slices.Chunk(ids, 1000) {
		requireNoError(t, n.cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) (err error) {
			for _, id := range batch {
				err = errors.Join(err, authz.PutAccount(tx, authz.Account{ID: id, Status: authz.Active}))
			}
			return err
		}))
	}
	return ids, members
}

func updateStaff(t testing.TB, n *Node, members map[authz.AccountID]bool) error {
	return n.folders.UpdateGroup(t.Context(), n.admin().Operator, folders.GroupUpdate{Name: "Staff", Members: members})
}

// The group has more members than one transaction can scan.
func TestLargeGroup(t *testing.T) {
	t.Parallel()
	checkLargeGroup(t, 1200)
}

func TestConcurrentUpdatesRespectTheGroupLimit(t *testing.T) {
	t.Parallel()
	const vacancies = 2
	n := newTestNode(t)
	for batch := range slices.Chunk(make([]struct{}, folders.MaxGroupSize-vacancies), 1000) {
		requireNoError(t, n.cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
			for range batch {
				drivetree.AddToGroup(tx, "Staff", authz.AccountID(authz.NewID()))
			}
			drivetree.PutGroup(tx, "Staff")
			return nil
		}))
	}
	requireNoError(t, n.folders.Maintain(t.Context()))

	ids, _ := addBareAccounts(t, n, 8)
	var updates sync.WaitGroup
	for _, id := range ids {
		updates.Go(func() {
			if err := updateStaff(t, n, map[authz.AccountID]bool{id: true}); err != nil && !errors.Is(err, authz.ErrTooMany) {
				t.Error(err)
			}
		})
	}
	updates.Wait()
	members := readLedger(t, n, func(tx *replication.Tx) ([]authz.AccountID, error) { return drivetree.GroupMembers(tx, "Staff") })
	wantEqual(t, "members", len(members), folders.MaxGroupSize)
}

func checkLargeGroup(t *testing.T, size int) {
	f := newRestoreFixture(t)
	ids, members := addBareAccounts(t, f.n, size)
	requireNoError(t, updateStaff(t, f.n, members))
	owner := newEmployee(t, f.n, "owner")
	folder := owner.shareWithGroup("Handbook", "Staff")
	canOpen := func(n *Node, id authz.AccountID) bool { return employee{t: t, id: id}.on(n).canOpen(folder) }
	wantEqual(t, "access as a member", canOpen(f.n, ids[0]), true)
	requireNoError(t, f.n.cluster.Ledger.View(func(tx *replication.Tx) error {
		notices, err := drivetree.PendingNotices(tx, nil)
		wantEqual(t, "queued emails", len(notices), 0)
		return err
	}))

	excess := map[authz.AccountID]bool{}
	for range folders.MaxGroupSize - size + 1 {
		excess[authz.AccountID(authz.NewID())] = true
	}
	wantEqual(t, "limit enforced", errors.Is(updateStaff(t, f.n, excess), authz.ErrTooMany), true)
	f.backup()

	_, before := f.journals()
	must[api.GroupStatus](t)(f.n.admin().ChangeGroup(t.Context(), api.GroupRequest{Name: "Staff", Remove: []string{string(ids[0])}}))
	wantEqual(t, "access after the removal", canOpen(f.n, ids[0]), false)
	if _, after := f.journals(); len(after)-len(before) > 2000 {
		t.Errorf("one removal added %d bytes to the journal", len(after)-len(before))
	}
	f.eachRestore(func(n *Node) {
		wantEqual(t, "restored access of the removed member", canOpen(n, ids[0]), false)
		wantEqual(t, "restored access of another member", canOpen(n, ids[1]), true)
	})

	_, status := trySetMember(t, owner.Client, folder, "Staff", "none")
	wantEqual(t, "error status of unsharing", status, 0)
	wantEqual(t, "access after unsharing", canOpen(f.n, ids[1]), false)
}

func BenchmarkGroup(b *testing.B) {
	for _, size := range []int{500, folders.MaxGroupSize} {
		b.Run(strconv.Itoa(size), func(b *testing.B) {
			n := newTestNode(b)
			ids, members := addBareAccounts(b, n, size)
			requireNoError(b, updateStaff(b, n, members))
			folder := authz.AccountID(authz.NewID())
			requireNoError(b, n.cluster.Ledger.Update(b.Context(), func(tx *replication.Tx) error {
				drivetree.PutShared(tx, drivetree.SharedFolder{Drive: folder, Name: "Handbook"})
				drivetree.ShareWithGroup(tx, folder, "Staff", drivetree.Read)
				return nil
			}))
			requireNoError(b, updateStaff(b, n, members))

			// The same number of users is active at each size.
			b.Run("access check", func(b *testing.B) {
				for i := 0; b.Loop(); i++ {
					requireNoError(b, n.cluster.Ledger.View(func(tx *replication.Tx) error {
						if drivetree.RightOf(tx, ids[i%500], folder) != drivetree.Read {
							return errors.New("a member has no access")
						}
						return nil
					}))
				}
			})
			b.Run("change one member", func(b *testing.B) {
				for i := 0; b.Loop(); i++ {
					requireNoError(b, updateStaff(b, n, map[authz.AccountID]bool{ids[0]: i%2 == 1}))
				}
			})
		})
	}
}
