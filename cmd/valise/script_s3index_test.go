//go:build external

package main

import (
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/valise-mail/valise/internal/testutil/s3test"
)

// TestIndexIsRebuiltFromBucket damages the store of a single node whose first pack is in a bucket.
func TestIndexIsRebuiltFromBucket(t *testing.T) {
	t.Parallel()
	bucket := s3test.Start(t).NewBucket(t)
	testscript.Run(t, testscript.Params{
		Files:               []string{"testdata/script/s3/index.txtar"},
		RequireExplicitExec: true,
		Setup: func(e *testscript.Env) error {
			e.Setenv("S3KEYS", fmt.Sprintf(`s3-url = %q\ns3-endpoint = %q\ns3-region = %q\ns3-credentials-file = %q`,
				bucket.Config("blocks").URL, bucket.Endpoint, s3test.Region, bucket.CredentialsFile))
			return setUpScript(e)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"waitup": waitUp, "capture": capture, "waitlink": waitLink, "waitremoved": waitRemoved,
			"waitcopies": waitCopies,
			// nopackdownload fails if the node has downloaded more than catalogs and small files.
			"nopackdownload": func(ts *testscript.TestScript, _ bool, _ []string) {
				if n := bucket.TakeCounts().Downloaded; n > 1<<20 {
					ts.Fatalf("downloaded %d bytes", n)
				}
			},
		},
	})
}

// waitremoved FILE waits until the file does not exist.
func waitRemoved(ts *testscript.TestScript, _ bool, args []string) {
	eventually(ts, func(context.Context) error {
		if _, err := os.Stat(ts.MkAbs(args[0])); !os.IsNotExist(err) {
			return fmt.Errorf("%s still exists", args[0])
		}
		return nil
	})
}
