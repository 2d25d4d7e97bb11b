package webdav

import (
	"encoding/xml"
	"net/http"
	"slices"
	"strings"

	"github.com/valise-mail/valise/node/drive/folders"
)

// The Nextcloud and ownCloud desktop apps list the drive, and then apply their changes, possibly hours later. They send no
// precondition when they create, move or delete a file, so they would replace whatever a colleague has saved at that path
// in between. This file supplies the missing precondition. After status 412, an app lists the drive again and handles the
// conflict.

// maxSyncStarts limits the number of tokens for which a node remembers when their last sync started.
const maxSyncStarts = 100_000

var errChangedDuringSync = httpError(http.StatusPreconditionFailed, "someone else changed this file during the sync")

// isDesktopSync reports whether the request comes from the apps' sync engine. The macOS extension for on-demand files may
// use the same token, but sends no request id.
func (r *request) isDesktopSync() bool {
	return strings.Contains(r.UserAgent(), " mirall/") && r.Header.Get("X-Request-ID") != ""
}

// recordSyncStart remembers the ledger index if this is the first listing of a sync. Only that one requests the fingerprint.
func (l *listing) recordSyncStart(tx *folders.Tx) {
	if l.isDesktopSync() && slices.Contains(l.names, xml.Name{Space: ownCloudSpace, Local: "data-fingerprint"}) {
		l.syncStarts.Add(l.caller.LogIn, tx.Index())
	}
}

// checkSeenBySync fails if a desktop app is about to replace or delete an entry that changed after its sync started.
func (r *request) checkSeenBySync(tx *folders.Tx, res resource) error {
	hasPrecondition := r.Header.Get("If-Match") != "" || len(r.ifLists) > 0
	if !res.exists || !r.isDesktopSync() || hasPrecondition {
		return nil
	}
	if start, known := r.syncStarts.Get(r.caller.LogIn); known && tx.LastChange(res.Item) > start {
		return errChangedDuringSync
	}
	return nil
}

// wasListedBySync reports whether a desktop app has compared a file's newest version with its own, during the running sync.
func (r *request) wasListedBySync(tx *folders.Tx, file resource) bool {
	if !r.isDesktopSync() {
		return false
	}
	start, known := r.syncStarts.Get(r.caller.LogIn)
	return known && tx.LastChange(file.Item) <= start
}
