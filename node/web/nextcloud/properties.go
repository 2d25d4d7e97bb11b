package nextcloud

import (
	"encoding/xml"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/folders"
	"github.com/valise-mail/valise/node/web/preview"
	"github.com/valise-mail/valise/node/web/webdav"
)

// properties computes the WebDAV properties that only the apps request.
func (s *Server) properties(tx *folders.Tx, caller authtypes.Caller) webdav.PropertyFunc {
	isFavourite := favouriteTest(tx, caller)
	thumbnails := sync.OnceValue(func() []string { return s.Previews.Kinds().Thumbnails })
	return func(item folders.Item, name xml.Name) (string, bool) {
		switch name {
		case xml.Name{Space: webdav.OwnCloudSpace, Local: "favorite"}:
			if isFavourite(item) {
				return "1", true
			}
			return "0", true
		case xml.Name{Space: webdav.OwnCloudSpace, Local: "privatelink"}:
			return escape(s.Origin.JoinPath("drive", item.ID).String()), true
		case xml.Name{Space: webdav.OwnCloudSpace, Local: "share-types"}:
			return shareTypes(tx, item), caller.May(authz.Share, authz.Drive)
		case xml.Name{Space: webdav.SharingSpace, Local: "share-permissions"}:
			return strconv.Itoa(permissionsOf("write", item.Folder) | mayReshare), item.Managed()
		case xml.Name{Space: webdav.NextcloudSpace, Local: "has-preview"}:
			return strconv.FormatBool(!item.Folder && slices.Contains(thumbnails(), preview.Extension(item.Name))), true
		case xml.Name{Space: webdav.NextcloudSpace, Local: "upload_time"}:
			return strconv.FormatInt(item.Changed.Unix(), 10), !item.Folder
		}
		if name.Space == webdav.NextcloudSpace && strings.HasPrefix(name.Local, "lock") && !item.Folder {
			return lockProperty(tx, item, name.Local)
		}
		return "", false
	}
}

// lockProperty describes another user's lock as Nextcloud's files_lock does. The caller's own does not restrict their apps.
func lockProperty(tx *folders.Tx, file folders.Item, local string) (content string, has bool) {
	lock, isLocked := tx.OthersLock(file)
	if !isLocked {
		return "0", local == "lock"
	}
	switch local {
	case "lock":
		return "1", true
	case "lock-owner", "lock-owner-displayname":
		return escape(tx.AddressOf(lock.Account)), true
	case "lock-owner-type":
		return "0", true // a user
	case "lock-time":
		return strconv.FormatInt(lock.Since.Unix(), 10), !lock.Since.IsZero()
	}
	return "", false
}

// favouriteTest returns a function that reports whether an item is one of the caller's favourites.
func favouriteTest(tx *folders.Tx, caller authtypes.Caller) func(folders.Item) bool {
	load := sync.OnceValue(func() []authz.FileID {
		ids, _ := authz.Favourites(tx, caller.Account) // a listing is still useful without them
		return slices.Sorted(slices.Values(ids))
	})
	return func(item folders.Item) bool {
		_, found := slices.BinarySearch(load(), authz.FileID(item.ID))
		return found
	}
}

func shareTypes(tx *folders.Tx, item folders.Item) (content string) {
	const element = "<oc:share-type>%d</oc:share-type>"
	if members, _ := drivetree.FileGrantees(tx, item.Resource.ID); item.Shared || len(members) > 0 {
		content += fmt.Sprintf(element, userShare)
	}
	if tx.HasLink(item) {
		content += fmt.Sprintf(element, linkShare)
	}
	return content
}
