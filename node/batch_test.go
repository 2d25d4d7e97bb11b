package node

import (
	"bufio"
	"bytes"
	"encoding/json"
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
	"github.com/valise-mail/valise/internal/format/filebatch"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/state/adminlog"
)

// A batchFile is a file of a batch upload, with the name or the error status that it should get.
type batchFile struct {
	in, path, text string
	replace        bool
	want           string
}

var matchAnyVersion = &apitypes.Condition{Is: []string{"*"}}

func batchUploadRequest(body io.Reader) driveapi.Request {
	header := map[string]string{"Content-Type": filebatch.MediaType}
	return driveapi.Request{Method: http.MethodPost, Path: "batch/upload", Header: header, Body: body}
}

// uploadBatch checks the result of each file, and returns the IDs of those that were stored.
func uploadBatch(t *testing.T, c *driveapi.Client, files ...batchFile) (ids []string) {
	t.Helper()
	var body bytes.Buffer
	for _, f := range files {
		h := apitypes.UploadHeader{In: f.in, Path: f.path, Size: int64(len(f.text))}
		if f.replace {
			h.If = matchAnyVersion
		}
		requireNoError(t, filebatch.Write(&body, h, []byte(f.text)))
	}
	var results apitypes.UploadResults
	requireNoError(t, c.Call(t.Context(), batchUploadRequest(&body), nil, &results))
	for i, f := range files {
		switch got := results.Files[i]; {
		case got.Entry != nil && got.Entry.Name == f.want:
			ids = append(ids, got.Entry.ID)
		case got.Error == nil || fmt.Sprint(got.Error.Status) != f.want:
			t.Fatalf("file %d: got %+v and %#v, want %s", i, got.Entry, got.Error, f.want)
		}
	}
	return ids
}

// wantBatchDownload checks the content or the error status of the first version of each file.
func wantBatchDownload(t *testing.T, c *driveapi.Client, ids []string, want ...string) {
	t.Helper()
	var request apitypes.DownloadRequest
	for _, id := range ids {
		request.Files = append(request.Files, apitypes.WantedVersion{ID: id, Version: 1})
	}
	body := bytes.NewReader(must[[]byte](t)(json.Marshal(request)))
	resp, err := c.Send(t.Context(), driveapi.Request{Method: http.MethodPost, Path: "batch/download", Body: body})
	requireNoError(t, err)
	defer resp.Body.Close()

	var got []string
	files := filebatch.NewReader(resp.Body)
	for range ids {
		var h apitypes.DownloadHeader
		requireNoError(t, files.Next(&h))
		content := must[[]byte](t)(io.ReadAll(files))
		if h.Error != nil {
			content = fmt.Append(content, h.Error.Status)
		}
		got = append(got, string(content))
	}
	if !slices.Equal(got, want) {
		t.Errorf("downloaded %q, want %q", got, want)
	}
}

// storeBatch bypasses HTTP, so that fill can act between two files.
func (e employee) storeBatch(fill func(add func(r api.StoreRequest, text string))) []api.StoreResult {
	e.t.Helper()
	ctx := e.t.Context()
	results, err := e.n.folders.StoreBatch(ctx, e.caller(), http.NoBody, func(_ io.Reader, b api.UploadBatch) error {
		fill(func(r api.StoreRequest, text string) { b.Add(ctx, r, strings.NewReader(text)) })
		return nil
	})
	if err != nil {
		e.t.Error(err)
	}
	return results
}

func TestBatchIsScannedFileByFile(t *testing.T) {
	t.Parallel()
	clamd := startClamd(t)
	n, _ := newScanningNode(t, clamd.Addr().String(), failClosed, failClosed)
	ann := newEmployee(t, n, "ann")
	ann.save("", "old", "clean")
	uploadBatch(t, ann.Client,
		batchFile{path: "infected", text: "a virus", want: "422"},
		batchFile{path: "a", text: "first", want: "a"},
		batchFile{path: "old", replace: true, text: "a virus", want: "422"},
		batchFile{path: "empty", want: "empty"},
		batchFile{path: "b", text: "second", want: "b"},
		batchFile{path: "last", text: "another virus", want: "422"})
	for _, action := range []string{adminlog.FileInfected, adminlog.FileStored} {
		want := map[string]int{adminlog.FileInfected: 3, adminlog.FileStored: 4}[action]
		eventually(t, "the audit events "+action, func() bool { return countAuditEvents(t, n, ann.id, action) == want })
	}

	clamd.Close()
	uploadBatch(t, ann.Client, batchFile{path: "unscanned", text: "third", want: "503"})
	ann.wantDrive("a: first", "b: second", "empty: ", "old: clean")
}

func TestScanOfAnUploadDoesNotWaitForAWholeBatch(t *testing.T) {
	t.Parallel()
	// Each clean verdict needs a permit.
	clamd := &fakeClamd{Listener: must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))}
	defer clamd.Close()
	const files = 40
	permits := make(chan struct{}, files)
	var sawVirus atomic.Bool
	go serveEachConn(clamd, func(conn net.Conn) {
		r := bufio.NewReader(conn)
		reply := "PONG"
		if command, _ := r.ReadString(0); command == "zINSTREAM\x00" {
			if reply = clamd.scan(r); reply == "stream: OK" {
				<-permits
			} else {
				sawVirus.Store(true)
			}
		}
		io.WriteString(conn, reply+"\x00")
	})
	n, sender := newScanningNode(t, clamd.Addr().String(), failClosed, failClosed)
	ann := newEmployee(t, n, "ann")

	var batch sync.WaitGroup
	defer batch.Wait()
	defer close(permits)
	var received atomic.Bool
	batch.Go(func() {
		ann.storeBatch(func(add func(api.StoreRequest, string)) {
			for i := range files {
				add(api.StoreRequest{Path: fmt.Sprint(i)}, fmt.Sprint(i))
			}
			received.Store(true)
		})
	})
	eventually(t, "the batch to reach the scanner", func() bool { return received.Load() && clamd.scans.Load() > 0 })
	_, err := n.blobs.Upload(t.Context(), sender, "", strings.NewReader("a virus"))
	requireNoError(t, err)
	permits <- struct{}{}
	eventually(t, "the scan of the other upload", sawVirus.Load)
}

func TestBatchKeepsItsOrderAcrossAKeyRotation(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	ann := newEmployee(t, n, "ann")
	ann.save("", "plan", "first")
	ann.storeBatch(func(add func(api.StoreRequest, string)) {
		add(api.StoreRequest{Path: "plan", If: matchAnyVersion}, "second")
		add(api.StoreRequest{Path: "note", Beside: true}, "before")
		_, err := n.Admin().RotateKeys(t.Context())
		requireNoError(t, err)
		ann.save("", "single", "loads the new key")
		add(api.StoreRequest{Path: "plan", If: matchAnyVersion}, "third")
		add(api.StoreRequest{Path: "note", Beside: true}, "after")
	})
	ann.wantDrive("note: before", "note (2): after", "plan: third", "single: loads the new key")
	wantNoMiscounts(t, n)
}

func TestBatchesRespectRestrictedTokens(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	ann := newEmployee(t, n, "ann")
	scans := ann.apply(api.DriveStep{Make: "Scans"}).ID
	private := ann.apply(api.DriveStep{Make: "Private"}).ID
	scan := ann.save(scans, "scan", "scan").ID
	diary := ann.save(private, "diary", "diary").ID
	reader := scopedClient(t, n, ann.id, authz.Reading, scans)
	writer := scopedClient(t, n, ann.id, authz.Editing, scans)
	uploader := scopedClient(t, n, ann.id, authz.Adding, scans)

	for _, c := range []*driveapi.Client{writer, uploader} {
		uploadBatch(t, c,
			batchFile{in: private, path: "new", want: "404"},
			batchFile{path: "../Private/new", want: "404"},
			batchFile{in: diary, replace: true, want: "404"})
	}
	uploadBatch(t, writer, batchFile{path: "scan", replace: true, text: "edited", want: "scan"})
	uploadBatch(t, uploader,
		batchFile{in: scan, replace: true, want: "403"},
		batchFile{path: "scan", replace: true, text: "added", want: "scan (2)"})
	wantBatchDownload(t, reader, []string{scan, diary}, "scan", "404")

	if _, err := reader.Send(t.Context(), batchUploadRequest(nil)); driveapi.Status(err) != http.StatusForbidden {
		t.Errorf("upload with a read-only token: got %v, want status 403", err)
	}
	download := driveapi.Request{Method: http.MethodPost, Path: "batch/download"}
	if _, err := uploader.Send(t.Context(), download); driveapi.Status(err) != http.StatusNotFound {
		t.Errorf("download with an add-only token: got %v, want status 404", err)
	}
	ann.wantDrive("Private/", "Private/diary: diary", "Scans/", "Scans/scan: edited", "Scans/scan (2): added")
}

func TestBatchChecksAccessAgainWhenItCommits(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	ann, bob := newEmployee(t, n, "ann"), newEmployee(t, n, "bob")
	team := ann.newSharedFolder("Team", bob.address, "write").ID
	plan := ann.save(team, "plan", "Ann's").ID
	setRight := func(right string) {
		if _, status := trySetMember(t, ann.Client, team, bob.address, right); status != 0 {
			t.Fatalf("set the right %q: status %d", right, status)
		}
	}
	uploadDuring := func(name string, change func()) {
		setRight("write")
		bob.storeBatch(func(add func(api.StoreRequest, string)) {
			add(api.StoreRequest{Path: "Team/new"}, "Bob's")
			add(api.StoreRequest{In: plan, If: matchAnyVersion}, "Bob's")
			add(api.StoreRequest{Path: name}, "own")
			change()
		})
	}

	uploadDuring("demoted", func() { setRight("read") })
	wantBatchDownload(t, bob.Client, []string{plan}, "Ann's")
	uploadDuring("removed", func() { setRight("none") })
	wantBatchDownload(t, bob.Client, []string{plan}, "404")
	uploadDuring("logged out", func() {
		_, err := n.Admin().Credentials(t.Context(), api.CredentialsRequest{Account: bob.address, Kind: "logins", EndAll: true})
		requireNoError(t, err)
	})
	bob.on(n).wantDrive("demoted: own", "removed: own", "Team/", "Team/plan: Ann's")
}

func TestBatchWithInvalidMetadataStoresNothing(t *testing.T) {
	t.Parallel()
	ann := newEmployee(t, newTestNode(t), "ann")
	line := func(path string) string { return `{"size":0,"path":"` + path + "\"}\n" }
	for name, tt := range map[string]struct {
		rest, digest string
		want         int
	}{
		"Latin-1 name": {rest: line("caf\xe9"), want: http.StatusBadRequest},
		"wrong digest": {digest: "sha-256=:47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=:", want: http.StatusBadRequest},
		"long headers": {rest: strings.Repeat(line(strings.Repeat("x", 8<<10)), 128), want: http.StatusRequestEntityTooLarge},
	} {
		request := batchUploadRequest(strings.NewReader(line("valid") + tt.rest))
		if tt.digest != "" {
			request.Header["Repr-Digest"] = tt.digest
		}
		if err := ann.Call(t.Context(), request, nil, new(apitypes.UploadResults)); driveapi.Status(err) != tt.want {
			t.Errorf("%s: got %v, want status %d", name, err, tt.want)
		}
	}
	ann.wantDrive()
}

func TestBulkUploadRespectsLocksAndTheHeaderLimit(t *testing.T) {
	t.Parallel()
	c, _ := davUser(t, newTestNode(t), "ann")
	const request = "POST /remote.php/dav/bulk\nContent-Type: multipart/related; boundary=b\n\n%s--b--\r\n"
	part := func(path string) string { return "--b\r\nX-File-Path: /" + path + "\r\n\r\nnew\r\n" }
	c.do(http.StatusCreated, "PUT locked\n\nold")
	c.lock(http.StatusOK, "locked", "exclusive")

	c.do(http.StatusOK, request, part("locked")+part("free"))
	c.wantContent("locked", "old")
	c.wantContent("free", "new")
	c.do(http.StatusBadRequest, request, strings.Repeat(part(strings.Repeat("x", 8<<10)), 128))
}

// The files share one blob, so all their deletions change the same records.
func TestTrashOfIdenticalFilesIsEmptied(t *testing.T) {
	t.Parallel()
	n, _ := newScanningNode(t, startClamd(t).Addr().String(), failClosed, failClosed)
	ann := newEmployee(t, n, "ann")
	files := make([]batchFile, 401)
	for i := range files {
		files[i] = batchFile{path: fmt.Sprint(i), text: "same", want: fmt.Sprint(i)}
	}
	var steps []api.DriveStep
	for _, id := range uploadBatch(t, ann.Client, files...)[1:] {
		steps = append(steps, api.DriveStep{Delete: id})
	}
	_, err := ann.Client.BatchUpdate(t.Context(), steps...)
	requireNoError(t, err)

	requireNoError(t, ann.Client.Purge(t.Context(), apitypes.DriveTrash))
	for entry, err := range ann.Client.Trash(t.Context(), "") {
		t.Fatalf("the trash still has %q: %v", entry.Name, err)
	}
	ann.wantDrive("0: same")
}
