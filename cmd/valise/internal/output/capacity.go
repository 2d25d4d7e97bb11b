package output

import (
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/valise-mail/valise/internal/format/units"
	"github.com/valise-mail/valise/node/api"
)

// Capacities prints the space of the storage nodes. replicas is the cluster's target number of replicas.
func Capacities(w io.Writer, nodes []api.MemberStatus, replicas int) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NODE\tSITE\tCAPACITY\tUSED\tSUGGESTED\tSTATE")
	withCapacity := 0
	for _, m := range nodes {
		capacity := "none"
		if m.Space.Capacity > 0 {
			capacity = units.FormatBinary(m.Space.Capacity)
			withCapacity++
		}
		used, suggested := "-", "-"
		if hasReportedSpace(m) {
			used = units.FormatBinary(m.Space.Used)
		}
		if m.Space.Suggested > 0 {
			suggested = units.FormatBinary(m.Space.Suggested)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", m.Name, m.Site, capacity, used, suggested, formatSpaceState(m))
	}
	if err := t.Flush(); err != nil {
		return err
	}

	switch {
	case len(nodes) <= replicas:
		fmt.Fprintf(w, "\nNote: every node stores every file until the cluster has more than %s.\n",
			Plural(replicas, "storage node"))
	case withCapacity > 0 && withCapacity < len(nodes):
		fmt.Fprintln(w, "\nNote: nodes without a capacity get the same share as the node with the largest. Set theirs too.")
	}
	return nil
}

func formatSpaceState(m api.MemberStatus) string {
	switch {
	case !m.Connected:
		return "unreachable"
	case m.Full:
		return "full"
	case m.Space.NearlyFull:
		return "nearly full"
	case !hasReportedSpace(m):
		return "not reported"
	}
	return "ok"
}

func hasReportedSpace(m api.MemberStatus) bool { return m.Space.Used > 0 || m.Space.Suggested > 0 }
