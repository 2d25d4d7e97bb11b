package integration

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

func TestBatchIsScannedFileByFile(t *testing.T) {
	t.Parallel()
	clamd := nodetest.StartClamd(t)
	n, _ := nodetest.NewScanningNode(t, clamd.Addr().String(), "fail-closed", "fail-closed")
	ann := nodetest.NewEmployee(t, n, "ann")
	ann.Save("", "old", "clean")
	nodetest.UploadBatch(t, ann.Client,
		nodetest.BatchFile{Path: "infected", Text: "a virus", Want: "422"},
		nodetest.BatchFile{Path: "a", Text: "first", Want: "a"},
		nodetest.BatchFile{Path: "old", Replace: true, Text: "a virus", Want: "422"},
		nodetest.BatchFile{Path: "empty", Want: "empty"},
		nodetest.BatchFile{Path: "b", Text: "second", Want: "b"},
		nodetest.BatchFile{Path: "last", Text: "another virus", Want: "422"})
	for _, action := range []string{adminlog.FileInfected, adminlog.FileStored} {
		want := map[string]int{adminlog.FileInfected: 3, adminlog.FileStored: 4}[action]
		nodetest.Eventually(t, "the audit events "+action,
			func() bool { return nodetest.CountAuditEvents(t, n, ann.ID, action) == want })
	}

	clamd.Close()
	nodetest.UploadBatch(t, ann.Client, nodetest.BatchFile{Path: "unscanned", Text: "third", Want: "503"})
	ann.WantDrive("a: first", "b: second", "empty: ", "old: clean")
}

func TestScanOfAnUploadDoesNotWaitForAWholeBatch(t *testing.T) {
	t.Parallel()
	// Each clean verdict needs a permit.
	clamd := &nodetest.FakeClamd{Listener: must.Value[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))}
	defer clamd.Close()
	const files = 40
	permits := make(chan struct{}, files)
	var sawVirus atomic.Bool
	go nodetest.ServeEachConn(clamd, func(conn net.Conn) {
		r := bufio.NewReader(conn)
		reply := "PONG"
		if command, _ := r.ReadString(0); command == "zINSTREAM\x00" {
			if reply = clamd.Scan(r); reply == "stream: OK" {
				<-permits
			} else {
				sawVirus.Store(true)
			}
		}
		io.WriteString(conn, reply+"\x00")
	})
	n, sender := nodetest.NewScanningNode(t, clamd.Addr().String(), "fail-closed", "fail-closed")
	ann := nodetest.NewEmployee(t, n, "ann")

	var batch sync.WaitGroup
	defer batch.Wait()
	defer close(permits)
	var received atomic.Bool
	batch.Go(func() {
		ann.StoreBatch(func(add func(api.StoreRequest, string)) {
			for i := range files {
				add(api.StoreRequest{Path: fmt.Sprint(i)}, fmt.Sprint(i))
			}
			received.Store(true)
		})
	})
	nodetest.Eventually(t, "the batch to reach the scanner",
		func() bool { return received.Load() && clamd.Scans.Load() > 0 })
	_, err := n.Blobs.Upload(t.Context(), sender, "", strings.NewReader("a virus"))
	must.OK(t, err)
	permits <- struct{}{}
	nodetest.Eventually(t, "the scan of the other upload", sawVirus.Load)
}

func TestBatchKeepsItsOrderAcrossAKeyRotation(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	ann.Save("", "plan", "first")
	ann.StoreBatch(func(add func(api.StoreRequest, string)) {
		add(api.StoreRequest{Path: "plan", If: nodetest.MatchAnyVersion}, "second")
		add(api.StoreRequest{Path: "note", Beside: true}, "before")
		_, err := n.Admin().RotateKeys(t.Context())
		must.OK(t, err)
		ann.Save("", "single", "loads the new key")
		add(api.StoreRequest{Path: "plan", If: nodetest.MatchAnyVersion}, "third")
		add(api.StoreRequest{Path: "note", Beside: true}, "after")
	})
	ann.WantDrive("note: before", "note (2): after", "plan: third", "single: loads the new key")
	nodetest.WantNoMiscounts(t, n)
}

func TestActionsInABatchNeedTheirOwnRights(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, bob := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob")
	scans := ann.Apply(api.DriveStep{Make: "Scans"}).ID
	scan, old, diary := ann.Save(scans, "scan", "scan").ID, ann.Save(scans, "old", "old").ID, ann.Save("", "diary", "diary").ID
	ann.Apply(api.DriveStep{Delete: old})
	actions := []api.Action{
		{ID: scan, Copy: &api.CopyRequest{In: scans, Name: "copy", Replace: true}},
		{ID: diary, Copy: &api.CopyRequest{In: scans, Name: "leak", Replace: true}},
		{Preview: &api.AccessAction{ID: scans, Upload: true}},
		{ID: old, Purge: true, Seen: true},
	}
	statuses := func(c *driveapi.Client, actions ...api.Action) string {
		var all []int
		for _, err := range c.Do(t.Context(), actions...) {
			all = append(all, driveapi.Status(err))
		}
		return fmt.Sprint(all)
	}
	reader := nodetest.ScopedClient(t, n, ann.ID, authz.Reading, scans)
	purge := api.Action{ID: old, Purge: true}
	nodetest.WantEqual(t, "a reader", statuses(reader, actions[0], actions[2], purge), "[403 403 403]")
	nodetest.WantEqual(t, "another user", statuses(bob.Client, actions[0], actions[2], purge), "[404 404 404]")
	nodetest.WantEqual(t, "a writer", statuses(nodetest.ScopedClient(t, n, ann.ID, authz.Editing, scans), actions...), "[0 404 403 422]")
	nodetest.WantEqual(t, "the owner", statuses(ann.Client, actions[2], purge), "[0 0]")
	ann.WantDrive("diary: diary", "Scans/", "Scans/copy: scan", "Scans/scan: scan")
}

func TestBatchesRespectRestrictedTokens(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	scans := ann.Apply(api.DriveStep{Make: "Scans"}).ID
	private := ann.Apply(api.DriveStep{Make: "Private"}).ID
	scan := ann.Save(scans, "scan", "scan").ID
	diary := ann.Save(private, "diary", "diary").ID
	reader := nodetest.ScopedClient(t, n, ann.ID, authz.Reading, scans)
	writer := nodetest.ScopedClient(t, n, ann.ID, authz.Editing, scans)
	uploader := nodetest.ScopedClient(t, n, ann.ID, authz.Adding, scans)

	for _, c := range []*driveapi.Client{writer, uploader} {
		nodetest.UploadBatch(t, c,
			nodetest.BatchFile{In: private, Path: "new", Want: "404"},
			nodetest.BatchFile{Path: "../Private/new", Want: "404"},
			nodetest.BatchFile{In: diary, Replace: true, Want: "404"})
	}
	nodetest.UploadBatch(t, writer, nodetest.BatchFile{Path: "scan", Replace: true, Text: "edited", Want: "scan"})
	nodetest.UploadBatch(t, uploader,
		nodetest.BatchFile{In: scan, Replace: true, Want: "403"},
		nodetest.BatchFile{Path: "scan", Replace: true, Text: "added", Want: "scan (2)"})
	nodetest.WantBatchDownload(t, reader, []string{scan, diary}, "scan", "404")

	if _, err := reader.Send(t.Context(), nodetest.BatchUploadRequest(nil)); driveapi.Status(err) != http.StatusForbidden {
		t.Errorf("upload with a read-only token: got %v, want status 403", err)
	}
	download := driveapi.Request{Method: http.MethodPost, Path: "batch/download"}
	if _, err := uploader.Send(t.Context(), download); driveapi.Status(err) != http.StatusNotFound {
		t.Errorf("download with an add-only token: got %v, want status 404", err)
	}
	ann.WantDrive("Private/", "Private/diary: diary", "Scans/", "Scans/scan: edited", "Scans/scan (2): added")
}

func TestBatchChecksAccessAgainWhenItCommits(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, bob := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob")
	team := ann.NewSharedFolder("Team", bob.Address, "write").ID
	plan := ann.Save(team, "plan", "Ann's").ID
	setRight := func(right string) {
		if _, status := nodetest.TrySetMember(t, ann.Client, team, bob.Address, right); status != 0 {
			t.Fatalf("set the right %q: status %d", right, status)
		}
	}
	uploadDuring := func(name string, change func()) {
		setRight("write")
		bob.StoreBatch(func(add func(api.StoreRequest, string)) {
			add(api.StoreRequest{Path: "Team/new"}, "Bob's")
			add(api.StoreRequest{In: plan, If: nodetest.MatchAnyVersion}, "Bob's")
			add(api.StoreRequest{Path: name}, "own")
			change()
		})
	}

	uploadDuring("demoted", func() { setRight("read") })
	nodetest.WantBatchDownload(t, bob.Client, []string{plan}, "Ann's")
	uploadDuring("removed", func() { setRight("none") })
	nodetest.WantBatchDownload(t, bob.Client, []string{plan}, "404")
	uploadDuring("logged out", func() {
		_, err := n.Admin().Credentials(t.Context(), api.CredentialsRequest{Account: bob.Address, Kind: "logins", EndAll: true})
		must.OK(t, err)
	})
	bob.On(n).WantDrive("demoted: own", "removed: own", "Team/", "Team/plan: Ann's")
}

func TestBatchWithInvalidMetadataStoresNothing(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	line := func(path string) string { return `{"size":0,"path":"` + path + "\"}\n" }
	for name, tt := range map[string]struct {
		rest, digest string
		want         int
	}{
		"Latin-1 name": {rest: line("caf\xe9"), want: http.StatusBadRequest},
		"wrong digest": {digest: "sha-256=:47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=:", want: http.StatusBadRequest},
		"long headers": {rest: strings.Repeat(line(strings.Repeat("x", 8<<10)), 128), want: http.StatusRequestEntityTooLarge},
	} {
		request := nodetest.BatchUploadRequest(strings.NewReader(line("valid") + tt.rest))
		if tt.digest != "" {
			request.Header["Repr-Digest"] = tt.digest
		}
		if err := ann.Call(t.Context(), request, nil, new(api.UploadResults)); driveapi.Status(err) != tt.want {
			t.Errorf("%s: got %v, want status %d", name, err, tt.want)
		}
	}
	ann.WantDrive()
}

func TestBulkUploadRespectsLocksAndTheHeaderLimit(t *testing.T) {
	t.Parallel()
	c, _ := nodetest.DAVUser(t, nodetest.New(t), "ann")
	const request = "POST /remote.php/dav/bulk\nContent-Type: multipart/related; boundary=b\n\n%s--b--\r\n"
	part := func(path string) string { return "--b\r\nX-File-Path: /" + path + "\r\n\r\nnew\r\n" }
	c.Do(http.StatusCreated, "PUT locked\n\nold")
	c.Lock(http.StatusOK, "locked", "exclusive")

	c.Do(http.StatusOK, request, part("locked")+part("free"))
	c.WantContent("locked", "old")
	c.WantContent("free", "new")
	c.Do(http.StatusBadRequest, request, strings.Repeat(part(strings.Repeat("x", 8<<10)), 128))
}

// The files share one blob, so all their deletions change the same records.
func TestTrashOfIdenticalFilesIsEmptied(t *testing.T) {
	t.Parallel()
	n, _ := nodetest.NewScanningNode(t, nodetest.StartClamd(t).Addr().String(), "fail-closed", "fail-closed")
	ann := nodetest.NewEmployee(t, n, "ann")
	files := make([]nodetest.BatchFile, 401)
	for i := range files {
		files[i] = nodetest.BatchFile{Path: fmt.Sprint(i), Text: "same", Want: fmt.Sprint(i)}
	}
	var steps []api.DriveStep
	for _, id := range nodetest.UploadBatch(t, ann.Client, files...)[1:] {
		steps = append(steps, api.DriveStep{Delete: id})
	}
	_, err := ann.Client.BatchUpdate(t.Context(), steps...)
	must.OK(t, err)

	must.OK(t, ann.Client.Purge(t.Context(), api.DriveTrash))
	for entry, err := range ann.Client.Trash(t.Context(), "") {
		t.Fatalf("the trash still has %q: %v", entry.Name, err)
	}
	ann.WantDrive("0: same")
}

// The versions of all these files exceed the limits of the request's own transaction.
func TestLargestBatchOfMovesIsCompleteWhenItReturns(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	team := ann.NewSharedFolder("Team").ID
	stored := ann.StoreBatch(func(add func(api.StoreRequest, string)) {
		for i := range api.MaxSteps {
			add(api.StoreRequest{Path: fmt.Sprint("file", i)}, fmt.Sprint(i))
		}
	})
	var steps []api.DriveStep
	for _, s := range stored {
		steps = append(steps, api.DriveStep{Move: s.Entry.ID, In: team})
	}
	must.Value[api.BatchResult](t)(ann.BatchUpdate(t.Context(), steps...))
	for i, step := range slices.Backward(steps) {
		nodetest.WantEqual(t, "the content", string(nodetest.BytesOf(t, ann.Client, step.Move)), fmt.Sprint(i))
	}
	nodetest.WantNoMiscounts(t, ann.Node)
}
