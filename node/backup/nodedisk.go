package backup

import (
	"cmp"
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/cluster/datadir"
	"github.com/valise-mail/valise/replication"
)

// A target on the file system of its node is lost together with that node's data. It is written and restored like any other, but it
// is no second copy.

// isOnNodeDisk reports whether an existing target shares a file system with the ledger or the block store. It may block.
func (b *Backups) isOnNodeDisk(ctx context.Context, target *backupformat.Target) (bool, error) {
	var device vfs.DeviceID
	err := lifecycle.WatchCall(ctx, "access to "+target.String(), func() (err error) {
		device, err = target.Device()
		return err
	})
	if err != nil || device == (vfs.DeviceID{}) {
		return false, err
	}
	for _, name := range []string{datadir.Ledger, datadir.Store} {
		own, err := b.Cluster.FS.Stat(b.Cluster.FS.PathJoin(b.Cluster.Dir, name))
		if err != nil {
			return false, err
		}
		if own.DeviceID() == device {
			return true, nil
		}
	}
	return false, nil
}

// locateTarget is like isOnNodeDisk, and remembers the result for isPlanSeparate. The target must hold a backup, because an empty
// mount point is on the file system above it.
func (b *Backups) locateTarget(ctx context.Context, target *backupformat.Target) (isOnNodeDisk bool, _ error) {
	location, err := CanonicalLocation(target.String())
	if err != nil {
		return false, err
	}
	isOnNodeDisk, err = b.isOnNodeDisk(ctx, target)
	if err == nil {
		b.watch.onNodeDisk.Store(location, isOnNodeDisk)
	}
	return isOnNodeDisk, err
}

// isPlanSeparate reports whether this node has a scheduled target that is not known to be on its own file system. That is known
// before the target gets any change. It does not access the target.
func (b *Backups) isPlanSeparate(plan Plan) bool {
	location, err := CanonicalLocation(plan.Dir)
	if plan.Dir == "" || err != nil {
		return false
	}
	isOnNodeDisk, isKnown := b.watch.onNodeDisk.Load(location)
	return !isKnown || !isOnNodeDisk.(bool)
}

// recordNodeDisk sets Record.IsOnNodeDisk, unless the target has no record.
func recordNodeDisk(tx *replication.Tx, folder string, isOnNodeDisk bool) error {
	var r Record
	exists, err := records.Get(tx, Key(folder), &r)
	if err != nil || !exists {
		return err
	}
	r.IsOnNodeDisk = isOnNodeDisk
	records.Put(tx, Key(folder), r)
	return nil
}

// importNodeDisk marks the record of a target that an earlier release wrote, or that has been moved to the node's file system. Only
// a backup clears the mark, because a copy elsewhere may be outdated.
func (b *Backups) importNodeDisk(ctx context.Context, target *backupformat.Target, folder string) error {
	isOnNodeDisk, err := b.locateTarget(ctx, target)
	if err != nil || !isOnNodeDisk {
		return err
	}
	var r Record
	err = b.Cluster.Ledger.View(func(tx *replication.Tx) error {
		_, err := records.Get(tx, Key(folder), &r)
		return err
	})
	if err != nil || r.IsOnNodeDisk {
		return err
	}
	return b.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error { return recordNodeDisk(tx, folder, true) })
}

// NewestSeparate is like NewestRestorable, but ignores the targets on the file system of their node.
func NewestSeparate(tx *replication.Tx) (time.Time, error) {
	isRestorable, keysErr := restorable(tx)
	newest, err := newestIn(tx, Record.isSeparate, isRestorable)
	return newest.At, cmp.Or(keysErr, err)
}

func (r Record) isSeparate() bool { return !r.IsOnNodeDisk }
