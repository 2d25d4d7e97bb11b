package treecheck

import (
	"fmt"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/base/release"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/service"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// reportPeriod is how long the health check mentions that orphans have returned.
const reportPeriod = 30 * 24 * time.Hour

// Parts returns the background pass and its health findings.
func (c *Checker) Parts() service.Parts {
	return service.Parts{Jobs: []lifecycle.Job{c.job()}, Findings: c.findings}
}

func (c *Checker) findings() ([]api.Finding, error) {
	count, err := records.Read(c.Cluster.Ledger, c.countRemaining)
	if err != nil {
		return nil, err
	}
	if count > 0 {
		s, err := c.situation()
		return []api.Finding{{
			Check: "tree", Level: api.Warning,
			What: fmt.Sprintf("files or folders that are in no folder: %d", count),
			Why:  "users cannot find them, although they are stored and use quota",
			Mend: s.hint(),
		}}, err
	}

	returns, err := records.Query(c.Cluster.Ledger, drivetree.LoadReturns)
	if err != nil || returns.Count == 0 || c.Cluster.Now().Sub(returns.Last) > reportPeriod {
		return nil, err
	}
	return []api.Finding{{
		Check: "tree", Level: api.Good, Cluster: true,
		What: fmt.Sprintf("files or folders that were in no folder and have returned: %d, the last on %s; the audit log lists them as %s",
			returns.Count, i18n.English.Day(returns.Last), adminlog.FileReturned),
	}}, nil
}

// countRemaining counts the orphans of this node's last pass, without those that the leader has returned since.
func (c *Checker) countRemaining(tx *replication.Tx) (count int, _ error) {
	left := c.remaining.Load()
	if left == nil {
		return 0, nil
	}
	for _, e := range left.first {
		isOrphan, err := drivetree.IsStillOrphan(tx, e)
		if err != nil {
			return 0, err
		}
		if isOrphan {
			count++
		}
	}
	if count > 0 {
		count += left.more
	}
	return count, nil
}

func (s situation) hint() string {
	switch {
	case !s.isUpgraded:
		return "install Valise " + release.Version + " on all nodes; they then return by themselves"
	case s.isClosed:
		return `complete the restore with "valise links open"; they then return by themselves`
	}
	return `they return by themselves once running moves have ended; if this lasts, search the leader's log for "cannot return a file"`
}
