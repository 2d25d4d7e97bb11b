package voters

import (
	"cmp"
	"slices"
)

// Candidate ranks, best first. Existing voters rank above non-voters until they time out, which avoids needless
// changes.
const (
	rankSelf                = iota // the leader
	rankLive                       // a responsive voter
	rankBrieflyUnresponsive        // a voter that has been unresponsive for less than replaceAfter
	rankReady                      // a non-voter that has kept up for promoteAfter
	rankTimedOut                   // a voter that has been unresponsive for replaceAfter
)

// A candidate is a Raft server that may become or remain a voter. Its site is the location with which it may fail.
type candidate struct {
	id   string
	site string
	rank int
}

// chooseVoters chooses the desired voters from the current voters and the non-voters that keep up. It returns nil if there
// are no candidates.
//
// It chooses 1, 3 or 5, since an even number tolerates no more failures than the odd one below it, except that two
// servers both vote. Voters are spread across sites, and with three or more sites none has a majority. A site with a
// voter keeps one even if all its servers are unresponsive, so that any two of three sites still form a quorum when it
// returns.
func (p *Planner) chooseVoters(v View) map[string]bool {
	all := v.applyNoVote(p.candidates(v))
	if chosen := v.chooseWithPrimary(all); chosen != nil {
		return chosen
	}
	sites := make(map[string][]candidate) // best first
	usable := 0
	for _, c := range all {
		sites[c.site] = append(sites[c.site], c)
		if c.rank != rankTimedOut {
			usable++
		}
	}
	for _, atSite := range sites {
		slices.SortFunc(atSite, byRank)
		if atSite[0].rank == rankTimedOut {
			usable++ // the whole site is unresponsive, but it keeps one voter
		}
	}

	// Fall back from five voters to three if five cannot be spread across the sites.
	for n := votersFor(usable, len(all)); n > 0; n -= 2 {
		chosen := spreadOverSites(sites, n)
		if len(chosen) >= n || n <= minTolerantVoters {
			return chosen
		}
	}
	return nil
}

func byRank(a, b candidate) int { return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.id, b.id)) }

// applyNoVote drops the candidates that should vote only if needed (View.NoVote). It keeps as many of them as it takes
// to reach three voters, since two tolerate no failure.
func (v View) applyNoVote(all []candidate) []candidate {
	var willing, unwilling []candidate
	for _, c := range all {
		if v.NoVote[c.id] {
			unwilling = append(unwilling, c)
		} else {
			willing = append(willing, c)
		}
	}
	if !slices.ContainsFunc(willing, func(c candidate) bool { return c.rank != rankTimedOut }) {
		return all // no other candidate is responsive
	}
	if len(willing) >= minTolerantVoters || len(all) < minTolerantVoters {
		return willing
	}
	slices.SortFunc(unwilling, byRank)
	return append(willing, unwilling[:minTolerantVoters-len(willing)]...)
}

// votersFor returns the desired number of voters. Three stay three even if one is unresponsive: reducing to two gains
// nothing, and would lose the third's vote when it returns.
func votersFor(usable, all int) int {
	switch {
	case usable >= maxVoters:
		return maxVoters
	case all >= minTolerantVoters:
		return minTolerantVoters
	}
	return all
}

// candidates returns the wanted servers that are voters or are ready for promotion.
func (p *Planner) candidates(v View) (all []candidate) {
	for _, s := range v.Servers {
		if !v.isWanted(s) {
			continue
		}
		c := candidate{id: s.ID, site: v.WantedSites[s.ID]}
		unresponsiveSince, isUnresponsive := p.unresponsiveSince[s.ID]
		keepingUpSince, keepsUp := p.keepingUpSince[s.ID]
		switch {
		case s.Voter && s.ID == v.Self:
			c.rank = rankSelf
		case s.Voter && !isUnresponsive:
			c.rank = rankLive
		case s.Voter && v.Now.Sub(unresponsiveSince) < p.replaceAfter:
			c.rank = rankBrieflyUnresponsive
		case s.Voter:
			c.rank = rankTimedOut
		case keepsUp && v.Now.Sub(keepingUpSince) >= p.promoteAfter:
			c.rank = rankReady
		default:
			continue
		}
		all = append(all, c)
	}
	return all
}

// spreadOverSites chooses n voters: first one for each site that has a voter now, and then each from the site with the fewest.
// With three or more sites, each gets less than half.
func spreadOverSites(sites map[string][]candidate, n int) map[string]bool {
	maxPerSite := n
	if len(sites) >= 3 {
		maxPerSite = (n - 1) / 2
	}
	chosen, perSite := make(map[string]bool), make(map[string]int)
	for site, atSite := range sites {
		hasVoter := slices.ContainsFunc(atSite, func(c candidate) bool { return c.rank != rankReady })
		if hasVoter {
			chosen[atSite[0].id] = true
			perSite[site] = 1
		}
	}

	for len(chosen) < n {
		var nextAtSites []candidate // the best remaining candidate of each site that may have another voter
		for site, atSite := range sites {
			if taken := perSite[site]; taken < len(atSite) && taken < maxPerSite {
				nextAtSites = append(nextAtSites, atSite[taken])
			}
		}
		if len(nextAtSites) == 0 {
			break
		}

		best := bestAdditionalVoter(nextAtSites, perSite)
		chosen[best.id] = true
		perSite[best.site]++
	}
	return chosen
}

// bestAdditionalVoter picks the next voter, given the number that each site already has.
func bestAdditionalVoter(candidates []candidate, perSite map[string]int) candidate {
	return slices.MinFunc(candidates, func(a, b candidate) int {
		return cmp.Or(
			falseFirst(a.rank == rankTimedOut, b.rank == rankTimedOut), // timed-out voters last
			cmp.Compare(perSite[a.site], perSite[b.site]),              // then the site with the fewest voters
			byRank(a, b),
		)
	})
}
