package foldersync

import (
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
)

// A simOp is one operation of a history.
type simOp struct {
	N     int           `json:"n,omitempty"` // makes its content and its temporary names unique
	On    string        `json:"on,omitempty"`
	Do    string        `json:"do"`
	Path  string        `json:"path,omitempty"`
	To    string        `json:"to,omitempty"`
	Style string        `json:"style,omitempty"` // a key of simSaveStyles, or the status of a fault
	Gap   time.Duration `json:"gap,omitempty"`   // in the middle of a save
	Wait  time.Duration `json:"wait,omitempty"`  // afterwards
}

// There are few names, so that they often collide.
var (
	simFileNames   = []string{"Offer.pdf", "Offer Miller.pdf", "plan.odt", "notes", "notes2", "sums.xlsx"}
	simFolderNames = []string{"Docs", "Drafts", "Old", "Videos"}
	simDelays      = []time.Duration{0, 0, 0, 4 * time.Millisecond, 25 * time.Millisecond, 70 * time.Millisecond,
		400 * time.Millisecond, 3 * time.Second, 20 * time.Second}
)

// A simGenerator chooses operations that fit the computers' current files.
type simGenerator struct {
	*rand.Rand
	choices []string // each as often as it should be chosen
	pending []simOp
	count   int
}

// newSimGenerator leaves out some groups of operations at random, so that the others meet more often.
func newSimGenerator(seed uint64) *simGenerator {
	g := &simGenerator{Rand: rand.New(rand.NewPCG(seed, 0))}
	g.choices = []string{"create", "create", "create", "edit", "edit", "move", "move", "settle"}
	for _, group := range [][]string{
		{"replace", "save", "save", "edit keeping the date"},
		{"open", "open", "begin saving", "begin saving", "finish saving", "close"},
		{"move and reuse", "swap", "move onto"},
		{"delete", "delete and create"},
		{"make folder", "make folder", "move folder", "move folder"},
		{"make folder", "delete folder"},
		{"make folder", "exclude", "include", "delete excluded", "move folder"},
		{"pause", "resume", "resume"},
		{"stop", "crash", "start", "start", "start"},
		{simOffline, simSilent, simLossy, simSlow, simConnected, simConnected, simConnected},
	} {
		if g.IntN(5) < 3 {
			g.choices = append(g.choices, group...)
		}
	}
	if g.IntN(4) == 0 {
		g.pending = []simOp{{On: simNames[0], Do: "reuse inodes"}}
	}
	if g.IntN(2) == 0 {
		g.pending = append(g.pending, simOp{Do: "share"})
		for _, group := range [][]string{
			{simAddFolder, simMove, simMove},
			{simAddFolder, simTakeAway, simRestrict, simAddMember, simReveal},
			{simLock, simLock, simUnlock},
			{simAddFolder, simAddMember, simBreak, simBreak, simRepair},
		} {
			if g.IntN(5) < 3 {
				g.choices = append(g.choices, group...)
			}
		}
	}
	return g
}

func pick[T any](g *simGenerator, choices []T) (choice T) {
	if len(choices) > 0 {
		choice = choices[g.IntN(len(choices))]
	}
	return choice
}

func (g *simGenerator) next(s *simulation) simOp {
	if len(g.pending) == 0 {
		c := s.computers[pick(g, simNames)]
		tree, rules := c.tree("."), c.rules()
		for len(g.pending) == 0 {
			g.pending = g.choose(c, tree, rules)
		}
	}
	op := g.pending[0]
	g.pending = g.pending[1:]
	g.count++
	op.N = g.count
	op.Wait = pick(g, simDelays)
	return op
}

// choose returns operations that belong together, or none if the choice does not fit.
func (g *simGenerator) choose(c *simComputer, tree simTree, rules ignore.Rules) []simOp {
	do := pick(g, g.choices)
	var files, folders, excluded []string
	for _, relPath := range slices.Sorted(maps.Keys(tree)) {
		if top, _, _ := strings.Cut(relPath, "/"); strings.HasPrefix(do, "colleague") && !slices.Contains(simSharedNames, top) {
			continue
		}
		if tree[relPath] == simFolder {
			folders = append(folders, relPath)
		} else if !simScratchName.MatchString(path.Base(relPath)) {
			files = append(files, relPath)
		}
		if tree[relPath] == simFolder && rules.Match(path.Dir(relPath), path.Base(relPath), true) {
			excluded = append(excluded, relPath)
		}
	}
	file, other, folder := pick(g, files), pick(g, files), pick(g, folders)
	parent := pick(g, []string{".", path.Dir(file), path.Dir(folder), path.Join(".", pick(g, folders))})
	newFile, newFolder := path.Join(parent, pick(g, simFileNames)), path.Join(parent, pick(g, simFolderNames))
	op := func(do, from, to string) simOp { return simOp{On: c.name, Do: do, Path: from, To: to} }
	only := func(fits bool, ops ...simOp) []simOp {
		if fits {
			return ops
		}
		return nil
	}

	switch do {
	case "settle":
		return only(g.IntN(2) == 0, simOp{Do: do})
	case "create":
		return only(tree[newFile] == "", op(do, newFile, ""))
	case "make folder":
		return only(tree[newFolder] == "" && len(folders) < 8, op(do, newFolder, ""))
	case "edit", "edit keeping the date", "replace", "delete":
		return only(file != "", op(do, file, ""))
	case "open":
		return only(file != "" && c.document == nil, op(do, file, ""))
	case "save", "begin saving":
		save := op(do, file, "")
		save.Style = pick(g, slices.Sorted(maps.Keys(simSaveStyles)))
		save.Gap = pick(g, simDelays)
		return only(file != "" && (do == "save" || c.document != nil), save)
	case "finish saving", "close":
		return only(c.document != nil, op(do, "", ""))
	case "move":
		return only(file != "" && tree[newFile] == "", op(do, file, newFile))
	case "move and reuse":
		return only(file != "", op("move", file, newFile), op("create", file, ""))
	case "move onto":
		return only(file != other, op("move", file, other))
	case "swap":
		return only(file != other && tree[newFile] == "", op("move", file, newFile), op("move", other, file), op("move", newFile, other))
	case "delete and create":
		return only(file != "", op("delete", file, ""), op("create", pick(g, []string{file, newFile}), ""))
	case "move folder":
		return only(folder != "" && tree[newFolder] == "", op("move", folder, newFolder))
	case "delete folder":
		return only(folder != "", op("delete", folder, ""))
	case "exclude":
		return only(folder != "", op(do, folder, ""))
	case "include":
		return only(len(rules) > 0, op(do, pick(g, append(excluded, newFolder)), ""))
	case "delete excluded":
		return only(len(excluded) > 0, op("delete", pick(g, excluded), ""))
	case simAddFolder:
		add := op(do, newFolder, "")
		if slices.Contains(g.choices, simBreak) && g.IntN(2) == 0 {
			add.Style = pick(g, simFaultStatuses)
		}
		return only(tree[newFolder] == "" && len(folders) < 10, add)
	case simMove:
		return []simOp{pick(g, []simOp{op(do, file, newFile), op(do, folder, newFolder)})}
	case simTakeAway:
		return []simOp{op(do, pick(g, []string{file, folder}), "")}
	case simRestrict, simAddMember:
		return []simOp{op(do, folder, "")}
	case simLock:
		return only(file != "", op(do, file, ""))
	case simBreak:
		fault := op(do, pick(g, []string{file, folder}), "")
		fault.Style = pick(g, simFaultStatuses)
		return only(fault.Path != "", fault)
	case "start":
		return only(c.process == nil, op(do, "", ""))
	case "resume":
		return only(c.isPaused, op(do, "", ""))
	case simConnected:
		return only(c.network.condition != simConnected, op(do, "", ""))
	default:
		return []simOp{op(do, "", "")}
	}
}
