package status

import (
	"cmp"

	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/replication"
)

// sites describes the effect of losing each site, given the votes and the replicas that exist now. The replicas may lag
// behind the policy, for example while a new site receives them.
func (r *Reporter) sites(ledger replication.Status) ([]apitypes.SiteStatus, error) {
	sites := r.Cluster.Sites(ledger)
	if len(sites) < 2 {
		return sites, nil
	}
	counts, err := r.soleSites.Get(func() (*map[string]int, error) {
		var counts map[string]int
		err := r.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
			counts, err = r.Blobs.Copies.CountBySoleSite(tx)
			return err
		})
		return &counts, err
	})
	if err != nil {
		return nil, err
	}

	for i := range sites {
		site := &sites[i]
		site.Sole = (*counts)[site.Name]
		if site.Sole > 0 {
			site.SurvivesLoss = false
			site.Reason = cmp.Or(site.Reason, apitypes.LossOfFiles)
		}
	}
	return sites, nil
}
