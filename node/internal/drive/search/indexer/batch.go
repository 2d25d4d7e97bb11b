package indexer

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/node/internal/drive/search/extract"
	"github.com/valise-mail/valise/node/internal/drive/search/textindex"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/node/internal/storage/blobs"
	"github.com/valise-mail/valise/node/store"
	"github.com/valise-mail/valise/replication"
)

// A task is a document that the index lacks.
type task struct {
	change
	document textindex.Key
	version  drive.Version
	isHeld   bool      // this node has a replica
	isRemote bool      // this node is a reader, but would read it over the network
	readers  []peer.ID // the nodes that extract its text; the others ask them for it
}

// appendTask adds the task for an entry's record, if it needs one.
func (l *lane) appendTask(tasks []task, tx *replication.Tx, c change, record []byte) []task {
	e, _, err := drivetree.DecodeEntry(c.key, record)
	t := task{change: c, document: KeyOf(e)}
	if err == nil && !l.needs(t.document) {
		return tasks
	}
	if err == nil {
		t.version, err = drive.VersionByNumber(tx, e.ID, e.Version)
	}
	var holders []peer.ID
	if err == nil {
		holders, err = l.Blobs.Copies.Holders(tx, t.version.Root)
	}
	if err != nil { // one file must not stop the others
		l.Cluster.Log.Debug("cannot index a file", "file", e.ID, "err", err)
		return tasks
	}
	t.document.Root = t.version.Root.Bytes()
	t.isHeld = slices.Contains(holders, l.Cluster.Identity.ID)
	t.readers = readersAmong(l.Cluster.Members.All(), holders)
	if l.pass == extract.Recognition && len(t.readers) > 1 { // all nodes choose the same one
		slices.Sort(t.readers)
		t.readers = t.readers[int(t.document.ID()[0])%len(t.readers):][:1]
	}
	inBucket, _ := l.Blobs.Store.InBucket(t.version.Root)
	t.isRemote = slices.Contains(t.readers, l.Cluster.Identity.ID) && (inBucket || !t.isHeld)
	return append(tasks, t)
}

func (l *lane) needs(key textindex.Key) bool {
	next, canRun := extract.NextPass(key.Format, l.Index.Outcome(key.ID()))
	return canRun && next == l.pass
}

// readersAmong returns the full nodes that have a replica. If only blocks-only nodes have one, it returns a single full
// node, at one of their sites if possible.
func readersAmong(members []cluster.Member, holders []peer.ID) (readers []peer.ID) {
	var sites []string
	var candidates []cluster.Member
	for _, m := range members {
		canRead := m.HasLedger() && !m.Witness
		switch isHolder := slices.Contains(holders, m.ID); {
		case isHolder && canRead:
			readers = append(readers, m.ID)
		case isHolder:
			sites = append(sites, m.Site)
		case canRead:
			candidates = append(candidates, m)
		}
	}
	if len(readers) > 0 || len(sites) == 0 || len(candidates) == 0 {
		return readers
	}
	nearby := slices.IndexFunc(candidates, func(m cluster.Member) bool { return slices.Contains(sites, m.Site) })
	return []peer.ID{candidates[max(0, nearby)].ID}
}

// flushInterval is how long documents are collected before they become searchable.
const flushInterval = 2 * time.Second

// A batch collects the documents of one run of a job.
type batch struct {
	*lane
	documents []textindex.Document
	has       map[textindex.ID]bool
	tasks     []task // those of documents, and the current ones
	weight    int
	flushedAt time.Time
	added     int64

	postponed   []change
	unreachable map[peer.ID]bool

	pacer pacer
}

func (l *lane) newBatch() (*batch, error) {
	return &batch{
		lane: l, has: map[textindex.ID]bool{}, unreachable: map[peer.ID]bool{},
		flushedAt: time.Now(), pacer: newPacer(l.activity),
	}, l.Index.Load()
}

func (b *batch) isDone(t task) bool {
	return b.has[t.document.ID()] || !b.needs(t.document)
}

// process reads or fetches each document, and postpones those that are not available.
func (b *batch) process(ctx context.Context, tasks []task) error {
	if len(tasks) > 0 && b.LowOnSpace() {
		return errors.New("the disk is almost full")
	}
	b.working.Add(1)
	defer b.working.Add(-1)
	b.tasks = append(slices.DeleteFunc(b.tasks, func(t task) bool { return !b.has[t.document.ID()] }), tasks...)
	// Another node's text is cheaper than the document from a bucket or a blocks-only node.
	if err := b.fetch(ctx, tasks, func(t task, _ peer.ID) bool { return t.isRemote }); err != nil {
		return err
	}

	self := b.Cluster.Identity.ID
	var missing []task
	for _, t := range tasks {
		if b.isDone(t) {
			continue
		}
		if !slices.Contains(t.readers, self) {
			missing = append(missing, t)
			continue
		}
		d, err := b.read(ctx, t)
		if err != nil {
			b.Cluster.Log.DebugContext(ctx, "cannot index a document yet", "root", t.version.Root, "err", err)
			missing = append(missing, t)
		} else if err := b.add(d); err != nil {
			return err
		}
		if err := b.pacer.pace(ctx); err != nil {
			return err
		}
	}

	err := b.fetch(ctx, missing, func(t task, node peer.ID) bool { return slices.Contains(t.readers, node) })
	for _, t := range slices.DeleteFunc(missing, b.isDone) {
		b.postponed = append(b.postponed, t.change)
	}
	return errors.Join(err, b.pacer.pace(ctx))
}

func (b *batch) read(ctx context.Context, t task) (textindex.Document, error) {
	d := textindex.Document{Key: t.document}
	if b.timeouts.isWaiting(d.ID()) {
		return d, extract.ErrTimeout
	}
	if b.pass == extract.Recognition {
		resume := lifecycle.Pause(ctx)
		b.recognising.Lock()
		resume()
		defer b.recognising.Unlock()
	}
	key, err := t.version.RootKey(b.Cluster.Keys)
	if err != nil {
		return d, err
	}
	var source store.Source = b.Blobs.Store
	if !t.isHeld {
		source = blobs.Source{Store: b.Blobs.Store, Copies: b.Blobs.Copies, Root: t.version.Root}
	}
	file, err := store.OpenFile(ctx, t.version.Root, key, source)
	if err != nil {
		return d, err
	}
	defer file.Close()

	d.Outcome = extract.Damaged // if a parser panics
	_ = lifecycle.Contain(ctx, b.Cluster.Log, "text extraction", func() error {
		d.Text, d.Outcome, err = extract.Read(ctx, d.Format, file, file.Size(), extract.Options{Pass: b.pass, Yield: b.yield})
		return nil
	})
	if errors.Is(err, extract.ErrTimeout) && b.timeouts.record(d.ID()) {
		d.Outcome, err = extract.TooLarge, nil
		if d.Text = b.Index.Get(d.Key).Text; d.Text != "" { // from an earlier pass
			d.Outcome = extract.Partial
		}
	}
	return d, err
}

func (b *batch) add(d textindex.Document) error {
	b.documents = append(b.documents, d)
	b.has[d.ID()] = true
	b.weight += d.Weight()
	if b.weight >= textindex.BatchWeight || time.Since(b.flushedAt) >= flushInterval || b.pass == extract.Recognition {
		return b.flush()
	}
	return nil
}

func (b *batch) flush() (err error) {
	if len(b.documents) > 0 {
		err = b.Index.Add(b.documents)
	}
	if err == nil {
		b.added += int64(len(b.documents))
		b.passOn()
	}
	b.documents, b.weight, b.flushedAt = nil, 0, time.Now()
	clear(b.has)
	return err
}

// passOn queues those of the batch's documents that need a later pass.
func (b *batch) passOn() {
	for _, t := range b.tasks {
		id := t.document.ID()
		if next, canRun := extract.NextPass(t.document.Format, b.Index.Outcome(id)); canRun && b.has[id] && next > b.pass {
			b.lanes[next].enqueue(change{key: t.key})
		}
	}
}

func (x *Indexer) activity() activity {
	return activity{commits: x.Cluster.Ledger.Status().Applied, messages: x.CountMessages()}
}
