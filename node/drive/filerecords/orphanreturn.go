package filerecords

import (
	"math"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// ReturnOrphan moves an entry that is in no folder into one. If that is in another drive, it begins a transfer on behalf of
// actor, which the leader completes. transferID must be unused. No quota applies, because the files were accepted long ago.
func ReturnOrphan(
	tx *replication.Tx, o drivetree.Orphan, to drivetree.Resource, transferID authz.FileID, actor drivetree.Actor,
) (drivetree.Entry, error) {
	t := drivetree.NewTransfer(tx, transferID, o.Entry, to.Drive, actor)
	t.LeavesHold = holdLeftBy(tx, t) != nil
	returned, err := moveAndUpdateFile(tx, "", func() (drivetree.Entry, error) { return o.Return(tx, t, to.ID) })
	if err != nil {
		return returned, err
	}
	if err := Withhold(tx, returned.ID, nil, actor.At); err != nil || t.From == t.To {
		return returned, err
	}

	w := &transferer{tx: tx, isFirst: true, budget: math.MaxInt}
	if !returned.Folder {
		t.Root().Enter(tx, returned, o.Name)
	} else if err := w.enterFolder(t.Root(), returned, o.Name); err != nil {
		return returned, err
	}
	_, err = w.run(transferID)
	return returned, err
}
