//go:build long

package storage

import (
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/iotest"

	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// A resumable upload is stored in pieces. If one of them is lost, resuming can never complete the file.
func TestUploadStartsAgainIfAPieceIsLost(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir()) // for the marker of the upload
	for name, choose := range map[string]func([]blocks.Block) blocks.Block{
		"joining the pieces fails": func(piece []blocks.Block) blocks.Block { return piece[firstChunkIndex] },
		"appending a piece fails":  func(piece []blocks.Block) blocks.Block { return piece[len(piece)-1] },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			lab := newDeltaLab(t, 1)
			var patches atomic.Int32
			lab.proxy.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
				if r.Method != http.MethodPatch {
					return pass()
				}
				switch patches.Add(1) {
				case 1:
					r.Body = io.NopCloser(io.MultiReader(io.LimitReader(r.Body, 16<<20), iotest.ErrReader(io.ErrClosedPipe)))
				case 2:
					pieces := lab.pieces()
					for _, piece := range pieces {
						lab.corrupt(choose(piece))
					}
					lab.scrub(0)
					lab.awaitLost(len(pieces))
				}
				return pass()
			})

			content := clustertest.RandomBytes(20 << 20)
			lab.copyToDrive(lab.drive, content, "large")
			lab.expectContent("large", content)
			lab.awaitLost(0)
			if patches.Load() < 3 {
				t.Errorf("the upload took %d requests, so it did not start again", patches.Load())
			}
		})
	}
}

// pieces returns the blocks of each stored piece, in the form of blocksOf.
func (lab *deltaLab) pieces() (pieces [][]blocks.Block) {
	for id := range clustertest.BlocksOn(lab.t, lab.Host(0)) {
		if id.Type() != cid.Raw && id.String() != lab.source.CID {
			pieces = append(pieces, lab.blocksOf(id.String()))
		}
	}
	return pieces
}
