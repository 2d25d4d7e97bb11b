package userapi

import (
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/zipstream"
	"github.com/valise-mail/valise/internal/netio/connlimit"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
)

// maxWait limits how long a request waits for changes. Proxies typically time out after a minute.
const maxWait = 50 * time.Second

// isSet reports whether a boolean query parameter is true.
func isSet(q url.Values, name string) bool {
	return !slices.Contains([]string{"", "0", "false"}, q.Get(name))
}

// queryInt parses a query parameter between 1 and limit. It returns 0 if the parameter is absent.
func queryInt(r *http.Request, name string, limit int) (int, error) {
	text := r.URL.Query().Get(name)
	if text == "" {
		return 0, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > limit {
		return 0, errkind.Invalidf("%s=%q: expected a number from 1 to %d", name, text, limit)
	}
	return n, nil
}

// lookup returns a file, or a folder with one page of its children.
func (s *userServer) lookup(r *http.Request, c authtypes.Caller) (api.Listing, error) {
	q := r.URL.Query()
	limit, err := queryInt(r, "limit", 10_000)
	if err != nil {
		return api.Listing{}, err
	}
	at, err := parseTime(q.Get("at"))
	if err != nil {
		return api.Listing{}, err
	}

	return s.Folders.Lookup(r.Context(), api.LookupRequest{
		By:    c,
		In:    r.PathValue("id"),
		Path:  q.Get("path"),
		After: q.Get("after"),
		Limit: limit,
		At:    at,
		Trash: isSet(q, "trash"),
		Fresh: isSet(q, "fresh"), // fail unless every committed change is included

		Outsiders: isSet(q, "outsiders"),
	})
}

// parseAttributes reads a file's modification time and executable flag from the query.
func parseAttributes(q url.Values) (attrs api.Attributes, err error) {
	attrs.Modified, err = parseTime(q.Get("modified"))
	attrs.Executable = isSet(q, "executable")
	attrs.Recreated = isSet(q, "recreated")
	if err != nil {
		return attrs, err
	}
	return attrs, checkAttributes(attrs)
}

func checkAttributes(attrs api.Attributes) error {
	if attrs.Modified.IsZero() {
		if attrs.Executable {
			return errkind.Invalidf(`the "executable" parameter requires "modified"`)
		}
		return nil
	}
	fitsUnixNano := attrs.Modified.Equal(time.Unix(0, attrs.Modified.UnixNano()))
	if !fitsUnixNano {
		return errkind.Invalidf(`"modified" must be between the years 1678 and 2261`)
	}
	return nil
}

// store stores the request body as a new file or a new version.
func (s *userServer) store(w http.ResponseWriter, r *http.Request, c authtypes.Caller) (err error) {
	req := api.StoreRequest{
		In:     r.PathValue("id"),
		Path:   r.URL.Query().Get("path"),
		If:     parseCondition(r),
		Beside: isSet(r.URL.Query(), "beside"), // use the next free name if this one is taken
	}
	req.Attributes, err = parseAttributes(r.URL.Query())
	if err != nil {
		return err
	}

	// A request with an Upload-Complete header starts a resumable upload, whether the header is true or false.
	complete := r.Header.Get("Upload-Complete")
	if complete == uploadComplete || complete == uploadIncomplete {
		const isTus = false
		return uploadHandler{s, s.Folders.Uploads}.create(w, r, c, api.UploadRequest{StoreRequest: req}, isTus)
	}

	content, err := s.wholeFileBody(w, r, c)
	if err != nil {
		return err
	}
	defer content.Close()
	entry, err := s.Folders.Store(r.Context(), c, req, content)
	if err == nil {
		w.Header().Set("ETag", `"`+entry.CID+`"`)
	}
	return writeJSON(w, entry, err)
}

type batchRequest struct {
	Steps []api.DriveStep `json:"steps"`
}

// batchUpdate applies a list of steps, such as moving or renaming files.
func (s *userServer) batchUpdate(r *http.Request, c authtypes.Caller, req batchRequest) (api.BatchResult, error) {
	if len(req.Steps) > api.MaxSteps {
		return api.BatchResult{}, errkind.Invalidf("too many steps: got %d, the limit is %d", len(req.Steps), api.MaxSteps)
	}
	return s.Folders.Arrange(r.Context(), c, req.Steps)
}

// parseTime parses an RFC 3339 time. It returns the zero time for an empty string.
func parseTime(text string) (t time.Time, err error) {
	if text == "" {
		return t, nil
	}
	t, err = time.Parse(time.RFC3339, text)
	if err != nil {
		err = errkind.Invalidf("%q: expected a time such as 2026-12-20T18:00:00Z", text)
	}
	return t, err
}

type rewindBody struct {
	At string `json:"at"`
}

// rewind returns a folder to the state that it had at a given time.
func (s *userServer) rewind(r *http.Request, c authtypes.Caller, req rewindBody) (api.RewindResult, error) {
	at, err := parseTime(req.At)
	if err != nil {
		return api.RewindResult{}, err
	}
	if at.IsZero() {
		return api.RewindResult{}, errkind.Invalidf(`a time is required, for example {"at": "2026-12-20T18:00:00Z"}`)
	}
	return s.Folders.Rewind(r.Context(), c, r.PathValue("id"), at)
}

func (s *userServer) purge(r *http.Request, c authtypes.Caller) (nothing, error) {
	if r.URL.Query().Get("force") == "1" {
		return nothing{}, s.Folders.ForcePurge(r.Context(), c, r.PathValue("id"))
	}
	return nothing{}, s.Folders.Purge(r.Context(), c, r.PathValue("id"))
}

// changes serves the drive's change feed, by long polling or as an event stream.
func (s *userServer) changes(w http.ResponseWriter, r *http.Request, c authtypes.Caller) error {
	query := r.URL.Query()
	req := api.ChangesRequest{By: c, Since: query.Get("since"), Fresh: isSet(query, "fresh")}
	isStream := strings.Contains(r.Header.Get("Accept"), eventStream)
	if (isStream || isSet(query, "wait")) && !connlimit.MayWait(r.Context()) {
		w.Header().Set("Connection", "close")
		return errkind.Errorf(errkind.Unavailable, "too many devices are connected to this node")
	}
	if isStream {
		return s.streamChanges(w, r, req)
	}

	var err error
	req.Limit, err = queryInt(r, "limit", 10_000)
	if err != nil {
		return err
	}
	req.From, err = parseTime(query.Get("from"))
	if err != nil {
		return err
	}
	seconds, err := queryInt(r, "wait", 3600)
	if err != nil {
		return err
	}
	req.Wait = min(time.Duration(seconds)*time.Second, maxWait)
	if query.Has("uploads") && c.May(authz.Get, authz.Drive) {
		req.Uploads = new(query.Get("uploads"))
	}

	if query.Has("locks") {
		position, err := strconv.ParseUint(query.Get("locks"), 10, 64)
		if err != nil {
			return errkind.Invalidf("locks=%q: expected 0, or the position from an earlier response", query.Get("locks"))
		}
		req.Locks = &position
	}

	result, err := s.Folders.Feed.Changes(r.Context(), req)
	if err == nil && isSet(query, "content") && c.May(authz.Get, authz.Drive) {
		result.Contents = s.contentOfChanges(r.Context(), c, result.Changes)
	}
	if isSyncOf060(r, c) {
		result.Changes = announceShared(result.Changes)
	}
	return writeJSON(w, result, err)
}

// eventStream is the media type of server-sent events (WHATWG HTML).
const eventStream = "text/event-stream"

// heartbeat is the keep-alive interval of an idle event stream. It stops proxies from closing the stream, and lets a
// browser detect a dead connection.
const heartbeat = 15 * time.Second

// streamChanges sends changes as server-sent events. Each event's id is the cursor after it, so a reconnecting browser resumes
// automatically through Last-Event-ID.
func (s *userServer) streamChanges(w http.ResponseWriter, r *http.Request, req api.ChangesRequest) error {
	if last := r.Header.Get("Last-Event-ID"); last != "" {
		req.Since = last
	}
	result, err := s.Folders.Feed.Changes(r.Context(), req)
	if err != nil {
		return err
	}

	header := w.Header()
	header.Set("Content-Type", eventStream)
	header.Set("X-Accel-Buffering", "no") // nginx would otherwise buffer the events
	control := http.NewResponseController(w)

	for {
		if err := writeChangeEvent(w, req.Since, result); err != nil {
			return err
		}
		if err := control.Flush(); err != nil {
			return err
		}

		req.Since = result.Cursor
		req.Wait = heartbeat
		result, err = s.Folders.Feed.Changes(r.Context(), req)
		if err != nil {
			s.Log.DebugContext(r.Context(), "change stream ended", "err", err)
			return nil // the client reconnects and gets the error then
		}
	}
}

// writeChangeEvent writes the changes after the cursor since as one event. If the client has nothing to learn from
// them, it writes an empty comment as a heartbeat.
func writeChangeEvent(w io.Writer, since string, result api.DriveChanges) error {
	mustRelist := result.Anew != "" // Anew is the reason why the cursor is no longer valid
	needsFirstCursor := since == ""
	if len(result.Changes) == 0 && !mustRelist && !needsFirstCursor {
		_, err := fmt.Fprint(w, ":\n\n")
		return err
	}

	text, err := json.Marshal(result)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "id: %s\ndata: %s\n\n", result.Cursor, text)
	return err
}

// search finds files and folders by name, kind, time and the people with whom they are shared.
func (s *userServer) search(r *http.Request, c authtypes.Caller) (api.SearchResult, error) {
	limit, err := queryInt(r, "limit", 1000)
	if err != nil {
		return api.SearchResult{}, err
	}
	q := r.URL.Query()
	since, err := parseTime(q.Get("since"))
	if err != nil {
		return api.SearchResult{}, err
	}
	until, err := parseTime(q.Get("until"))
	if err != nil {
		return api.SearchResult{}, err
	}

	return s.Folders.Search(r.Context(), api.SearchRequest{
		By:     c,
		Words:  q.Get("q"),
		Kind:   q.Get("kind"),
		With:   q.Get("with"),
		Shared: isSet(q, "shared"),
		Since:  since,
		Until:  until,
		Limit:  limit,

		Outsiders: isSet(q, "outsiders"),
		Content:   isSet(q, "content"),
		Person:    q.Get("person"),
		Unread:    isSet(q, "unread"),
	})
}

// archive streams files and folders as a ZIP archive. An error during the transfer aborts the connection.
func (s *userServer) archive(w http.ResponseWriter, r *http.Request, c authtypes.Caller) error {
	name, entries, err := s.Folders.Archive(r.Context(), c, r.URL.Query()["id"])
	if err != nil {
		return err
	}

	header := w.Header()
	header.Set("Content-Type", "application/zip")
	header.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	header.Set("Content-Length", strconv.FormatInt(zipstream.Length(entries), 10))
	w.WriteHeader(http.StatusOK)
	if r.Method == http.MethodHead {
		return nil
	}
	if err := zipstream.Write(r.Context(), w, entries); err != nil {
		s.Log.InfoContext(r.Context(), "archive download aborted", "err", err)
		panic(http.ErrAbortHandler)
	}
	return nil
}

// parseVersion returns the version number in the request path.
func parseVersion(r *http.Request) (uint32, error) {
	n, err := strconv.ParseUint(r.PathValue("version"), 10, 32)
	if err != nil {
		return 0, fmt.Errorf("%w: invalid version number", api.ErrNotFound)
	}
	return uint32(n), nil
}

func (s *userServer) downloadVersion(w http.ResponseWriter, r *http.Request, c authtypes.Caller) error {
	n, err := parseVersion(r)
	if err != nil {
		return err
	}
	f, err := s.openVersion(withRangeEnd(r), c, r.PathValue("id"), n)
	if err != nil {
		return err
	}
	defer f.Close()
	sendFile(w, r, f)
	return nil
}

func (s *userServer) nameVersion(r *http.Request, c authtypes.Caller) (nothing, error) {
	n, err := s.matchedVersion(r, c)
	if err != nil {
		return nothing{}, err
	}
	var req struct {
		Name string `json:"name"`
	}
	if err := decode(r, &req); err != nil {
		return nothing{}, err
	}
	return nothing{}, s.Folders.NameVersion(r.Context(), c, r.PathValue("id"), n, req.Name)
}

func (s *userServer) deleteVersion(r *http.Request, c authtypes.Caller) (nothing, error) {
	n, err := s.matchedVersion(r, c)
	if err != nil {
		return nothing{}, err
	}
	return nothing{}, s.Folders.DeleteVersion(r.Context(), c, r.PathValue("id"), n)
}

// restoreVersion makes an earlier version of a file the newest one.
func (s *userServer) restoreVersion(r *http.Request, c authtypes.Caller) (api.DriveEntry, error) {
	n, err := parseVersion(r)
	if err != nil {
		return api.DriveEntry{}, err
	}
	return s.Folders.Restore(r.Context(), c, r.PathValue("id"), n, parseCondition(r))
}
