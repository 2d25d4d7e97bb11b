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
