//go:build external

package integration

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/netio/objectstore"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/s3test"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

func TestSingleNodeWithBucketFaults(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	bucket := s3test.Start(t).NewBucket(t)
	c := nodetest.Config(t)
	c.TestHooks.PackSize = 1 // one block in each pack
	c.Store.CacheSize = 0
	c.Store.S3URL = bucket.Config("blocks").URL
	c.Store.S3Endpoint = bucket.Endpoint
	c.Store.S3Region = s3test.Region
	c.Store.S3CredentialsFile = bucket.CredentialsFile
	n := nodetest.InitAndStart(t, c)
	account := string(nodetest.AddSender(t, n))
	_, err := n.Admin().Put(ctx, api.PutRequest{Account: account, Name: "plan"}, strings.NewReader("plan"))
	must.OK(t, err)
	offload := func() {
		_, err := n.Blobs.Store.Offload(ctx, func(context.Context) error { return nil })
		must.OK(t, err)
	}
	offload()

	t.Log("A backup waits for a busy bucket.")
	var busyUntil time.Time
	bucket.SetFaults(func(r *http.Request) s3test.Fault {
		if span := r.Header.Get("Range"); span == "" || strings.HasPrefix(span, "bytes=0-") { // not a block
			return s3test.None
		}
		if busyUntil.IsZero() {
			busyUntil = time.Now().Add(2 * time.Second)
		}
		if time.Now().Before(busyUntil) {
			return s3test.Unavailable
		}
		return s3test.None
	})
	target := t.TempDir()
	_, err = n.Backup(ctx, backup.Options{Dir: target})
	must.OK(t, err)
	offload()

	t.Log("A repair finds the files of an emptied prefix without a scrub.")
	client, err := objectstore.Open(bucket.Config("blocks"))
	must.OK(t, err)
	defer client.Close()
	for object, err := range client.List(ctx, "") {
		must.OK(t, err)
		must.OK(t, client.Delete(ctx, object.Key))
	}
	admin := n.Admin()
	keys, err := apitest.BackupKeys(ctx, admin)
	must.OK(t, err)
	done, err := admin.RestoreFile(ctx, api.RestoreFileRequest{Dir: target, Keys: keys.Keys, Damaged: true}, nil)
	if err != nil || !strings.Contains(strings.Join(done.Repaired, "\n"), "plan") {
		t.Errorf("repaired %q, error %v", done.Repaired, err)
	}
	if f := n.Blobs.Mover.Load().Findings()[0]; !strings.Contains(f.Mend, "s3-adopt") {
		t.Errorf("the finding does not say how to give up the prefix: %+v", f)
	}
}
