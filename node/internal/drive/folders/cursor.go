package folders

import (
	"context"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/replication"
)

// A cursor tells the change feed where a client left off. It consists of the name of the ledger (the replicated
// metadata database) and a position, which is an 8-byte log index followed by the 4-byte number of a change within that
// log entry. Clients see both fields in base 32.
//
// After a rollback to a snapshot, the same log indexes are used again for other changes. To detect that, a cursor also
// carries a tag: a hash of the history that led to the position (drivetree.HistoryAt). Older releases must accept the
// cursor during a rolling upgrade, so it cannot grow, and the tag is hidden in the existing bytes:
//
//   - If the position is the end of a log entry, the change number only has to be higher than any real one. Its top bit
//     is set, and the other 31 bits hold the tag.
//   - If the position is inside a log entry, the change number is needed, so the tag is XORed into the second half of
//     the ledger's name. Older nodes then tell the client to start over. Such a cursor is only issued if the changes of
//     one log entry do not fit on a page.
//
// Older releases issue cursors without a tag. These are accepted unverified.
type cursor struct {
	ledgerName     [8]byte
	taggedPosition drivetree.Position
}

const (
	changeNumberOffset = 8 // where the change number starts in a position
	nameTagOffset      = 4 // where the half of a ledger name starts that may be XORed with the tag

	// endOfEntry is the top bit of a change number. No log entry has that many changes.
	endOfEntry = 1 << 31
)

var cursorEncoding = base32.StdEncoding.WithPadding(base32.NoPadding)

func (c cursor) String() string {
	return strings.ToLower(cursorEncoding.EncodeToString(append(c.ledgerName[:], c.taggedPosition[:]...)))
}

var errCursor = errkind.Invalidf("invalid cursor: use the one from the previous response, or none to start")

func parseCursor(text string) (c cursor, err error) {
	b, err := cursorEncoding.DecodeString(strings.ToUpper(text))
	if err != nil || len(b) != len(c.ledgerName)+len(c.taggedPosition) {
		return c, errCursor
	}
	n := copy(c.ledgerName[:], b)
	copy(c.taggedPosition[:], b[n:])
	return c, nil
}

func (c cursor) atEndOfEntry() bool {
	return binary.BigEndian.Uint32(c.taggedPosition[changeNumberOffset:])&endOfEntry != 0
}

// position returns the cursor's position without the tag.
func (c cursor) position() drivetree.Position {
	if c.atEndOfEntry() {
		return drivetree.PositionAfter(c.taggedPosition.Index())
	}
	return c.taggedPosition
}

// ledgerName identifies the ledger. A recovery, a restore and a declared rollback each change it.
func (f *Folders) ledgerName(tx *replication.Tx) (name [8]byte) {
	h := sha256.New()
	h.Write([]byte(f.Cluster.Ledger.Lineage()))
	h.Write(links.RestoredAt(tx))
	h.Write(drivetree.DeclaredRollback(tx))
	copy(name[:], h.Sum(nil))
	return name
}

// cursorAt returns the cursor for a position that tx has reached.
func (f *Folders) cursorAt(tx *replication.Tx, at drivetree.Position) cursor {
	c := cursor{f.ledgerName(tx), at}
	sum := sha256.Sum256(drivetree.HistoryAt(tx, at.Index()))
	tag := binary.BigEndian.Uint32(sum[:])
	if c.atEndOfEntry() {
		binary.BigEndian.PutUint32(c.taggedPosition[changeNumberOffset:], endOfEntry|tag)
	} else {
		secondHalf := c.ledgerName[nameTagOffset:]
		binary.BigEndian.PutUint32(secondHalf, binary.BigEndian.Uint32(secondHalf)^tag)
	}
	return c
}

// A cursorState is the result of checking a cursor against this node's copy of the ledger.
type cursorState int

const (
	cursorValid       cursorState = iota
	cursorOtherLedger             // issued before a recovery, a restore or a declared rollback
	cursorLost                    // issued in a history that a rollback discarded
	cursorAhead                   // follows changes that this copy lacks: the copy is behind, or they were lost
	cursorPruned                  // too old to verify
)

func (f *Folders) checkCursor(tx *replication.Tx, c cursor) cursorState {
	name, at := f.ledgerName(tx), c.position()
	untagged := cursor{name, at}
	switch {
	case !slices.Equal(c.ledgerName[:nameTagOffset], name[:nameTagOffset]):
		return cursorOtherLedger
	case c == untagged || c == f.cursorAt(tx, at):
		return cursorValid
	case drivetree.HistoryPruned(tx, at.Index()):
		return cursorPruned
	case at.Index() > tx.Index():
		return cursorAhead
	}
	return cursorLost
}

// pruneHistory deletes the history marks, from which tags are computed, that are older than a time.
func (f *Folders) pruneHistory(ctx context.Context, before time.Time) error {
	return paging.UpdateUntilDone(ctx, f.Cluster.Ledger.Update, func(tx *replication.Tx) (more bool, err error) {
		return drivetree.PruneHistory(tx, before, batchSize)
	})
}

// historyAt identifies a log index together with the history that led to it, for folder ETags.
// The index alone is not enough, because indexes repeat after a rollback.
func (tx *Tx) historyAt(index uint64) string {
	return fmt.Sprintf("%d%x", index, drivetree.HistoryAt(tx, index))
}
