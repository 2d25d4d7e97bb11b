package voters

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// settle applies the planner's steps, including changes of leader, and returns the sites of the resulting voters.
func settle(t *testing.T, v View) string {
	t.Helper()
	p := New(10*time.Second, time.Minute)
	const seconds = 600
	for second := range seconds {
		v.Now = v.Now.Add(time.Second)
		step, ok := p.Next(v)
		if !ok {
			continue
		}
		if second > seconds/2 {
			t.Fatalf("still changing: %v", step)
		}
		if step.Kind == HandOver {
			v.Self = v.Successor()
			p.Reset()
			continue
		}
		i := slices.IndexFunc(v.Servers, func(s Server) bool { return s.ID == step.ID })
		v.Servers[i].Voter = step.Kind == Promote
		if all, live := v.countVoters(); live < quorum(all) {
			t.Fatalf("%v lost the quorum", step)
		}
	}

	var sites []byte
	for _, s := range v.Servers {
		if s.Voter {
			sites = append(sites, s.ID[0])
		}
	}
	slices.Sort(sites)
	return string(sites)
}

// The first voter is the leader.
func TestPrimarySiteHoldsMajority(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ primary, voters, nonVoters, down, drained, want string }{
		"three of five":           {"h", "p1 r1 h1", "h2 h3", "", "", "hhhpr"},
		"three of four":           {"h", "p1 h1 h2", "h3", "", "", "hhh"},
		"four of five":            {"h", "p1 h1 h2", "h3 h4", "", "", "hhhhp"},
		"the rest are spread":     {"h", "p1 p2 r1 h1 h2", "h3 h4", "", "", "hhhpr"},
		"two of five":             {"h", "p1 r1 s1 h1 h2", "", "", "", "hhp"},
		"no vote yet":             {"h", "p1 r1 s1 t1 u1", "h1 h2 h3", "", "", "hhhpr"},
		"a single server":         {"h", "p1 r1 s1", "h1", "", "", "h"},
		"branches are cut off":    {"h", "h1 h2 h3 p1 r1", "", "p1 r1", "", "hhh"},
		"the only branch is down": {"h", "h1 h2 p1", "", "p1", "", "hhp"},
		"one of three fails":      {"h", "h1 h2 h3 p1 r1", "", "h3", "", "hhp"},
		"one of two fails":        {"h", "h1 h2 p1", "r1", "h2", "", "hpr"},
		"the site is down":        {"h", "p1 r1 h1", "h2 h3", "h1 h2 h3", "", "hpr"},
		"its server is drained":   {"h", "h1", "p1 r1", "", "h1", "hpr"},
		"it has no server":        {"x", "h1", "p1 r1", "", "", "hpr"},
		"cleared":                 {"", "h1 h2 h3 p1 r1", "", "", "", "hpr"},
		"moved":                   {"p", "h1 h2 h3 p1 p2", "", "", "", "hpp"},
	} {
		t.Run(name, func(t *testing.T) {
			ids := strings.Fields(tt.voters + " " + tt.nonVoters)
			v := View{Self: ids[0], LastIndex: 5000, WantedSites: desired(ids...), PrimarySite: tt.primary}
			v.NoVote = map[string]bool{tt.drained: true}
			for _, id := range ids {
				s := voter(id)
				s.Voter = strings.Contains(tt.voters, id)
				s.Live = !strings.Contains(tt.down, id)
				v.Servers = append(v.Servers, s)
			}
			if got := settle(t, v); got != tt.want {
				t.Errorf("voters are at the sites %q, want %q", got, tt.want)
			}
		})
	}
}
