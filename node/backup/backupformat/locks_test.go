//go:build external

package backupformat

import (
	"net/http"
	"slices"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/valise-mail/valise/internal/netio/objectstore"
	"github.com/valise-mail/valise/internal/testutil/s3test"
)

func denyQuery(parameter string) func(*http.Request) s3test.Fault {
	return func(r *http.Request) s3test.Fault {
		if r.URL.Query().Has(parameter) {
			return s3test.Denied
		}
		return s3test.None
	}
}

func testLocksAreExtended(t *testing.T, server *s3test.Server, remote *s3test.Bucket, target *Target) {
	h, policy := history{}, Retention{Hourly: 24}
	wantLocked := func(generation uint64) {
		t.Helper()
		objects := target.storage.(bucket).objects
		want := must(objects.Stat(t.Context(), stateName(generation))).RetainUntil
		_, cars, err := target.survey()
		wantError(t, err, nil)
		files := must(target.listJournal())
		for _, car := range cars[generation] {
			files = append(files, fileInfo{name: carPath(car)})
		}
		for _, file := range files {
			if got := must(objects.Stat(t.Context(), file.name)).RetainUntil; !got.After(want) {
				t.Errorf("generation %d is locked until %v, but %s until %v", generation, want, file.name, got)
			}
		}
	}
	appendLines(t, must(target.Journal(testKeys)), 2)
	must(writeTo(t, target, h.at(1), policy))

	// A longer period has the same effect as the passage of time.
	err := server.Client.SetObjectLockConfig(t.Context(), remote.Name, new(minio.Compliance), new(uint(30)), new(minio.Days))
	wantError(t, err, nil)
	for generation := uint64(2); generation < 6; generation += 2 { // a failure with all files due, and with only new ones
		remote.SetFaults(denyQuery("retention"))
		_, err = writeTo(t, target, h.at(generation), policy)
		wantError(t, err, objectstore.ErrDenied)
		remote.SetFaults(nil)
		must(writeTo(t, target, h.at(generation+1), policy))
		wantLocked(generation + 1)
	}

	remote.SetFaults(func(r *http.Request) s3test.Fault {
		old := r.URL.Path < "/"+remote.Name+"/valise/"+carPath(firstCARAfter(5))
		if old && (isCAR(r, "HEAD") || isCAR(r, "PUT")) {
			t.Errorf("a run within the margin sent %s %s", r.Method, r.URL)
		}
		return s3test.None
	})
	must(writeTo(t, target, h.at(6), policy))
	remote.SetFaults(nil)
	wantLocked(6)
}

// To credentials that may not read locks, a locked bucket looks like this versioned one.
func testUnreadableLocks(t *testing.T, remote *s3test.Bucket, target *Target) {
	for _, rule := range []func(*http.Request) s3test.Fault{denyQuery("retention"), nil} {
		remote.SetFaults(rule)
		summary := must(writeTo(t, target, goldenSource(), Retention{}))
		if got := summary.Pruned.Remaining.Condition.Unlocked; got != (rule != nil) {
			t.Errorf("generation %d: Unlocked is %t", summary.Header.State, got)
		}
	}
}

func testSecretsInBucket(t *testing.T, _ *s3test.Bucket, target *Target) {
	file, current := exported(testKeys), rotated(testKeys, 2)
	writeRotated(t, target, current, file)
	objects := target.storage.(bucket).objects
	want := must(objects.Stat(t.Context(), stateName(1))).RetainUntil
	for _, stored := range must(target.list(secretsPrefix)) {
		if got := must(objects.Stat(t.Context(), stored.name)).RetainUntil; !got.After(want) {
			t.Errorf("the generation is locked until %v, but %s until %v", want, stored.name, got)
		}
	}
	hide(t, target, secretsPrefix)
	wantCompleted(t, target, 1, file, current)
}

// Files whose locks were extended can outlast newer ones.
func testExpiredFilesAfterLockedOnes(t *testing.T, server *s3test.Server, remote *s3test.Bucket, target *Target) {
	locked := writeWeeks(t, target, 3)
	wantError(t, server.Client.SetObjectLockConfig(t.Context(), remote.Name, nil, nil, nil), nil)
	writeWeeks(t, target, 3)

	wantError(t, target.pruneJournal(), nil)
	remaining := slices.DeleteFunc(journalFiles(target), func(name string) bool { return slices.Contains(locked, name) })
	if !slices.Equal(remaining, segment{first: 1, last: 12}.names()) {
		t.Errorf("these unlocked files remain: %q", remaining)
	}
	wantJournal(t, target, "full")
}
