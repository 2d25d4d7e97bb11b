package userapi

import (
	"net/http"

	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
)

// isSyncOf060 reports whether a request comes from the sync client or the mount of release 0.6.0, which do not state their release.
func isSyncOf060(r *http.Request, c authtypes.Caller) bool {
	isSync := c.Via == authtypes.ViaSync || c.Via == authtypes.ViaMount
	return isSync && r.Header.Get(api.ReleaseHeader) == ""
}

// announceShared precedes each nameless departure of a shared folder with a change of that folder, under its ID as the name. The sync
// client of 0.6.0 reads Shared only from such a change. Without it, that client creates a folder that was restricted again, in order
// to upload its unsent files.
func announceShared(changes []api.DriveChange) []api.DriveChange {
	result := make([]api.DriveChange, 0, len(changes))
	for _, c := range changes {
		if isDeparture := c.Name == ""; isDeparture && c.Shared && c.Parent != "" {
			announcement := c
			announcement.What = "changed"
			announcement.Name = c.ID
			result = append(result, announcement)
		}
		result = append(result, c)
	}
	return result
}
