package mount

import (
	"context"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// After the sync engine has moved a file, the kernel still resolves the old name to it until that lookup expires. A save
// under the old name must create a new file, but a request does not say which name was used. So the first attempt of each
// open for writing fails with ESTALE, and the kernel repeats it once after a new lookup.

// oldNameTimeout allows for a lookup whose response was on its way during the move.
const oldNameTimeout = 5 * kernelCacheTimeout

type oldName struct {
	expires  time.Time
	retrying map[uint32]bool // the threads whose first attempt has failed
}

func (n *node) noteOldName() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.oldName = &oldName{expires: time.Now().Add(oldNameTimeout), retrying: map[uint32]bool{}}
}

// mayUseOldName reports whether an open must be repeated.
func (n *node) mayUseOldName(ctx context.Context) bool {
	caller, ok := fuse.FromContext(ctx)
	n.mu.Lock()
	defer n.mu.Unlock()
	if !ok || n.oldName == nil || time.Now().After(n.oldName.expires) {
		n.oldName = nil
		return false
	}
	isFirstAttempt := !n.oldName.retrying[caller.Pid]
	n.oldName.retrying[caller.Pid] = isFirstAttempt
	return isFirstAttempt
}

// isDeletedAndOpen reports whether a program may be reopening a deleted file through /proc. Any other open of a deleted file
// has used an outdated name, and its writes would be lost.
func (n *node) isDeletedAndOpen() bool {
	if n.path() != "" {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.openFDs[n.identity()]) > 0
}
