package integration

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// A davDocument is Ann's file Legal/plan.txt. It has a live link, and Bob may edit it.
type davDocument struct {
	t        *testing.T
	ann, bob nodetest.Employee
	dav      nodetest.DAVClient // Ann's
	id       string
	folder   string
	link     string
}

func davOf(e nodetest.Employee) nodetest.DAVClient {
	return nodetest.DAVClient{Client: e.Client, T: e.T, Address: e.Address}
}

func newDAVDocument(t *testing.T, n *nodetest.Node, number int) *davDocument {
	d := &davDocument{t: t}
	d.ann = nodetest.NewEmployee(t, n, fmt.Sprint("ann", number))
	d.bob = nodetest.NewEmployee(t, n, fmt.Sprint("bob", number))
	d.dav = davOf(d.ann)
	d.folder = d.ann.Apply(api.DriveStep{Make: "Legal"}).ID
	d.id = d.ann.Save(d.folder, "plan.txt", "first").ID
	d.link = d.ann.NewLink(d.id, api.Terms{Newest: true})
	d.ann.ShareFile(d.id, d.bob, "write")
	return d
}

// eachDAVDocument runs each test on a document of its own. The tests run one after another.
func eachDAVDocument(t *testing.T, n *nodetest.Node, tests map[string]func(*davDocument)) {
	number := 0
	for name, test := range tests {
		number++
		t.Run(name, func(t *testing.T) { test(newDAVDocument(t, n, number)) })
	}
}

// play sends requests about the files in Legal, which are separated by semicolons. A request is a method, a name and,
// for MOVE and COPY, a second name. PUT uploads text, and EMPTY nothing. Requests name the locks that they need.
func (d *davDocument) play(requests, text string, afterEach func()) {
	d.t.Helper()
	tokens := map[string]string{}
	for request := range strings.SplitSeq(requests, ";") {
		words := strings.Fields(request)
		method, name := words[0], words[1]
		target := "Legal/" + name
		if token := tokens[name]; token != "" {
			target += "\nIf: (" + token + ")"
		}
		switch method {
		case "PUT":
			d.dav.Do(d.statusOfWriting(name), "PUT %s\n\n%s", target, text)
		case "EMPTY":
			d.dav.Do(d.statusOfWriting(name), "PUT %s", target)
		case "MOVE", "COPY":
			d.dav.Do(d.statusOfWriting(words[2]), "%s %s\nDestination: /dav/Legal/%s", method, target, words[2])
			delete(tokens, name)
		case "DELETE":
			d.dav.Do(204, "DELETE %s", target)
			delete(tokens, name)
		case "LOCK":
			status := http.StatusCreated
			if d.exists(name) {
				status = http.StatusOK
			}
			tokens[name] = d.dav.Lock(status, target, "exclusive")
		case "UNLOCK":
			d.dav.Do(204, "UNLOCK %s\nLock-Token: %s", target, tokens[name])
			delete(tokens, name)
		case "CHUNKS":
			upload := "/remote.php/dav/uploads/ann/" + text
			d.dav.Do(201, "MKCOL %s", upload)
			d.dav.Do(201, "PUT %s/1\n\n%s", upload, text)
			d.dav.Do(d.statusOfWriting(name), "MOVE %s/.file\nDestination: /dav/%s", upload, target)
		case "BULK":
			d.dav.Do(200, "POST /remote.php/dav/bulk\nContent-Type: multipart/related; boundary=b\n\n"+
				"--b\r\nX-File-Path: /%s\r\n\r\n%s\r\n--b--\r\n", target, text).Has(`"error":false`)
		default:
			d.t.Fatalf("unknown request %q", request)
		}
		if afterEach != nil {
			afterEach()
		}
	}
}

func (d *davDocument) exists(name string) bool {
	return slices.Contains(d.dav.List("Legal"), "Legal/"+name)
}

func (d *davDocument) statusOfWriting(name string) int {
	if d.exists(name) {
		return http.StatusNoContent
	}
	return http.StatusCreated
}

// wantSaved checks that the document has kept its ID and its member, and has the given content.
func (d *davDocument) wantSaved(text string) {
	d.t.Helper()
	nodetest.WantEqual(d.t, "the ID", d.dav.Entry("Legal/plan.txt").ID, d.id)
	d.dav.WantContent("Legal/plan.txt", text)
	davOf(d.bob).WantContent("Shared%20with%20me/plan.txt", text)
}

// wantNothingInherited checks that the file at the document's name is a new one.
func (d *davDocument) wantNothingInherited() {
	d.t.Helper()
	if d.dav.Entry("Legal/plan.txt").ID == d.id {
		d.t.Error("the new file has the ID of the document")
	}
	if served := nodetest.FetchLink(d.t, d.link); served == "other" {
		d.t.Error("the document's link serves the new file")
	}
}

const (
	wordSave = "PUT ~WRD0001.tmp; MOVE plan.txt ~WRL0002.tmp; MOVE ~WRD0001.tmp plan.txt; DELETE ~WRL0002.tmp"
	vimSave  = "MOVE plan.txt plan.txt~; PUT plan.txt; DELETE plan.txt~"
)

func TestWebDAVSaveKeepsTheDocument(t *testing.T) {
	t.Parallel()
	type save struct {
		requests string
		isPinned bool
		backup   string // a file that keeps the previous content
	}
	saves := map[string]save{
		"Word":  {requests: wordSave},
		"Excel": {requests: "PUT A1B2C100; MOVE plan.txt 9F8E7D61.tmp; MOVE A1B2C100 plan.txt; DELETE 9F8E7D61.tmp"},
		"Vim":   {requests: vimSave},

		"Vim on davfs2": {requests: "MOVE plan.txt plan.txt~; LOCK plan.txt; DELETE plan.txt~; PUT plan.txt; UNLOCK plan.txt"},
		"Vim on davfs2, twice before the upload": {
			requests: "MOVE plan.txt plan.txt~; LOCK plan.txt; DELETE plan.txt~; MOVE plan.txt plan.txt~; LOCK plan.txt~;" +
				"LOCK plan.txt; DELETE plan.txt~; PUT plan.txt; UNLOCK plan.txt",
		},
		"LibreOffice on davfs2": {requests: "LOCK lu1.tmp; MOVE lu1.tmp plan.txt; LOCK plan.txt; PUT plan.txt; UNLOCK plan.txt"},
		"an empty file first":   {requests: "MOVE plan.txt plan.txt~; EMPTY plan.txt; PUT plan.txt; DELETE plan.txt~"},
		"a copy":                {requests: "PUT new; MOVE plan.txt plan.bak; COPY new plan.txt; DELETE new; DELETE plan.bak"},
		"a failed attempt":      {requests: "MOVE plan.txt plan.txt~; MOVE plan.txt~ plan.txt;" + vimSave},

		"a backup that stays": {requests: "MOVE plan.txt plan.txt~; PUT plan.txt", backup: "plan.txt~"},
		"sed with a backup":   {requests: "PUT sedAb12; MOVE plan.txt plan.txt.bak; MOVE sedAb12 plan.txt", backup: "plan.txt.bak"},
		"a backup's name that was just deleted": {
			requests: "PUT plan.bak; DELETE plan.bak; MOVE plan.txt plan.bak; PUT plan.txt", backup: "plan.bak",
		},

		"deletion":            {requests: "DELETE plan.txt; PUT plan.txt", isPinned: true},
		"deletion on davfs2":  {requests: "DELETE plan.txt; LOCK plan.txt; PUT plan.txt; UNLOCK plan.txt", isPinned: true},
		"deletion and chunks": {requests: "DELETE plan.txt; CHUNKS plan.txt", isPinned: true},
		"deletion and bulk":   {requests: "DELETE plan.txt; BULK plan.txt", isPinned: true},
		"Vim on rclone":       {requests: "MOVE plan.txt plan.txt~; DELETE plan.txt~; PUT plan.txt", isPinned: true},
		"rclone's move": {
			requests: "PUT plan.txt.1a2b.partial; DELETE plan.txt; MOVE plan.txt.1a2b.partial plan.txt", isPinned: true,
		},
	}

	tests := map[string]func(*davDocument){}
	for name, s := range saves {
		tests[name] = func(d *davDocument) {
			previous, linked := "first", "first"
			for _, text := range []string{"second", "third"} {
				before := linked
				if !s.isPinned {
					linked = text
				}
				d.play(s.requests, text, func() {
					if got := nodetest.FetchLink(d.t, d.link); got != before && got != linked && !strings.HasPrefix(got, "4") {
						d.t.Errorf("during the save of %q, the link serves %q", text, got)
					}
				})
				d.wantSaved(text)
				nodetest.WantServed(d.t, d.link, linked)
				if s.backup == "" {
					d.dav.WantListing("Legal", "Legal/plan.txt")
				} else {
					d.dav.WantContent("Legal/"+s.backup, previous)
				}
				previous = text
			}
		}
	}
	eachDAVDocument(t, nodetest.New(t), tests)
}

// davfs2 uploads a file only after it is closed, and rclone some seconds after the program has deleted its backup.
func TestWebDAVDocumentStaysWholeUntilItsContentArrives(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	const onRclone = "MOVE plan.txt plan.txt~; DELETE plan.txt~"
	firstSteps := map[string]string{
		"LibreOffice on davfs2": "LOCK lu1.tmp; MOVE lu1.tmp plan.txt; LOCK plan.txt; UNLOCK plan.txt",
		"Word on davfs2":        "LOCK ~WRD1.tmp; MOVE plan.txt ~WRL2.tmp; MOVE ~WRD1.tmp plan.txt; DELETE ~WRL2.tmp",
		"Vim on davfs2":         "MOVE plan.txt plan.txt~; LOCK plan.txt; DELETE plan.txt~; UNLOCK plan.txt",
		"Vim on rclone":         onRclone,
	}
	tests := map[string]func(*davDocument){}
	for name, requests := range firstSteps {
		tests[name] = func(d *davDocument) {
			d.play(requests, "", nil)
			d.wantSaved("first")
			nodetest.WantServed(d.t, d.link, "first")
			nodetest.WantServed(d.t, d.ann.NewLink(d.id, api.Terms{Pinned: true}), "first")

			d.play("PUT plan.txt", "second", nil)
			d.wantSaved("second")
			d.dav.WantListing("Legal", "Legal/plan.txt")
			if requests != onRclone {
				nodetest.WantServed(d.t, d.link, "second")
			}
			versions := must.Value[api.FileVersions](d.t)(d.ann.Versions(d.t.Context(), d.id)).Versions
			nodetest.WantEqual(d.t, "the number of versions", len(versions), 2)
		}
		tests[name+", after a colleague's save"] = func(d *davDocument) {
			d.dav.WantContent("Legal/plan.txt", "first")
			must.Value[api.DriveEntry](d.t)(d.bob.Store(d.t.Context(), d.id, "", "*", strings.NewReader("Bob's"), 0))
			d.play(requests+"; PUT plan.txt", "Ann's", nil)
			d.wantSaved("Ann's")
			files := d.dav.List("Legal")
			nodetest.WantEqual(d.t, "the number of entries", len(files), 3)
			d.dav.WantContent(files[1], "Bob's")
		}
	}
	cat := nodetest.NewEmployee(t, n, "cat")
	interruptSave := func(d *davDocument) api.DriveEntry {
		nodetest.ShareFolder(d.t, d.ann.Client, api.ShareFolderRequest{Folder: d.folder, Members: []api.FolderMember{member(cat, "write")}})
		d.play("MOVE plan.txt plan.txt~", "", nil)
		return cat.Save(d.folder, "plan.txt", "Cat's")
	}
	tests["a file that has taken the name meanwhile becomes a conflict copy"] = func(d *davDocument) {
		d.dav.WantContent("Legal/plan.txt", "first")
		interruptSave(d)
		d.play("PUT plan.txt", "second", nil)
		d.wantSaved("second")
		nodetest.WantServed(d.t, d.link, "second")
		d.dav.WantContent("Legal/plan.txt~", "first")
		files := d.dav.List("Legal")
		nodetest.WantEqual(d.t, "the number of entries", len(files), 4)
		d.dav.WantContent(files[1], "Cat's")
	}
	tests["unless the device has read that file"] = func(d *davDocument) {
		interruptSave(d)
		d.dav.WantContent("Legal/plan.txt", "Cat's")
		d.play("PUT plan.txt", "other", nil)
		d.wantNothingInherited()
	}
	tests["or it has a link of its own"] = func(d *davDocument) {
		d.ann.NewLink(interruptSave(d).ID, api.Terms{})
		d.play("PUT plan.txt", "other", nil)
		d.wantNothingInherited()
	}
	tests["the content that follows a deleted backup may be another document"] = func(d *davDocument) {
		d.play(onRclone+"; PUT Miller.txt", "second", nil) // the user has renamed the file before its upload
		d.play("PUT plan.txt", "other", nil)
		d.wantSaved("other")
		nodetest.WantServed(d.t, d.link, "first")
	}
	tests["a finished empty file replaces the document"] = func(d *davDocument) {
		d.play("EMPTY lu1.tmp; MOVE lu1.tmp plan.txt", "", nil)
		d.wantSaved("")
	}
	tests["a deleted document does not return with its content"] = func(d *davDocument) {
		d.play("DELETE plan.txt; LOCK plan.txt; UNLOCK plan.txt", "", nil)
		d.wantSaved("")
	}
	tests["a backup with another name can be deleted"] = func(d *davDocument) {
		d.play("MOVE plan.txt plan.txt.old; DELETE plan.txt.old", "", nil)
		nodetest.WantEqual(d.t, "the document exists", d.exists("plan.txt"), false)
	}
	eachDAVDocument(t, n, tests)
}

func TestWebDAVSaveOfAnAttachmentReachesItsRecipient(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewHostedSender(t, n, "ann")
	link := ann.Send(ann.PrepareMail("offer.txt", "first"))
	must.OK(t, n.Folders.PlaceAll(t.Context()))
	dav := davOf(ann.On(n))

	dav.Do(201, "MOVE Attachments/offer.txt\nDestination: /dav/Attachments/offer.txt~")
	dav.Do(201, "PUT Attachments/offer.txt\n\ncorrected")
	dav.Do(204, "DELETE Attachments/offer.txt~")
	nodetest.WantServed(t, link, "corrected")
}

func TestWebDAVNewFileInheritsNothing(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	afterRequests := func(requests string) func(*davDocument) {
		return func(d *davDocument) {
			d.play(requests, "other", nil)
			d.wantNothingInherited()
		}
	}
	eachDAVDocument(t, n, map[string]func(*davDocument){
		"a rename":                 afterRequests("MOVE plan.txt Miller.txt; PUT plan.txt"),
		"a rename and a deletion":  afterRequests("MOVE plan.txt Miller.txt; DELETE Miller.txt; PUT plan.txt"),
		"a backup that is renamed": afterRequests("MOVE plan.txt plan.txt~; MOVE plan.txt~ Miller.txt; PUT plan.txt"),
		"another token": func(d *davDocument) {
			d.play("MOVE plan.txt plan.txt~", "", nil)
			d.dav = davOf(d.ann.On(n))
			afterRequests("PUT plan.txt")(d)
		},
		"another interface": func(d *davDocument) {
			d.play("DELETE plan.txt", "", nil)
			d.ann.Save(d.folder, "plan.txt", "other")
			afterRequests("PUT plan.txt")(d)
		},
		"more than a minute": func(d *davDocument) {
			d.play("MOVE plan.txt plan.txt~", "", nil)
			advance(62 * time.Second)
			afterRequests("PUT plan.txt")(d)
		},
		"a folder": func(d *davDocument) {
			d.play("DELETE plan.txt", "", nil)
			d.dav.Do(201, "MKCOL Legal/plan.txt")
			d.wantNothingInherited()
		},
		"a file in a deleted folder": func(d *davDocument) {
			d.dav.Do(204, "DELETE Legal")
			d.dav.Do(201, "MKCOL Legal")
			afterRequests("PUT plan.txt")(d)
		},
		"a swap with an older document": func(d *davDocument) {
			other := d.ann.Save(d.folder, "other.txt", "other")
			advance(2 * time.Minute)
			afterRequests("MOVE plan.txt swap.tmp; MOVE other.txt plan.txt; MOVE swap.tmp other.txt")(d)
			nodetest.WantEqual(d.t, "the other's ID", d.dav.Entry("Legal/plan.txt").ID, other.ID)
			nodetest.WantServed(d.t, d.link, "first")
		},
		"a document with a link": func(d *davDocument) {
			d.ann.NewLink(d.ann.Save(d.folder, "other.txt", "other").ID, api.Terms{})
			afterRequests("DELETE plan.txt; MOVE other.txt plan.txt")(d)
		},
		"a purged document": func(d *davDocument) {
			d.play("DELETE plan.txt", "", nil)
			must.OK(d.t, n.Folders.Purge(d.t.Context(), d.ann.Caller(), d.id))
			afterRequests("PUT plan.txt")(d)
		},
	})
}

func TestWebDAVSaveInSteps(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	const shared = "Shared%20with%20me/plan.txt"
	bobSaves := func(d *davDocument, text string) {
		_, err := d.bob.Store(d.t.Context(), d.id, "", "*", strings.NewReader(text), 0)
		must.OK(d.t, err)
	}
	eachDAVDocument(t, n, map[string]func(*davDocument){
		"an upload that starts in time may be slow": func(d *davDocument) {
			const upload = "/remote.php/dav/uploads/ann/slow"
			d.play("MOVE plan.txt plan.txt~", "", nil)
			d.dav.Do(201, "MKCOL %s", upload)
			d.dav.Do(201, "PUT %s/1\n\nsec", upload)
			advance(10 * time.Minute)
			d.dav.Do(201, "PUT %s/2\n\nond", upload)
			d.dav.Do(201, "MOVE %s/.file\nDestination: /dav/Legal/plan.txt", upload)
			d.wantSaved("second")
		},
		"content that never arrives leaves the link as it was": func(d *davDocument) {
			d.play("MOVE plan.txt plan.txt~; EMPTY plan.txt", "", nil)
			d.wantSaved("")
			nodetest.WantServed(d.t, d.link, "first")
			later := d.ann.NewLink(d.id, api.Terms{Newest: true})
			nodetest.WantServed(d.t, later, "")
		},
		"a link is not pinned to a placeholder": func(d *davDocument) {
			d.play("MOVE plan.txt plan.txt~; EMPTY plan.txt", "", nil)
			d.play("DELETE plan.txt; PUT plan.txt", "other", nil)
			nodetest.WantServed(d.t, d.link, "first")
		},
		"a colleague's empty version pins the link": func(d *davDocument) {
			d.play("EMPTY plan.txt; PUT plan.txt", "second", nil)
			bobSaves(d, "")
			bobSaves(d, "Bob's")
			nodetest.WantServed(d.t, d.link, "second")
		},
		"a colleague's save in between is kept": func(d *davDocument) {
			d.dav.WantContent("Legal/plan.txt", "first")
			d.play("MOVE plan.txt plan.txt~", "", nil)
			bobSaves(d, "Bob's")
			d.play("PUT plan.txt; DELETE plan.txt~", "Ann's", nil)
			d.wantSaved("Ann's")
			d.dav.WantContent(d.dav.List("Legal")[1], "Bob's")
		},
		"the lock stays": func(d *davDocument) {
			token := d.dav.Lock(200, "Legal/plan.txt", "exclusive")
			d.dav.Do(201, "MOVE Legal/plan.txt\nIf: (%s)\nDestination: /dav/Legal/plan.txt~", token)
			d.dav.Do(201, "PUT Legal/plan.txt\nIf: (%s)\n\nsecond", token)
			d.dav.Do(204, "DELETE Legal/plan.txt~")
			d.wantSaved("second")
			davOf(d.bob).Do(423, "PUT %s\n\nBob's", shared)
			d.dav.Do(204, "PUT Legal/plan.txt\nIf: (%s)\n\nthird", token)
			d.dav.WantListing("Legal", "Legal/plan.txt")
			d.dav.Do(204, "UNLOCK Legal/plan.txt\nLock-Token: %s", token)
			d.wantSaved("third")
			davOf(d.bob).Do(204, "PUT %s\n\nBob's", shared)
		},
		"a client may think that its lock has ended": func(d *davDocument) {
			d.play("LOCK plan.txt;"+wordSave+";"+wordSave+"; PUT plan.txt", "second", nil)
			d.wantSaved("second")
			davOf(d.bob).Do(423, "PUT %s\n\nBob's", shared)
			davOf(d.ann.On(n)).Do(423, "PUT Legal/plan.txt\n\nfrom another device")
			d.play("LOCK plan.txt; UNLOCK plan.txt", "", nil)
			davOf(d.bob).Do(204, "PUT %s\n\nBob's", shared)
		},
		"a lock that was set by hand outlasts the trash": func(d *davDocument) {
			_, err := n.Folders.Lock(d.t.Context(), d.ann.Caller(), d.id, api.LockRequest{})
			must.OK(d.t, err)
			d.play("DELETE plan.txt", "", nil)
			must.OK(d.t, n.Folders.SweepLocks(d.t.Context()))
			d.play("PUT plan.txt", "second", nil)
			d.wantSaved("second")
			davOf(d.bob).Do(423, "PUT %s\n\nBob's", shared)
		},
		"a document can have a backup's extension": func(d *davDocument) {
			survey := d.ann.Save(d.folder, "survey.sav", "first")
			d.play("PUT new; MOVE new survey.sav; PUT new; DELETE survey.sav; MOVE new survey.sav", "second", nil)
			nodetest.WantEqual(d.t, "the ID", d.dav.Entry("Legal/survey.sav").ID, survey.ID)
		},
		"a folder link omits a conflict copy until it is renamed": func(d *davDocument) {
			link := d.ann.NewLink(d.folder, api.Terms{})
			served := func() string { return strings.Join(nodetest.Unzip(d.t, []byte(nodetest.FetchLink(d.t, link))), ", ") }
			bobSaves(d, "with margins")
			d.play("PUT plan.txt", "for bidders", nil)
			if got := served(); strings.Contains(got, "with margins") || !strings.Contains(got, "for bidders") {
				d.t.Errorf("the link serves %s", got)
			}
			d.dav.Do(201, "MOVE %s\nDestination: /dav/Legal/margins.txt", d.dav.List("Legal")[1])
			if got := served(); !strings.Contains(got, "margins.txt: with margins") {
				d.t.Errorf("after the rename, the link serves %s", got)
			}
		},
		"an unread shared file is not replaced": func(d *davDocument) {
			bob := davOf(d.bob)
			bob.Do(409, "PUT %s\n\nBob's", shared)
			bob.Do(201, "PUT new\n\nBob's")
			bob.Do(409, "MOVE new\nDestination: /dav/%s", shared)
			d.wantSaved("first")
			bob.Do(204, "PUT %s\n\nBob's", shared)
		},
	})
}

// davOn returns a client for another node, with the same token.
func (d *davDocument) davOn(n *nodetest.Node) nodetest.DAVClient {
	client := davOf(d.ann.On(n))
	client.Token = d.ann.Token
	return client
}

func TestWebDAVSaveSpansARestart(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	d := newDAVDocument(t, f.Node, 1)
	d.play("MOVE plan.txt plan.txt~", "", nil)
	f.Restart(func() {})
	d.dav = d.davOn(f.Node)
	d.bob = d.bob.On(f.Node)
	d.play("PUT plan.txt; DELETE plan.txt~", "second", nil)
	d.wantSaved("second")
}

func TestWebDAVSaveSpansTwoNodes(t *testing.T) {
	t.Parallel()
	berlin, paris, _ := nodetest.StartPair(t, func(*node.Config) {})
	d := newDAVDocument(t, berlin, 1)
	other := d.davOn(paris)
	d.dav.Do(201, "MOVE Legal/plan.txt\nDestination: /dav/Legal/plan.txt~")
	other.Do(201, "PUT Legal/plan.txt\n\nsecond")
	must.OK(t, berlin.Cluster.CatchUp(t.Context()))
	d.wantSaved("second")
	nodetest.WantServed(t, d.link, "second")
}
