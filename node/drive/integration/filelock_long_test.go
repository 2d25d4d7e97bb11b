//go:build long

package integration

import (
	"fmt"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

//test:norace renewals must finish before the leases expire
func TestThousandsOfLocksCostFewLedgerChanges(t *testing.T) {
	const users, computers, locks, minutes = 20, 2000, 5000, 10
	o, ctx := newDrawingOffice(t), t.Context()
	var callers []authtypes.Caller
	for i := range users {
		user := nodetest.NewEmployee(t, o.Node, fmt.Sprint("user", i))
		nodetest.SetMember(t, o.ann.Client, o.team, user.Address, "write")
		var logins []authz.LogIn
		for range computers / users {
			caller := user.Caller()
			caller.LogIn = authz.NewSecret().Hash()
			callers = append(callers, caller)
			logins = append(logins, authz.LogIn{Hash: caller.LogIn, Account: user.ID, Kind: authz.Device})
		}
		for _, login := range logins {
			must.OK(t, o.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error { return authz.PutLogIn(tx, login) }))
		}
	}
	for batch := range locks / 250 {
		stored := o.ann.StoreBatch(func(add func(api.StoreRequest, string)) {
			for i := range 250 {
				add(api.StoreRequest{In: o.bridge, Path: fmt.Sprint(batch, "-", i, ".dwg")}, "drawing")
			}
		})
		for i, file := range stored {
			must.Value[api.FileLock](t)(o.Folders.Lock(ctx, callers[(batch*250+i)%computers], file.Entry.ID, fromLaptop))
		}
	}

	// The renewals run in turn, so that none shares a ledger entry.
	before := o.Cluster.Ledger.Status().Applied
	for range minutes {
		o.advance(time.Minute)
		for _, caller := range callers {
			must.Value[api.Lease](t)(o.Folders.RenewLease(ctx, caller))
		}
	}
	rate := float64(o.Cluster.Ledger.Status().Applied-before) / (minutes * 60)
	started := time.Now()
	must.OK(t, o.Folders.SweepLocks(ctx))
	t.Logf("%.1f changes a second; a sweep takes %v", rate, time.Since(started))
	if held := len(must.Value[api.FileLocks](t)(o.eve.Locks(ctx)).Locks); rate >= 10 || held != locks {
		t.Errorf("%d locks are held, at %.1f ledger changes a second", held, rate)
	}
}
