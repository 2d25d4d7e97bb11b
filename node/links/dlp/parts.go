package dlp

import (
	"context"
	"time"

	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/cluster/service"
)

const pingInterval = time.Minute

// Parts returns the jobs, the admin operations and the health findings.
func (c *Checker) Parts() service.Parts {
	return service.Parts{
		Jobs: []lifecycle.Job{
			{Name: "DLP scanner", AtStart: true, Every: pingInterval, Wake: c.scanFailed, Run: c.Ping},
			{
				Name: "new DLP verdicts", Wake: c.scanFinished, Retry: backoff.Policy{First: time.Second, Max: time.Minute},
				Failure: "cannot store DLP verdicts yet", Run: c.storeVerdicts,
			},
			{Name: "old DLP verdicts", Every: time.Hour, LeaderOnly: true, Failure: "cannot delete obsolete DLP verdicts", Run: c.Prune},
		},
		Bind: func(ops *api.Admin, actor operator.Operator) {
			a := admin{Operator: actor, checker: c}
			ops.DLP = a.DLP
			ops.TestScanners = a.TestScanners
		},
		Findings: c.findings,
	}
}

// Ping updates the health finding, so that the operator learns of an outage before a sender does.
func (c *Checker) Ping(ctx context.Context) error {
	settings, err := records.Query(c.ledger, orgsettings.LoadDLP)
	var problem error
	if settings.IsOn() {
		ctx, cancel := context.WithTimeout(ctx, pingInterval/2)
		defer cancel()
		problem = c.client(settings).Ping(ctx)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.problem = problem
	return err
}

func (c *Checker) findings() ([]api.Finding, error) {
	settings, err := records.Query(c.ledger, orgsettings.LoadDLP)
	if err != nil || !settings.IsOn() {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.problem == nil {
		return []api.Finding{{Check: "dlp", Level: api.Good, What: "the DLP scanner is reachable"}}, nil
	}
	return []api.Finding{{
		Check: "dlp", Level: api.Failure, What: "the DLP scanner is unavailable: " + c.problem.Error(),
		Why:  "outsiders get no file that it has not passed yet, and mail with attachments is deferred",
		Mend: `start the scanner, and run "valise scan test"`,
	}}, nil
}
