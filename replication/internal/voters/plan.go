// Package voters plans which servers of a Raft cluster vote. A Planner turns the leader's view into one configuration
// change at a time, and performs no I/O.
//
// A new server starts as a non-voter. It is promoted when a voter is needed and it has stayed within 1,000 entries of
// the leader for promoteAfter. There are 1, 3 or 5 voters, since four tolerate no more failures than three, except that
// two servers both vote.
//
// Voters are spread across sites, the locations that may fail as a whole. With three or more sites none has a majority,
// even if that means fewer voters. For example, sites with 3, 1 and 1 servers have three voters. Sites with 2, 2 and 1
// servers have five, and survive the loss of any site. View.PrimarySite overrides this, and gives one site the majority.
//
// A voter that is unresponsive for replaceAfter is replaced by a live server at any site. However, a site keeps its
// last voter, because a partitioned site would otherwise return without a vote just when another site is lost. The
// replacement is promoted before the old voter is demoted, so that one more failure never costs the quorum.
//
// No step is taken without a live majority, or if it would leave none. Such a removal waits for another server's
// promotion or return, and Planner.WaitReason says why.
//
// A server in View.NoVote, such as a drained one, hands over leadership but keeps its vote as long as the cluster would
// otherwise tolerate fewer failures. If it is needed as the third voter, it keeps its vote while offline, or is given
// one.
package voters

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

const (
	maxVoters = 5
	// minTolerantVoters is the smallest number of voters that tolerates a failure.
	minTolerantVoters = 3
	promoteLag        = 1000 // entries a non-voter may be behind and still count as keeping up
)

type stepKind int

const (
	Add     stepKind = iota // as a non-voter
	Promote                 // non-voter to voter
	Demote                  // voter to non-voter
	Remove
	HandOver // transfer leadership, so that the next leader can remove or demote this server
)

func (k stepKind) String() string {
	return [...]string{"add", "promote", "demote", "remove", "hand over"}[k]
}

// A Step is one change of raft's configuration.
type Step struct {
	Kind stepKind
	ID   string
}

// A View is the leader's input for planning: the actual configuration, and the wanted servers, those that should be in
// the cluster, with or without a vote.
type View struct {
	Self        string
	Now         time.Time
	LastIndex   uint64 // leader's last index
	Servers     []Server
	WantedSites map[string]string // the site of each wanted server, by ID; if empty, no changes are planned
	NoVote      map[string]bool   // servers that should vote only if needed
	PrimarySite string            // the site that should hold the majority, if any
}

// A Server is a member of the Raft configuration, with its liveness and last synced index.
type Server struct {
	ID     string
	Voter  bool
	Live   bool
	Synced uint64
}

// A Planner chooses the next step. It tracks how long non-voters have kept up and how long servers have been
// unresponsive.
type Planner struct {
	promoteAfter      time.Duration
	replaceAfter      time.Duration
	keepingUpSince    map[string]time.Time
	unresponsiveSince map[string]time.Time
	WaitReason        string // why a removal has to wait, "" if none does
}

// New returns a Planner. See the package comment for the two durations.
func New(promoteAfter, replaceAfter time.Duration) *Planner {
	return &Planner{
		promoteAfter:      promoteAfter,
		replaceAfter:      replaceAfter,
		keepingUpSince:    make(map[string]time.Time),
		unresponsiveSince: make(map[string]time.Time),
	}
}

// Reset discards the planner's observations, which are not valid in a new term.
func (p *Planner) Reset() {
	clear(p.keepingUpSince)
	clear(p.unresponsiveSince)
	p.WaitReason = ""
}

// Next returns the next step, if any. Without a live majority of voters it returns none, since no step could commit and
// any might make matters worse.
func (p *Planner) Next(v View) (Step, bool) {
	p.observe(v)
	p.WaitReason = ""
	if votes, live := v.countVoters(); len(v.WantedSites) == 0 || live < quorum(votes) {
		return Step{}, false
	}
	byPriority := []func(View) (Step, bool){p.removeNonVoter, p.promote, p.removeVoter, p.add, p.demote, p.stepDown}
	for _, find := range byPriority {
		if s, ok := find(v); ok {
			return s, true
		}
	}
	return Step{}, false
}

// observe updates keepingUpSince and unresponsiveSince.
func (p *Planner) observe(v View) {
	keepsUp := make(map[string]bool)
	unresponsive := make(map[string]bool)
	for _, s := range v.Servers {
		unresponsive[s.ID] = !v.isLive(s)
		closeBehind := s.Synced > 0 && s.Synced+promoteLag >= v.LastIndex
		keepsUp[s.ID] = !s.Voter && s.Live && closeBehind
	}
	trackSince(p.keepingUpSince, keepsUp, v.Now)
	trackSince(p.unresponsiveSince, unresponsive, v.Now)
}

// trackSince maintains in since the time from which each ID has been continuously active.
func trackSince(since map[string]time.Time, active map[string]bool, now time.Time) {
	for id, isActive := range active {
		if _, ok := since[id]; isActive && !ok {
			since[id] = now
		}
	}
	maps.DeleteFunc(since, func(id string, _ time.Time) bool { return !active[id] })
}

func quorum(voters int) int { return voters/2 + 1 }

// isLive reports whether s is responsive. The leader itself always is.
func (v View) isLive(s Server) bool { return s.Live || s.ID == v.Self }

// countVoters counts all voters and the live ones.
func (v View) countVoters() (all, live int) {
	for _, s := range v.Servers {
		if !s.Voter {
			continue
		}
		all++
		if v.isLive(s) {
			live++
		}
	}
	return all, live
}

// isWanted reports whether s should be in the cluster, with or without a vote.
func (v View) isWanted(s Server) bool {
	_, ok := v.WantedSites[s.ID]
	return ok
}

// removeNonVoter removes an unwanted non-voter, which is always safe.
func (p *Planner) removeNonVoter(v View) (Step, bool) {
	for _, s := range v.Servers {
		if !v.isWanted(s) && !s.Voter {
			return Step{Remove, s.ID}, true
		}
	}
	return Step{}, false
}

// add adds a wanted server that is not in the configuration yet.
func (p *Planner) add(v View) (Step, bool) {
	var missing []string
	for id := range v.WantedSites {
		if !slices.ContainsFunc(v.Servers, func(s Server) bool { return s.ID == id }) {
			missing = append(missing, id)
		}
	}
	if len(missing) == 0 {
		return Step{}, false
	}
	return Step{Add, slices.Min(missing)}, true
}

// removeVoter removes an unwanted voter, provided that a live wanted voter remains and the rest keep a live majority.
// Unresponsive voters go first. The leader goes last, by handing over.
func (p *Planner) removeVoter(v View) (Step, bool) {
	var unwanted []Server
	liveVoterRemains := false
	for _, s := range v.Servers {
		switch {
		case !v.isWanted(s):
			unwanted = append(unwanted, s)
		case s.Voter && v.isLive(s):
			liveVoterRemains = true
		}
	}
	if len(unwanted) == 0 {
		return Step{}, false
	}
	if !liveVoterRemains {
		p.WaitReason = "none of the remaining servers is a reachable voter"
		return Step{}, false
	}

	first := v.firstToLoseVote(unwanted)
	if !v.keepsQuorumWithout(first) {
		p.WaitReason = fmt.Sprintf("without %s the reachable voters would have no majority", first.ID)
		return Step{}, false
	}
	if first.ID == v.Self {
		return Step{HandOver, first.ID}, true
	}
	return Step{Remove, first.ID}, true
}

// firstToLoseVote picks the server to demote or remove next: unresponsive ones first, and the leader last.
func (v View) firstToLoseVote(servers []Server) Server {
	return slices.MinFunc(servers, func(a, b Server) int {
		return cmp.Or(
			falseFirst(a.ID == v.Self, b.ID == v.Self),
			falseFirst(a.Live, b.Live),
			cmp.Compare(a.ID, b.ID),
		)
	})
}

// toleranceWithout returns how many more voters could fail if the voter s lost its vote. It is negative if there
// would be no live majority.
func (v View) toleranceWithout(s Server) int {
	all, live := v.countVoters()
	if v.isLive(s) {
		live--
	}
	return live - quorum(all-1)
}

// keepsQuorumWithout reports whether the live voters are still a majority if s loses its vote.
func (v View) keepsQuorumWithout(s Server) bool { return v.toleranceWithout(s) >= 0 }

// reducesTolerance reports whether the cluster tolerates fewer failures if s loses its vote.
func (v View) reducesTolerance(s Server) bool {
	all, live := v.countVoters()
	tolerance := live - quorum(all)
	return v.toleranceWithout(s) < tolerance
}

// promote promotes a non-voter that should vote, preferring the site with the fewest voters. Promotion precedes
// demotion, so that another failure in between cannot cost the quorum. There is then at most one voter too many.
func (p *Planner) promote(v View) (Step, bool) {
	shouldVote := p.chooseVoters(v)
	votersAtSite := make(map[string]int)
	var toPromote []Server
	for _, s := range v.Servers {
		if s.Voter {
			votersAtSite[v.WantedSites[s.ID]]++
		} else if shouldVote[s.ID] {
			toPromote = append(toPromote, s)
		}
	}

	if all, _ := v.countVoters(); len(toPromote) == 0 || all > len(shouldVote) {
		return Step{}, false
	}
	pick := slices.MinFunc(toPromote, func(a, b Server) int {
		siteA, siteB := v.WantedSites[a.ID], v.WantedSites[b.ID]
		return cmp.Or(cmp.Compare(votersAtSite[siteA], votersAtSite[siteB]), cmp.Compare(a.ID, b.ID))
	})
	return Step{Promote, pick.ID}, true
}

// demote demotes a voter that should not vote, unresponsive ones first. A NoVote server keeps its vote if demotion
// would reduce the fault tolerance.
func (p *Planner) demote(v View) (Step, bool) {
	shouldVote := p.chooseVoters(v)
	if len(shouldVote) == 0 {
		return Step{}, false
	}
	var toDemote []Server
	for _, s := range v.Servers {
		surplusVoter := s.Voter && v.isWanted(s) && !shouldVote[s.ID]
		if surplusVoter && v.keepsQuorumWithout(s) {
			toDemote = append(toDemote, s)
		}
	}
	if slices.ContainsFunc(toDemote, func(s Server) bool { return v.NoVote[s.ID] }) {
		toDemote = slices.DeleteFunc(toDemote, func(s Server) bool { return s.ID != v.Self && v.reducesTolerance(s) })
	}
	if len(toDemote) == 0 {
		return Step{}, false
	}

	pick := v.firstToLoseVote(toDemote)
	if pick.ID == v.Self { // the next leader demotes this server
		return Step{HandOver, pick.ID}, true
	}
	return Step{Demote, pick.ID}, true
}

// stepDown hands over leadership if this server is NoVote.
func (p *Planner) stepDown(v View) (Step, bool) {
	return Step{HandOver, v.Self}, v.NoVote[v.Self] && v.Successor() != ""
}

// Successor returns the best next leader, or "". It must be a live voter that will remain one, to avoid a second
// transfer. The one with the longest log can take over fastest.
func (v View) Successor() string {
	var eligible []Server
	for _, s := range v.Servers {
		remainsVoter := s.Voter && v.isWanted(s) && !v.NoVote[s.ID]
		if remainsVoter && s.Live && s.ID != v.Self {
			eligible = append(eligible, s)
		}
	}
	if len(eligible) == 0 {
		return ""
	}
	return slices.MaxFunc(eligible, func(a, b Server) int {
		return cmp.Or(cmp.Compare(a.Synced, b.Synced), cmp.Compare(b.ID, a.ID))
	}).ID
}

// falseFirst is a comparison function that orders false before true.
func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
