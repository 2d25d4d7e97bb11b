package voters

import "slices"

// chooseWithPrimary chooses voters of which View.PrimarySite has the majority. It returns nil if there is no primary
// site, or if too few of its servers are usable.
//
// A primary site with a single server has the only vote. A larger one that is down to one usable server gives up its
// majority instead, so that a failure never leaves the ledger depending on one machine.
func (v View) chooseWithPrimary(all []candidate) map[string]bool {
	if v.PrimarySite == "" {
		return nil
	}
	var primary, others []candidate
	usable := 0
	for _, c := range all {
		if c.rank != rankTimedOut {
			usable++
		}
		if c.site != v.PrimarySite {
			others = append(others, c)
		} else if c.rank != rankTimedOut && !v.NoVote[c.id] {
			primary = append(primary, c)
		}
	}
	slices.SortFunc(primary, byRank)

	var n int
	switch {
	case len(primary) >= quorum(maxVoters) && usable >= maxVoters:
		n = maxVoters
	case len(primary) >= quorum(minTolerantVoters) && len(all) >= minTolerantVoters:
		n = minTolerantVoters
	case len(primary) == 1 && v.countWantedAt(v.PrimarySite) == 1:
		n = 1
	default:
		return nil
	}

	// Three voters at the primary site tolerate a failure there even while it is cut off. With five, it has at least
	// three, and the rest are spread.
	reserved := min(len(primary), minTolerantVoters)
	chosen := make(map[string]bool)
	for _, c := range primary[:reserved] {
		chosen[c.id] = true
	}
	perSite := map[string]int{v.PrimarySite: reserved}
	rest := append(others, primary[reserved:]...)
	for len(chosen) < n && len(rest) > 0 {
		best := bestAdditionalVoter(rest, perSite)
		chosen[best.id] = true
		perSite[best.site]++
		rest = slices.DeleteFunc(rest, func(c candidate) bool { return c == best })
	}
	if len(chosen) < n {
		return nil
	}
	return chosen
}

func (v View) countWantedAt(site string) (n int) {
	for _, s := range v.WantedSites {
		if s == site {
			n++
		}
	}
	return n
}
