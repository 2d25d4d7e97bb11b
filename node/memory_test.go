package node

import (
	"math"
	"testing"
)

// The concurrency limits fit into the memory limit and leave space for the rest of the program.
func TestBudget(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name  string
		limit int64
		want  budget
	}{
		{
			"1 MiB",
			1 << 20,
			budget{
				conns:         256,
				tlsConns:      128,
				openFiles:     4,
				messages:      4,
				spoolMemory:   64 << 10,
				previewMemory: 128 << 10,
				hashes:        1,
			},
		},
		{
			"256 MiB",
			256 << 20,
			budget{
				conns:         1365,
				tlsConns:      512,
				openFiles:     5,
				messages:      7,
				spoolMemory:   64 << 10,
				previewMemory: 32 << 20,
				hashes:        1,
			},
		},
		{
			"1 GiB",
			1 << 30,
			budget{
				conns:         maxConns,
				tlsConns:      2048,
				waitingConns:  6144,
				openFiles:     21,
				messages:      28,
				spoolMemory:   256 << 10,
				previewMemory: 128 << 20,
				hashes:        2,
			},
		},
		{
			"none",
			math.MaxInt64,
			budget{
				conns:         maxConns,
				tlsConns:      maxConns,
				waitingConns:  30720,
				openFiles:     85,
				messages:      113,
				spoolMemory:   1 << 20,
				previewMemory: 160 << 20,
				hashes:        4,
			},
		},
		{
			"64 GiB",
			64 << 30,
			budget{
				conns:         maxConns,
				tlsConns:      maxConns,
				waitingConns:  100000,
				openFiles:     256,
				messages:      500,
				spoolMemory:   1 << 20,
				previewMemory: 160 << 20,
				hashes:        4,
			},
		},
	}
	for _, c := range tests {
		if got := budgetFor(c.limit); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

// Clients cannot use up the reserved file descriptors.
func TestDescriptorBudget(t *testing.T) {
	t.Parallel()
	for descriptors, reserve := range map[int]int{256: 120, 1024: 384, 4096: 1536, 20_000: 3200, math.MaxInt32: 3200} {
		b := budgetFor(math.MaxInt64).capToDescriptors(descriptors)
		// Add up the worst case; see capToDescriptors.
		webConns := 2*b.conns + b.metricsConns // the files, app and metrics servers
		beingRejected := webConns / 4
		uploadSpools := b.conns
		mail := 3 * b.mailSessions // the client, a spool file and the next hop
		used := webConns + beingRejected + uploadSpools + mail + b.waitingConns
		if used > descriptors-reserve {
			t.Errorf("of %d descriptors, clients may use %d, want %d reserved: %+v", descriptors, used, reserve, b)
		}
		if b.mailSessions < 10 || b.tlsConns > b.conns {
			t.Errorf("%d descriptors: got %+v, want at least 10 mail sessions and tlsConns <= conns", descriptors, b)
		}
	}
}
