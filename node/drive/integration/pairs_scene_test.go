package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// A scene is the state from which each pair of operations starts:
//
//	Team               Ann manages it, and Bob and the group "staff" (Dan) edit
//	  Project          has a link and a file request
//	    plan.txt       two versions and a live link; shared with Cat
//	    Inner/a.txt    shared with Dan
//	    Open/n.txt     nested, with Cat as a viewer
//	    report.txt~    Dan has begun to save it over WebDAV
//	    old.txt, Old/  in the trash
//	  Other/memo.txt   locked by Ann
//	  Spare/spare.txt
//	  Secret/pay.txt   restricted to Ann
//	Archive            Ann manages it, and Cat edits
//	Private            Ann's: draft.txt with two versions, and Sub/notes.txt
//	Desk/own.txt       Bob's
type scene struct {
	t                  *testing.T
	node               *nodetest.Node
	ann, bob, cat, dan nodetest.Employee

	team, project, inner, open, other, spare, secret, archive, private, sub, desk string // folders
	plan, memo, spareFile, nestedFile, draft, old, oldFolder                      api.DriveEntry

	planLink, pinnedLink, request, draftLink api.SharedLink
	davToken                                 string    // of Ann's lock on notes.txt
	davTag                                   string    // of plan.txt
	earlier                                  time.Time // before the second version of plan.txt and the deletions

	director *director
	ledger   map[string][]byte // at the start
	start    state
	refusals strings.Builder // since the last reset
	used     map[string]bool // the routes, steps and admin operations that have been called
}

// contentNames lists all contents. Each has a size of its own, which identifies it in any drive.
var contentNames = strings.Fields(`plan-1 plan-2 a n old in-old memo spare pay draft-1 draft-2 notes own
	uploaded uploaded-nested uploaded-private uploaded-own saved saved-by-member batch resumable bid webdav-new webdav-saved
	replaced-by-operator report-1 report-2 imported imported-again`)

func contentOf(name string) string {
	for i, known := range contentNames {
		if known == name {
			return strings.Repeat("x", i+1)
		}
	}
	panic("contentNames lacks " + name)
}

func nameOfContent(size int64) string {
	if size == 0 {
		return "empty"
	}
	return contentNames[size-1]
}

func newScene(t *testing.T, prepare ...func(*scene)) *scene {
	clock := &stoppedClock{start: time.Now()}
	c := nodetest.Config(t)
	c.TestHooks.Clock = clock.now
	c.Logger = slog.New(slog.DiscardHandler) // background jobs fail throughout
	n := nodetest.InitAndStart(t, c)
	s := &scene{t: t, node: n, director: &director{}, used: map[string]bool{}}
	s.ann = nodetest.NewEmployee(t, n, "ann")
	s.bob = nodetest.NewEmployee(t, n, "bob")
	s.cat = nodetest.NewEmployee(t, n, "cat")
	s.dan = nodetest.NewEmployee(t, n, "dan")
	must.OK(t, n.Admin().CreateGroup(t.Context(), api.GroupRequest{Name: "staff", Add: []string{s.dan.Address}}))
	s.furnish(clock)
	s.markAsImported()
	for _, change := range prepare {
		change(s)
	}
	must.OK(t, n.Folders.Maintain(t.Context()))

	n.Cluster.Ledger.Intercept(s.director)
	t.Cleanup(func() {
		s.t = t
		s.reset()
		n.Cluster.Ledger.Intercept(nil)
	})
	s.ledger = nodetest.ReadLedger(t, n, func(tx *replication.Tx) (map[string][]byte, error) { return resettableKeys(tx), nil })
	s.start = s.observe()
	return s
}

func (s *scene) furnish(clock *stoppedClock) {
	ann, ctx := s.ann, s.t.Context()
	folder := func(in, name string) string { return ann.Apply(api.DriveStep{Make: name, In: in}).ID }
	file := func(in, name, content string) api.DriveEntry { return ann.Save(in, name, contentOf(content)) }

	s.team = ann.NewSharedFolder("Team", s.bob.Address, "write", "staff", "write").ID
	s.archive = ann.NewSharedFolder("Archive", s.cat.Address, "write").ID
	s.project = folder(s.team, "Project")
	s.inner = folder(s.project, "Inner")
	s.open = folder(s.project, "Open")
	s.other = folder(s.team, "Other")
	s.spare = folder(s.team, "Spare")
	s.secret = folder(s.team, "Secret")
	s.private = folder("", "Private")
	s.sub = folder(s.private, "Sub")
	s.desk = s.bob.Apply(api.DriveStep{Make: "Desk"}).ID
	s.oldFolder = ann.Apply(api.DriveStep{Make: "Old", In: s.project})

	s.plan = file(s.project, "plan.txt", "plan-1")
	s.old = file(s.project, "old.txt", "old")
	s.memo = file(s.other, "memo.txt", "memo")
	s.spareFile = file(s.spare, "spare.txt", "spare")
	s.bob.Save(s.desk, "own.txt", contentOf("own"))
	file(s.oldFolder.ID, "in-old.txt", "in-old")
	ann.ShareFile(file(s.inner, "a.txt", "a").ID, s.dan, "read")
	s.nestedFile = file(s.open, "n.txt", "n")
	file(s.secret, "pay.txt", "pay")
	file(s.private, "draft.txt", "draft-1")
	s.draft = file(s.private, "draft.txt", "draft-2")
	file(s.sub, "notes.txt", "notes")
	viewer := []api.FolderMember{{Address: s.cat.Address, Permission: "read"}}
	nodetest.ShareFolder(s.t, ann.Client, api.ShareFolderRequest{Folder: s.open, Members: viewer})
	nodetest.ShareFolder(s.t, ann.Client, api.ShareFolderRequest{Folder: s.secret, Restricted: new(true)})

	link := func(id string, terms api.Terms) api.SharedLink {
		var created api.ShareResponse
		must.OK(s.t, ann.Call(ctx, driveapi.Request{Method: http.MethodPost, Path: "files/" + id + "/links"}, terms, &created))
		return created.Links[0]
	}
	s.planLink = link(s.plan.ID, api.Terms{Newest: true, Downloads: 1})
	s.pinnedLink = link(s.plan.ID, api.Terms{Pinned: true, Downloads: 2})
	s.request = link(s.project, api.Terms{FileRequest: true})
	link(s.project, api.Terms{})
	var chosen api.ShareResponse
	must.OK(s.t, ann.Call(ctx, driveapi.Request{Method: http.MethodPost, Path: "files/" + s.draft.ID + "/choose"}, api.Terms{Downloads: 3}, &chosen))
	s.draftLink = chosen.Links[0]

	clock.advance(time.Minute)
	s.earlier = clock.now()
	clock.advance(time.Minute)
	s.plan = file(s.project, "plan.txt", "plan-2")
	ann.ShareFile(s.plan.ID, s.cat, "write")
	ann.Apply(api.DriveStep{Delete: s.old.ID})
	ann.Apply(api.DriveStep{Delete: s.oldFolder.ID})
	must.Value[api.FileLock](s.t)(ann.Lock(ctx, s.memo.ID, api.LockRequest{}))
	webDAV := nodetest.DAVClient{Client: ann.Client, T: s.t, Address: ann.Address}
	s.davToken = webDAV.Lock(http.StatusOK, "Private/Sub/notes.txt", "exclusive")
	s.davTag = webDAV.Do(http.StatusOK, "HEAD Team/Project/plan.txt").Get("ETag")
	editor := nodetest.DAVClient{Client: s.dan.Client, T: s.t, Address: s.dan.Address}
	editor.Do(http.StatusCreated, "PUT Team/Project/report.txt\n\n%s", contentOf("report-1"))
	editor.Do(http.StatusCreated, "MOVE Team/Project/report.txt\nDestination: /dav/Team/Project/report.txt~")
	for _, user := range s.users() { // the first listing creates a user's entries for nested folders
		nodetest.ListNames(s.t, user.Client, "")
	}
}

func (s *scene) users() []nodetest.Employee { return []nodetest.Employee{s.ann, s.bob, s.cat, s.dan} }

// resettableKeys returns the whole ledger, except for the keys that are written only once.
func resettableKeys(tx *replication.Tx) map[string][]byte {
	values := map[string][]byte{}
	for key, value := range tx.Scan(nil, nil) {
		if key[0] != 'w' {
			values[string(key)] = value
		}
	}
	return values
}

// reset undoes all changes, which is much quicker than making another scene.
func (s *scene) reset() {
	s.refusals.Reset()
	current := nodetest.ReadLedger(s.t, s.node, func(tx *replication.Tx) (map[string][]byte, error) { return resettableKeys(tx), nil })
	must.OK(s.t, s.node.Cluster.Ledger.Update(s.context(), func(tx *replication.Tx) error {
		for key := range current {
			if _, existed := s.ledger[key]; !existed {
				tx.Delete([]byte(key))
			}
		}
		for key, value := range s.ledger {
			if now, exists := current[key]; !exists || !bytes.Equal(now, value) {
				tx.Put([]byte(key), value)
			}
		}
		return nil
	}))
}

func (s *scene) context() context.Context {
	return context.WithValue(context.Background(), fromTest{}, true)
}

// send sends a request, and returns its status and body. Headers are pairs of a name and a value.
func (s *scene) send(method, url, body string, headers ...string) (status int, response []byte) {
	r, err := http.NewRequestWithContext(s.context(), method, url, strings.NewReader(body))
	if err != nil {
		panic(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		s.t.Error(err)
		return http.StatusInternalServerError, nil
	}
	defer resp.Body.Close()
	response, _ = io.ReadAll(resp.Body)
	if !isAccepted(resp.StatusCode) {
		fmt.Fprintf(&s.refusals, "%s %s: %.300s\n", method, r.URL.Path, response)
	}
	return resp.StatusCode, response
}

// callAPI sends a request to the HTTP API. route is as in the OpenAPI document, and each of its parameters takes one argument.
func (s *scene) callAPI(user nodetest.Employee, route string, arguments []string, body string, headers ...string) (int, []byte) {
	s.used[strings.Split(route, "?")[0]] = true
	method, path, _ := strings.Cut(route, " ")
	for _, argument := range arguments {
		path = path[:strings.Index(path, "{")] + argument + path[strings.Index(path, "}")+1:]
	}
	headers = append(headers, "Authorization", "Bearer "+user.Token)
	return s.send(method, user.Site+"/api/v1"+path, body, headers...)
}

// call is callAPI with a JSON body, unless that is nil.
func (s *scene) call(user nodetest.Employee, route string, body any, arguments ...string) int {
	if body == nil {
		status, _ := s.callAPI(user, route, arguments, "")
		return status
	}
	text, err := json.Marshal(body)
	if err != nil {
		panic(err)
	}
	status, _ := s.callAPI(user, route, arguments, string(text), "Content-Type", "application/json")
	return status
}

func (s *scene) step(user nodetest.Employee, step api.DriveStep) int {
	var fields map[string]any
	text, _ := json.Marshal(step)
	_ = json.Unmarshal(text, &fields)
	for field := range fields {
		s.used["step "+field] = true
	}
	return s.call(user, "POST /drive", map[string]any{"steps": []api.DriveStep{step}})
}

func (s *scene) upload(user nodetest.Employee, folder, content string) int {
	status, _ := s.callAPI(user, "PUT /drive/{id}?path="+content+".txt", []string{folder}, contentOf(content), "If-None-Match", "*")
	return status
}

func (s *scene) save(user nodetest.Employee, file api.DriveEntry, content string) int {
	status, _ := s.callAPI(user, "PUT /drive/{id}", []string{file.ID}, contentOf(content), "If-Match", `"`+file.CID+`"`)
	return status
}

func (s *scene) dav(user nodetest.Employee, method, path, body string, headers ...string) int {
	s.used["WebDAV "+method] = true
	login := http.Request{Header: http.Header{}}
	login.SetBasicAuth(user.Address, user.Token)
	headers = append(headers, "Authorization", login.Header.Get("Authorization"))
	status, _ := s.send(method, user.Site+"/dav/"+path, body, headers...)
	return status
}

// admin records the result of the admin operation with the given name.
func (s *scene) admin(name string, err error) int {
	s.used[name] = true
	if err == nil {
		return http.StatusOK
	}
	fmt.Fprintf(&s.refusals, "%s: %v\n", name, err)
	return api.HTTPStatus(err)
}

// A stoppedClock moves only when the test advances it, so that nothing expires however slowly the test runs.
type stoppedClock struct {
	start   time.Time
	elapsed atomic.Int64
}

func (c *stoppedClock) now() time.Time { return c.start.Add(time.Duration(c.elapsed.Load())) }

func (c *stoppedClock) advance(d time.Duration) { c.elapsed.Add(int64(d)) }
