//go:build long

package chaos

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// A folderWorkload simulates three users at three sites who concurrently change the same few entries of a shared
// folder. Each round uses a new subfolder. Every request can be identified in the change feed, by the capitalisation of
// the name that it sets or by the size of the file that it stores.
type folderWorkload struct {
	t       *testing.T
	clients [][]*driveapi.Client // by user and node
	folder  string               // ID of the shared folder

	mu sync.Mutex // guards the fields below
	// requests is keyed by the name or size that identifies a request in the change feed.
	requests       map[string]*driveRequest
	trashRequests  map[string]int   // by ID, the number of requests that may have deleted or restored it
	ackedDeletions map[string]bool  // ids whose deletion was acknowledged
	entries        []api.DriveEntry // results of this round's successful requests
	serial         int              // number of requests so far
	// The add method of counters counts events for the log.
	counters
}

// A driveRequest records what is known about one request.
type driveRequest struct {
	outcome string // "done", "refused" (it certainly had no effect) or "unknown"
	baseCID string // the CID that a new version expects to replace
	seen    int    // occurrences in the change feed
}

// encodeInCase returns a name of one repeated letter whose capitalisation encodes n. Such names conflict with each
// other, but can still be told apart.
func encodeInCase(letter byte, n int) string {
	name := bytes.Repeat([]byte{letter}, 24)
	for i := range name {
		if n&(1<<i) != 0 {
			name[i] -= 'a' - 'A' // to upper case
		}
	}
	return string(name)
}

// contentOfSize returns content that is determined by its size, so that any version can be verified.
func contentOfSize(size int64) []byte {
	return bytes.Repeat([]byte(fmt.Sprint(size, " ")), int(size))[:size]
}

// While nodes are killed and partitioned, acknowledged changes take effect exactly once and rejected ones never. No
// version is overwritten by a client that has not seen it, no folder becomes its own ancestor, and all nodes agree.
// VALISE_CHAOS sets the duration, such as 1h, and VALISE_CHAOS_SEED the seed.
//
//test:chaos
func TestSharedFolderUnderNodeFailures(t *testing.T) {
	t.Parallel()
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("VALISE_CHAOS"), "0"))
	must.OK(t, err)
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("VALISE_CHAOS_SEED"), "1"), 10, 64)
	must.OK(t, err)

	cluster, _ := clustertest.Start(t, testnet.Config{Sites: []string{"berlin", "paris", "rome"}})
	ctx, cancel := context.WithTimeout(t.Context(), duration+duration/4+2*clustertest.Timeout)
	defer cancel()

	// Create one user for each node, and a folder that all of them may edit.
	w := &folderWorkload{
		t:              t,
		requests:       map[string]*driveRequest{},
		trashRequests:  map[string]int{},
		ackedDeletions: map[string]bool{},
	}
	share := api.ShareFolderRequest{Name: "Team"}
	for i := range cluster.Hosts {
		account := clustertest.AddUser(t, ctx, cluster, fmt.Sprintf("person%d@example.org", i))
		w.clients = append(w.clients, clustertest.DriveClients(t, ctx, cluster, account))
		share.Members = append(share.Members, api.FolderMember{Address: account.Address, Permission: "write"})
	}
	var folder api.DriveEntry
	must.OK(t, w.clients[0][0].Call(ctx, driveapi.Request{Method: http.MethodPost, Path: "shared"}, share, &folder))
	w.folder = folder.ID
	// With an empty cursor, Changes returns the feed's current position.
	initial, err := w.clients[0][0].Changes(ctx, "", 0)
	must.OK(t, err)

	// Each user follows the change feed.
	var feedReaders, workers sync.WaitGroup
	defer func() {
		cancel()
		feedReaders.Wait()
		workers.Wait()
	}()
	feeds := make([][]api.DriveChange, len(cluster.Hosts))
	for i := range feeds {
		feedReaders.Go(func() { feeds[i] = w.follow(ctx, i, initial.Cursor) })
	}

	// Run rounds of requests until the faults have ended, and at least 30.
	var faultsEnded atomic.Bool
	pause := min(duration/100, time.Second) // a long run is about many failures, not about load
	workers.Go(func() {
		for round := uint64(0); !faultsEnded.Load() || round < 30; round++ {
			if !clustertest.Sleep(ctx, pause/2+20*time.Millisecond) {
				return
			}
			w.round(ctx, seed, round)
		}
	})
	w.failNodesInTurn(ctx, cluster, seed, duration, pause)

	// End the workload, let the feeds catch up, and check them.
	must.OK(t, cluster.WaitSettled(ctx))
	faultsEnded.Store(true)
	workers.Wait()
	w.createFolder(ctx, lastFolder)
	feedReaders.Wait()
	w.check(ctx, feeds)
	t.Logf("seed %d: %d changes; %s", seed, len(feeds[0]), &w.counters)
	must.OK(t, cluster.VerifyLedgers(ctx))
}

// failNodesInTurn kills each node once, and then kills or partitions them in turn until duration has passed. pause
// scales the length of the faults and of the gaps between them.
func (w *folderWorkload) failNodesInTurn(
	ctx context.Context, cluster *testnet.Cluster, seed uint64, duration, pause time.Duration,
) {
	r := rand.New(rand.NewPCG(seed, 0))
	end := time.Now().Add(duration)
	nodes := len(cluster.Hosts)
	for n := 0; !w.t.Failed(); n++ {
		allKilledOnce := n >= nodes
		if allKilledOnce && !time.Now().Before(end) {
			return
		}

		clustertest.Sleep(ctx, 10*pause+time.Duration(r.IntN(500))*time.Millisecond)
		i := n % nodes
		downtime := time.Duration(r.Int64N(int64(time.Second + 4*pause)))
		if allKilledOnce && r.IntN(3) == 0 {
			w.add("nodes cut off", 1)
			cluster.Partition(i)
			clustertest.Sleep(ctx, downtime)
			cluster.Heal()
		} else {
			w.add("nodes killed", 1)
			must.OK(w.t, cluster.Kill(i))
			clustertest.Sleep(ctx, downtime)
			must.OK(w.t, cluster.Restart(ctx, i))
		}
	}
}

// lastFolder is created after the workload, and marks the end of the change feeds.
const lastFolder = "round after the last"

// follow reads a user's change feed until lastFolder appears. After an error, it continues at the next node.
func (w *folderWorkload) follow(ctx context.Context, user int, cursor string) (changes []api.DriveChange) {
	for node := user; ctx.Err() == nil; {
		response, err := w.clients[user][node%len(w.clients)].Changes(ctx, cursor, 5*time.Second)
		if err != nil {
			node++
			clustertest.Sleep(ctx, 50*time.Millisecond)
			continue
		}
		for _, c := range response.Changes {
			c.Path = "" // depends on when the feed is read
			changes = append(changes, c)
			if c.Name == lastFolder {
				return changes
			}
		}
		cursor = response.Cursor
	}
	w.t.Errorf("the feed of user %d never reported the last folder", user)
	return changes
}

// createFolder creates a subfolder, trying each node in turn until one succeeds.
func (w *folderWorkload) createFolder(ctx context.Context, name string) api.DriveEntry {
	for node := 0; ; node++ {
		response, err := w.clients[0][node%len(w.clients)].BatchUpdate(ctx, api.DriveStep{Make: name, In: w.folder})
		if err == nil {
			return response.Entries[0]
		}
		if !clustertest.Sleep(ctx, 50*time.Millisecond) {
			return api.DriveEntry{}
		}
	}
}

// round creates a subfolder in which all users concurrently send six requests, each through their own node.
func (w *folderWorkload) round(ctx context.Context, seed, round uint64) {
	roundFolder := w.createFolder(ctx, fmt.Sprint("round ", round))
	w.entries = nil
	var wg sync.WaitGroup
	for user := range w.clients {
		stream := 4*round + uint64(user) + 1 // different for each round and user; the faults use stream 0
		r := rand.New(rand.NewPCG(seed, stream))
		wg.Go(func() {
			for range 6 {
				w.randomRequest(ctx, r, w.clients[user][user], roundFolder)
			}
		})
	}
	wg.Wait()
	w.add("rounds", 1)
}

// requestKinds lists each kind of request in proportion to its frequency.
var requestKinds = []string{
	"make folder", "make folder", "store", "store resumably",
	"move", "move", "move", "move", "delete", "restore",
}

// numCreatingKinds is the number of leading requestKinds that create something.
const numCreatingKinds = 4

// randomRequest sends one random request, and records its outcome.
func (w *folderWorkload) randomRequest(ctx context.Context, r *rand.Rand, client *driveapi.Client, roundFolder api.DriveEntry) {
	w.mu.Lock()
	w.serial++
	serial := w.serial
	candidates := append(slices.Clone(w.entries), roundFolder)
	w.mu.Unlock()

	pick := func() api.DriveEntry { return candidates[r.IntN(len(candidates))] }
	target := pick()
	parent := pick()
	name := encodeInCase('a'+byte(r.IntN(3)), serial)
	if !parent.Folder {
		parent = roundFolder
	}
	kindIndex := r.IntN(len(requestKinds))
	if target.ID == roundFolder.ID { // the round's own folder is never moved or deleted
		kindIndex %= numCreatingKinds
	}
	kind := requestKinds[kindIndex]

	key := name // identifies the request in the change feed
	req := &driveRequest{}
	var entry api.DriveEntry
	var err error
	switch kind {
	case "make folder":
		entry, err = applyStep(ctx, client, api.DriveStep{Make: name, In: parent.ID})
	case "store", "store resumably":
		if !target.Folder {
			// Store a new version of the target instead of a new file.
			parent = target
			name = ""
			req.baseCID = target.CID
		}
		key = fmt.Sprint(serial)
		content := contentOfSize(int64(serial))
		entry, err = storeFile(ctx, client, parent.ID, name, req.baseCID, content, kind == "store resumably")
	case "move":
		entry, err = applyStep(ctx, client, api.DriveStep{Move: target.ID, In: parent.ID, Name: name})
	case "delete":
		entry, err = applyStep(ctx, client, api.DriveStep{Delete: target.ID})
	case "restore":
		entry, err = applyStep(ctx, client, api.DriveStep{Undelete: target.ID})
	}

	req.outcome = w.outcomeOf(kind+" "+key, err)
	if kind == "make folder" && err == nil && entry.Name != name {
		req.outcome = "refused" // the folder already existed
	}
	w.add(req.outcome, 1)

	w.mu.Lock()
	defer w.mu.Unlock()
	if req.outcome == "done" {
		w.entries = append(w.entries, entry)
	}
	if kind != "delete" && kind != "restore" {
		w.requests[key] = req
		return
	}
	if req.outcome != "refused" {
		w.trashRequests[target.ID]++
	}
	if kind == "delete" && req.outcome == "done" {
		w.ackedDeletions[target.ID] = true
	}
}

// outcomeOf classifies a request's error. An error that the faults cannot explain fails the test.
func (w *folderWorkload) outcomeOf(request string, err error) string {
	if err == nil {
		return "done"
	}
	status := driveapi.Status(err)
	switch status {
	case http.StatusNotFound, http.StatusConflict, http.StatusPreconditionFailed:
		return "refused"
	}
	unavailable := status == 0 || status == http.StatusServiceUnavailable
	if !unavailable || errors.Is(err, driveapi.ErrLoggedOut) {
		w.t.Errorf("%s: got %d, %v, want status 503 or a network error", request, status, err)
	}
	return "unknown"
}

// applyStep performs one drive operation, and returns the entry that it affected.
func applyStep(ctx context.Context, client *driveapi.Client, step api.DriveStep) (api.DriveEntry, error) {
	response, err := client.BatchUpdate(ctx, step)
	if err != nil {
		return api.DriveEntry{}, err
	}
	return response.Entries[0], nil
}

// storeFile stores a file with a single PUT, optionally as a resumable upload.
func storeFile(
	ctx context.Context, client *driveapi.Client, parent, name, baseCID string, content []byte, resumable bool,
) (e api.DriveEntry, err error) {
	req := driveapi.Request{
		Method: http.MethodPut,
		Path:   "drive/" + parent,
		Query:  url.Values{"path": {name}},
		Header: map[string]string{},
		Body:   bytes.NewReader(content),
	}
	if baseCID != "" {
		req.Header["If-Match"] = baseCID
	}
	if resumable {
		// This header selects the resumable upload protocol. "?1" means true: the body is the whole file.
		req.Header["Upload-Complete"] = "?1"
	}
	err = client.Call(ctx, req, nil, &e)
	return e, err
}
