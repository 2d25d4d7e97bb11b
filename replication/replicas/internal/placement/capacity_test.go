package placement

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func withCapacities(nodes []Node, capacities ...int64) []Node {
	nodes = slices.Clone(nodes)
	for i, capacity := range capacities {
		nodes[i].Weight = capacity
		nodes[i].Precise = true
	}
	return nodes
}

func wantedRows(table Table, n Node) (rows int) {
	for _, row := range table.Rows {
		if assignment, ok := AssignmentOf(row, n.ID); ok && assignment.Wanted() {
			rows++
		}
	}
	return rows
}

func TestSharesFollowCapacities(t *testing.T) {
	t.Parallel()
	equal := testNodes("a", "b", "c", "d")
	before := Compute(Table{}, equal, 2)
	nodes := withCapacities(equal, 700, 500, 300, 100)
	after := Compute(before, nodes, 2)
	for i, want := range []int{3584, 2560, 1536, 512} {
		if got := wantedRows(after, nodes[i]); got < want-2 || got > want+2 {
			t.Errorf("node %d has %d rows, want %d", i, got, want)
		}
	}
	if moved := countMoved(before, after); moved > 2100 {
		t.Errorf("%d assignments moved, although 2,048 are enough", moved)
	}
	if !sameTable(after, Compute(after, withCapacities(equal, 710, 495, 300, 101), 2)) {
		t.Error("a small change moved data")
	}
}

// The phases before refine read the same weights, and must not undo its moves.
//
//test:exhaustive
func TestRefinedTableIsStable(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	for range 25 {
		var nodes []Node
		var capacities []int64
		for i := range 2 + rng.IntN(7) {
			nodes = append(nodes, testNode(i, string(rune('a'+rng.IntN(3))), 0))
			capacities = append(capacities, 1+rng.Int64N(1<<(30+rng.IntN(6))))
		}
		replicas := 1 + rng.IntN(3)
		table := Compute(Table{}, nodes, replicas)
		nodes = withCapacities(nodes, capacities...)
		table = Compute(table, nodes, replicas)
		checkTable(t, table, nodes, replicas)
		for _, precise := range []bool{true, false} {
			for i := range nodes {
				nodes[i].Precise = precise
			}
			if !sameTable(table, Compute(table, nodes, replicas)) {
				t.Errorf("%d replicas on %v: the table changed with Precise = %t", replicas, capacities, precise)
			}
		}
	}
}

func TestNearlyFullNodeKeepsItsRowsAndGetsNoMore(t *testing.T) {
	t.Parallel()
	nodes := testNodes("a", "b", "c", "d", "e")
	before := Compute(Table{}, nodes, 3)
	fetching := Compute(before, nodes[:4], 3)
	nodes[0].NearlyFull = true
	if !sameTable(before, Compute(before, nodes, 3)) {
		t.Error("filling up moved data")
	}

	for name, old := range map[string]Table{"before a node was lost": before, "while replacing it": fetching} {
		after := Compute(old, nodes[:4], 3)
		if got, want := wantedRows(after, nodes[0]), wantedRows(before, nodes[0]); got != want {
			t.Errorf("nearly full %s: %d rows, want %d", name, got, want)
		}
		if !sameTable(after, Compute(after, nodes[:4], 3)) {
			t.Errorf("nearly full %s: the table is not stable", name)
		}
	}
	// The number of replicas takes precedence.
	checkTable(t, Compute(before, nodes[:3], 3), nodes[:3], 3)
}
