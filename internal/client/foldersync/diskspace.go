package foldersync

import (
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// diskReserve is left free by downloads, so that the state can be saved.
const diskReserve = 1 << 20

func (e *engine) checkDiskSpace(size int64) error { return localfs.CheckSpace(e.Dir, size+diskReserve) }

// reserveDisk reports whether a transfer may start. A download may if it fits beside the running ones.
func (e *engine) reserveDisk(t *transfer) bool {
	isDownload := t.step.Kind >= reconcile.Create && t.step.Side == local
	if !isDownload || t.skipContent || t.prefetch != nil { // a prefetch was checked when it started
		return true
	}
	size := t.item.On[remote].Size
	err := e.checkDiskSpace(e.reservedDisk + size)
	if err != nil {
		var unwritten int64
		for _, running := range e.inFlight {
			unwritten += max(0, running.reservedDisk-running.transferred.Load())
		}
		err = e.checkDiskSpace(unwritten + size)

		// Resuming needs space for both attempts.
		if earlier, _ := e.incoming.Lookup(t.partialName()); err != nil && e.checkDiskSpace(unwritten+size-earlier.Size) == nil {
			err = e.incoming.Remove(t.partialName())
		}
	}
	if err != nil {
		e.retryLater(t.item.ID, localfs.NoSpace(size))
		return false
	}
	t.reservedDisk = size
	e.reservedDisk += size
	return true
}
