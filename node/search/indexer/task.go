package indexer

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/search/extract"
	"github.com/valise-mail/valise/node/search/textindex"
	"github.com/valise-mail/valise/replication"
)

// A task is a document that needs a lane's pass.
type task struct {
	change
	document textindex.Key
	version  filerecords.Version
	readers  []peer.ID // the nodes that extract its text; the others ask them for it
	isHeld   bool      // this node has a replica
	// isCostly means that this node is a reader, but would read it over the network or recognise it. Asking all other
	// nodes for its text is cheaper.
	isCostly bool
}

// appendTask adds the task for an entry's record, if it needs one.
func (l *lane) appendTask(tasks []task, tx *replication.Tx, c change, record []byte) []task {
	e, err := drivetree.DecodeEntry(c.key, record)
	t := task{change: c, document: KeyOf(e)}
	if err == nil && !l.needs(t.document) {
		return tasks
	}
	if err == nil {
		t.version, err = filerecords.VersionByNumber(tx, e.ID, e.Version)
	}
	var holders []peer.ID
	if err == nil {
		holders, err = l.Blobs.Replicas.Holders(tx, t.version.Root)
	}
	if err != nil { // one file must not stop the others
		l.Cluster.Log.Debug("cannot index a file", "file", e.ID, "err", err)
		return tasks
	}
	t.document.Root = t.version.Root.Bytes()
	t.isHeld = slices.Contains(holders, l.Cluster.Identity.ID)

	abilities, progress := l.Abilities(), l.progressOf(t.document)
	t.readers = readersAmong(l.Cluster.Members.All(), holders, func(m cluster.Member) bool {
		return isIndexer(m) && !abilities.lacks(m.ID, progress)
	})
	if l.pass == extract.Recognition && len(t.readers) > 1 { // all nodes choose the same one
		slices.Sort(t.readers)
		t.readers = t.readers[int(t.document.ID()[0])%len(t.readers):][:1]
	}
	inBucket, _ := l.Blobs.Store.InBucket(t.version.Root)
	isCheap := t.isHeld && !inBucket && l.pass != extract.Recognition
	t.isCostly = slices.Contains(t.readers, l.Cluster.Identity.ID) && !isCheap
	return append(tasks, t)
}

func (x *Indexer) progressOf(key textindex.Key) extract.Progress {
	return extract.Progress{Format: key.Format, Outcome: x.Index.Outcome(key.ID())}
}

func (l *lane) needs(key textindex.Key) bool {
	progress := l.progressOf(key)
	return progress.NextPass() == l.pass && l.Abilities().CanContinue(progress)
}

// readersAmong returns the nodes that have a replica and can read the document. If there are none, it returns a single
// node that can, at the site of a replica if possible.
func readersAmong(members []cluster.Member, holders []peer.ID, canRead func(cluster.Member) bool) (readers []peer.ID) {
	var sites []string
	var candidates []cluster.Member
	for _, m := range members {
		switch isHolder := slices.Contains(holders, m.ID); {
		case isHolder && canRead(m):
			readers = append(readers, m.ID)
		case isHolder:
			sites = append(sites, m.Site)
		case canRead(m):
			candidates = append(candidates, m)
		}
	}
	if len(readers) > 0 || len(sites) == 0 || len(candidates) == 0 {
		return readers
	}
	nearby := slices.IndexFunc(candidates, func(m cluster.Member) bool { return slices.Contains(sites, m.Site) })
	return []peer.ID{candidates[max(0, nearby)].ID}
}
