package nodetest

import (
	"crypto/sha256"
	"os"
	"testing"
)

// sampleShare is how many cases of a model there are for each one that a sample runs.
const sampleShare = 8

// SkipUnlessSampled skips most cases of a large model if VALISE_SAMPLE is set. Its value decides which ones remain.
func SkipUnlessSampled(t *testing.T) {
	t.Helper()
	seed := os.Getenv("VALISE_SAMPLE")
	if seed != "" && sha256.Sum256([]byte(seed + t.Name()))[0]%sampleShare != 0 {
		t.Skip(`this case is not in the sample; "make test-models" runs all`)
	}
}
