package node

import (
	"fmt"
	"math"
	"runtime/debug"

	"github.com/valise-mail/valise/internal/base/syslimits"
)

// A budget holds the concurrency limits that keep a node's memory use below the Go memory limit, which "valise serve"
// derives from the machine's memory.
type budget struct {
	conns         int // connections per web server
	tlsConns      int // connections per web server with TLS
	metricsConns  int
	waitingConns  int // further connections that wait for changes
	mailSessions  int
	openFiles     int   // files being read
	messages      int   // incoming messages; also blobs being encrypted, half for mail and half for uploads
	spoolMemory   int64 // bytes per message
	previewMemory int64 // bytes for decoding an image, one at a time
	hashes        int   // concurrent password hashes
}

// maxConns is the connection limit of a web server when memory is plentiful.
const maxConns = 4096

// baseMemory is what a node needs before any goes to clients that wait for changes. They can have half of the rest.
const baseMemory = 256 << 20

// Approximate memory costs in bytes. An open file holds up to four chunks. A message holds its current chunks and those
// that slower peers have not received yet.
const (
	connCost     = 24 << 10
	tlsConnCost  = 64 << 10
	waitingCost  = 64 << 10
	openFileCost = 8 << 20
	messageCost  = 12 << 20
	hashCost     = 64 << 20
)

// memoryLimit returns the Go memory limit. A negative argument reads the limit without changing it.
func memoryLimit() int64 { return debug.SetMemoryLimit(-1) }

// budgetFor divides a memory limit: up to an eighth for each web server's connections, a sixth for open files, a third
// for messages and uploads, and an eighth for password hashes. Each share has a minimum, so that a small node still
// works. If there is no limit, 4 GiB is assumed.
func budgetFor(limit int64) budget {
	if limit == math.MaxInt64 {
		limit = 4 << 30
	}
	// share returns how many items of the given cost fit into bytes, clamped to the range lo to hi.
	share := func(bytes, cost, lo, hi int64) int { return int(min(max(bytes/cost, lo), hi)) }
	return budget{
		conns:         share(limit/8, connCost, 256, maxConns),
		tlsConns:      share(limit/8, tlsConnCost, 128, maxConns),
		waitingConns:  share((limit-baseMemory)/2, waitingCost, 0, 100_000),
		openFiles:     share(limit/6, openFileCost, 4, 256),
		messages:      share(limit/3, messageCost, 4, 500),
		spoolMemory:   min(max(limit/4096, 64<<10), 1<<20),
		previewMemory: min(limit/8, 160<<20),
		hashes:        share(limit/8, hashCost, 1, 4),
	}
}

// partnerTransfers returns how many files can be in transfer to one partner organisation, and how many from it. They are
// in addition to openFiles, so that a partner that stalls does not hold up local users.
func (b budget) partnerTransfers() int { return min(max(b.openFiles/4, 4), 32) }

// lowDescriptorLimit is the file descriptor limit below which the operator is warned.
const lowDescriptorLimit = 2048

// capToDescriptors lowers the connection limits so that clients cannot use up the file descriptors that the ledger, the
// store and connections to other nodes need. The shares allow for extra descriptors: a web server uses a quarter more
// for connections that it is rejecting, an upload may have a spool file, and a mail session also connects to its next
// hop.
func (b budget) capToDescriptors(descriptors int) budget {
	// Reserve three eighths for the node itself (between 128 and 3200), but leave clients at least 48.
	reserved := min(max(descriptors/8*3, 128), 3200)
	forClients := max(descriptors-reserved, 48)
	b.waitingConns = min(b.waitingConns, max(forClients-3000, 0)/4*3)
	forClients -= b.waitingConns
	b.conns = min(b.conns, forClients/5)
	b.tlsConns = min(b.tlsConns, forClients/5)
	b.metricsConns = min(b.conns, max(forClients/32, 4))
	b.mailSessions = min(500, forClients/12)
	return b
}

// descriptorWarning returns a warning if the file descriptor limit is low, and "" otherwise.
func (b budget) descriptorWarning() string {
	if n := syslimits.Descriptors(); n < lowDescriptorLimit {
		return fmt.Sprintf("this node may open only %d files, so it admits %d connections at each web server and %d "+
			"mail sessions: raise the hard limit (LimitNOFILE=65536)", n, b.conns, b.mailSessions)
	}
	return ""
}
