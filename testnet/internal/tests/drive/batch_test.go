package drive

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/format/filebatch"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/faultproxy"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

func startWithClients(t *testing.T, sites ...string) (*testnet.Cluster, context.Context, []*driveapi.Client) {
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: sites})
	return cluster, ctx, clustertest.DriveClients(t, ctx, cluster, clustertest.AddUser(t, ctx, cluster, "ann@example.org"))
}

// downloadBatch returns the content or the error status of each version.
func downloadBatch(t *testing.T, ctx context.Context, c *driveapi.Client, want ...api.WantedVersion) (got []string) {
	t.Helper()
	body, _ := json.Marshal(api.DownloadRequest{Files: want})
	resp, err := c.Send(ctx, driveapi.Request{Method: http.MethodPost, Path: "batch/download", Body: bytes.NewReader(body)})
	must.OK(t, err)
	defer resp.Body.Close()
	files := filebatch.NewReader(resp.Body)
	for range want {
		var h api.DownloadHeader
		must.OK(t, files.Next(&h))
		content, err := io.ReadAll(files)
		must.OK(t, err)
		if h.Error != nil {
			content = fmt.Append(content, h.Error.Status)
		}
		got = append(got, string(content))
	}
	return got
}

func TestEachFileOfABatchHasItsOwnResult(t *testing.T) {
	t.Parallel()
	cluster, ctx, clients := startWithClients(t, "berlin")
	ann := clients[0]
	ben := clustertest.DriveClients(t, ctx, cluster, clustertest.AddUser(t, ctx, cluster, "ben@example.org"))[0]
	private, err := ben.Store(ctx, "", "private", "", strings.NewReader("Ben's"), 0)
	must.OK(t, err)
	_, err = cluster.Node(0).Admin().ChangeAccount(ctx, api.ChangeAccountRequest{Account: "ann@example.org", Quota: "4MiB"})
	must.OK(t, err)

	type header = api.UploadHeader
	anyVersion := &api.Condition{Is: []string{"*"}}
	large := func() string { return string(clustertest.RandomBytes(3 << 20)) }
	const sumOfNothing = "47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU="
	files := []struct {
		header
		content, want string
	}{
		{header{Path: "a"}, "first", "a"},
		{header{Path: "empty", SHA256: sumOfNothing}, "", "empty"},
		{header{Path: "large"}, large(), "large"},
		{header{Path: "over quota"}, large(), "507"},
		{header{Path: "A"}, "same name", "412"},
		{header{Path: "a", If: &api.Condition{}}, "empty condition", "412"},
		{header{Path: "a", Beside: true}, "first", "a (2)"},
		{header{Path: "no folder/b"}, "unread", "404"},
		{header{In: private.ID, If: anyVersion}, "Ann's", "404"},
		{header{Path: "x", Attributes: api.Attributes{Executable: true}}, "no time", "422"},
		{header{Path: "last"}, "last", "last"},
		{header{Path: "corrupt", SHA256: sumOfNothing}, large(), "400"},
	}
	var batch clustertest.Batch
	for _, file := range files {
		batch.Add(file.header, []byte(file.content))
	}
	results, err := clustertest.UploadBatch(ctx, ann, &batch)
	must.OK(t, err)
	for i, file := range files {
		got := results[i]
		if got.Error != nil && fmt.Sprint(got.Error.Status) != file.want || got.Error == nil && got.Entry.Name != file.want {
			t.Fatalf("file %d: got %v and %+v, want %s", i, got.Entry, got.Error, file.want)
		}
	}
	if stored := clustertest.ListDrive(t, ctx, ann); len(stored) != 5 {
		t.Errorf("the drive has %q, want five files", stored)
	}

	first := results[0].Entry
	batch.Add(header{In: first.ID, If: &api.Condition{Is: []string{first.CID}}}, []byte("second"))
	_, err = clustertest.UploadBatch(ctx, ann, &batch)
	must.OK(t, err)
	got := downloadBatch(t, ctx, ann, []api.WantedVersion{
		{ID: first.ID}, {ID: first.ID, CID: first.CID}, {ID: results[1].Entry.ID}, {ID: results[2].Entry.ID},
		{ID: private.ID}, {ID: first.ID, Version: 1, CID: first.CID},
	}...)
	if want := []string{"second", "412", "", "413", "404", "first"}; !slices.Equal(got, want) {
		t.Errorf("downloaded %q, want %q", got, want)
	}
}

func TestInvalidBatchStoresNothing(t *testing.T) {
	t.Parallel()
	_, ctx, clients := startWithClients(t, "berlin")
	const file = `{"path":"a","size":1}` + "\nx"
	for body, want := range map[string]int{
		file + file[:len(file)-1]:                   http.StatusBadRequest,
		file + `{"path":"b","if_match":"*"}` + "\n": http.StatusBadRequest,
		strings.Repeat(file, api.MaxBatchFiles+1):   http.StatusRequestEntityTooLarge,
	} {
		if _, err := clustertest.UploadBatch(ctx, clients[0], strings.NewReader(body)); driveapi.Status(err) != want {
			t.Errorf("%.60q: got %v, want status %d", body, err, want)
		}
	}
	if stored := clustertest.ListDrive(t, ctx, clients[0]); len(stored) > 0 {
		t.Errorf("the drive has %q", stored)
	}
}

// All nodes lose power while a second batch is arriving, and the one that received the batches never returns.
func TestAcknowledgedBatchSurvivesThePermanentLossOfItsNode(t *testing.T) {
	t.Parallel()
	cluster, ctx, clients := startWithClients(t, "berlin", "paris", "rome")
	var acknowledged, interrupted clustertest.Batch
	var want []string
	for i := range 300 {
		want = append(want, string(clustertest.RandomBytes(i)))
		acknowledged.Add(api.UploadHeader{Path: fmt.Sprint(i)}, []byte(want[i]))
		interrupted.Add(api.UploadHeader{Path: fmt.Sprint("interrupted", i)}, clustertest.RandomBytes(1024))
	}
	results, err := clustertest.UploadBatch(ctx, clients[0], &acknowledged)
	must.OK(t, err)
	killed := make(chan error, 1)
	body := clustertest.Halfway(interrupted.Bytes(), func() { killed <- errors.Join(cluster.Kill(0), cluster.Kill(1), cluster.Kill(2)) })
	if _, err := clustertest.UploadBatch(ctx, clients[0], body); err == nil {
		t.Error("the interrupted batch succeeded")
	}
	must.OK(t, <-killed)
	must.OK(t, errors.Join(cluster.Restart(ctx, 1), cluster.Restart(ctx, 2)))

	survivor := clients[1]
	survivor.Fresh = true
	must.OK(t, cluster.Wait(ctx, "a new leader", func() (bool, error) {
		_, err := survivor.Stat(ctx, "", "0")
		return err == nil, nil
	}))
	survivor.Fresh = false
	var versions []api.WantedVersion
	for _, result := range results {
		if result.Error != nil {
			t.Fatal(result.Error)
		}
		versions = append(versions, api.WantedVersion{ID: result.Entry.ID})
	}
	must.OK(t, cluster.Wait(ctx, "all files to be readable", func() (bool, error) {
		return slices.Equal(downloadBatch(t, ctx, survivor, versions...), want), nil
	}))
	if stored := clustertest.ListDrive(t, ctx, survivor); len(stored) != len(want) {
		t.Errorf("the drive has %d files, want %d", len(stored), len(want))
	}
}

func TestBatchFailsWithoutItsWriteQuorum(t *testing.T) {
	t.Parallel()
	cluster, ctx, clients := startWithClients(t, "berlin", "paris")
	must.OK(t, cluster.Kill(1))
	var batch clustertest.Batch
	batch.Add(api.UploadHeader{Path: "a"}, []byte("a"))
	batch.Add(api.UploadHeader{Path: "b"}, []byte("b"))
	results, err := clustertest.UploadBatch(ctx, clients[0], &batch)
	must.OK(t, err)
	for i := range 2 {
		if problem := results[i].Error; problem == nil || problem.Status != http.StatusServiceUnavailable {
			t.Errorf("file %d: got %+v, want status 503", i, problem)
		}
	}
}

type passFunc = func() (*http.Response, error)

func respondWith(status int) (*http.Response, error) {
	return &http.Response{StatusCode: status, Header: http.Header{}, Body: http.NoBody}, nil
}

// batchFaults replace the response to a batch request that has files.
var batchFaults = map[string]func(passFunc) (*http.Response, error){
	"none":          func(pass passFunc) (*http.Response, error) { return pass() },
	"unknown route": func(passFunc) (*http.Response, error) { return respondWith(http.StatusNotFound) },
	"size limit":    func(passFunc) (*http.Response, error) { return respondWith(http.StatusRequestEntityTooLarge) },
	"lost response": func(pass passFunc) (*http.Response, error) {
		if resp, err := pass(); err == nil {
			resp.Body.Close()
		}
		return respondWith(http.StatusBadGateway)
	},
	"corrupt response": func(pass passFunc) (*http.Response, error) {
		resp, err := pass()
		if err != nil {
			return nil, err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		body[len(body)-2] ^= 1
		resp.Body = io.NopCloser(bytes.NewReader(body))
		return resp, err
	},
}

func TestCopyUsesBatchesAndSurvivesTheirFailure(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	_, ctx, clients := startWithClients(t, "berlin")
	const files = 40
	source := clustertest.RandomFolder(t, files, 1000)
	for name, fault := range batchFaults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			proxy := faultproxy.Start(t, clients[0].Site, clients[0].HTTP.Transport)
			client := &driveapi.Client{Site: proxy.URL, Token: clients[0].Token, HTTP: &http.Client{}}
			run := func(copy func(*driveapi.Copier, context.Context, []string, string) error, from, to string) {
				batches := interceptBatches(proxy, fault)
				c := &driveapi.Copier{Client: client, Recursive: true, Progress: io.Discard}
				c.OnError = func(path string, err error) { t.Error(path, err) }
				must.OK(t, copy(c, ctx, []string{from}, to))
				if copied, _ := c.Wait(); len(copied) != files || batches.Load() == 0 {
					t.Errorf("copied %d files with %d batches, want %d files and a batch", len(copied), batches.Load(), files)
				}
			}
			target := filepath.Join(t.TempDir(), "copy")
			run((*driveapi.Copier).Upload, source, "drive:"+name)
			run((*driveapi.Copier).Download, "drive:"+name, target)
			_, err := proctest.Output(exec.Command("diff", "-r", source, target))
			must.OK(t, err)
		})
	}
}

// interceptBatches applies a fault to batches and counts them. Until the first one, it simulates a distant node, so that
// files queue up.
func interceptBatches(proxy *faultproxy.Proxy, fault func(passFunc) (*http.Response, error)) *atomic.Int32 {
	batches := new(atomic.Int32)
	proxy.Intercept(func(r *http.Request, pass passFunc) (*http.Response, error) {
		if strings.HasSuffix(r.URL.Path, "/batch/lookup") {
			return fault(pass)
		}
		if strings.Contains(r.URL.Path, "/batch/") && r.Body != nil {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			if len(body) > 0 {
				batches.Add(1)
				return fault(pass)
			}
		}
		if batches.Load() == 0 {
			clustertest.Sleep(r.Context(), 100*time.Millisecond)
		}
		return pass()
	})
	return batches
}
