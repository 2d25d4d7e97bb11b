package node_test

import (
	"runtime"
	"testing"
	"weak"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// No goroutine, timer or package variable keeps a closed node in memory.
func TestAClosedNodeIsGarbageCollected(t *testing.T) {
	var closed weak.Pointer[node.Node]
	t.Run("use", func(t *testing.T) {
		n, _, _ := nodetest.NewWithLink(t)
		closed = weak.Make(n.Node)
	})
	nodetest.Eventually(t, "the closed node to be collected", func() bool {
		runtime.GC()
		return closed.Value() == nil
	})
}
