package layers

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/valise-mail/valise/"

// layers lists the groups of packages from the bottom up. A package belongs to the group with the longest matching
// path. It may import its own group and any lower layer, but not another group of its own layer.
var layers = [][]string{
	{"internal/base"},
	{"internal/ledger"},
	{"authz"},
	{"internal/format"},
	{"internal/i18n"},
	{"internal/types", "internal/netio", "internal/testutil"},
	{"internal/testutil/s3test", "internal/testutil/daemon", "node/api"},
	{"internal/testutil/icaptest", "internal/testutil/imaptest", "internal/testutil/rspamdtest", "node/directory/accountcsv"},
	{"dht", "replication", "node/storage/blockstore", "mailgw", "internal/client", "thunderbird"},
	{"replication/replicas"},
	{"internal/ledger/records", "internal/ledger/ledgertest"},
	recordPackages,
	{"node/cluster", "node/sandbox"},
	{"node/storage"},
	{"node/audit"},
	{"node/retention"},
	{"node/mailbox"},
	{"node/links"},
	{"node/mail", "node/search"},
	{"node/slim", "node/accounts", "node/drive", "node/federation"},
	{"node/backup", "node/directory", "node/fileimport"},
	{"node/health"},
	{"node/web"},
	{"node/storage/blocksonly"},
	{"node"},
	{"testnet", "node/internal/nodetest"},
	{"cmd"},
}

// recordPackages define stored records and import no service, so every subject may use them. They form one group.
var recordPackages = []string{
	"node/audit/adminlog", "node/audit/auditchain", "node/backup/backupformat", "node/cluster/closure", "node/cluster/keyring",
	"node/cluster/orgsettings", "node/directory/provisioning", "node/drive/drivetree", "node/drive/filerecords",
	"node/drive/mailedfiles", "node/federation/partners", "node/slim/slimowner",
}

// serverLibraries implement the ledger, the block store and the peer network.
var serverLibraries = []string{"github.com/hashicorp/raft", "github.com/cockroachdb/pebble", "github.com/libp2p"}

// forbidden lists imports that the order of the layers would allow.
var forbidden = []struct {
	reason   string
	packages []string
	imports  []string
	indirect bool // also through other packages
}{
	{
		reason:   "clients run on users' computers, without a ledger, a block store or a peer network",
		packages: []string{"internal/client", "thunderbird"},
		imports:  serverLibraries,
		indirect: true,
	},
	{
		reason:   "storage and the cluster return the errors of package errkind, not those of the SMTP server",
		packages: append([]string{"node/cluster", "node/storage"}, recordPackages...),
		imports:  []string{"mailgw"},
		indirect: true,
	},
	{
		reason:   "views and the change feed only read the ledger",
		packages: []string{"node/drive/driveview", "node/drive/changefeed"},
		imports:  []string{"node/storage/blobs", "node/links", "node/mail", "node/mailbox", "node/drive/drivetx"},
	},
	{
		reason:   "uploads store content, and leave files, audit events and mail to their destination",
		packages: []string{"node/drive/uploads"},
		imports:  []string{"node/drive/folders", "node/audit/auditlog", "node/mail", "node/mailbox"},
	},
}

func TestImportsPointDownwards(t *testing.T) {
	t.Parallel()
	for _, p := range listPackages(t) {
		from, ok := groupOf(p.ImportPath)
		if !ok {
			t.Errorf("%s belongs to no layer", p.ImportPath)
			continue
		}
		for _, imported := range p.Imports {
			to, ok := groupOf(imported)
			if ok && to != from && to.layer >= from.layer {
				t.Errorf("%s imports %s, which is not in a lower layer", p.ImportPath, imported)
			}
		}
	}
}

func TestForbiddenImports(t *testing.T) {
	t.Parallel()
	for _, rule := range forbidden {
		matched := 0
		for _, p := range listPackages(t) {
			if !underAny(p.ImportPath, rule.packages) {
				continue
			}
			matched++
			imports := p.Imports
			if rule.indirect {
				imports = p.Deps
			}
			if i := slices.IndexFunc(imports, func(path string) bool { return underAny(path, rule.imports) }); i >= 0 {
				t.Errorf("%s depends on %s: %s", p.ImportPath, imports[i], rule.reason)
			}
		}
		if matched == 0 {
			t.Errorf("no package is under %v", rule.packages)
		}
	}
}

// clusterImporters lists the packages under node that may import package cluster.
var clusterImporters = []string{
	"accounts", "audit/auditlog", "backup", "backup/journal", "backup/restore", "cluster/acmecert", "cluster/operator",
	"accounts/roles", "cluster/service", "mailbox/notices",
	"directory", "drive/changefeed", "drive/drivetx", "drive/folders", "drive/membership", "drive/preparation",
	"drive/treecheck", "drive/uploads", "health", "health/growth", "health/status", "internal/nodetest", "links",
	"links/publisher", "mail/mailstats", "mail/outbox", "mailbox", "retention", "search/indexer", "slim",
	"storage/blobs", "storage/blocksonly", "storage/offload", "web/metrics", "web/partnerapi",
	"backup/compare", "backup/journal/legacy", // use the records of members
	"cmd/valise/internal/sitecmd", // checks the name of a site
}

func TestOnlyListedPackagesImportCluster(t *testing.T) {
	t.Parallel()
	for _, p := range listPackages(t) {
		isListed := p.ImportPath == "node" || slices.Contains(clusterImporters, strings.TrimPrefix(p.ImportPath, "node/"))
		if !isListed && slices.Contains(p.Imports, "node/cluster") {
			t.Errorf("%s imports cluster: give it only what it needs, such as the ledger and the clock", p.ImportPath)
		}
	}
}

func TestClientBinariesContainNoServerLibraries(t *testing.T) {
	t.Parallel()
	for system, arch := range map[string]string{"windows": "amd64", "darwin": "arm64"} {
		cmd := exec.Command("go", "list", "-deps", module+"cmd/valise")
		cmd.Env = append(cmd.Environ(), "GOOS="+system, "GOARCH="+arch)
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("go list for %s: %v", system, err)
		}
		for path := range strings.FieldsSeq(string(out)) {
			if underAny(path, serverLibraries) {
				t.Errorf("the client for %s contains %s", system, path)
				break
			}
		}
	}
}

func TestEveryPackageHasAComment(t *testing.T) {
	t.Parallel()
	for _, p := range listPackages(t) {
		if p.Doc == "" && len(p.GoFiles) > 0 {
			t.Errorf("%s has no package comment", p.ImportPath)
		}
	}
}

type group struct {
	layer int
	name  string
}

// groupOf returns the group of a package, or false if it belongs to none.
func groupOf(path string) (found group, ok bool) {
	longest := ""
	for layer, roots := range layers {
		for _, root := range roots {
			if under(path, root) && len(root) > len(longest) {
				longest = root
				found = group{layer, root}
			}
		}
	}
	if slices.Contains(recordPackages, longest) {
		found.name = "record packages"
	}
	// A new folder under node must be given a layer; it must not fall into that of the package node itself.
	isUnlisted := longest == "" || (longest == "node" && path != "node")
	return found, !isUnlisted
}

func under(path, root string) bool { return path == root || strings.HasPrefix(path, root+"/") }

func underAny(path string, roots []string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return under(path, root) })
}

// goPackage is what "go list" prints about a package. Paths in this module are relative to its root.
type goPackage struct {
	ImportPath string
	Doc        string
	GoFiles    []string
	Imports    []string
	Deps       []string
}

var goList = sync.OnceValues(func() ([]byte, error) {
	cmd := exec.Command("go", "list", "-json=ImportPath,Doc,GoFiles,Imports,Deps", "./...")
	cmd.Dir = filepath.Join("..", "..", "..")
	out, err := cmd.Output()
	return bytes.ReplaceAll(out, []byte(module), nil), err
})

func listPackages(t *testing.T) []goPackage {
	t.Helper()
	out, err := goList()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var packages []goPackage
	decoder := json.NewDecoder(bytes.NewReader(out))
	for decoder.More() {
		var p goPackage
		if err := decoder.Decode(&p); err != nil {
			t.Fatal(err)
		}
		packages = append(packages, p)
	}
	return packages
}
