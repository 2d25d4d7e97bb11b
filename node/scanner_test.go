package node

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/format/delta"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/state/adminlog"
)

// A fakeClamd accepts streams of up to 1 MiB and reports those that contain "virus" as infected.
type fakeClamd struct {
	net.Listener
	scans atomic.Int32
}

// startClamd starts the fake scanner. It answers every command other than INSTREAM as if it were PING.
func startClamd(t *testing.T) *fakeClamd {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &fakeClamd{Listener: l}
	t.Cleanup(func() { l.Close() })
	go serveEachConn(l, func(conn net.Conn) {
		r := bufio.NewReader(conn)
		reply := "PONG"
		if command, _ := r.ReadString(0); command == "zINSTREAM\x00" {
			reply = c.scan(r)
		}
		io.WriteString(conn, reply+"\x00")
	})
	return c
}

// serveEachConn handles each connection in its own goroutine, until l is closed.
func serveEachConn(l net.Listener, handle func(net.Conn)) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			handle(conn)
		}()
	}
}

// countAuditEvents returns how many of an account's audit events have the given action.
func countAuditEvents(t *testing.T, n *Node, id authz.AccountID, action string) (count int) {
	t.Helper()
	for _, e := range auditEvents(t, n, api.AuditRequest{Account: string(id)}) {
		if e.Act == action {
			count++
		}
	}
	return count
}

// scan reads the length-prefixed chunks of an INSTREAM command and returns clamd's verdict.
func (c *fakeClamd) scan(r io.Reader) string {
	c.scans.Add(1)
	var content bytes.Buffer
	for {
		var n uint32
		if binary.Read(r, binary.BigEndian, &n) != nil || n == 0 {
			break
		}
		if content.Len()+int(n) > 4<<20 {
			return "INSTREAM size limit exceeded. ERROR"
		}
		io.CopyN(&content, r, int64(n))
	}
	if bytes.Contains(content.Bytes(), []byte("virus")) {
		return "stream: Test.Virus FOUND"
	}
	return "stream: OK"
}

// newScanningNode starts a node that uses the clamd at addr, and adds an account. The last two arguments say what
// happens to a file if clamd is unreachable or cannot finish the scan: failOpen accepts it, and failClosed rejects it.
func newScanningNode(t *testing.T, addr, onUnreachable, onUnfinished string) (*Node, authz.AccountID) {
	t.Helper()
	c := testConfig(t)
	c.Scan = ScanConfig{Clamd: addr, Away: onUnreachable, Unfinished: onUnfinished}
	n := initAndStart(t, c)
	return n, addSender(t, n)
}

// sendAttachments stores the texts as the attachments a.doc, b.doc and so on, and grants a link to them, as the mail
// gateway does.
func sendAttachments(ctx context.Context, n *Node, id authz.AccountID, texts ...string) error {
	s := mailgw.Sending{
		ID:         authz.SendingID(authz.NewID()),
		From:       "sender@example.org",
		Recipients: []string{"to@example.net"},
		Sender:     mailgw.Sender{Account: string(id)},
	}
	publisher := links.Publisher{Core: n.links}
	var files []mailgw.StoredAttachment
	for i, text := range texts {
		attachment := mailgw.Attachment{Sender: s.Sender, Sending: s.ID, Name: string(rune('a'+i)) + ".doc"}
		f, err := publisher.Put(ctx, attachment, strings.NewReader(text))
		if err != nil {
			return err
		}
		if err := f.Durable(); err != nil {
			return err
		}
		files = append(files, f)
	}
	_, err := publisher.Grant(ctx, s, files)
	return err
}

// An infected file is rejected and audited, whether it arrives by mail, as an upload or as a new version.
func TestVirusIsRejectedAndNothingGranted(t *testing.T) {
	t.Parallel()
	clamd := startClamd(t)
	n, id := newScanningNode(t, clamd.Addr().String(), failClosed, failOpen)
	err := sendAttachments(t.Context(), n, id, "fine", "a virus")
	bad, ok := errors.AsType[*mailgw.FileError](err)
	if !ok || *bad != (mailgw.FileError{Number: 2, File: "b.doc", Why: "has a virus: Test.Virus"}) {
		t.Errorf("by mail: got %v", err)
	}
	if !errors.Is(err, mailgw.ErrNotGranted) {
		t.Errorf("got %v, want ErrNotGranted", err)
	}

	put := func(text, replace string) (api.PutDone, error) {
		return n.Admin().Put(t.Context(), api.PutRequest{Account: string(id), Name: "c.doc", Replace: replace},
			strings.NewReader(text))
	}
	if _, err := put("another virus", ""); err == nil || !strings.Contains(err.Error(), `"c.doc" has a virus: Test.Virus`) {
		t.Errorf("by put: got %v", err)
	}
	if files, err := n.Files(string(id)); err != nil || len(files) > 0 {
		t.Errorf("files = %v, %v; want none", files, err)
	}

	f, err := put("fine", "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := put("a virus", f.File); err == nil || !strings.Contains(err.Error(), `"c.doc" has a virus: Test.Virus`) {
		t.Errorf("as a new version: got %v", err)
	}
	if files, err := n.Files(string(id)); err != nil || len(files) != 1 || files[0].Newest != 1 {
		t.Errorf("files = %v, %v; want one file with only its first version", files, err)
	}

	if found := countAuditEvents(t, n, id, adminlog.FileInfected); found != 3 {
		t.Errorf("%d viruses in the audit log, want 3", found)
	}
}

func TestTheSameContentIsScannedOnce(t *testing.T) {
	t.Parallel()
	clamd := startClamd(t)
	n, id := newScanningNode(t, clamd.Addr().String(), failClosed, failClosed)
	for range 5 {
		if err := sendAttachments(t.Context(), n, id, "fine"); err != nil {
			t.Fatal(err)
		}
		if err := sendAttachments(t.Context(), n, id, "a virus"); err == nil {
			t.Fatal("a virus was accepted")
		}
	}
	if got := clamd.scans.Load(); got != 2 {
		t.Errorf("%d scans, want 2", got)
	}
}

// None of the per-sender limits affects a message with fifty attachments.
func TestFiftyAttachmentsPass(t *testing.T) {
	t.Parallel()
	clamd := startClamd(t)
	n, id := newScanningNode(t, clamd.Addr().String(), failClosed, failClosed)
	setQuota(t, n, id, "1MiB")
	texts := make([]string, 50)
	for i := range texts {
		texts[i] = strings.Repeat(string(rune('A'+i)), 20<<10)
	}
	if err := sendAttachments(t.Context(), n, id, texts...); err != nil {
		t.Error(err)
	}
	if got := clamd.scans.Load(); got != 50 {
		t.Errorf("%d scans of 50 files", got)
	}
}

// A file that is too large for clamd, or arrives while clamd is down, is accepted under fail-open and rejected under
// fail-closed.
func TestUnscannedFilesFollowPolicy(t *testing.T) {
	t.Parallel()
	large := strings.Repeat("large ", 1<<20)
	for _, policy := range []string{failOpen, failClosed} {
		t.Run(policy, func(t *testing.T) {
			t.Parallel()
			clamd := startClamd(t)
			n, id := newScanningNode(t, clamd.Addr().String(), policy, policy)
			tooLargeErr := sendAttachments(t.Context(), n, id, large)
			clamd.Close()
			unreachableErr := sendAttachments(t.Context(), n, id, "not seen before")

			wantAudited := 2
			switch policy {
			case failOpen:
				if tooLargeErr != nil || unreachableErr != nil {
					t.Errorf("too large: %v; clamd unreachable: %v; want both accepted", tooLargeErr, unreachableErr)
				}
			case failClosed:
				if _, rejected := errors.AsType[*mailgw.FileError](tooLargeErr); !rejected {
					t.Errorf("too large for clamd: got %v, want a FileError", tooLargeErr)
				}
				if !errors.Is(unreachableErr, mailgw.ErrNotScanned) {
					t.Errorf("clamd is unreachable: got %v, want ErrNotScanned", unreachableErr)
				}
				wantAudited = 1 // the second rejection is temporary, so it is not audited
			}

			s, err := n.Admin().Status(t.Context())
			wantWarning := "the virus scanner at " + clamd.Addr().String() + " has not responded"
			if err != nil || !strings.Contains(strings.Join(s.Warnings, "\n"), wantWarning) {
				t.Errorf("warnings = %q, %v; want %q", s.Warnings, err, wantWarning)
			}
			if got := countAuditEvents(t, n, id, adminlog.FileUnscanned); got != wantAudited {
				t.Errorf("%d unscanned files in the audit log, want %d", got, wantAudited)
			}
		})
	}
}

// A scan continues after its sender has given up, so that the retry can use the result.
func TestScanContinuesAfterSenderCancels(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	n, id := newScanningNode(t, l.Addr().String(), failClosed, failClosed)

	// This clamd withholds its verdict until the sender has cancelled.
	ctx, cancel := context.WithCancel(t.Context())
	scanStarted := make(chan struct{})
	reply := make(chan struct{})
	go serveEachConn(l, func(conn net.Conn) {
		r := bufio.NewReader(conn)
		if command, _ := r.ReadString(0); command != "zINSTREAM\x00" {
			return
		}
		close(scanStarted) // a second scan would panic
		<-reply
		io.WriteString(conn, "stream: OK\x00")
	})
	go func() {
		<-scanStarted
		cancel()
	}()

	if err := sendAttachments(ctx, n, id, "slow to scan"); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
	close(reply)
	if err := sendAttachments(t.Context(), n, id, "slow to scan"); err != nil {
		t.Errorf("sent again: %v", err)
	}
}

func TestDeltaIsScannedWithItsReusedChunks(t *testing.T) {
	t.Parallel()
	n, _ := newScanningNode(t, startClamd(t).Addr().String(), failClosed, failClosed)
	ann := newEmployee(t, n, "ann")
	content := strings.Repeat("x", 3<<20) + " a vir"
	entry := must[api.DriveEntry](t)(ann.Client.Store(t.Context(), "", "large", "", strings.NewReader(content), 0))

	appendText := func(text string) error {
		return ann.Client.Call(t.Context(), driveapi.Request{
			Method: http.MethodPut,
			Path:   "drive",
			Query:  url.Values{"path": {"large"}},
			Header: map[string]string{"Content-Type": delta.MediaType, "If-Match": "*"},
			Body:   strings.NewReader(fmt.Sprintf("copy %s 1 0 %d\ndata %d\n%s", entry.ID, len(content), len(text), text)),
		}, nil, new(api.DriveEntry))
	}
	if err := appendText("us"); driveapi.Status(err) != http.StatusUnprocessableEntity {
		t.Errorf("a delta that completes a virus returned %v", err)
	}
	requireNoError(t, appendText("tue"))
}
