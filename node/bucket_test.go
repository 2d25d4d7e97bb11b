package node

import (
	"strings"
	"testing"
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
