//go:build long

package sync

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// Files are changed on three clients, through the API and over WebDAV, while clients are killed, requests are dropped
// and disks fill up. Addresses change, proxies answer in the node's place, and a user's access and the quota vary.
// All must end up with the same files. Every file must have been saved by some worker, and every
// save must survive unless a worker that had read it discarded it.
//
// The seed determines the operations, but not their timing. VALISE_SCALE sets their number. Full disks are simulated
// only when running as root.
//
//test:race
func TestSyncConvergesUnderRandomFaults(t *testing.T) {
	t.Parallel()
	runRandomWorkload(t, newSyncClient, true /* asTeam */)
}

// Large files are created and replaced in both directions. Once a prefetch is under way, clients are killed and requests
// are dropped, also around the commit. Both clients must end up with exactly the last saves.
func TestPrefetchingConvergesUnderRandomFaults(t *testing.T) {
	t.Parallel()
	seed, _ := strconv.ParseUint(cmp.Or(os.Getenv("VALISE_CHAOS_SEED"), "1"), 10, 64)
	r := rand.New(rand.NewPCG(seed, 0))
	first, second := startClientsOnOneNode(t)
	clients := []*syncClient{first, second}
	saved := map[string]bool{}

	for range 6 {
		r.Shuffle(len(clients), reflect.Swapper(clients))
		name := string(rune('a' + r.IntN(3)))
		upload := saveFilm(clients[0], clients[1], name)
		saved[name] = true
		for i := range 4 {
			upload.released.Store(i > 0)
			time.Sleep(time.Duration(r.IntN(300)) * time.Millisecond)
			if c := clients[r.IntN(len(clients))]; r.IntN(3) == 0 {
				c.Intercept(dropRandomly)
			} else {
				c.stop(os.Kill)
				c.start()
			}
		}
		first.Restore()
		second.Restore()
		waitForFilm(clients[0], clients[1], name)
		waitConverged(first, second)
	}
	for _, c := range clients {
		if got, want := slices.Sorted(maps.Keys(c.files())), slices.Sorted(maps.Keys(saved)); !slices.Equal(got, want) {
			t.Errorf("seed %d: a client has %q, want %q", seed, got, want)
		}
	}
}

func startPeerWithSmallDisk(t *testing.T) (client, peer *syncClient, resize func(int)) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	drive := addUserWithDrive(t, ctx, cluster, "you@example.org")
	disk := t.TempDir()
	if !mountSmallDisk(t, disk) {
		t.Skip("mounting a small disk needs root")
	}
	client = newSyncClient(t, drive, "Work", t.TempDir()).start()
	peer = newSyncClient(t, drive, "Work", disk).start()
	waitConverged(client, peer)
	return client, peer, func(size int) {
		must.OK(t, syscall.Mount("none", disk, "tmpfs", syscall.MS_REMOUNT, "size="+strconv.Itoa(size)))
	}
}

func TestPrefetchThatFillsTheDiskIsRemoved(t *testing.T) {
	client, peer, resize := startPeerWithSmallDisk(t)
	resize(2 * filmSize)
	peer.Before("GET", "/content", func() { resize(smallDiskSize) })

	beginFilm(client, "film")
	peer.waitFor("the prefetch to fail", func() bool { return peer.Transferred() > smallDiskSize-1<<20 && peer.prefetched() == 0 })
	client.sh("echo 1 >note")
	peer.waitForFiles("note=1")
}

func TestFilesBeyondTheFreeSpaceAreNotDownloaded(t *testing.T) {
	client, peer, resize := startPeerWithSmallDisk(t)
	peer.TransfersAtMost(11<<20, func() {
		peer.whileStopped(func() { client.save("for i in 1 2 3; do head -c 10M /dev/urandom >$i; done") })
		peer.waitFor("two to wait", func() bool { return strings.Count(peer.status().String(), "no space left") == 2 })
	})
	resize(2 * filmSize)
	waitConverged(client, peer)
}
