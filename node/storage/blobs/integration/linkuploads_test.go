package integration

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/icaptest"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/samples"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

const (
	statedLimit = 1 << 20
	accepted    = "accepted"
	unscannable = "unscannable"
)

// A fileRequest is a link through which outsiders upload to a node with a virus scanner.
type fileRequest struct {
	nodetest.Employee
	url string
}

func newFileRequest(t *testing.T, adjust func(*node.ScanConfig)) fileRequest {
	c := nodetest.Config(t)
	adjust(&c.Scan)
	ann := nodetest.NewEmployee(t, nodetest.InitAndStart(t, c), "ann")
	return fileRequest{ann, ann.NewLink(ann.Apply(api.DriveStep{Make: "Inbox"}).ID, api.Terms{FileRequest: true})}
}

// post sends a request, and returns the outcome and the ID of an upload.
func (r fileRequest) post(method, path, body string, fields ...string) (outcome, id string) {
	request := must.Value[*http.Request](r.T)(http.NewRequestWithContext(r.T.Context(), method, r.url+path, strings.NewReader(body)))
	request.Header.Set("Accept", "application/json")
	for i := 0; i < len(fields); i += 2 {
		request.Header.Set(fields[i], fields[i+1])
	}
	response := must.Value[*http.Response](r.T)(http.DefaultClient.Do(request))
	defer response.Body.Close()
	text := must.Value[[]byte](r.T)(io.ReadAll(response.Body))
	var state api.UploadState
	_ = json.Unmarshal(text, &state) // not every response is a state
	switch {
	case response.StatusCode < 300:
		return accepted, state.ID
	case response.StatusCode == http.StatusUnprocessableEntity && strings.Contains(string(text), "cannot check"):
		return unscannable, ""
	}
	return response.Status, ""
}

// inParts uploads all but the last byte, and then that byte.
func (r fileRequest) inParts(content string, fields ...string) string {
	outcome, id := r.post(http.MethodPost, "/files?path=a.bin", "", append(fields, "Upload-Complete", "?0")...)
	last := len(content) - 1
	for _, part := range []struct {
		from, to   int
		isComplete string
	}{{0, last, "?0"}, {last, len(content), "?1"}} {
		if outcome == accepted {
			outcome, _ = r.post(http.MethodPatch, "/files/"+id, content[part.from:part.to], "Content-Type", "application/partial-upload",
				"Upload-Offset", strconv.Itoa(part.from), "Upload-Complete", part.isComplete)
		}
	}
	return outcome
}

// want uploads content by each route.
func (r fileRequest) want(what, content, want string) {
	r.T.Helper()
	length := strconv.Itoa(len(content))
	form := "--cut\r\nContent-Disposition: form-data; name=file; filename=a.bin\r\n\r\n" + content + "\r\n--cut--\r\n"
	byForm, _ := r.post(http.MethodPost, "", form, "Content-Type", "multipart/form-data; boundary=cut")
	atOnce, _ := r.post(http.MethodPost, "/files?path=a.bin", content, "Upload-Length", length)
	nodetest.WantEqual(r.T, what+" in a form", byForm, want)
	nodetest.WantEqual(r.T, what+" in one request", atOnce, want)
	nodetest.WantEqual(r.T, what+" in parts", r.inParts(content, "Upload-Length", length), want)
	nodetest.WantEqual(r.T, what+" in parts of unknown length", r.inParts(content), want)
}

// startClamdWith starts a scanner that passes all files but those with a key of replies. For "", it disconnects.
func startClamdWith(t *testing.T, replies map[string]string) net.Listener {
	l := must.Value[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { l.Close() })
	go nodetest.ServeEachConn(l, func(conn net.Conn) {
		in, reply := bufio.NewReader(conn), "PONG"
		if command, _ := in.ReadString(0); command == "zINSTREAM\x00" {
			var stream strings.Builder
			reply = new(nodetest.FakeClamd).Scan(io.TeeReader(in, &stream))
			for mark, special := range replies {
				if strings.Contains(stream.String(), mark) {
					reply = special
				}
			}
		}
		if reply != "" {
			fmt.Fprint(conn, reply, "\x00")
		}
	})
	return l
}

func TestUploadThroughLinkNeedsCompleteScan(t *testing.T) {
	t.Parallel()
	clamd := startClamdWith(t, map[string]string{
		"slow":   "stream: Time limit reached ERROR",
		"deep":   "stream: Heuristics.Limits.Exceeded.MaxRecursion FOUND",
		"stream": "INSTREAM size limit exceeded. ERROR",
	})
	for name, scanner := range map[string]func(*node.ScanConfig){
		"clamd": func(c *node.ScanConfig) {
			c.Clamd = clamd.Addr().String()
			c.ClamdMaxSize = statedLimit
		},
		"ICAP": func(c *node.ScanConfig) {
			c.ICAP = icaptest.Start(t).URL
			c.ICAPMaxSize = statedLimit
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newFileRequest(t, scanner)
			nodetest.NewTab(t, r.Node).Open(r.url).WantText("Limit per file</dt><dd>1 MiB")
			full := strings.Repeat("x", statedLimit)
			files := map[string]string{
				"a large file":        full + "x",
				"a large packed file": samples.ZIP("a.txt", full+"x"),
				"an encrypted file":   samples.EncryptedZIP("a.txt", "text"),
				"an unknown archive":  samples.SevenZip,
			}
			if name == "clamd" {
				files["a timeout"] = "slow"
				files["a container's limit"] = "deep"
				files["a lower limit than stated"] = "stream"
			}
			for what, content := range files {
				r.Save("", "own.bin", content) // a user may store it, and the verdict is cached
				r.want(what, content, unscannable)
			}
			nodetest.WantEqual(t, "received files", r.Link(r.url).UploadedFiles, 0)
			r.want("a file at the limit", full, accepted)
			r.want("an archive", samples.ZIP("a.txt", "text"), accepted)
		})
	}
}

func TestAdministratorCanAllowUnscannedUploads(t *testing.T) {
	t.Parallel()
	r := newFileRequest(t, func(c *node.ScanConfig) {
		c.Clamd = startClamdWith(t, map[string]string{"stream": "INSTREAM size limit exceeded. ERROR"}).Addr().String()
		c.LinkUploads = "fail-open"
	})
	r.want("a file above the limit", "stream", accepted)
	nodetest.WantEqual(t, "audit events", nodetest.CountAuditEvents(t, r.Node, r.ID, adminlog.FileUnscanned), 4)
	r.want("an encrypted file", samples.EncryptedZIP("a.txt", "text"), accepted)
	r.want("a virus", "virus", "422 Unprocessable Entity")
	if strings.Contains(nodetest.NewTab(t, r.Node).Open(r.url).Page, "Limit per file") {
		t.Error("the page states a limit that does not apply")
	}
}

func TestUploadCannotPoseAsOutage(t *testing.T) {
	t.Parallel()
	clamd := startClamdWith(t, map[string]string{"crash": ""})
	r := newFileRequest(t, func(c *node.ScanConfig) {
		c.Clamd = clamd.Addr().String()
		c.Away = "fail-open"
	})
	r.want("a file without a reply", "crash", "503 Service Unavailable")
	must.OK(t, clamd.Close())
	r.want("a file during an outage", "harmless", accepted)
	r.want("an encrypted file during an outage", samples.EncryptedZIP("a.txt", "text"), unscannable)
	nodetest.WantEqual(t, "received files", r.Link(r.url).UploadedFiles, 4)
}
