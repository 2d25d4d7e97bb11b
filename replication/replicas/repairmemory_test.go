//go:build long

package replicas

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/metrics"
	"strconv"
	"testing"
	"time"

	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/replication/replicas/internal/placement"
	"github.com/valise-mail/valise/replication/replicas/internal/records"
	"github.com/valise-mail/valise/replication/replicas/internal/replicastest"
)

// A node fetches a long missing list and as many roots in Incoming partitions, with a real ledger and network.
// VALISE_SCALE overrides the number of files. The test is not parallel, because it measures the heap.
//
//test:norace
func TestRepairMemoryIsFlat(t *testing.T) {
	files := 50_000
	if n, err := strconv.Atoi(os.Getenv("VALISE_SCALE")); err == nil {
		files = n
	}
	cl := newCluster(t, replicaCount(2), "a")
	db := dbLedger{realLedgers(t, cl)[0]}
	holder, lagging := cl.peers[0], cl.add("b")
	source := generatedDisk{holder.disk, make(map[uint64]uint32)}
	for i, p := range cl.peers {
		cfg := cl.config(i)
		cfg.Logger = nil
		cfg.Announce = nil
		cfg.Unchecked = nil
		cfg.NewBatch = func(bool) Batch { return discardingBatch{} }
		if p == holder {
			cfg.Disk = source
		}
		var err error
		p.Manager, err = open(cfg, db)
		must.OK(t, err)
		defer p.close()
	}
	cl.start()
	recordUnderReplicated(t, holder, lagging, source, files)

	runtime.GC()
	before := liveHeap()
	peak := before
	lagging.run()
	for pending := true; pending; time.Sleep(200 * time.Millisecond) {
		peak = max(peak, liveHeap())
		must.OK(t, db.View(func(tx scanner) error {
			table, err := holder.tables.table(tx)
			pending = countState(&table, placement.Incoming) > 0 || hasKeys(tx, records.MissingKeys(lagging.id()))
			return err
		}))
	}
	result := fmt.Sprintf("repairing %d files took the live heap from %d to %d MiB", files, before>>20, peak>>20)
	if peak-before > 128<<20 {
		t.Fatal(result)
	}
	t.Log(result)
}

// recordUnderReplicated records files that only holder has. lagging is Incoming in the first half of the partitions,
// and has the others in its missing list.
func recordUnderReplicated(t *testing.T, holder, lagging *testPeer, source generatedDisk, files int) {
	const perTransaction = 500
	for first := 0; first < files; first += perTransaction {
		must.OK(t, holder.db.Update(t.Context(), func(tx ledgerTx) (err error) {
			for i := first; i < min(first+perTransaction, files); i++ {
				placed := Placed{Root: source.add(uint32(i)), Partition: uint16(i % Partitions), Replicas: []Replica{holder.replica()}}
				if placed.Partition < Partitions/2 {
					placed.Replicas = append(placed.Replicas, lagging.replica())
				}
				err = errors.Join(err, holder.Record(tx, placed))
			}
			return err
		}))
	}

	table, err := holder.readTable()
	must.OK(t, err)
	row := placement.WithHeld(table.Rows[0], holder.id())
	for i := range row {
		if row[i].Node == lagging.id() {
			row[i].State = Incoming
		}
	}
	for partition := range Partitions / 2 {
		table.Rows[partition] = row
	}
	must.OK(t, holder.db.Update(t.Context(), func(tx ledgerTx) error {
		for g := range placement.TableKeys {
			tx.Put(records.TableKey(g), records.GroupOf(&table, g).Encode())
		}
		return nil
	}))
}

func liveHeap() int64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}

// A generatedDisk computes its files from their numbers.
type generatedDisk struct {
	*memDisk
	numbers map[uint64]uint32 // by shortHash
}

func shortHash(id cid.Cid) uint64 { return binary.BigEndian.Uint64(id.Hash()[2:]) }

func generatedFile(number uint32) testFile {
	return fileOf(replicastest.BlockOf(binary.BigEndian.AppendUint32(nil, number), cid.Raw))
}

func (d generatedDisk) add(number uint32) (root cid.Cid) {
	f := generatedFile(number)
	for _, id := range f.cids() {
		d.numbers[shortHash(id)] = number
	}
	return f.root
}

func (d generatedDisk) Block(_ context.Context, id cid.Cid) (blocks.Block, error) {
	f := generatedFile(d.numbers[shortHash(id)])
	if id == f.root {
		return f.blocks[1], nil
	}
	return f.blocks[0], nil
}

type discardingBatch struct{}

func (discardingBatch) Add(context.Context, blocks.Block) error { return nil }
func (discardingBatch) Touch(cid.Cid) (bool, error)             { return true, nil }
func (discardingBatch) Commit(context.Context) error            { return nil }
func (discardingBatch) Abort()                                  {}
