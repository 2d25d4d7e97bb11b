package testnet

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/valise-mail/valise"

// rooms says which of our packages each of our packages may import. A new
// import between folders comes with its line here.
var rooms = map[string][]string{
	"cmd/valise": {
		"internal/backups", "internal/batched", "internal/binding", "internal/desktop", "internal/driveclient", "internal/hint",
		"internal/localfs", "internal/machine", "internal/mailaccess", "internal/nodedir", "internal/progress", "internal/savedlogin",
		"internal/service", "internal/show", "internal/sitecmd", "internal/spoolfile", "internal/typed", "internal/units",
		"internal/virtualdisk", "node", "node/api", "testnet",
	},
	"thunderbird/chunker": {"internal/chunking"},
	"thunderbird":         {},
	"testnet":             {"mailgw/message", "node", "node/api"},

	"node": {
		"authz", "dht", "internal/accounts", "internal/acmecert", "internal/acts", "internal/autoconfig", "internal/backups",
		"internal/balanced", "internal/blocksonly", "internal/certificate", "internal/checks", "internal/cluster", "internal/connlimit",
		"internal/contents", "internal/damage", "internal/drivepage", "internal/editing", "internal/export", "internal/folders",
		"internal/frame", "internal/hint", "internal/journal", "internal/keys", "internal/letters", "internal/lifecycle", "internal/links",
		"internal/machine", "internal/mailbox", "internal/openfiles", "internal/operator", "internal/outbox", "internal/preview",
		"internal/records", "internal/retention", "internal/smallfile", "internal/status", "internal/trail", "internal/tree", "internal/typed",
		"internal/units", "internal/webdav", "mailgw", "node/api", "node/backup", "node/drive", "node/gateway", "node/office", "node/sent",
		"node/session", "node/store", "node/web", "replication", "replication/copies",
	},

	"node/api": {
		"authz", "internal/batched", "internal/checksum", "internal/delta", "internal/hint", "internal/units", "internal/visit", "internal/zipped",
		"node/session", "node/web",
	},
	"node/audit":      {"replication"},
	"node/backup":     {},
	"node/chat":       {},
	"node/drive":      {"authz", "internal/filename", "internal/tree", "node/store", "replication"},
	"node/gateway":    {"authz", "internal/filename", "internal/openfiles", "internal/zipped", "node/web"},
	"node/office":     {"authz", "internal/hint", "node/api", "node/session", "node/web"},
	"node/scan":       {},
	"node/sent":       {"authz", "node/api", "node/session", "node/web"},
	"node/sentfolder": {"authz"},
	"node/session":    {"authz", "authz/login", "node/web"},
	"node/store":      {"internal/chunking", "internal/dbdisk", "internal/machine", "internal/pooled"},
	"node/web":        {},

	"mailgw":         {"authz", "internal/connlimit", "internal/milterwire", "internal/nexthop", "internal/report", "mailgw/message"},
	"mailgw/message": {"internal/spoolfile"},

	"replication":        {"internal/codec", "internal/dbdisk", "internal/lifecycle", "internal/raftnet", "internal/raftstore", "internal/voters"},
	"replication/copies": {"internal/lifecycle", "internal/peers", "internal/placement", "internal/pooled", "replication"},

	"authz":       {},
	"authz/login": {},
	"dht":         {"internal/machine", "internal/pooled"},

	"internal/jitter":         {},
	"internal/jitter/overlay": {"internal/jitter"},

	"internal/machine":   {},
	"internal/spoolfile": {"internal/machine"},
	"internal/openfiles": {},
	"internal/nodedir":   {"internal/hint"},

	"internal/accounts": {
		"authz", "authz/login", "internal/acts", "internal/cluster", "internal/contents", "internal/hint", "internal/keys", "internal/lifecycle",
		"internal/links", "internal/mailbox", "internal/operator", "internal/records", "internal/trail", "internal/tree", "mailgw", "node/api", "node/audit",
		"node/drive", "node/gateway", "node/session", "replication",
	},
	"internal/acmecert":   {"internal/cluster", "internal/keys", "internal/lifecycle", "internal/records", "replication"},
	"internal/acts":       {"authz", "internal/records", "node/audit", "replication"},
	"internal/autoconfig": {},
	"internal/backups": {
		"authz", "internal/acts", "internal/cluster", "internal/contents", "internal/damage", "internal/filename", "internal/hint",
		"internal/journal", "internal/keys", "internal/lifecycle", "internal/links", "internal/operator", "internal/records",
		"internal/retention", "internal/smallfile", "internal/trail", "internal/tree", "node/api", "node/audit", "node/backup", "node/drive",
		"node/store", "replication", "replication/copies",
	},
	"internal/balanced":    {"internal/connlimit"},
	"internal/batched":     {},
	"internal/checks":      {"internal/hint", "internal/lifecycle", "internal/progress", "mailgw", "node/api"},
	"internal/chunking":    {},
	"internal/export":      {"authz", "internal/contents", "internal/links", "internal/trail", "internal/tree", "node/api", "node/drive", "replication"},
	"internal/placeholder": {"internal/localfs"},
	"internal/service":     {},
	"internal/sitecmd": {
		"authz", "internal/checks", "internal/cluster", "internal/hint", "internal/lifecycle", "internal/nodedir", "internal/progress", "internal/show",
		"internal/smallfile", "internal/snippets", "mailgw", "node", "node/api",
	},
	"internal/snippets": {"node"},
	"internal/virtualdisk": {
		"internal/binding", "internal/desktop", "internal/driveclient", "internal/hint", "internal/lifecycle", "internal/localfs", "internal/placeholder",
		"internal/units",
	},
	"internal/binding": {
		"internal/delta", "internal/driveclient", "internal/filename", "internal/hint", "internal/ignore", "internal/lifecycle", "internal/localfs",
		"internal/placeholder", "internal/reconcile", "node/api",
	},
	"internal/blocksonly": {
		"dht", "internal/cluster", "internal/contents", "internal/frame", "internal/hint", "internal/keys", "internal/lifecycle", "node/api",
		"node/store", "replication/copies",
	},
	"internal/certificate": {"internal/lifecycle"},
	"internal/checksum":    {},
	"internal/cluster": {
		"authz", "dht", "internal/acts", "internal/frame", "internal/hint", "internal/keys", "internal/lifecycle", "internal/records", "mailgw",
		"node/api", "replication", "replication/copies",
	},
	"internal/codec":     {},
	"internal/conform":   {},
	"internal/connlimit": {},
	"internal/contents": {
		"authz", "dht", "internal/acts", "internal/cluster", "internal/frame", "internal/hint", "internal/keys", "internal/lifecycle",
		"internal/openfiles", "internal/pooled", "internal/records", "internal/smallfile", "internal/spoolfile", "internal/tree",
		"internal/units", "mailgw", "node/api", "node/audit", "node/drive", "node/gateway", "node/scan", "node/store", "replication",
		"replication/copies",
	},
	"internal/damage": {
		"authz", "internal/contents", "internal/outbox", "internal/trail", "internal/tree", "node/api", "node/drive", "replication",
		"replication/copies",
	},
	"internal/dbdisk":      {"internal/machine"},
	"internal/delta":       {},
	"internal/mailaccess":  {"internal/hint", "internal/typed", "node/api"},
	"internal/desktop":     {"internal/hint"},
	"internal/driveclient": {"internal/checksum", "internal/delta", "internal/hint", "internal/localfs", "node/api", "node/store"},
	"internal/visit":       {},
	"internal/webdav":      {"authz", "internal/checksum", "internal/filename", "internal/folders", "internal/hint", "internal/tree", "internal/visit", "node/api", "node/session", "node/web"},
	"internal/editing":     {"authz", "internal/cluster", "internal/filename", "internal/tree", "node/api", "node/session", "node/web", "replication"},
	"internal/drivepage":   {"authz", "internal/preview", "node/api", "node/session", "node/web"},
	"internal/filename":    {},
	"internal/folders": {
		"authz", "internal/acts", "internal/checksum", "internal/cluster", "internal/contents", "internal/filename", "internal/hint",
		"internal/keys", "internal/lifecycle", "internal/links", "internal/mailbox", "internal/operator", "internal/records", "internal/retention",
		"internal/trail", "internal/tree", "internal/zipped", "mailgw", "node/api", "node/audit", "node/drive", "node/gateway", "node/session",
		"node/store", "node/web", "replication", "replication/copies",
	},
	"internal/frame":  {},
	"internal/hint":   {"replication", "replication/copies"},
	"internal/ignore": {"internal/filename", "internal/typed"},
	"internal/journal": {
		"authz", "internal/accounts", "internal/acts", "internal/cluster", "internal/contents", "internal/hint", "internal/lifecycle",
		"internal/links", "internal/operator", "internal/records", "internal/retention", "internal/trail", "internal/tree", "node/api",
		"node/drive", "replication", "replication/copies",
	},
	"internal/journal/journaltest": {"authz", "internal/journal"},
	"internal/keys":                {"dht", "internal/hint", "internal/records", "internal/smallfile", "node/store", "replication"},
	"internal/letters": {
		"authz", "internal/acts", "internal/cluster", "internal/hint", "internal/links", "internal/mailbox", "internal/nexthop", "mailgw/message",
		"node/api", "node/session", "replication",
	},
	"internal/lifecycle": {},
	"internal/links": {
		"authz", "dht", "internal/acts", "internal/cluster", "internal/contents", "internal/hint", "internal/keys", "internal/lifecycle",
		"internal/mailbox", "internal/operator", "internal/records", "internal/trail", "internal/tree", "internal/typed", "internal/zipped", "mailgw",
		"mailgw/message", "node/api", "node/audit", "node/chat", "node/drive", "node/gateway", "node/session", "node/web", "replication",
		"replication/copies",
	},
	"internal/localfs": {},
	"internal/mailbox": {
		"authz", "internal/acts", "internal/cluster", "internal/hint", "internal/keys", "internal/lifecycle", "internal/nexthop", "internal/operator", "internal/trail",
		"mailgw", "node/api", "node/audit", "node/sentfolder", "node/session", "node/store", "node/web", "replication", "replication/copies",
	},
	"internal/milterwire": {},
	"internal/nexthop":    {"authz", "internal/connlimit"},
	"internal/operator": {
		"authz", "internal/acts", "internal/cluster", "internal/hint", "internal/tree", "internal/typed", "mailgw", "replication",
	},
	"internal/outbox": {
		"authz", "internal/acts", "internal/cluster", "internal/contents", "internal/hint", "internal/lifecycle", "internal/links",
		"internal/mailbox", "internal/operator", "internal/records", "internal/trail", "mailgw", "node/api", "node/drive", "node/store",
		"replication",
	},
	"internal/peers":     {},
	"internal/placement": {},
	"internal/preview":   {"authz", "node/api", "node/session", "node/web"},
	"internal/progress":  {},
	"internal/raftnet":   {"internal/codec"},
	"internal/raftstore": {"internal/codec"},
	"internal/reconcile": {"internal/filename", "internal/localfs"},
	"internal/records":   {"authz", "replication"},
	"internal/report":    {},
	"internal/retention": {
		"authz", "internal/acts", "internal/cluster", "internal/contents", "internal/hint", "internal/lifecycle", "internal/operator",
		"internal/records", "internal/trail", "internal/tree", "node/api", "node/drive", "replication", "replication/copies",
	},
	"internal/savedlogin": {"internal/hint"},
	"internal/show":       {"internal/progress", "node/api"},
	"internal/smallfile":  {},
	"internal/status": {
		"dht", "internal/backups", "internal/cluster", "internal/contents", "internal/hint", "internal/keys", "internal/links", "internal/mailbox",
		"internal/retention", "node/api", "replication", "replication/copies",
	},
	"internal/trail": {
		"authz", "dht", "internal/acts", "internal/cluster", "internal/contents", "internal/filename", "internal/frame", "internal/hint",
		"internal/lifecycle", "internal/operator", "internal/records", "internal/tree", "node/api", "node/audit", "node/drive", "replication",
	},
	"internal/tree":   {"authz", "internal/filename", "replication"},
	"internal/pooled": {},
	"internal/typed":  {},
	"internal/units":  {},
	"internal/voters": {},
	"internal/zipped": {},
}

func TestRoomsImportOnlyWhatTheyMay(t *testing.T) {
	t.Parallel()
	seen, needed := map[string]bool{}, map[[2]string]bool{}
	err := filepath.WalkDir("..", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (d.Name() == "testdata" || d.Name() == "bin" || strings.HasPrefix(d.Name(), ".") && d.Name() != "..") {
			return filepath.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		room, err := filepath.Rel("..", filepath.Dir(name))
		if err != nil {
			return err
		}
		room = filepath.ToSlash(room)
		seen[room] = true
		may, known := rooms[room]
		if !known {
			t.Errorf("%s: folder %q is no room of the plan", name, room)
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		for _, imp := range file.Imports {
			p, err := strconv.Unquote(imp.Path.Value)
			if err != nil {
				return err
			}
			if p != module && !strings.HasPrefix(p, module+"/") {
				continue
			}
			if to := strings.TrimPrefix(p, module+"/"); !slices.Contains(may, to) {
				t.Errorf("%s: %q may not import %q", name, room, to)
			}
			needed[[2]string{room, strings.TrimPrefix(p, module+"/")}] = true
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for room, may := range rooms {
		if !seen[room] {
			t.Errorf("room %q of the plan has no Go file", room)
		}
		for _, to := range may {
			if !needed[[2]string{room, to}] {
				t.Errorf("%q may import %q, and does not: take it off the list", room, to)
			}
		}
	}
}

// Every room explains itself: one of more than a few pages has a DESIGN.md, and each a package comment.
func TestRoomsHaveADesign(t *testing.T) {
	t.Parallel()
	const fewPages = 400 // lines
	for room := range rooms {
		lines, isSaid := 0, false
		files, err := filepath.Glob(path.Join("..", room, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range files {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			lines += strings.Count(string(text), "\n")
			file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.PackageClauseOnly|parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			isSaid = isSaid || file.Doc != nil
		}
		if !isSaid {
			t.Errorf("room %q: no package comment", room)
		}
		if _, err := os.Stat(path.Join("..", room, "DESIGN.md")); err != nil && lines > fewPages && room != "cmd/valise" {
			t.Errorf("room %q: %v", room, err)
		}
	}
}
