package slim

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/replication"
)

const (
	minInterval = time.Hour
	retryDelay  = 24 * time.Hour // after a failed scheduled run, unless the schedule is more frequent
)

// runSchedules slims the mailboxes that are due, one at a time. Each has its own due time, so a restart loses no progress.
func (s *Service) runSchedules(ctx context.Context) error {
	var addresses []string
	err := s.Cluster.Ledger.View(func(tx *replication.Tx) error {
		domains, err := orgsettings.AllDomainSlimming(tx)
		for _, d := range domains {
			if !s.runsSchedule(tx, d.Domain) {
				continue
			}
			more, err := mailbox.InDomain(tx, d.Domain)
			if err != nil {
				return err
			}
			addresses = append(addresses, more...)
		}
		return err
	})
	for _, address := range addresses {
		if ctx.Err() != nil {
			break
		}
		lifecycle.Progress(ctx)
		runErr := s.runIfDue(ctx, authz.Address(address)) // one mailbox's failure must not stop the others
		err = cmp.Or(err, runErr)
	}
	return err
}

func (s *Service) runIfDue(ctx context.Context, address authz.Address) error {
	req := api.SlimRequest{Address: string(address), Mode: api.ModeSlim, Bulk: true}
	var due bool
	err := s.Cluster.Ledger.View(func(tx *replication.Tx) error {
		settings, settingsErr := loadSettings(tx, address.Domain())
		state, err := loadState(tx, address)
		interval := settings.Every
		if state.Failure != "" {
			interval = min(interval, retryDelay)
		}
		due = s.Cluster.Now().Sub(state.Scheduled).Abs() >= interval && s.runsSchedule(tx, address.Domain())
		req.OlderThan = settings.OlderThan
		return cmp.Or(err, settingsErr)
	})
	if err != nil || !due {
		return err
	}
	_, err = s.Cluster.VerifiedNow(ctx) // a wrong clock would select recent mail
	if errors.Is(err, cluster.ErrClockJumped) {
		return nil
	}
	if err != nil {
		return err
	}

	j, err := s.unattended().begin(ctx, req, scheduled)
	switch obstacle := ObstacleOf(err); {
	case err == nil:
		defer lifecycle.Pause(ctx)() // the run tracks its own progress
		j.execute()
		return nil
	case obstacle == api.SlimBusy:
		return nil
	case obstacle.IsExemption():
		return s.recordNotStarted(ctx, address, "")
	default:
		return s.recordNotStarted(ctx, address, obstacle)
	}
}

// recordNotStarted postpones a mailbox on which the scheduled run could not start.
func (s *Service) recordNotStarted(ctx context.Context, address authz.Address, failure api.SlimObstacle) error {
	now := s.Cluster.Now()
	return s.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		box, boxErr := authz.FindMailbox(tx, address)
		state, err := loadState(tx, address)
		if err := cmp.Or(err, boxErr); err != nil {
			return err
		}
		if state.Account == "" {
			state = stateRecord{Address: address, Account: box.Account, Node: []byte(s.Cluster.Identity.ID)}
		}
		state.Scheduled = now
		state.Failure = failure
		state.put(tx)
		return nil
	})
}
