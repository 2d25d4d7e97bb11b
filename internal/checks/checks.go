// Package checks looks at a node, its machine and its surroundings, and says what is wrong, why that matters, and what mends it.
package checks

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/valise-mail/valise/node/api"
)

// Surroundings are what is asked over the network, or takes its time.
type Surroundings struct {
	Dir       string     // the node's folder; "" where that is on no real disk
	Origins   []*url.URL // files, and app
	Names     []string   // that people connect to
	Domains   []string   // that mail is sent from
	Selectors []string   // of DKIM
	Hops      map[string]func(context.Context) error

	Resolver *net.Resolver // nil: the system's, which is asked about no name that is reserved for examples
	Client   *http.Client  // nil: the node does not run
}

const (
	lookTime = 20 * time.Second // for all of them
	atOnce   = 16
)

// Look asks them all.
func (s Surroundings) Look(ctx context.Context) []api.Finding {
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	var all []func() api.Finding
	if s.Dir != "" {
		all = append(all, func() api.Finding { return diskSpeed(s.Dir) })
	}
	for _, name := range s.Names {
		if s.unasked(name) {
			all = append(all, func() api.Finding {
				return subject{"dns", name, true}.good("%s is a name for trials, and is not looked at", name)
			})
			continue
		}
		all = append(all, func() api.Finding { return s.Address(ctx, name) })
	}
	for _, d := range slices.DeleteFunc(slices.Clone(s.Domains), s.unasked) {
		all = append(all, func() api.Finding { return s.MX(ctx, d) }, func() api.Finding { return s.spf(ctx, d) }, func() api.Finding { return s.dkim(ctx, d) })
	}
	for i, o := range s.Origins {
		if s.Client != nil && !s.unasked(o.Hostname()) {
			all = append(all, func() api.Finding { return s.public(ctx, o, i == 0) })
		}
	}
	for addr, probe := range s.Hops {
		all = append(all, func() api.Finding { return NextHop(addr, probe(ctx)) })
	}
	found, places := make([]api.Finding, len(all)), make(chan struct{}, atOnce)
	var looks sync.WaitGroup
	for i, look := range all {
		places <- struct{}{}
		looks.Go(func() { found[i] = look(); <-places })
	}
	looks.Wait()
	return found
}

// Sorted has the worst first.
func Sorted(all ...[]api.Finding) api.Checked {
	levels, found := []string{api.Failure, api.Warning, api.Good}, slices.Concat(all...)
	urgent := []string{"ready", "node", "disk", dataCheck} // the last one most; a full disk is the cause of those before it
	slices.SortStableFunc(found, func(a, b api.Finding) int {
		return cmp.Or(slices.Index(levels, a.Level)-slices.Index(levels, b.Level), slices.Index(urgent, b.Check)-slices.Index(urgent, a.Check),
			cmp.Compare(a.Check, b.Check), cmp.Compare(a.About, b.About))
	})
	return api.Checked{Findings: found}
}

// A subject is what a finding is about.
type subject struct {
	check, about string
	cluster      bool
}

func (s subject) good(format string, args ...any) api.Finding {
	return s.found(api.Good, fmt.Sprintf(format, args...), "", "")
}

func (s subject) found(level, what, why, mend string) api.Finding {
	return api.Finding{Check: s.check, About: s.about, Cluster: s.cluster, Level: level, What: what, Why: why, Mend: mend}
}

// Words is a finding for a terminal or a mail.
func Words(f api.Finding) string {
	text := fmt.Sprintf("%-8s %s: %s\n", f.Level, f.Check, strings.ReplaceAll(f.What, "\n", "\n           "))
	if f.Level != api.Good {
		text += fmt.Sprintf("         Why it matters: %s\n         What mends it: %s\n", f.Why, f.Mend)
	}
	return text
}
