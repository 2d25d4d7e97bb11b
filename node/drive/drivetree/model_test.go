package drivetree

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/authz"
)

// This file applies random operations both to a real drive and to a simple reference model, and compares the two.

// ann is the account whose drive the tests use.
const ann = authz.AccountID("ann")

var noon = time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)

// A modelNode is a file or folder in the reference model.
type modelNode struct {
	id          authz.FileID
	name        string
	folder      bool
	version     uint32
	parent      *modelNode // nil for the root and for direct children of the trash
	deletedFrom *modelNode // in the trash: the previous parent
	children    []*modelNode
}

// A model is a simple in-memory tree that defines the expected state of a drive.
type model struct {
	top, attachments *modelNode
	trash            []*modelNode
	byID             map[authz.FileID]*modelNode
}

func newModel() *model {
	ref := &model{top: &modelNode{id: Top, folder: true}, byID: map[authz.FileID]*modelNode{}}
	ref.attachments = &modelNode{id: Attachments, name: AttachmentsName, folder: true}
	ref.put(ref.attachments, ref.top)
	ref.byID[Top] = ref.top
	ref.byID[Attachments] = ref.attachments
	return ref
}

func (ref *model) put(node, parent *modelNode) {
	node.parent = parent
	parent.children = append(parent.children, node)
}

func (ref *model) detach(node *modelNode) {
	if node.parent == nil {
		ref.trash = slices.DeleteFunc(ref.trash, func(other *modelNode) bool { return other == node })
		return
	}
	node.parent.children = slices.DeleteFunc(node.parent.children, func(other *modelNode) bool { return other == node })
	node.parent = nil
}

// isLive reports whether node is outside the trash.
func (ref *model) isLive(node *modelNode) bool {
	for node.parent != nil {
		node = node.parent
	}
	return node == ref.top
}

// nameClasses lists the names that the random operations use.
// Two names collide if they have the same number here.
var nameClasses = map[string]int{
	"a":           1,
	"A":           1,
	"a.":          1,
	"b.txt":       2,
	"B.TXT":       2,
	"ä":           3,
	"a\u0308":     3,
	"Ä":           3,
	"Attachments": 4,
	"ATTACHMENTS": 4,
	"c":           5,
	"d":           6,
	"e":           7,
}

func nameTaken(parent *modelNode, name string, except *modelNode) bool {
	return slices.ContainsFunc(parent.children, func(node *modelNode) bool { return node != except && sameName(node.name, name) })
}

func sameName(a, b string) bool {
	if nameClasses[a] == 0 || nameClasses[b] == 0 {
		// A numbered name, such as "a (2)", is not in the table.
		return strings.EqualFold(a, b)
	}
	return nameClasses[a] == nameClasses[b]
}

func isWithin(node, ancestor *modelNode) bool {
	for ; node != nil; node = node.parent {
		if node == ancestor {
			return true
		}
	}
	return false
}

// appendLines adds a line of the form "path id version" for each descendant of node.
func appendLines(node *modelNode, dir string, lines *[]string) {
	for _, child := range node.children {
		if child.id != Attachments {
			*lines = append(*lines, fmt.Sprintf("%s %s v%d", path.Join(dir, child.name), child.id, child.version))
		}
		appendLines(child, path.Join(dir, child.name), lines)
	}
}

func (ref *model) String() string {
	var lines []string
	appendLines(ref.top, "", &lines)
	slices.Sort(lines)
	for _, node := range ref.trash {
		lines = append(lines, fmt.Sprintf("trash: %s %s", node.name, node.id))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// dumpTree formats the real tree in the same way as model.String.
func dumpTree(t *testing.T, ledger *memLedger) string {
	t.Helper()
	var lines []string
	var visit func(folder authz.FileID, dir string)
	visit = func(folder authz.FileID, dir string) {
		for e, err := range List(ledger, ann, folder, "") {
			if err != nil {
				t.Fatal(err)
			}
			if folder == Trash {
				lines = append(lines, fmt.Sprintf("trash: %s %s", e.Name, e.ID))
				continue
			}
			lines = append(lines, fmt.Sprintf("%s %s v%d", path.Join(dir, e.Name), e.ID, e.Version))
			if got, err := Path(ledger, e); err != nil || got != path.Join(dir, e.Name) {
				t.Fatalf("Path(%s) = %q, %v; want the listed path", e.ID, got, err)
			}
			if e.Folder {
				visit(e.ID, path.Join(dir, e.Name))
			}
		}
	}
	visit(Top, "")
	visit(Attachments, AttachmentsName)
	visit(Trash, "")
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// A mirror maintains a copy of a drive from its change feed, like a sync client.
type mirror struct {
	position Position
	entries  map[authz.FileID]Entry
}

func (mir *mirror) drop(id authz.FileID) {
	delete(mir.entries, id)
	for _, e := range slices.Collect(maps.Values(mir.entries)) {
		if e.Parent == id {
			mir.drop(e.ID)
		}
	}
}

func (mir *mirror) list(ledger *memLedger, folder authz.FileID) {
	for e := range List(ledger, ann, folder, "") {
		mir.entries[e.ID] = e
		if e.Folder {
			mir.list(ledger, e.ID)
		}
	}
}

// follow applies up to limit changes from the feed, and returns how many it read.
func (mir *mirror) follow(t *testing.T, ledger *memLedger, limit int) (n int) {
	t.Helper()
	changes, next, err := Changes(ledger, ann, mir.position, ledger.index, limit)
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range changes {
		_, known := mir.entries[c.ID]
		_, hasParent := mir.entries[c.Parent]
		orphaned := !hasParent && c.Parent != Top && c.Parent != Attachments
		if c.Kind == Gone || orphaned {
			mir.drop(c.ID)
			continue
		}
		mir.entries[c.ID] = c.Entry
		if c.Folder && !known {
			mir.list(ledger, c.ID)
		}
	}
	mir.position = next
	return len(changes)
}

// String formats the mirror like model.String, without the trash.
func (mir *mirror) String() string {
	var out []string
	for _, e := range mir.entries {
		fullPath := e.Name
		for parent := e.Parent; parent != Top; parent = mir.entries[parent].Parent {
			if parent == Attachments {
				fullPath = path.Join(AttachmentsName, fullPath)
				break
			}
			if _, exists := mir.entries[parent]; !exists {
				fullPath = "lost " + fullPath
				break
			}
			fullPath = path.Join(mir.entries[parent].Name, fullPath)
		}
		out = append(out, fmt.Sprintf("%s %s v%d", fullPath, e.ID, e.Version))
	}
	slices.Sort(out)
	return strings.Join(out, "\n")
}

// snapshot returns the parent, name and version of each live node, by id.
func (ref *model) snapshot() map[authz.FileID]string {
	state := map[authz.FileID]string{}
	for id, node := range ref.byID {
		if node.parent != nil && ref.isLive(node) && node != ref.attachments {
			state[id] = fmt.Sprintf("%s/%s v%d", node.parent.id, node.name, node.version)
		}
	}
	return state
}

// withoutPurged returns a snapshot without the nodes that were permanently deleted since, and their descendants.
func withoutPurged(state map[authz.FileID]string, ref *model) map[authz.FileID]string {
	state = maps.Clone(state)
	for changed := true; changed; {
		changed = false
		for id, description := range state {
			parent, _, _ := strings.Cut(description, "/")
			_, exists := state[authz.FileID(parent)]
			orphaned := !exists && parent != string(Top) && parent != string(Attachments)
			if ref.byID[id] == nil || orphaned {
				delete(state, id)
				changed = true
			}
		}
	}
	return state
}

// pastSnapshot is like model.snapshot, but reads the real tree through AsOf.
func pastSnapshot(t *testing.T, ledger *memLedger, at time.Time) map[authz.FileID]string {
	t.Helper()
	state := map[authz.FileID]string{}
	past, err := AsOf(ledger, ann, at, ledger.index, func(authz.AccountID) Position { return Position{} })
	if err != nil {
		t.Fatal(err)
	}

	var visit func(folder authz.FileID)
	visit = func(folder authz.FileID) {
		for e, err := range past.List(ann, folder, "") {
			if err != nil {
				t.Fatal(err)
			}
			state[e.ID] = fmt.Sprintf("%s/%s v%d", folder, e.Name, e.Version)
			if found, err := past.Child(ann, folder, e.Name); err != nil || found.ID != e.ID {
				t.Fatalf("%q in %s is %s, %v; want %s", e.Name, folder, found.ID, err, e.ID)
			}
			if e.Folder {
				visit(e.ID)
			}
		}
	}
	visit(Top)
	visit(Attachments)
	return state
}

// After random operations, the tree matches the model: no entry is lost or duplicated, there are no cycles, and no two
// names in a folder collide. AsOf reproduces earlier states, and a mirror that reads the change feed at random times
// converges.
func TestTreeMatchesModel(t *testing.T) {
	t.Parallel()
	runDriveModel(t, 20)
}

// runDriveModel runs one random sequence of operations for each seed.
func runDriveModel(t *testing.T, seeds uint64) {
	const steps = 120
	counts := map[string]int{}
	for seed := range seeds {
		random := rand.New(rand.NewPCG(seed, 16))
		ledger := newMemLedger()
		ref := newModel()
		client := &mirror{entries: map[authz.FileID]Entry{}}
		var snapshots []map[authz.FileID]string

		// The tree matches the model after every step. Step n happens n seconds after noon.
		for n := range steps {
			op, valid, err := newRandomStep(random, ledger, ref, n).run()
			if accepted := err == nil; accepted != valid {
				t.Fatalf("seed %d, step %d, %s: got error %v, want valid = %t\n%s", seed, n, op, err, valid, ref)
			}
			counts[fmt.Sprintf("%s %t", op, valid)]++
			if diff := cmp.Diff(ref.String(), dumpTree(t, ledger)); diff != "" {
				t.Fatalf("seed %d, step %d, %s (-want +got)\n%s", seed, n, op, diff)
			}
			snapshots = append(snapshots, ref.snapshot())
			if random.IntN(8) == 0 {
				client.follow(t, ledger, 1+random.IntN(5))
			}
		}

		// AsOf reproduces the state after an earlier step.
		for range 5 {
			n := random.IntN(steps)
			want := withoutPurged(snapshots[n], ref)
			got := pastSnapshot(t, ledger, noon.Add(time.Duration(n)*time.Second))
			diff := cmp.Diff(want, got)
			if diff != "" {
				t.Fatalf("seed %d: state as of step %d (-want +got)\n%s", seed, n, diff)
			}
		}

		// The mirror converges once it has read the rest of the feed.
		for client.follow(t, ledger, 7) > 0 {
		}
		live := slices.DeleteFunc(strings.Split(ref.String(), "\n"), func(line string) bool {
			return strings.HasPrefix(line, "trash:")
		})
		if diff := cmp.Diff(strings.Join(live, "\n"), client.String()); diff != "" {
			t.Fatalf("seed %d: mirror (-want +got)\n%s", seed, diff)
		}
	}

	for _, op := range []string{"add", "move", "delete", "undelete", "add version", "attach", "purge"} {
		if counts[op+" true"] == 0 {
			t.Errorf("no valid %s operation was generated", op)
		}
	}
	t.Log(counts)
}

// A randomStep is one random operation with random arguments. Each operation is applied to both the real tree and the
// model. Its method returns valid, which says whether the model allows the operation, and the real tree's error.
type randomStep struct {
	random *rand.Rand
	ledger *memLedger
	ref    *model

	actor   Actor
	newID   authz.FileID // for a new entry
	name    string       // for a new or renamed entry
	subject *modelNode   // the entry to change
	dest    *modelNode   // the parent of a new or moved entry
}

func newRandomStep(random *rand.Rand, ledger *memLedger, ref *model, step int) *randomStep {
	names := slices.Sorted(maps.Keys(nameClasses))
	ids := slices.Sorted(maps.Keys(ref.byID))
	return &randomStep{
		random:  random,
		ledger:  ledger,
		ref:     ref,
		actor:   Actor{Account: ann, At: noon.Add(time.Duration(step) * time.Second)},
		newID:   authz.FileID(fmt.Sprintf("id%03d", step)),
		name:    names[random.IntN(len(names))],
		subject: ref.byID[ids[random.IntN(len(ids))]],
		dest:    ref.byID[ids[random.IntN(len(ids))]],
	}
}

// run chooses an operation and applies it.
func (s *randomStep) run() (op string, valid bool, err error) {
	switch s.random.IntN(8) {
	case 0, 1:
		valid, err = s.add()
		return "add", valid, err
	case 2, 3:
		valid, err = s.move()
		return "move", valid, err
	case 4:
		valid, err = s.moveToTrash()
		return "delete", valid, err
	case 5:
		valid, err = s.undelete()
		return "undelete", valid, err
	case 6:
		if !s.subject.folder {
			return "add version", true, s.addVersion()
		}
	default:
		if s.random.IntN(3) > 0 {
			valid, err = s.attach()
			return "attach", valid, err
		}
		if len(s.ref.trash) > 0 {
			return "purge", true, s.purge()
		}
	}
	return "nothing", true, nil
}

func (ref *model) isBuiltin(node *modelNode) bool { return node == ref.top || node == ref.attachments }

// canPlace reports whether dest can hold node under the given name.
func (ref *model) canPlace(node, dest *modelNode, name string) bool {
	if !dest.folder || !ref.isLive(dest) || isWithin(dest, node) {
		return false
	}
	if node.folder && dest == ref.attachments {
		return false
	}
	return !nameTaken(dest, name, node)
}

// canTrashOrRestore is false for built-in folders and for the contents of a deleted folder.
func (ref *model) canTrashOrRestore(node *modelNode) bool {
	return !ref.isBuiltin(node) && (ref.isLive(node) || slices.Contains(ref.trash, node))
}

// forget removes a node and its descendants from byID.
func (ref *model) forget(node *modelNode) {
	delete(ref.byID, node.id)
	for _, child := range node.children {
		ref.forget(child)
	}
}

// add adds a file or a folder.
func (s *randomStep) add() (valid bool, err error) {
	node := &modelNode{id: s.newID, name: s.name, folder: s.random.IntN(2) == 0}
	if !node.folder {
		node.version = 1
	}
	err = s.ledger.update(func(tx authz.ReadWriter) error {
		entry := Entry{ID: node.id, Drive: ann, Parent: s.dest.id, Name: s.name, Folder: node.folder}
		entry.Created = s.actor.At
		entry.Version = node.version
		_, err := Add(tx, entry, s.actor)
		return err
	})

	valid = s.ref.canPlace(node, s.dest, s.name)
	if valid {
		s.ref.byID[node.id] = node
		s.ref.put(node, s.dest)
	}
	return valid, err
}

// move moves and renames an entry.
func (s *randomStep) move() (valid bool, err error) {
	err = s.ledger.update(func(tx authz.ReadWriter) error {
		_, err := Move(tx, ann, s.subject.id, s.dest.id, s.name, s.actor)
		return err
	})

	movable := !s.ref.isBuiltin(s.subject) && s.ref.isLive(s.subject)
	valid = movable && s.ref.canPlace(s.subject, s.dest, s.name)
	if valid {
		s.ref.detach(s.subject)
		s.subject.name = s.name
		s.ref.put(s.subject, s.dest)
	}
	return valid, err
}

func (s *randomStep) moveToTrash() (valid bool, err error) {
	err = s.ledger.update(func(tx authz.ReadWriter) error {
		_, err := Delete(tx, ann, s.subject.id, s.actor)
		return err
	})

	valid = s.ref.canTrashOrRestore(s.subject)
	if valid && s.ref.isLive(s.subject) {
		s.subject.deletedFrom = s.subject.parent
		s.ref.detach(s.subject)
		s.ref.trash = append(s.ref.trash, s.subject)
	}
	return valid, err
}

// undelete restores an entry, usually one that really is in the trash.
func (s *randomStep) undelete() (valid bool, err error) {
	node := s.subject
	if len(s.ref.trash) > 0 && s.random.IntN(4) > 0 {
		node = s.ref.trash[s.random.IntN(len(s.ref.trash))]
	}
	var restored Entry
	err = s.ledger.update(func(tx authz.ReadWriter) (err error) {
		restored, err = Undelete(tx, ann, node.id, s.actor)
		return err
	})

	valid = s.ref.canTrashOrRestore(node)
	if !valid || s.ref.isLive(node) {
		return valid, err
	}
	parent := node.deletedFrom
	if !s.ref.isLive(parent) {
		parent = s.ref.top
	}
	s.ref.detach(node)
	node.name = restored.Name // the real tree chooses the name, which must be free
	if nameTaken(parent, node.name, nil) {
		return false, err
	}
	s.ref.put(node, parent)
	return true, err
}

func (s *randomStep) addVersion() error {
	s.subject.version++
	return s.ledger.update(func(tx authz.ReadWriter) error {
		return SetNewest(tx, s.subject.id, Newest{Version: s.subject.version}, s.actor)
	})
}

// attach adds an attachment, which is numbered if its name is taken.
func (s *randomStep) attach() (valid bool, err error) {
	err = s.ledger.update(func(tx authz.ReadWriter) error {
		entry := Entry{ID: s.newID, Drive: ann, Name: s.name, Newest: Newest{Version: 1}, Created: s.actor.At}
		return AddAttachment(tx, entry, s.actor)
	})

	added, findErr := Find(s.ledger, ann, s.newID)
	sameOrNumbered := added.Name == s.name || strings.Contains(added.Name, " (")
	valid = findErr == nil && sameOrNumbered && !nameTaken(s.ref.attachments, added.Name, nil)
	node := &modelNode{id: s.newID, name: added.Name, version: 1}
	s.ref.byID[node.id] = node
	s.ref.put(node, s.ref.attachments)
	return valid, err
}

// purge permanently deletes an entry in the trash, with its descendants.
func (s *randomStep) purge() error {
	node := s.ref.trash[s.random.IntN(len(s.ref.trash))]
	s.ref.forget(node)
	s.ref.detach(node)

	const batchSize = 3
	return s.ledger.update(func(tx authz.ReadWriter) error {
		entry, err := Find(tx, ann, node.id)
		if err != nil {
			return err
		}
		for {
			files, folders, complete, err := CollectSubtree(tx, entry, batchSize)
			if err != nil {
				return err
			}
			for _, id := range append(files, folders...) {
				if err := Remove(tx, id, s.actor); err != nil {
					return err
				}
			}
			if complete {
				return nil
			}
		}
	})
}
