//go:build external

package backupformat

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/internal/netio/objectstore"
	"github.com/valise-mail/valise/internal/testutil/s3test"
)

func TestBucket(t *testing.T) {
	t.Parallel()
	server := s3test.Start(t)
	run := func(name string, create func(testing.TB) *s3test.Bucket, test func(*testing.T, *s3test.Bucket, *Target)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			remote := create(t)
			test(t, remote, must(openBucket(t.Context(), remote.Config("valise"))))
		})
	}
	for name, test := range journalTests {
		run("journal: "+name, server.NewVersionedBucket, func(t *testing.T, _ *s3test.Bucket, target *Target) { test(t, target) })
	}
	run("requests for the journal", server.NewVersionedBucket, testRequestsForTheJournal)
	run("journal beside a stalled upload", server.NewBucket, testJournalBesideAStalledUpload)
	run("locked journal", server.NewLockedBucket, testLockedJournal)
	run("faults", server.NewBucket, testBucketFaults)
	run("traffic", server.NewBucket, testBucketTraffic)
	run("shared metadata", server.NewBucket, testBucketSharedMetadata)
	run("change sets", server.NewVersionedBucket, func(t *testing.T, _ *s3test.Bucket, target *Target) { playChanges(t, target, 1, 2) })
	run("content of change sets", server.NewBucket, func(t *testing.T, _ *s3test.Bucket, target *Target) {
		testGenerationReusesChangeSets(t, target)
	})
	run("requests for change sets", server.NewVersionedBucket, testRequestsForChangeSets)
	run("change sets without batch deletion", server.NewBucket, testChangeSetsWithoutBatchDeletion)
	run("locked change sets", server.NewLockedBucket, testLockedChangeSets)
	run("resume", server.NewBucket, testBucketResume)
	run("an outage is not damage", server.NewBucket, testBucketOutage)
	run("concurrent runs", server.NewBucket, testBucketConcurrentRuns)
	run("no permission to delete", server.NewBucket, testBucketWithoutDelete)
	run("healing", server.NewBucket, func(t *testing.T, _ *s3test.Bucket, target *Target) { testHealing(t, target) })
	run("versioning", server.NewVersionedBucket, testBucketVersioning)
	run("object lock", server.NewLockedBucket, testBucketObjectLock)
	run("locks are extended", server.NewLockedBucket, func(t *testing.T, remote *s3test.Bucket, target *Target) {
		testLocksAreExtended(t, server, remote, target)
	})
	run("expired files after locked ones", server.NewLockedBucket, func(t *testing.T, remote *s3test.Bucket, target *Target) {
		testExpiredFilesAfterLockedOnes(t, server, remote, target)
	})
	run("unreadable locks", server.NewVersionedBucket, testUnreadableLocks)
	run("stricter pruning", server.NewVersionedBucket, testStricterPruningIsNoLoss)
	run("hidden journal with misleading times", server.NewVersionedBucket, testHiddenJournalWithMisleadingTimes)
	run("hidden journal", server.NewLockedBucket, testHiddenJournal)
	run("secrets", server.NewLockedBucket, testSecretsInBucket)
	run("hidden generation", server.NewLockedBucket, testHiddenGeneration)
	run("no conditional writes", server.NewVersionedBucket, func(t *testing.T, remote *s3test.Bucket, target *Target) {
		remote.SetFaults(s3test.RejectConditions)
		testBucketConcurrentRuns(t, remote, target)
		stale := must(target.Journal(testKeys))
		text := appendLines(t, must(target.Journal(testKeys)), 2)
		wantError(t, appendText(stale, "its number is taken"), ErrConcurrent)
		wantJournal(t, target, text)
	})
}

func testBucketFaults(t *testing.T, remote *s3test.Bucket, _ *Target) {
	cfg := remote.Config("")
	cfg.StallTimeout = 2 * time.Second
	cfg.Attempts = 30
	remote.SetPageSize(3)
	remote.FailNext(s3test.Stall)
	faults := []s3test.Fault{s3test.Unavailable, s3test.Truncate, s3test.LoseResponse}
	requests := 0
	remote.SetFaults(func(*http.Request) s3test.Fault {
		requests++
		if requests%5 != 0 {
			return s3test.None
		}
		return faults[requests%len(faults)]
	})
	target := must(openBucket(t.Context(), cfg))
	testGenerations(t, target)
	wantJournal(t, target, appendLines(t, must(target.Journal(testKeys)), 8))
}

func isCAR(r *http.Request, method string) bool {
	return r.Method == method && strings.HasSuffix(r.URL.Path, ".car")
}

func testBucketTraffic(t *testing.T, remote *s3test.Bucket, target *Target) {
	src := newFakeSource()
	src.addFile("a", 100, 500)
	must(writeTo(t, target, src, Retention{Last: 1}))
	remote.TakeCounts()
	wantError(t, checkGeneration(target, 0, src), nil)
	if gets := remote.TakeCounts().Requests["GET"]; gets > 20 {
		t.Errorf("reading 101 blocks took %d requests", gets)
	}

	src.beforeBlock = func(id cid.Cid) {
		if id.Type() == cid.Raw {
			t.Error("a run without changes read file contents")
		}
	}
	metadata := carName(must(target.listCARs())[0].number)
	remote.SetFaults(func(r *http.Request) s3test.Fault {
		if isCAR(r, "GET") && !strings.HasSuffix(r.URL.Path, metadata) || isCAR(r, "PUT") {
			t.Errorf("a run without changes sent %s %s", r.Method, r.URL)
		}
		return s3test.None
	})
	must(writeTo(t, target, src, Retention{Last: 1}))
}

func testBucketResume(t *testing.T, remote *s3test.Bucket, target *Target) {
	h, uploads := history{}, 0
	remote.SetFaults(func(r *http.Request) s3test.Fault {
		if isCAR(r, "PUT") {
			uploads++
		}
		if uploads > 3 {
			return s3test.Disconnect
		}
		return s3test.None
	})
	_, err := writeTo(t, target, h.at(1), Retention{})
	wantError(t, err, objectstore.ErrUnavailable)
	remote.SetFaults(nil)
	if summary := must(writeTo(t, target, h.at(1), Retention{})); summary.New > 6 {
		t.Errorf("the second run wrote %d of %d blocks", summary.New, summary.Blocks)
	}
	h.want(t, target, 1)
}

func testBucketOutage(t *testing.T, remote *s3test.Bucket, target *Target) {
	src := history{}.at(1)
	must(writeTo(t, target, src, Retention{}))
	for _, suffix := range []string{".car", ".ledger"} {
		remote.SetFaults(func(r *http.Request) s3test.Fault {
			switch {
			case !strings.HasSuffix(r.URL.Path, suffix):
				return s3test.None
			case r.Header.Get("Range") == "":
				return s3test.Truncate
			}
			return s3test.Unavailable
		})
		if err := checkGeneration(target, 0, src); !errors.Is(err, objectstore.ErrUnavailable) || errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", suffix, err)
		}
	}

	remote.SetFaults(nil)
	wantError(t, target.remove(must(target.listCARs())[0].name), nil)
	wantError(t, checkGeneration(target, 0, src), ErrDamaged)
	must(writeTo(t, target, src, Retention{}))
	wantError(t, checkGeneration(target, 0, src), nil)
}

func testBucketConcurrentRuns(t *testing.T, _ *s3test.Bucket, target *Target) {
	h := history{}
	must(writeTo(t, target, h.at(1), Retention{Last: 1}))
	overtake := sync.OnceFunc(func() { // the second run frees the number that the slow one wants
		must(writeTo(t, target, h.at(2), Retention{Last: 1}))
		must(writeTo(t, target, h.at(3), Retention{Last: 1}))
	})
	slow := h.at(2)
	slow.beforeBlock = func(cid.Cid) { overtake() }
	_, err := writeTo(t, target, slow, Retention{Last: 1})
	wantError(t, err, ErrConcurrent)
	h.want(t, target, 3)
}

func writeTwoProtected(t *testing.T, target *Target) history {
	t.Helper()
	h := history{}
	must(writeTo(t, target, h.at(1), Retention{Last: 1}))
	if pruned := must(writeTo(t, target, h.at(2), Retention{Last: 1})).Pruned; len(pruned.Protected) != 1 {
		t.Errorf("protected generations: %v", pruned.Protected)
	}
	h.want(t, target, 1, 2)
	return h
}

func testBucketWithoutDelete(t *testing.T, remote *s3test.Bucket, target *Target) {
	remote.SetFaults(func(r *http.Request) s3test.Fault {
		if r.Method == http.MethodDelete {
			return s3test.Denied
		}
		return s3test.None
	})
	h := writeTwoProtected(t, target)
	remote.SetFaults(nil)
	must(target.Prune(PruneOptions{}))
	h.want(t, target, 2)
}

func testBucketVersioning(t *testing.T, _ *s3test.Bucket, target *Target) {
	testGenerations(t, target)
	if versions := must(target.storage.(bucket).objects.Versions(t.Context(), statePrefix)); len(versions) != 2 {
		t.Errorf("want only the two files of the last generation, got %+v", versions)
	}
}

func testBucketObjectLock(t *testing.T, _ *s3test.Bucket, target *Target) {
	writeTwoProtected(t, target)
	wantJournal(t, target, appendLines(t, must(target.Journal(testKeys)), 3))
	wantError(t, target.storage.(bucket).objects.Delete(t.Context(), stateName(1)), nil)
	if hidden := must(target.Inventory()).Unreadable; !slices.Equal(hidden, []uint64{1}) {
		t.Errorf("generations behind a delete marker: %v", hidden)
	}
}

func testStricterPruningIsNoLoss(t *testing.T, remote *s3test.Bucket, target *Target) {
	h := twoGenerations(t, target)
	remote.SetFaults(func(r *http.Request) s3test.Fault {
		if r.Method == http.MethodPut {
			return s3test.Denied
		}
		return s3test.None
	})
	must(elsewhere(target).Prune(PruneOptions{Retention: Retention{Last: 1}}))
	remote.SetFaults(nil)
	wantVerify(t, target, nil)

	must(writeTo(t, target, h.at(3), Retention{}))
	wantVerify(t, target, nil)
	wantError(t, target.removeGeneration(2), nil)
	wantVerify(t, target, ErrDamaged)
}
