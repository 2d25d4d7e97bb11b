package integration

import (
	"archive/zip"
	"fmt"
	"io"
	"net/http"
	"net/mail"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/search"
	"github.com/valise-mail/valise/node/search/extract"
	"github.com/valise-mail/valise/node/search/textindex"
	"github.com/valise-mail/valise/node/storage/blobs"
)

const searchIndexDir = "/node/store/search-index"

// wantFound waits for the index, and compares the names in a content search, in alphabetical order.
func wantFound(t *testing.T, c *driveapi.Client, words string, want ...string) (found api.SearchResult) {
	t.Helper()
	nodetest.Eventually(t, "the index", func() bool {
		found = must.Value[api.SearchResult](t)(c.Search(t.Context(), api.SearchRequest{Words: words, Content: true}))
		return found.Coverage.Pending == 0 && len(found.Entries) >= len(want)
	})
	var names []string
	for _, e := range found.Entries {
		names = append(names, e.Name)
	}
	if slices.Sort(names); !slices.Equal(names, want) {
		t.Fatalf("%q finds %q, want %q", words, names, want)
	}
	return found
}

// namesFound returns the names in the order of the result, each with its state if it has one.
func namesFound(t *testing.T, c *driveapi.Client, r api.SearchRequest) string {
	var names []string
	for _, e := range must.Value[api.SearchResult](t)(c.Search(t.Context(), r)).Entries {
		names = append(names, strings.TrimSpace(e.Name+" "+e.Match.State+" "+e.Match.Reason))
	}
	return strings.Join(names, ", ")
}

func TestBestMatchComesFirst(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	filler := strings.Repeat("other words ", 50)
	ann.Save("", "Lease 2026.bin", "x")
	ann.Save("", "contract.txt", strings.Repeat("Lease of the office. "+filler, 4))
	ann.Save("", "menu.txt", filler+"The lease ends.")
	ann.Save("", "cars.txt", filler+"They are leased.")
	ann.Save("", "Press release.txt", filler)
	wantFound(t, ann.Client, `"lease"`, "Lease 2026.bin", "contract.txt", "menu.txt")
	nodetest.WantEqual(t, "the order", namesFound(t, ann.Client, api.SearchRequest{Words: "lease", Content: true}),
		"Lease 2026.bin, contract.txt, menu.txt, cars.txt, Press release.txt")
}

func TestOrderDependsOnlyOnWhatTheCallerSees(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, bob := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob")
	for i, path := range []string{"Leases/old.txt", "Other/new.txt"} {
		folder, name, _ := strings.Cut(path, "/")
		file := ann.Save(ann.Apply(api.DriveStep{Make: folder}).ID, name, "The lease of "+name)
		ann.Apply(api.DriveStep{Touch: file.ID, Modified: time.Date(2020+i, 1, 1, 0, 0, 0, 0, time.UTC)})
		ann.ShareFile(file.ID, bob, "read")
	}
	wantFound(t, bob.Client, "lease", "new.txt", "old.txt")
	r := api.SearchRequest{Words: "lease", Kind: "document", Content: true}
	nodetest.WantEqual(t, "the owner's order", namesFound(t, ann.Client, r), "old.txt, new.txt")
	nodetest.WantEqual(t, "the order without the folders", namesFound(t, bob.Client, r), "new.txt, old.txt")
}

func TestPersonFilterFindsWhatAColleagueSaved(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, bob := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob")
	team := ann.NewSharedFolder("Team", bob.Address, "write")
	ann.Save(team.ID, "anns.txt", "budget")
	bob.Save(team.ID, "bobs.txt", "budget")
	bob.Save("", "private.txt", "budget")
	bob.ShareFile(bob.Save("", "single.txt", "other").ID, ann, "read")
	wantFound(t, ann.Client, "budget", "anns.txt", "bobs.txt")
	for _, c := range [][3]string{{"budget", "bob", "bobs.txt"}, {"single", bob.Address, "single.txt"}, {"budget", "ann", "anns.txt"}} {
		nodetest.WantEqual(t, c[0]+" by "+c[1], namesFound(t, ann.Client, api.SearchRequest{Words: c[0], Person: c[1]}), c[2])
	}

	// The authors are cached by now.
	ann.Save(team.ID, "bobs.txt", "budget, revised")
	nodetest.WantEqual(t, "after another user's save", namesFound(t, ann.Client, api.SearchRequest{Words: "bobs", Person: "ann"}), "bobs.txt")
}

func zipOf(t *testing.T, namesAndContents ...string) string {
	var data strings.Builder
	archive := zip.NewWriter(&data)
	for member := range slices.Chunk(namesAndContents, 2) {
		must.Value[int](t)(io.WriteString(must.Value[io.Writer](t)(archive.Create(member[0])), member[1]))
	}
	must.OK(t, archive.Close())
	return data.String()
}

func TestPartlyReadFilesAreListedWithTheirReason(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	tooDeep := zipOf(t, "inner.txt", "x")
	for range 4 {
		tooDeep = zipOf(t, "inner.zip", tooDeep)
	}
	for _, c := range [][3]string{{"one.docx", "x", "damaged"}, {"two.7z", "x", "unsupported"}, {"three.zip", tooDeep, "too_large"}} {
		name := c[0] + ".zip"
		ann.Save("", name, zipOf(t, "letter.txt", "budget", c[0], c[1]))
		wantFound(t, ann.Client, "budget "+c[0], name)
		nodetest.WantEqual(t, "unread", namesFound(t, ann.Client, api.SearchRequest{Words: c[0], Unread: true}), name+" partial "+c[2])
	}
}

func TestNewFileDoesNotWaitForLargeOnes(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	const count = 6
	large := zipOf(t, "word/document.xml", strings.Repeat(`<a b=""/>`, 12<<20)) // seconds of work in 200 KiB
	for i := range count {
		ann.Save("", fmt.Sprint(i, ".docx"), fmt.Sprint(large, i))
	}
	ann.Save("", "new.txt", "scaffolding")
	var found api.SearchResult
	nodetest.Eventually(t, "the new file", func() bool {
		found = must.Value[api.SearchResult](t)(ann.Search(t.Context(), api.SearchRequest{Words: "scaffolding", Content: true}))
		return len(found.Entries) == 1
	})
	if found.Coverage.Pending < count/2 {
		t.Errorf("it was indexed after %d older files", count-found.Coverage.Pending)
	}
}

func searchability(e nodetest.Employee, file string) (string, error) {
	var result api.Searchability
	err := e.Call(e.T.Context(), driveapi.Request{Method: http.MethodGet, Path: "files/" + file + "/searchability"}, nil, &result)
	return result.State, err
}

func TestContentSearchFollowsTheDrive(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	for i := range 40 { // so that the catalog is updated rather than read again
		ann.Save("", fmt.Sprint(i), "other")
	}
	folder := ann.Apply(api.DriveStep{Make: "Folder"})
	lease := ann.Save(folder.ID, "Lease.txt", "Invoice RE-2026-0815 for Müller: 本合同生效")
	ann.Save("", "Müller.bin", "invoice")
	for _, words := range []string{"0815", "invoice & muller", "leas MULLER", `"for muller"`, "合同", "效", "ＲＥ-2026"} {
		wantFound(t, ann.Client, words, "Lease.txt")
	}
	for _, words := range []string{"0815 absent", "lease (", `"muller for"`, "同合"} {
		wantFound(t, ann.Client, words)
	}
	best := must.Value[api.SearchResult](t)(ann.Search(t.Context(), api.SearchRequest{Words: "muller", Content: true, Limit: 1}))
	if !best.More || best.Entries[0].Name != "Müller.bin" {
		t.Errorf("a name does not come first: %+v", best)
	}
	if old := must.Value[api.SearchResult](t)(ann.Search(t.Context(), api.SearchRequest{Words: "0815"})); len(old.Entries) > 0 || old.Coverage != nil {
		t.Errorf("a search by name returned %+v", old)
	}

	nodetest.StoreText(t, ann.Client, folder.ID, lease.Name, lease.CID, "cancelled")
	wantFound(t, ann.Client, "0815")
	for _, id := range []string{lease.ID, folder.ID} {
		ann.Apply(api.DriveStep{Delete: id})
		wantFound(t, ann.Client, "cancelled")
		ann.Apply(api.DriveStep{Undelete: id})
		wantFound(t, ann.Client, "cancelled", "Lease.txt")
	}
}

func TestLongCopiedTextFindsItsDocument(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	for name, sentence := range map[string]string{"en.txt": "The tenant pays monthly. ", "ru.txt": "Арендатор платит. ", "zh.txt": "本合同生效，"} {
		paragraph := strings.Repeat(sentence, 60)
		ann.Save("", name, paragraph)
		wantFound(t, ann.Client, paragraph, name)
		wantFound(t, ann.Client, `"`+paragraph+`"`, name)
	}
}

func TestContentSearchRevealsOnlyWhatTheCallerCanRead(t *testing.T) {
	t.Parallel()
	t.Run("cached", func(t *testing.T) { testSearchAccess(t, nodetest.New(t)) })
	t.Run("too large for the cache", func(t *testing.T) {
		n := nodetest.New(t)
		n.Folders.Searcher = search.New(n.Folders.Searcher.Indexer, n.Links, 600) // only requests use this field
		testSearchAccess(t, n)
	})
}

func testSearchAccess(t *testing.T, n *nodetest.Node) {
	ann, bob := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob")
	team := ann.NewSharedFolder("Team", bob.Address, "read")
	ann.Save(team.ID, "team.txt", "budget")
	damaged := ann.Save("", "damaged.docx", "budget")
	sent := ann.PrepareMail("Devis été.txt", "budget")
	sent.To = must.Value[*auditlog.Recipients](t)(n.AuditLog.Recipients([]string{"jd@client.example"}))
	sent.SentMessage.Subject = n.Links.SealSubject(sent.SentMessage.ID, "Merger")
	sent.SentMessage.Names = n.Links.SealNames(sent.SentMessage.ID, []*mail.Address{{Name: "Jean Dupont", Address: "JD@client.example"}})
	ann.Send(sent)

	found := wantFound(t, ann.Client, "dupont merger @client ete budget", "Devis été.txt")
	nodetest.WantEqual(t, "recipient", found.Entries[0].Match.Message.To[0], "Jean Dupont <jd@client.example>")
	nodetest.WantEqual(t, "unreadable files", found.Coverage.Unreadable, 1)
	nodetest.WantEqual(t, "state", must.Value[string](t)(searchability(ann, damaged.ID)), "damaged")
	_, err := searchability(bob, damaged.ID)
	nodetest.WantEqual(t, "status for a colleague", driveapi.Status(err), http.StatusNotFound)
	for _, c := range []*driveapi.Client{bob.Client, nodetest.ScopedClient(t, n, ann.ID, authz.Reading, team.ID)} {
		nodetest.WantEqual(t, "unreadable files", wantFound(t, c, "budget", "team.txt").Coverage.Unreadable, 0)
	}

	nodetest.WantEqual(t, "by person", namesFound(t, ann.Client, api.SearchRequest{Person: "dupont"}), "Devis été.txt")
	nodetest.WantEqual(t, "a subject is no person", namesFound(t, ann.Client, api.SearchRequest{Person: "merger"}), "")
	nodetest.WantEqual(t, "unread", namesFound(t, ann.Client, api.SearchRequest{Unread: true}), "damaged.docx damaged")
	nodetest.WantEqual(t, "a colleague's unread files", namesFound(t, bob.Client, api.SearchRequest{Unread: true}), "")

	ann.ShareFile(found.Entries[0].ID, bob, "read")
	for _, c := range []*driveapi.Client{bob.Client, nodetest.ScopedClient(t, n, ann.ID, authz.Reading, "")} {
		wantFound(t, c, "merger")
		nodetest.WantEqual(t, "by person", namesFound(t, c, api.SearchRequest{Person: "dupont"}), "")
		nodetest.WantEqual(t, "message", wantFound(t, c, "devis budget", "Devis été.txt").Entries[0].Match.Message, nil)
	}
}

func TestContentSearchCoversSlimmedMail(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, date := nodetest.NewEmployee(t, n, "ann"), time.Date(2019, 5, 1, 0, 0, 0, 0, time.UTC)
	files := slices.Concat(ann.PrepareMail("a.txt", "one").Files, ann.PrepareMail("b.txt", "two").Files)
	must.OK(t, must.Value[[]error](t)(n.Links.Archive(t.Context(), ann.ID, authz.Address(ann.Address), []links.ArchivedMessage{{
		Archived: blobs.Archived{Date: date, Parts: []int{1, 2}}, ID: blobs.ArchivedIDStart + "1", Files: files,
		Subject: "Merger", From: "s@example.com", FromName: "Sales", To: []*mail.Address{{Name: "Purchasing", Address: "p@example.net"}},
	}}))[0])
	found := wantFound(t, ann.Client, "merger sales purchasing two", "b.txt")
	for since, want := range map[time.Time]int{date: 2, date.Add(time.Hour): 0} {
		dated := must.Value[api.SearchResult](t)(ann.Search(t.Context(), api.SearchRequest{Since: since, Content: true}))
		nodetest.WantEqual(t, "files since "+since.String(), len(dated.Entries), want)
	}
	ann.DeleteAndPurge(found.Entries[0].ID) // erases the subject
	wantFound(t, ann.Client, "merger")
}

func TestDeletionReceiptCoversTheSearchIndex(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	deleted, kept := ann.Save("", "deleted.txt", "budget one"), ann.Save("", "kept.txt", "budget two")
	wantFound(t, ann.Client, "budget", "deleted.txt", "kept.txt")
	ann.DeleteAndPurge(deleted.ID)
	nodetest.Eventually(t, "the erasure", func() bool {
		must.OK(t, n.Blobs.Collector.Collect(t.Context()))
		receipt, _, err := n.Folders.Receipt(authz.FileID(deleted.ID))
		return err == nil && receipt.Nodes[0].Dropped != nil
	})
	must.OK(t, n.Close())

	onDisk := textindex.Index{FS: n.Cluster.FS, Dir: searchIndexDir, Secret: n.Cluster.Identity.Key.Seed(), OnLoss: func(err error) { t.Error(err) }}
	must.OK(t, onDisk.Load())
	for root, want := range map[string]string{deleted.CID: "", kept.CID: "budget two"} {
		nodetest.WantEqual(t, "text", onDisk.Get(textindex.Key{Root: cid.MustParse(root).Bytes(), Format: extract.Text}).Text, want)
	}
}

func TestSearchIndexIsRebuiltAndCanBeDisabled(t *testing.T) {
	t.Parallel()
	c := nodetest.Config(t)
	c.Search.DisableIndex = true
	ann := nodetest.NewEmployee(t, nodetest.InitAndStart(t, c), "ann")
	ann.Save("", "a.txt", "budget")
	restart := func(disable bool) {
		must.OK(t, ann.Node.Close())
		c.Search.DisableIndex = disable
		ann = ann.On(nodetest.Start(t, c))
	}
	segments := func() []string { return must.Value[[]string](t)(c.TestHooks.FS.List(searchIndexDir)) }
	restart(false)
	for range 2 {
		wantFound(t, ann.Client, "budget", "a.txt")
		for _, name := range segments() {
			must.OK(t, atomicfile.Write(c.TestHooks.FS, "/damage", []byte("damage")))
			must.OK(t, c.TestHooks.FS.Rename("/damage", searchIndexDir+"/"+name))
		}
	}
	restart(false)
	wantFound(t, ann.Client, "budget", "a.txt")

	restart(true)
	nodetest.WantEqual(t, "contents searched", wantFound(t, ann.Client, "budget").Coverage.Contents, false)
	nodetest.Eventually(t, "the index to be deleted", func() bool { return len(segments()) == 0 })
}

func TestOnlyTextReachesANodeWithoutAReplica(t *testing.T) {
	t.Parallel()
	c := nodetest.Config(t)
	c.Replication.Wanted, c.Replication.Ack = 1, 1
	berlin := nodetest.InitAndStart(t, c)
	paris := nodetest.JoinNode(t, berlin, func(*node.Config) {})
	ann := nodetest.NewEmployee(t, berlin, "ann")
	var file api.DriveEntry
	nodetest.Eventually(t, "a file that only berlin holds", func() bool {
		file = ann.Save("", authz.NewID()+".txt", "budget "+authz.NewID())
		_, isHolder := nodetest.HeldBy(t, berlin, cid.MustParse(file.CID))
		return isHolder
	})
	wantFound(t, ann.On(paris).Client, "budget "+file.Name, file.Name)
	nodetest.WantEqual(t, "bytes in the read cache", paris.Blobs.ReadCache.Files.Size(), 0)
}

func TestSearchFindsAnAuthorAmongManyFiles(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, bob := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob")
	team := ann.NewSharedFolder("Team", bob.Address, "write").ID
	addCopies(ann, api.DriveTop, 1100) // her own drive is searched first
	bob.Save(team, "plan", "plan")
	for person, want := range map[string]int{"bob": 1, "customer": 0} {
		found := must.Value[api.SearchResult](t)(ann.Client.Search(t.Context(), api.SearchRequest{Content: true, Person: person}))
		nodetest.WantEqual(t, person, len(found.Entries), want)
	}
}
