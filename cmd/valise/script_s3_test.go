//go:build external

package main

import (
	"context"
	"fmt"
	"net/http"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/valise-mail/valise/internal/testutil/s3test"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup/backupformat"
)

// TestBackupToS3 runs the backup commands against an unreliable S3 server.
func TestBackupToS3(t *testing.T) {
	t.Parallel()
	bucket := s3test.Start(t).NewBucket(t)
	bucket.SetPageSize(3)
	faults := []s3test.Fault{s3test.Unavailable, s3test.Truncate, s3test.LoseResponse}
	requests := 0
	bucket.SetFaults(func(*http.Request) s3test.Fault {
		requests++
		if requests%20 != 0 {
			return s3test.None
		}
		return faults[requests%len(faults)]
	})

	testscript.Run(t, testscript.Params{
		Files:               []string{"testdata/script/s3/backup.txtar"},
		RequireExplicitExec: true,
		Setup: func(e *testscript.Env) error {
			e.Vars = append(e.Vars, bucket.Env()...)
			e.Setenv("TARGET", bucket.Config("valise").URL)
			e.Setenv("CREDENTIALS", bucket.CredentialsFile)
			return setUpScript(e)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"waitup": waitUp, "capture": capture, "waitlink": waitLink, "waitjournal": waitJournal, "waitbackups": waitBackups,
		},
	})
}

// waitbackups DIR COUNT waits until the node in DIR has recorded that many finished generations.
func waitBackups(ts *testscript.TestScript, _ bool, args []string) {
	eventually(ts, func(ctx context.Context) error {
		resp, err := api.Dial(ts.MkAbs(args[0])).Backups(ctx)
		if err == nil && (fmt.Sprint(len(resp.Backups)) != args[1] || resp.Backups[len(resp.Backups)-1].PruneAt == nil) {
			return fmt.Errorf("backups: %+v", resp.Backups)
		}
		return err
	})
}

// waitjournal DIR waits until the journal in $TARGET has grown since the last call. It gets the keys from the node in DIR.
func waitJournal(ts *testscript.TestScript, _ bool, args []string) {
	exported, err := apitest.BackupKeys(context.Background(), api.Dial(ts.MkAbs(args[0])))
	ts.Check(err)
	keys, err := backupformat.DecodeKeys(exported.Keys)
	ts.Check(err)
	options := backupformat.S3Options{Endpoint: ts.Getenv("AWS_ENDPOINT_URL_S3"), CredentialsFile: ts.Getenv("CREDENTIALS")}
	eventually(ts, func(ctx context.Context) error {
		target, err := backupformat.OpenTarget(ctx, nil, ts.Getenv("TARGET"), options)
		ts.Check(err)
		defer target.Close()
		journal, err := target.Journal(keys)
		ts.Check(err)
		last := fmt.Sprint(journal.Last())
		if journal.IsEmpty() || last == ts.Getenv("LAST_SEGMENT") {
			return fmt.Errorf("the journal ends with segment %s", last)
		}
		ts.Setenv("LAST_SEGMENT", last)
		return err
	})
}
