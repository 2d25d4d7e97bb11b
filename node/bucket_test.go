package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/base/errhint"
)

func TestConfigRejectsInvalidBucket(t *testing.T) {
	t.Parallel()
	for _, line := range []string{`s3-recall = true`, `s3-url = "blocks"`, `s3-url = "s3://key:hunter2@blocks/a"`} {
		_, err := ParseConfig([]byte("organisation = 'example.org'\nsite = 'berlin'\n[store]\n" + line))
		if err == nil || !strings.Contains(err.Error(), "store.s3-") || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got error %v", line, err)
		}
	}
}

func TestReloadChangesRecallOnlyForTheSameBucket(t *testing.T) {
	t.Parallel()
	running := Config{Store: StoreConfig{S3URL: "s3://blocks/a"}}
	for _, file := range []StoreConfig{{S3URL: "s3://blocks/a", S3Recall: true}, {}, {S3URL: "s3://blocks/b"}} {
		running.copyReloadable(Config{Store: file})
		if !running.Store.S3Recall {
			t.Errorf("the recall is off after a reload with s3-url %q", file.S3URL)
		}
	}
}

func TestBlocksOnlyNodeRefusesABucket(t *testing.T) {
	t.Parallel()
	leader, _, _ := startPair(t, nil)
	c := initBlocksOnly(t, leader)
	c.Store.S3URL = "s3://blocks/nas"
	c.Store.S3Endpoint = "http://127.0.0.1:1"
	c.Store.S3CredentialsFile = filepath.Join(t.TempDir(), "credentials")
	credentials := "[default]\naws_access_key_id = key\naws_secret_access_key = secret\n"
	if err := os.WriteFile(c.Store.S3CredentialsFile, []byte(credentials), 0o600); err != nil {
		t.Fatal(err)
	}
	n, err := OpenBlocksOnly(t.Context(), c)
	if err == nil {
		closeAtEnd(t, n)
		t.Fatal("the node started")
	}
	if !strings.Contains(err.Error(), "blocks-only node cannot use a bucket") || !strings.Contains(errhint.Of(err), "s3-url") {
		t.Errorf("got %v, with the hint %q", err, errhint.Of(err))
	}
}
