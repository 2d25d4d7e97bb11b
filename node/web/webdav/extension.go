package webdav

import (
	"context"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/folders"
)

// This file has the parts of the server that package nextcloud builds on.

// The XML namespaces that responses bind to the prefixes "oc", "nc" and "x1". Nextcloud's iOS app and macOS extension
// find a property by its prefix, and ignore its namespace.
const (
	OwnCloudSpace  = ownCloudSpace
	NextcloudSpace = "http://nextcloud.org/ns"
	SharingSpace   = "http://open-collaboration-services.org/ns"
)

// A PropertyFunc returns the XML content of an item's property, and whether the item has it.
type PropertyFunc func(item folders.Item, name xml.Name) (content string, has bool)

// A HandlerFunc serves an authenticated request. If it returns an error, it has not written a response.
type HandlerFunc func(w http.ResponseWriter, r *http.Request, caller authtypes.Caller) error

// Handle returns a handler that authenticates like the WebDAV routes, and requires a permission for the drive.
func (s *Server) Handle(op authz.Op, fn HandlerFunc) http.Handler {
	m := method{op, func(r *request) error { return fn(r.w, r.Request, r.caller) }}
	serve := func(w http.ResponseWriter, r *http.Request) { s.handler(methods{r.Method: m})(w, r) }
	// A browser that has cached Basic credentials would add them to a form from another site.
	return http.NewCrossOriginProtection().Handler(http.HandlerFunc(serve))
}

// Errorf returns an error that results in a response with the given status.
func Errorf(status int, format string, args ...any) error {
	return httpError(status, fmt.Sprintf(format, args...))
}

// Explain returns the status and the message with which an error is reported.
func Explain(err error) (status int, message string) {
	e := toStatusError(err)
	return e.status, strings.TrimSuffix(e.text, "; "+errhint.Of(err)) // hints name commands, which an app cannot run
}

// DecodeXML reads a request body into v, within this package's limits for XML.
func DecodeXML(r *http.Request, v any) error {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxXML))
	if err == nil {
		_, err = parseXML(body)
	}
	if err == nil {
		err = xml.Unmarshal(body, v)
	}
	if err != nil {
		return malformedXML(err)
	}
	return nil
}

func splitPath(path string) []string {
	return strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
}

// Find returns the item at a path.
func Find(tx *folders.Tx, path string) (folders.Item, error) {
	res, err := find(tx, location{names: splitPath(path)})
	if err == nil && !res.exists {
		err = notFound(res.loc.name())
	}
	return res.Item, err
}

// Results are items from any folders, to be listed like the children in a response to PROPFIND.
type Results struct {
	User       string           // for the URLs, which start with /remote.php/dav/files/USER/
	Items      []api.DriveEntry // with their paths
	Properties []xml.Name
}

// WriteResults sends a multistatus response. It omits the items that are no longer at their paths.
func (s *Server) WriteResults(w http.ResponseWriter, in *http.Request, caller authtypes.Caller, results Results) error {
	r := &request{Server: s, Request: in, ctx: in.Context(), w: w, caller: caller}
	r.loc.prefix = location{prefix: filesPrefix, names: []string{results.User}}.href(false)
	l := &listing{request: r, allProps: len(results.Properties) == 0}
	if err := l.selectProperties(results.Properties); err != nil {
		return err
	}

	beginXML(r.w, http.StatusMultiStatus)
	fmt.Fprint(w, beginMultistatus)
	for items := results.Items; len(items) > 0; {
		err := s.Folders.View(r.ctx, caller, func(tx *folders.Tx) error {
			props := r.newPropReader(tx)
			for ; len(items) > 0 && l.page.Len() < pageSize; items = items[1:] {
				res, err := find(tx, location{r.loc.prefix, splitPath(items[0].Path)})
				if err == nil && res.ID == items[0].ID {
					err = l.addResource(props, res)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
		if _, writeErr := l.page.WriteTo(w); err != nil || writeErr != nil {
			panic(http.ErrAbortHandler) // the status has been sent
		}
	}
	fmt.Fprint(w, endMultistatus)
	return nil
}

// A PutGuard stores one file for a WebDAV client.
type PutGuard interface {
	folders.Guard
	// Stored must be called after the commit. It remembers that the device has this version.
	Stored(file api.DriveEntry)
}

// PreparePut returns the guard and the content for storing a file like a PUT request with the given headers.
func (s *Server) PreparePut(
	ctx context.Context, caller authtypes.Caller, path string, header http.Header, body io.Reader, size int64,
) (guard PutGuard, content io.Reader, err error) {
	in := &http.Request{Method: http.MethodPut, Header: header, Body: io.NopCloser(body), ContentLength: size}
	r := &request{Server: s, Request: in, ctx: ctx, caller: caller, began: s.Folders.Cluster.Now()}
	r.loc, err = locate(&url.URL{Path: legacyPrefix + "/" + path})
	if err != nil {
		return nil, nil, err
	}
	return r.checkedBody()
}

// ETag returns the entity tag of a file, without quotes.
func ETag(file api.DriveEntry) string { return strings.Trim(etagOfContent(file.CID), `"`) }
