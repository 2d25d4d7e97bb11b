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
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/internal/directory/ldapclient"
	"github.com/valise-mail/valise/node/internal/state/provisioning"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

const (
	syncInterval  = 90 * time.Second // from the end of one run to the start of the next
	renewInterval = syncInterval / 3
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
	return cmp.Or(err, checkReplayed(tx))
}

type runOptions struct {
	isRequested bool // it need not be due
	confirmed   int  // the number of removals to allow
	progress    func(percent int)
}

// run synchronises once. It replaces any other run, whose further transactions fail.
func (s Service) run(ctx context.Context, o runOptions) (status apitypes.LDAPStatus, err error) {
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

	p, err := s.readPlan(ctx, c.server)
	if err != nil {
		return nil, err
	}
	// A paged search is not a snapshot, and can miss an entry that is being moved.
	if absent := p.absent(); len(absent) > 0 {
		if p, err = s.readPlan(ctx, c.server); err != nil {
			return nil, err
		}
		p.changes = slices.DeleteFunc(p.changes, func(c *change) bool { return c.absentID != "" && !absent[c.absentID] })
	}
	p.holdMassRemoval(o.confirmed)
	err = p.apply(ctx, s.NewProvisioner("LDAP", func(tx authz.Reader) error {
		_, err := stateOfRun(tx, c.state.Run)
		return err
	}), o.progress)
	if p.failure != nil && p.waiting > 0 {
		p.failure = fmt.Errorf(`%w; %d users have left, and keep their access until you run "valise ldap --confirm %[2]d"`, p.failure, p.waiting)
	}
	return p, cmp.Or(err, p.failure)
}

func (s Service) readPlan(ctx context.Context, server provisioning.LDAPServer) (*plan, error) {
	listing, listErr := s.list(ctx, &server)
	switch {
	case listErr == nil:
		return s.newPlan(server, listing)
	case !errors.Is(listErr, errNoGroup):
		return nil, listErr
	}
	// Without the group, nobody can be admitted, but the listing still shows who has left.
	server.GroupID = ""
	p, err := s.newPlan(server, listing)
	p.changes = slices.DeleteFunc(p.changes, func(c *change) bool { return c.Action != deactivate })
	p.failure = listErr
	return p, err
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
