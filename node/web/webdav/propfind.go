package webdav

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"

	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/folders"
)

const (
	pageSize     = 1 << 20  // bytes of the response to build from one ledger snapshot
	maxNameBytes = 16 << 10 // total size of the requested property names, which every entry repeats

	nameOverhead = 10 // bytes of markup that count towards maxNameBytes for each name

	beginMultistatus = `<d:multistatus xmlns:d="DAV:" xmlns:oc="` + ownCloudSpace + `" xmlns:nc="` + NextcloudSpace + `">`
	endMultistatus   = "</d:multistatus>"
)

// A listing builds the response to one PROPFIND.
type listing struct {
	*request
	allProps, onlyNames bool
	names               []xml.Name

	page  bytes.Buffer
	after string // the last entry listed so far; empty when done
}

// propfind handles PROPFIND. It builds the first page before it sends the status, and then streams the other pages.
func (r *request) propfind() error {
	l, err := r.newListing()
	if err != nil {
		return err
	}
	depth, err := r.depth()
	if err != nil {
		return err
	}
	if r.loc.prefix != davPrefix { // ownCloud clients delete local files that a listing omits
		if err := r.Folders.CatchUp(r.ctx); err != nil {
			return err
		}
	}

	r.noteListing()

	var requested resource
	err = r.view(func(tx *folders.Tx, res resource) error {
		if res.Folder && depth == infinity {
			return &statusError{
				status:    http.StatusForbidden,
				text:      "list the folders one by one",
				condition: "<d:propfind-finite-depth/>",
			}
		}
		l.page.Reset()
		l.recordSyncStart(tx)
		requested = res
		if err := l.addResource(l.newPropReader(tx), res); err != nil {
			return err
		}
		if !res.Folder || depth == "0" {
			return nil
		}
		return l.addChildren(tx, res)
	})
	if err != nil {
		return err
	}

	beginXML(r.w, http.StatusMultiStatus)
	fmt.Fprint(r.w, beginMultistatus)
	for {
		_, writeErr := l.page.WriteTo(r.w)
		if l.after == "" {
			break
		}
		err := l.nextPage(requested.Resource)
		if writeErr != nil {
			err = writeErr
		}
		if err != nil {
			r.app.Log.InfoContext(r.ctx, "WebDAV listing aborted", "err", err)
			panic(http.ErrAbortHandler) // a truncated listing would look like deletions
		}
	}
	fmt.Fprint(r.w, endMultistatus)
	return nil
}

// describeUsersFolder handles PROPFIND of the parent of all users' URLs. It lists no children.
func (r *request) describeUsersFolder() error {
	r.loc = location{prefix: filesPrefix}
	r.Header.Set("Depth", "0")
	return r.propfind()
}

// newListing parses the request body, which selects the properties to list. An empty body means allprop.
func (r *request) newListing() (*listing, error) {
	body, err := r.readXML("propfind")
	if err != nil {
		return nil, err
	}
	l := &listing{
		request:   r,
		allProps:  body == nil || body.davChild("allprop") != nil,
		onlyNames: body.davChild("propname") != nil,
	}

	// Properties are named in prop, or in the include element that can accompany allprop.
	prop := body.davChild("prop")
	nameList := cmp.Or(prop, body.davChild("include"))
	var names []xml.Name
	for e := range nameList.children() {
		names = append(names, e.name)
	}
	if err := l.selectProperties(names); err != nil {
		return nil, err
	}

	selectors := 0
	for _, given := range []bool{l.allProps, l.onlyNames, prop != nil} {
		if given {
			selectors++
		}
	}
	if selectors != 1 {
		return nil, httpError(http.StatusBadRequest, "the request must have exactly one of allprop, propname and prop")
	}
	return l, nil
}

func (l *listing) selectProperties(names []xml.Name) error {
	size := 0
	for _, name := range names {
		size += len(name.Space) + len(name.Local) + nameOverhead
		if size > maxNameBytes {
			return httpError(http.StatusRequestEntityTooLarge, "too many properties requested")
		}
		if !slices.Contains(l.names, name) {
			l.names = append(l.names, name)
		}
	}
	return nil
}

// nextPage builds the next page from a new snapshot. It fails if the path no longer leads to the same folder.
func (l *listing) nextPage(folder drivetree.Resource) error {
	return l.Folders.View(l.ctx, l.caller, func(tx *folders.Tx) error {
		res, err := find(tx, l.loc)
		if err != nil {
			return err
		}
		if res.Resource != folder {
			return drivetree.ErrNotFound
		}
		l.page.Reset()
		return l.addChildren(tx, res)
	})
}

// addChildren adds the children that follow l.after to the page, until it is full.
func (l *listing) addChildren(tx *folders.Tx, folder resource) error {
	props := l.newPropReader(tx)
	child := resource{exists: true, ancestors: append(folder.ancestors, folder.Item)}
	for item, err := range tx.List(folder.Item, l.after) {
		if err != nil {
			return err
		}
		child.Item = item
		child.loc = folder.loc.child(item.Name)
		if err := l.addResource(props, child); err != nil {
			return err
		}
		// Built-in folders are listed out of name order, so a page cannot end with one.
		if l.page.Len() >= pageSize && !item.Builtin() {
			l.after = item.Name
			return nil
		}
	}
	l.after = ""
	return nil
}

// addResource adds one resource to the page.
func (l *listing) addResource(props *propReader, res resource) error {
	if err := props.setResource(res); err != nil {
		return err
	}

	var found, missing []string
	names := l.names
	if l.allProps || l.onlyNames {
		names = props.allPropNames(l.names)
	}
	for _, name := range names {
		value := props.property(name)
		switch {
		case value != "" && l.onlyNames:
			found = append(found, tag(name, ""))
		case value != "":
			found = append(found, value)
		case slices.Contains(l.names, name):
			missing = append(missing, tag(name, ""))
		}
	}

	fmt.Fprintf(&l.page, "<d:response><d:href>%s</d:href>", escape(res.loc.href(res.Folder)))
	if len(found) > 0 || len(missing) == 0 {
		writePropstat(&l.page, found, http.StatusOK, "")
	}
	if len(missing) > 0 {
		writePropstat(&l.page, missing, http.StatusNotFound, "")
	}
	l.page.WriteString("</d:response>")
	return props.err
}
