package webdav

import (
	"encoding/xml"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/folders"
)

const (
	ownCloudSpace = "http://owncloud.org/ns"
	apacheSpace   = "http://apache.org/dav/props/"
	windowsSpace  = "urn:schemas-microsoft-com:"
)

// A propReader returns the properties of a series of resources in one transaction. It caches the locks that siblings
// inherit.
type propReader struct {
	tx       *folders.Tx
	request  *request
	extra    PropertyFunc         // may be nil
	resource                      // the current one; see setResource
	props    drivetree.Properties // its stored properties; Dead are those that clients have set (RFC 4918, section 4.1)
	err      error                // the first error from computing a property

	inherited map[drivetree.Resource][]drivetree.Lock // by folder
}

func (r *request) newPropReader(tx *folders.Tx) *propReader {
	pr := &propReader{tx: tx, request: r, inherited: map[drivetree.Resource][]drivetree.Lock{}}
	if r.Properties != nil {
		pr.extra = r.Properties(tx, r.caller)
	}
	return pr
}

func (pr *propReader) setResource(res resource) (err error) {
	pr.resource = res
	pr.props, err = drivetree.PropertiesOf(pr.tx, res.Resource)
	return err
}

// allPropNames returns the properties for allprop, plus those in more. Windows accepts at most a megabyte per folder,
// so other properties are returned only on request.
func (pr *propReader) allPropNames(more []xml.Name) (names []xml.Name) {
	standard := []string{
		"resourcetype", "getlastmodified", "creationdate", "getcontentlength", "getcontenttype", "getetag",
		"lockdiscovery", "supportedlock",
	}
	for _, local := range standard {
		if pr.Folder && local == "getetag" {
			continue
		}
		names = append(names, xml.Name{Space: davSpace, Local: local})
	}
	for _, p := range pr.props.Dead {
		names = append(names, xml.Name{Space: p.Space, Local: p.Local})
	}
	for _, name := range more {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// property returns a property's XML element, or "" if the resource does not have it.
func (pr *propReader) property(name xml.Name) string {
	if pr.extra != nil {
		if content, has := pr.extra(pr.Item, name); has {
			return tag(name, content)
		}
	}
	for _, p := range pr.props.Dead {
		if p.Space == name.Space && p.Local == name.Local {
			return p.XML
		}
	}

	var content string
	var has bool
	switch name.Space {
	case davSpace:
		content, has = pr.davProperty(name.Local)
	case ownCloudSpace:
		content, has = pr.ownCloudProperty(name.Local)
	case apacheSpace:
		content = "F"
		if pr.Executable {
			content = "T"
		}
		has = name.Local == "executable" && !pr.Folder
	}
	if !has {
		return ""
	}
	return tag(name, content)
}

// davProperty computes a property of the DAV: namespace, and reports whether the resource has it.
func (pr *propReader) davProperty(local string) (content string, has bool) {
	switch local {
	case "resourcetype":
		if pr.Folder {
			content = "<d:collection/>"
		}
		return content, true
	case "displayname":
		return escape(pr.loc.name()), true
	case "getlastmodified":
		return pr.request.lastModified(pr.Item), true
	case "creationdate":
		return pr.Created.Format(time.RFC3339), !pr.Created.IsZero()
	case "getcontentlength":
		return strconv.FormatInt(pr.Size, 10), !pr.Folder
	case "getcontenttype":
		return MediaType(pr.Name), !pr.Folder
	case "getetag":
		return etagOf(pr.tx, pr.Item), true
	case "supportedlock":
		return LockEntryXML("exclusive") + LockEntryXML("shared"), true
	case "lockdiscovery":
		return pr.locks(), true
	case "quota-used-bytes", "quota-available-bytes": // RFC 4331
		return pr.quota(local == "quota-used-bytes")
	}
	return "", false
}

// locks returns the XML for all locks that cover the resource.
func (pr *propReader) locks() (content string) {
	folder, err := pr.parent()
	var locks []drivetree.Lock
	if err != nil || pr.Resource.Drive != folder.Resource.Drive { // locks are inherited only within a drive
		locks = drivetree.LocksOver(pr.tx, pr.Resource, pr.tx.Now)
	} else {
		inherited, known := pr.inherited[folder.Resource]
		if !known {
			inherited = slices.DeleteFunc(parentLocks(pr.tx, pr.resource), func(l drivetree.Lock) bool { return !l.Deep })
			pr.inherited[folder.Resource] = inherited
		}
		locks = append(drivetree.LocksOn(pr.tx, pr.Resource, pr.tx.Now), inherited...)
	}

	for _, l := range pr.request.binding(locks) {
		if l.Holder != "" { // applications show the owner, and expect a timeout
			l.Owner, l.Until = "<d:owner>"+escape(pr.tx.AddressOf(l.Account))+"</d:owner>", pr.tx.Now.Add(maxLockTimeout)
		}
		content += activeLockXML(lockRootHref(pr.resource, l), l, l.Until.Sub(pr.tx.Now))
	}
	return content
}

// Unlimited is the free-space value that means "no quota" to ownCloud's and Nextcloud's apps.
const Unlimited = -3

// quota returns the used or the available bytes of a folder's drive.
func (pr *propReader) quota(used bool) (content string, has bool) {
	// Finder is reported to hang for 90 seconds if it gets these properties.
	if !pr.Folder || strings.HasPrefix(pr.request.UserAgent(), "WebDAVFS") {
		return "", false
	}
	stored, quota, err := pr.tx.Space(pr.Resource.Drive)
	if pr.err == nil {
		pr.err = err
	}
	// A token for one folder must not see the drive's usage, and shared files count against their owners' quotas.
	known := pr.request.caller.Folder == "" && pr.ID != api.DriveSharedWithMe
	switch {
	case used:
		return fmt.Sprint(stored), known
	case known && quota > 0:
		return fmt.Sprint(max(quota-stored, 0)), true
	}
	// The apps read a missing value as 0, but RFC 4331 has no negative one.
	return fmt.Sprint(Unlimited), pr.loc.prefix != davPrefix
}

func (pr *propReader) ownCloudProperty(local string) (content string, has bool) {
	switch local {
	case "id":
		return pr.ID, true
	case "fileid":
		return strconv.FormatInt(pr.Number(), 10), true
	case "size":
		return strconv.FormatInt(pr.Size, 10), !pr.Folder
	case "checksums":
		return "<oc:checksum>" + pr.props.Checksums + "</oc:checksum>", !pr.Folder && pr.props.ChecksumsOf == pr.CID
	case "data-fingerprint": // when it changes, clients keep the files that the server has lost
		return pr.tx.Generation(), true
	case "permissions":
		if pr.loc.prefix != davPrefix && pr.mayShare() {
			return pr.permissions() + "R", true
		}
		return pr.permissions(), true
	}
	return "", false
}

// mayShare reports whether an app should offer to share the resource.
func (pr *propReader) mayShare() bool {
	isFixed := pr.Builtin() || len(pr.loc.names) == 0 || pr.Parent == api.DriveSharedWithMe
	return !isFixed && (pr.Managed() || !pr.Folder) && pr.request.caller.May(authz.Share, authz.Drive)
}

// permissions are ownCloud's letters: G read, D delete, N rename, V move, W write, C make a file, K make a folder, S
// shared.
func (pr *propReader) permissions() string {
	_, isLocked := pr.tx.OthersLock(pr.Item)
	switch {
	case isLocked, !pr.request.caller.May(authz.Change, authz.Drive):
		return "G"
	case pr.Resource.ID == drivetree.Attachments:
		return "GC"
	case pr.Shared && pr.Writable:
		return "SGNVCK"
	case pr.Shared:
		return "SGNV"
	case !pr.Writable:
		return "G"
	case !pr.Movable:
		return "GW"
	case pr.Folder:
		return "GDNVCK"
	}
	return "GDNVW"
}
