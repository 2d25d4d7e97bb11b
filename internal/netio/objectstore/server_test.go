//go:build external

package objectstore_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/netio/objectstore"
	"github.com/valise-mail/valise/internal/testutil/s3test"
)

func expect(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got error %v, want %v", got, want)
	}
}

func open(t *testing.T, cfg objectstore.Config) *objectstore.Bucket {
	t.Helper()
	b, err := objectstore.Open(cfg)
	expect(t, err, nil)
	t.Cleanup(b.Close)
	return b
}

func create(t *testing.T, b *objectstore.Bucket, key, data string) error {
	return b.Put(t.Context(), key, strings.NewReader(data), int64(len(data)), objectstore.PutOptions{IfNoneMatch: true})
}

func read(t *testing.T, b *objectstore.Bucket, key string, offset, length int64) (string, error) {
	r, err := b.Get(t.Context(), key, offset, length)
	if err != nil {
		return "", err
	}
	defer r.Close()
	data, err := io.ReadAll(r)
	return string(data), err
}

func TestAgainstSeaweedFS(t *testing.T) {
	t.Parallel()
	server := s3test.Start(t)
	t.Run("faults", func(t *testing.T) { testFaults(t, server.NewBucket(t)) })
	t.Run("errors", func(t *testing.T) { testErrors(t, server.NewBucket(t)) })
	t.Run("multipart", func(t *testing.T) { testMultipart(t, server, server.NewBucket(t)) })
	t.Run("locked multipart", func(t *testing.T) { testLockedMultipart(t, server.NewLockedBucket(t)) })
	t.Run("no conditional writes", func(t *testing.T) { testWithoutCondition(t, server.NewLockedBucket(t)) })
	t.Run("race without conditional writes", func(t *testing.T) { testRaceWithoutCondition(t, server.NewBucket(t)) })
	t.Run("race with an ignored condition", func(t *testing.T) { testRaceWithIgnoredCondition(t, server.NewBucket(t)) })
	t.Run("object lock", func(t *testing.T) { testObjectLock(t, server.NewLockedBucket(t)) })
}

func testFaults(t *testing.T, remote *s3test.Bucket) {
	cfg := remote.Config("a/b")
	cfg.StallTimeout = 500 * time.Millisecond
	cfg.Attempts = 30
	b := open(t, cfg)
	expect(t, create(t, open(t, remote.Config("a/bc")), "neighbour", ""), nil)
	remote.SetPageSize(1)
	data := strings.Repeat("0123456789", 30_000)
	for i, fault := range []s3test.Fault{s3test.Stall, s3test.Unavailable, s3test.Truncate, s3test.LoseResponse, s3test.StallBody} {
		key := fmt.Sprint("dir/", i)
		remote.FailNext(fault)
		expect(t, create(t, b, key, data), nil)
		remote.FailNext(fault)
		if got, err := read(t, b, key, 7, 200_001); err != nil || got != data[7:200_008] {
			t.Errorf("fault %d: read %d bytes: %v", fault, len(got), err)
		}
		remote.FailNext(s3test.None, fault)
		count := 0
		for object, err := range b.List(t.Context(), "") {
			if err != nil || object.Key != fmt.Sprint("dir/", count) {
				t.Fatalf("fault %d: listed %v: %v", fault, object, err)
			}
			count++
		}
		if count != i+1 {
			t.Errorf("fault %d: listed %d objects, want %d", fault, count, i+1)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var last error
	for _, last = range b.List(ctx, "") {
		cancel()
	}
	expect(t, last, context.Canceled)
}

func testErrors(t *testing.T, remote *s3test.Bucket) {
	stat := func(cfg objectstore.Config) error {
		_, err := open(t, cfg).Stat(t.Context(), "key")
		return err
	}
	cfg := remote.Config("")
	b := open(t, cfg)
	expect(t, create(t, b, "key", "one"), nil)
	expect(t, create(t, b, "key", "two"), objectstore.ErrExists)
	_, err := read(t, b, "key", 1, 10)
	expect(t, err, io.ErrUnexpectedEOF)
	expect(t, stat(objectstore.Config{URL: cfg.URL, Endpoint: cfg.Endpoint, CredentialsFile: remote.CredentialsFile}), nil)
	expect(t, b.Delete(t.Context(), "key"), nil)
	expect(t, b.Delete(t.Context(), "key"), nil)
	expect(t, stat(cfg), objectstore.ErrNotFound)
	cfg.URL = "s3://missing"
	expect(t, stat(cfg), objectstore.ErrNoBucket)
	cfg.SecretKey = "wrong"
	expect(t, stat(cfg), objectstore.ErrDenied)
	remote.SetOutage(true)
	expect(t, stat(remote.Config("")), objectstore.ErrUnavailable)
}

func testObjectLock(t *testing.T, remote *s3test.Bucket) {
	b := open(t, remote.Config("p"))
	expect(t, create(t, b, "key", "one"), nil)
	object, err := b.Stat(t.Context(), "key")
	if err != nil || !object.RetainUntil.After(time.Now()) {
		t.Fatalf("%+v, %v", object, err)
	}
	later := object.RetainUntil.Add(time.Hour)
	expect(t, b.ExtendLock(t.Context(), "key", "GOVERNANCE", later), nil)
	expect(t, b.ExtendLock(t.Context(), "key", "GOVERNANCE", object.RetainUntil), nil)
	if got, err := b.Stat(t.Context(), "key"); !got.RetainUntil.Equal(later) || got.LockMode != "COMPLIANCE" {
		t.Errorf("after an extension to %v: %+v, %v", later, got, err)
	}
	expect(t, b.DeleteVersion(t.Context(), "key", object.VersionID), objectstore.ErrDenied)
	expect(t, b.Delete(t.Context(), "key"), nil)
	if versions, err := b.Versions(t.Context(), "key"); err != nil || len(versions) != 2 {
		t.Errorf("want a version and a delete marker, got %+v, %v", versions, err)
	}
}

// openMultipart returns a client with the smallest part size, and data that fills more than two parts.
func openMultipart(t *testing.T, remote *s3test.Bucket) (*objectstore.Bucket, string) {
	cfg := remote.Config("p")
	cfg.PartSize = 5 << 20
	return open(t, cfg), strings.Repeat("0123456789a", 1<<20)
}

func testMultipart(t *testing.T, server *s3test.Server, remote *s3test.Bucket) {
	b, data := openMultipart(t, remote)
	wantStored := func(key string) {
		t.Helper()
		if got, err := read(t, b, key, 0, -1); err != nil || got != data {
			t.Errorf("%s: read %d bytes: %v", key, len(got), err)
		}
		for upload := range server.Client.ListIncompleteUploads(t.Context(), remote.Name, "", true) {
			t.Errorf("%s: an upload was left behind: %+v", key, upload)
		}
	}
	const requests = 5 // the start, three parts and the completion
	for step := range requests {
		key := fmt.Sprint("lost-response-", step)
		remote.FailNext(append(make([]s3test.Fault, step), s3test.Unavailable, s3test.LoseResponse)...)
		expect(t, create(t, b, key, data), nil)
		wantStored(key)
	}

	remote.SetFaults(func(r *http.Request) s3test.Fault {
		if r.URL.Query().Get("partNumber") == "2" || r.Method == http.MethodDelete {
			return s3test.Disconnect
		}
		return s3test.None
	})
	expect(t, create(t, b, "key", data), objectstore.ErrUnavailable)
	remote.SetFaults(nil)
	_, err := b.Stat(t.Context(), "key")
	expect(t, err, objectstore.ErrNotFound)
	expect(t, create(t, b, "key", data), nil)
	expect(t, create(t, b, "key", data+"more"), objectstore.ErrExists)
	wantStored("key")
}

func testLockedMultipart(t *testing.T, remote *s3test.Bucket) {
	b, data := openMultipart(t, remote)
	expect(t, create(t, b, "key", data), nil)
	object, err := b.Stat(t.Context(), "key")
	expect(t, err, nil)
	expect(t, b.DeleteVersion(t.Context(), "key", object.VersionID), objectstore.ErrDenied)
}
