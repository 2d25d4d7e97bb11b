//go:build long || external

package sync

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// runRandomWorkload runs rounds of random operations and faults on three clients, and checks after each round that they
// converge without losing a save.
func runRandomWorkload(t *testing.T, newThirdClient clientFactory, asTeam bool) {
	load := newWorkload(t, newThirdClient, asTeam)
	for round := 1; load.continues(); round++ {
		load.runRound()
		load.check(round)
	}
}

// A workload has one worker in each client's folder, and two that change the drive directly.
type workload struct {
	t       *testing.T
	seed    uint64
	saves   *saveLog
	clients []*syncClient

	workerCount          uint64
	localWorkers         []*worker
	apiWorker, davWorker *worker
}

func newWorkload(t *testing.T, newThirdClient clientFactory, asTeam bool) *workload {
	seed, _ := strconv.ParseUint(cmp.Or(os.Getenv("VALISE_CHAOS_SEED"), "1"), 10, 64)
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	drive := addUserWithDrive(t, ctx, cluster, "you@example.org")
	l := &workload{t: t, seed: seed, saves: &saveLog{saved: map[string]bool{}, discarded: map[string]bool{}}}

	// All clients but the first get a small disk.
	for i, newClient := range []clientFactory{newSyncClient, newSyncClient, newThirdClient} {
		disk := t.TempDir()
		hasSmallDisk := i > 0 && mountSmallDisk(t, disk)
		var sharing *team
		if asTeam && i == 2 { // this client is Bob's
			sharing = &team{ann: l.clients[0], id: l.clients[0].folder.ID, admin: cluster.Node(0).Admin()}
			share(t, drive, sharing.id)
			drive = addUserWithDrive(t, ctx, cluster, "bob@example.org")
			sharing.letBob("write")
		}
		client := newClient(t, drive, "Work", disk).start()
		w := l.newWorker(client)
		w.team, w.roams = sharing, asTeam
		w.hasSmallDisk = hasSmallDisk
		l.clients = append(l.clients, client)
		l.localWorkers = append(l.localWorkers, w)
	}
	l.apiWorker = l.newWorker(l.clients[0])
	l.davWorker = l.newWorker(l.clients[1])
	t.Cleanup(func() {
		if l.davWorker.davOperations == 0 {
			t.Error("no WebDAV operation succeeded")
		}
	})
	waitConverged(l.clients...)
	return l
}

func (l *workload) newWorker(client *syncClient) *worker {
	w := &worker{Rand: rand.New(rand.NewPCG(l.seed, l.workerCount)), syncClient: client, saves: l.saves}
	l.workerCount++
	return w
}

// continues reports whether another round is due.
func (l *workload) continues() bool {
	operations, _ := strconv.Atoi(cmp.Or(os.Getenv("VALISE_SCALE"), "3000"))
	return l.saves.operations < operations && !l.t.Failed()
}

// runRound runs all workers and the given functions concurrently.
func (l *workload) runRound(others ...func()) {
	var working sync.WaitGroup
	for _, other := range others {
		working.Go(other)
	}
	for _, w := range l.localWorkers {
		working.Go(w.runLocalRound)
	}
	working.Go(func() { repeatWithPauses(40, l.davWorker.davOperation) })
	repeatWithPauses(60, l.apiWorker.apiOperation)
	working.Wait()
}

// check verifies that the clients, the drive and the model agree.
func (l *workload) check(round int) {
	waitConverged(l.clients...)
	files := l.clients[0].files()
	maps.DeleteFunc(files, func(relPath, _ string) bool { return strings.HasSuffix(relPath, "/") })
	present := slices.Sorted(maps.Values(files))
	inDrive := l.apiWorker.contents(l.clients[0].folder)
	slices.Sort(inDrive)
	if !slices.Equal(present, inDrive) {
		l.t.Errorf("round %d: the drive and the clients have different files", round)
	}
	if lost := l.saves.check(l.t, present); len(lost) > 0 {
		l.explainLoss(lost[0])
	}
	l.t.Logf("seed %d, round %d: %d operations, %d by WebDAV, %d files",
		l.seed, round, l.saves.operations, l.davWorker.davOperations, len(present))
}

// explainLoss logs the changes of every file in the drive that has had the content, and the clients' last messages. A loss
// depends on timing, so it may not recur.
func (l *workload) explainLoss(content string) {
	ctx, drive := l.t.Context(), l.apiWorker.drive
	hadContent := map[string]bool{}
	for change, err := range drive.History(ctx, time.Now().Add(-time.Hour)) {
		must.OK(l.t, err)
		var version strings.Builder
		if !change.Folder && drive.Get(ctx, change.DriveEntry, &version) == nil && version.String() == content {
			hadContent[change.ID] = true
		}
		if hadContent[change.ID] {
			l.t.Logf("%s: %s %s in %s as %q, version %d: %.18s",
				change.At.Format(time.StampMilli), change.ID, change.What, change.Parent, change.Name, change.Version, version.String())
		}
	}
	l.t.Logf("%d files in the drive have had %.18s", len(hadContent), content)
	for _, c := range l.clients {
		l.t.Log(c.logTail())
	}
}
