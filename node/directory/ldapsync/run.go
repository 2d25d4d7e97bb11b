package ldapsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/directory"
	"github.com/valise-mail/valise/node/directory/ldapclient"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/replication"
)

const (
	syncInterval  = 90 * time.Second // from the end of one run to the start of the next
	renewInterval = syncInterval / 3
	maxPasses     = 20 // in one run
)

var (
	errNotDue  = errkind.Invalidf("no synchronisation is due")
	errNoGroup = errkind.Invalidf("the admitted group is missing")
)

// Job synchronises on whichever node first finds it due, because the leader may be unable to reach the directory.
func (s Service) Job() lifecycle.Job {
	return lifecycle.Job{
		Name: "LDAP synchronisation", Every: 10 * time.Second, Aligned: true, Retry: backoff.Policy{First: syncInterval},
		Failure: "cannot synchronise with the directory", HasOwnCheck: true,
		Run: func(ctx context.Context) error {
			err := s.Cluster.Ledger.View(s.checkDue) // needs no quorum
			if err == nil {
				_, err = s.run(ctx, runOptions{progress: func(int) { lifecycle.Progress(ctx) }})
			}
			if errors.Is(err, errNotDue) || errors.Is(err, errSuperseded) {
				return nil
			}
			return err
		},
	}
}

func (s Service) checkDue(tx *replication.Tx) error {
	c, err := loadConnection(tx)
	now := s.Cluster.Now()
	if !c.server.IsConnected() || c.isRejected(now) || !hasPassed(syncInterval, c.state.Renewed, now) {
		return cmp.Or(err, errNotDue)
	}
	if err != nil {
		return err
	}
	return checkRestoreFinished(tx)
}

type runOptions struct {
	isRequested bool        // it need not be due
	confirmed   int         // the number of removals to allow
	settlement  *settlement // optional
	progress    func(percent int)
}

// run synchronises once. It replaces any other run, whose further transactions fail.
func (s Service) run(ctx context.Context, o runOptions) (status api.LDAPStatus, err error) {
	c, err := s.begin(ctx, o.isRequested)
	if err != nil {
		return status, err
	}
	p, err := s.planAndApply(ctx, c, o)
	if err != nil {
		return status, cmp.Or(s.recordFailure(ctx, c.state.Run, err), err)
	}
	err = s.updateState(ctx, c.state.Run, func(state *provisioning.LDAPState) {
		p.summarise(state)
		state.Renewed, state.Rejected = s.Cluster.Now(), time.Time{}
		if state.Waiting == 0 {
			state.Synced = state.Renewed
		}
		c.state = *state
	})
	status = c.status()
	status.Changes = p.report()
	status.Disputes = describeDisputes(p.disputeRecords())
	return status, err
}

func (s Service) begin(ctx context.Context, isRequested bool) (c connection, err error) {
	if err := s.Cluster.CheckCurrent(ctx); err != nil {
		return c, err
	}
	err = s.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) (err error) {
		if err := s.checkDue(tx); err != nil && !isRequested {
			return err
		}
		c, err = loadConnection(tx)
		c.state.Run, c.state.Renewed = authz.NewID(), s.Cluster.Now()
		records.Put(tx, provisioning.LDAPStateKey, c.state)
		return err
	})
	return c, err
}

func (s Service) planAndApply(ctx context.Context, c connection, o runOptions) (*plan, error) {
	var renewal sync.WaitGroup
	defer renewal.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	renewal.Go(func() {
		for lifecycle.Sleep(ctx, renewInterval) { // after failures, another node takes over
			_ = s.updateState(ctx, c.state.Run, func(state *provisioning.LDAPState) { state.Renewed = s.Cluster.Now() })
		}
	})

	checkRun := func(tx authz.Reader) error {
		_, err := stateOfRun(tx, c.state.Run)
		return err
	}
	var settled []*change
	if o.settlement != nil {
		var err error
		settled, err = s.settle(ctx, &c.server, o.settlement, checkRun)
		if err != nil {
			return nil, err
		}
	}
	by := s.NewProvisioner("LDAP", checkRun)
	p, err := s.converge(ctx, c.server, by, o)
	if err != nil {
		return nil, err
	}
	p.changes = append(p.changes, settled...)
	switch {
	case p.failure != nil && p.isReloaded:
		p.failure = errhint.Add(errkind.Invalidf("the directory seems to have been reloaded: the admitted group and many users have new IDs"),
			`"valise ldap" lists them; if they are the same people, run "valise ldap --settle same reloaded"`)
	case p.failure != nil && p.waiting > 0:
		p.failure = fmt.Errorf(`%w; %d users have left, and keep their access until you run "valise ldap --confirm %[2]d"`, p.failure, p.waiting)
	}
	return p, cmp.Or(p.saveDisputes(ctx, by), p.failure)
}

// converge applies plans for one listing until nothing waits for another change. It returns the last plan, with the changes
// that the earlier ones have made.
func (s Service) converge(ctx context.Context, server provisioning.LDAPServer, by directory.Provisioner, o runOptions) (*plan, error) {
	replan, err := s.readConfirmed(ctx, server)
	if err != nil {
		return nil, err
	}
	var made []*change
	for pass := 1; ; pass++ {
		p, err := replan()
		if err != nil {
			return nil, err
		}
		p.holdMassRemoval(o.confirmed)
		if err := p.apply(ctx, by, o.progress); err != nil {
			return nil, err
		}
		succeeded := slices.DeleteFunc(slices.Clone(p.changes), func(c *change) bool { return c.Problem != "" })
		if !p.mayNeedAnotherPass || len(succeeded) == 0 || pass == maxPasses {
			p.changes = append(p.changes, made...)
			return p, nil
		}
		made = append(made, succeeded...)
	}
}

// A planner compares one listing with the current ledger.
type planner func() (*plan, error)

// readConfirmed returns a planner that removes only what two listings lack. A paged search is not a snapshot, and can miss an
// entry that is being moved.
func (s Service) readConfirmed(ctx context.Context, server provisioning.LDAPServer) (planner, error) {
	replan, err := s.read(ctx, server)
	if err != nil {
		return nil, err
	}
	next, err := replan()
	if err != nil {
		return nil, err
	}
	absent := next.absent()
	if len(absent) > 0 {
		next = nil
		if replan, err = s.read(ctx, server); err != nil {
			return nil, err
		}
	}
	return func() (p *plan, err error) {
		if p, next = next, nil; p != nil {
			return p, nil
		}
		p, err = replan()
		p.changes = slices.DeleteFunc(p.changes, func(c *change) bool { return c.absentID != "" && !absent[c.absentID] })
		return p, err
	}, nil
}

func (s Service) read(ctx context.Context, server provisioning.LDAPServer) (planner, error) {
	listing, listErr := s.list(ctx, &server)
	switch {
	case listErr == nil:
		return func() (*plan, error) { return s.newPlan(server, listing) }, nil
	case !errors.Is(listErr, errNoGroup):
		return nil, listErr
	}
	// Without the group, nobody can be admitted, but the listing still shows who has left, and who has which address.
	server.GroupID = ""
	return func() (*plan, error) {
		p, err := s.newPlan(server, listing)
		p.changes = slices.DeleteFunc(p.changes, func(c *change) bool { return c.Action != deactivate && !c.isUrgent })
		p.failure = listErr
		return p, err
	}, nil
}

// list reads the directory, and completes the server's BaseDN and GroupID.
func (s Service) list(ctx context.Context, server *provisioning.LDAPServer) (listing ldapclient.Listing, err error) {
	conn, err := s.open(ctx, *server, unguarded)
	if err != nil {
		return listing, err
	}
	defer conn.Close()
	server.BaseDN = conn.BaseDN
	if listing, err = conn.List(s.Cluster.Now()); err != nil {
		return listing, err
	}
	if !slices.ContainsFunc(listing.Users, func(u ldapclient.User) bool { return len(u.Addresses) > 0 }) {
		return listing, errhint.Add(errkind.Invalidf("%q has no user with an email address", server.BaseDN),
			"check --base-dn, and that the service account can read the attribute mail")
	}
	if server.Group == "" {
		return listing, nil
	}
	matches := slices.DeleteFunc(slices.Clone(listing.Groups), func(g ldapclient.Group) bool {
		return g.ID != server.GroupID && (server.GroupID != "" || !g.IsNamed(server.Group))
	})
	if len(matches) != 1 {
		return listing, errhint.Add(errkind.Errorf(errNoGroup, "expected one group %q in %q, found %d", server.Group, server.BaseDN, len(matches)),
			"set --group to the name or the DN of a group below --base-dn")
	}
	server.GroupID = matches[0].ID
	return listing, nil
}
