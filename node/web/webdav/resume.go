package webdav

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/folders"
	"github.com/valise-mail/valise/node/web"
)

// This file applies web.Downloads to programs that only download. Those that list folders read files at any offset, and learn
// of a new version from the listing.

const (
	// resumeWindow is how long after another file has left a path a client may still hold the start of that file.
	resumeWindow = 7 * 24 * time.Hour
	maxListers   = 100_000
)

var errCannotResume = httpError(http.StatusPreconditionFailed, "the file has changed: restart the download, or send If-Range")

// knownListers are parts of the user agents of mounts and sync clients. They may have listed a folder on another node, or before
// a restart.
var knownListers = []string{"rclone/", "davfs2/", "gvfs/", "WebDAVFS/", "Microsoft-WebDAV-MiniRedir/", " mirall/"}

// program identifies one program on one device.
func (r *request) program() [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%x%s", r.caller.LogIn, r.UserAgent()))
}

// noteListing is called for each PROPFIND.
func (r *request) noteListing() {
	isScript := strings.HasPrefix(r.UserAgent(), "curl/") || strings.HasPrefix(r.UserAgent(), "Wget/")
	if !isScript { // each run of these knows nothing of the one before
		r.listers.Add(r.program(), struct{}{})
	}
}

func (r *request) listsFolders() bool {
	_, hasListed := r.listers.Get(r.program())
	return hasListed || slices.ContainsFunc(knownListers, func(name string) bool { return strings.Contains(r.UserAgent(), name) })
}

// checkResume stops a client from appending a file to the start of other content that its path has had.
func (r *request) checkResume(file resource) error {
	if r.listsFolders() {
		return nil
	}
	hasChanged := file.Version > 1
	if !hasChanged && web.ResumesBlindly(r.Request) {
		err := r.Folders.View(r.ctx, r.caller, func(tx *folders.Tx) (err error) {
			hasChanged, err = drivetree.PathChanged(tx, stepsTo(file), drivetree.Moment{At: tx.Now.Add(-resumeWindow)}, tx.Index())
			return err
		})
		if err != nil {
			return err
		}
	}
	if !r.downloads.Admit(r.Request, string(r.caller.LogIn[:]), file.CID, hasChanged) {
		return errCannotResume
	}
	return nil
}

func stepsTo(res resource) (path []drivetree.Step) {
	for i, parent := range res.ancestors {
		child := res.Item
		if i+1 < len(res.ancestors) {
			child = res.ancestors[i+1]
		}
		path = append(path, drivetree.Step{In: parent.Resource, Name: child.Name, ID: child.Resource.ID})
	}
	return path
}
