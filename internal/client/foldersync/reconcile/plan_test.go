package reconcile

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// This file tests the sync planner with random changes. Each item (a file or folder) is in three trees: local, remote,
// and synced, which is the last state on which both sides agreed. An item is settled if it is the same in all three.

// A model holds three trees in memory, and executes steps without I/O. A file's content is represented by a number,
// which is stored in Disk.Size for the local side and in Drive.Changed for the remote one.
type model struct {
	*rand.Rand
	items       []Item
	lastContent int64 // the number of the most recently saved content
}

func (m *model) Get(id ID) Item { return m.items[id] }
func (m *model) Put(item Item)  { m.items[item.ID] = item }

func (m *model) NewID() ID {
	m.items = append(m.items, Item{ID: ID(len(m.items))})
	return ID(len(m.items) - 1)
}

func (m *model) Children(side Side, folder ID, name string) (ids []ID) {
	for i := range m.items {
		if where := &m.items[i].On[side]; where.Parent == folder && (name == "" || strings.EqualFold(where.Name, name)) {
			ids = append(ids, ID(i))
		}
	}
	return ids
}

// contentNumber returns the field that represents the item's content on a side.
func (item *Item) contentNumber(side Side) *int64 {
	if side == Local {
		return &item.Disk.Size
	}
	return &item.Drive.Changed
}

// date returns the field with the item's modification time on a side.
func (item *Item) date(side Side) *int64 {
	if side == Local {
		return &item.Disk.Modified
	}
	return &item.Drive.Modified
}

// canPlace reports whether an item can be put at a place on a side.
func (m *model) canPlace(side Side, id ID, where Place) bool {
	for ancestor := m.Get(where.Parent); ancestor.ID != Root; ancestor = m.Get(ancestor.On[side].Parent) {
		if ancestor.ID == id || !ancestor.Folder || !ancestor.Has(side) {
			return false
		}
	}
	return !slices.ContainsFunc(m.Children(side, where.Parent, where.Name), func(other ID) bool { return other != id })
}

func (m *model) remove(side Side, id ID) {
	for _, child := range m.Children(side, id, "") {
		m.remove(side, child)
	}
	m.items[id].On[side] = State{}
}

// randomItem returns an item that exists on a side.
func (m *model) randomItem(side Side) Item {
	for {
		if item := &m.items[m.IntN(len(m.items))]; item.Has(side) {
			return *item
		}
	}
}

// randomPlace returns one of four names in a folder that exists on a side. The names "a" and "A" collide.
func (m *model) randomPlace(side Side) Place {
	parent := m.randomItem(side)
	for !parent.Folder {
		parent = m.randomItem(side)
	}
	names := []string{"a", "b", "c", "A"}
	return Place{Parent: parent.ID, Name: names[m.IntN(len(names))]}
}

// mutate creates, deletes, moves or edits a random item on one side.
func (m *model) mutate(side Side) {
	item := m.randomItem(side)
	where := m.randomPlace(side)
	roll := m.IntN(10)
	switch {
	case roll < 3 && m.canPlace(side, 0, where): // create
		created := Item{ID: m.NewID(), Folder: m.IntN(2) == 0}
		created.On[side].Place = where
		m.save(side, created)
	case item.ID == Root: // the root cannot be changed
	case roll == 3 && m.IntN(2) == 0: // delete
		m.remove(side, item.ID)
	case roll > 4: // move
		if m.canPlace(side, item.ID, where) {
			m.items[item.ID].On[side].Place = where
		} else if onto := m.randomItem(side); side == Local && !item.Folder && !onto.Folder && onto.ID != item.ID {
			m.remove(side, item.ID)
			m.items[item.ID].Disk.MovedOnto = onto.ID
			m.save(side, onto)
		}
	default: // edit
		m.save(side, item)
	}
}

// save stores an item. A file gets new content and a new date on the given side.
func (m *model) save(side Side, item Item) {
	m.lastContent += int64(m.IntN(3)) // adding 0 repeats the previous content
	if !item.Folder {
		*item.contentNumber(side) = m.lastContent
		item.On[side].Content = Content{Size: m.lastContent % 2, Executable: m.IntN(5) == 0}
		*item.date(side) = m.Int64()
	}
	m.Put(item)
}

// apply executes a step and records it. It fails if a real file system could not execute the step.
func (m *model) apply(step Step) error {
	item, side := &m.items[step.Item], step.Side
	computeHash := func(side Side) { binary.PutVarint(item.On[side].Hash[:], 1+*item.contentNumber(side)) }
	if step.Kind == MoveAside || step.Kind == Conflict {
		step.To = Place{item.On[side].Parent, fmt.Sprint("aside ", m.Int())}
	}

	badPlace := step.To.Parent != 0 && !m.canPlace(side, item.ID, step.To)
	deletesFullFolder := step.Kind == Delete && side == Local && m.Children(side, item.ID, "") != nil
	switch {
	case badPlace || deletesFullFolder:
		return fmt.Errorf("impossible: %+v", step)
	case step.Kind == Read:
		computeHash(side)
	case step.Kind == SetDate:
		*item.date(side) = *item.date(side.Other())
	case !item.Folder && (step.Kind == Create || step.Kind == Update):
		computeHash(side.Other())
		*item.contentNumber(side) = *item.contentNumber(side.Other())
		item.On[side].Content = item.On[side.Other()].Content
		item.Synced.Content = item.On[side.Other()].Content
		*item.date(side) = *item.date(side.Other())
		item.Dates = item.CurrentDates()
	}
	Record(m, step)
	return nil
}

// settle runs rounds of one step per item, in random order, until all items are settled. It returns the number of
// rounds, at most limit.
func (m *model) settle(limit int) (rounds int, err error) {
	for busy := true; busy && rounds < limit; rounds++ {
		busy = false
		for _, i := range m.Perm(len(m.items)) {
			item := &m.items[i]
			exists := item.Has(Local) || item.Has(Remote)
			if !exists || item.Settled() {
				continue
			}
			busy = true
			if err := m.apply(Next(m, item.ID)); err != nil {
				return rounds, err
			}
		}
	}
	return rounds, nil
}

// paths returns the content of one side by path.
func (m *model) paths(side Side) map[string]int64 {
	contents := map[string]int64{}
	for _, item := range m.items[Root+1:] {
		path := ""
		for ancestor := item; ancestor.ID > Root; ancestor = m.Get(ancestor.On[side].Parent) {
			path = ancestor.On[side].Name + "/" + path
		}
		if item.Has(side) {
			contents[path] = *item.contentNumber(side)
		}
	}
	return contents
}

// maxRounds suffices for trees of about 40 items. The number of rounds grows with a tree's depth, not its width.
const maxRounds = 40

// checkSeed runs five phases, each of which changes one or both sides at random and then syncs them. It returns the
// largest number of rounds that a sync needed.
func checkSeed(seed uint64) (worstRounds int, err error) {
	m := &model{Rand: rand.New(rand.NewPCG(seed, 0)), items: []Item{{}, {ID: Root, Folder: true}}}
	phases := [][]Side{{Local}, {Remote}, {Local}, {Local, Remote}, {Local, Remote}}
	for _, sides := range phases {
		lastSyncedContent, err := m.makeChanges(sides)
		if err != nil {
			return worstRounds, err
		}
		rounds, err := m.syncAndCheck(sides, lastSyncedContent)
		worstRounds = max(worstRounds, rounds)
		if err != nil {
			return worstRounds, err
		}
	}
	return worstRounds, nil
}

// makeChanges changes the given sides at random. If both change, it sometimes runs a partial sync in between. It
// returns the highest content number that existed at the last sync.
func (m *model) makeChanges(sides []Side) (lastSyncedContent int64, err error) {
	lastSyncedContent = m.lastContent
	m.lastContent++
	for range m.IntN(60) {
		m.mutate(sides[m.IntN(len(sides))])
		if len(sides) > 1 && m.IntN(20) == 0 {
			if _, err := m.settle(1); err != nil {
				return 0, err
			}
			lastSyncedContent = m.lastContent
			m.lastContent++
		}
	}
	return lastSyncedContent, nil
}

// syncAndCheck syncs after the given sides have changed, and checks the result.
func (m *model) syncAndCheck(sides []Side, lastSyncedContent int64) (rounds int, err error) {
	before := [2]map[string]int64{m.paths(Local), m.paths(Remote)}
	rounds, err = m.settle(maxRounds)
	if err != nil {
		return rounds, err
	}

	after := m.paths(Local)
	if rounds == maxRounds || !maps.Equal(after, m.paths(Remote)) {
		return rounds, fmt.Errorf("no convergence: %v became %v and %v", before, after, m.paths(Remote))
	}
	if len(sides) == 1 && !maps.Equal(after, before[sides[0]]) {
		return rounds, fmt.Errorf("only side %d changed, but %v became %v", sides[0], before, after)
	}

	// All content saved since the last sync must still exist somewhere.
	surviving := slices.Collect(maps.Values(after))
	for _, contents := range before {
		for path, content := range contents {
			if content > lastSyncedContent && !slices.Contains(surviving, content) {
				return rounds, fmt.Errorf("%s is lost: %v became %v", path, before, after)
			}
		}
	}
	return rounds, nil
}

// Random trees converge for any order of steps. No saved content is lost, and if only one side has changed, the result
// equals that side.
func TestRandomTreesConverge(t *testing.T) {
	t.Parallel()
	seeds, _ := strconv.ParseUint(cmp.Or(os.Getenv("VALISE_SCALE"), "5000"), 10, 64)
	worstRounds := 0
	for seed := range seeds {
		rounds, err := checkSeed(seed)
		worstRounds = max(worstRounds, rounds)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	t.Logf("%d seeds, at most %d rounds", seeds, worstRounds)
}
