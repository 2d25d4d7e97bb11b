package integration

import (
	"crypto/sha256"
	"fmt"
	"io"
	"mime/quotedprintable"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/slim/archive"
	"github.com/valise-mail/valise/node/slim/imapslim"
	"github.com/valise-mail/valise/replication"
)

// This file checks that links outlast everything but a decision to end them.

// letYearsPass empties the trash and thins out versions. What links serve must not change, apart from their expiry.
func (s *sharingModel) letYearsPass() {
	s.pass(3 * 365 * 24 * time.Hour)
	s.maintain(s.Node)
	s.kept.forgetCookies()
	for _, u := range s.activeUsers() {
		s.connect(u)
	}
	isSlimmed := func(f *linkedEntry) bool { return f.link.isSlimmed }
	for _, e := range s.entries {
		e.deleted = e.deleted || !e.isLive() && !slices.ContainsFunc(s.linksTo(e), isSlimmed)
		if e.deleted || e.isFolder() {
			continue
		}
		remaining := nodetest.ReadLedger(s.T, s.Node, func(tx *replication.Tx) ([]string, error) { return s.storedVersions(tx, e), nil })
		if len(remaining) == 0 || remaining[len(remaining)-1] != e.newest() {
			s.T.Fatalf("%s has the versions %q of %q", e, remaining, e.versions)
		}
		e.versions = remaining
	}
}

// scan is large enough to be worth slimming.
var scan = strings.Repeat("a line of the scan\r\n", 400) + "end"

// playSlimmedMail slims a message, and continues with random changes to the drive, most of them near its attachment.
func (s *sharingModel) playSlimmedMail() {
	s.playStep("slim")
	weights := map[string]int{"copy or move to any drive": 4, "move": 1, "save": 2, "move to the trash": 1, "restore from the trash": 1}
	s.playSteps(5, func(op sharingOperation) int { return weights[op.name] })
}

// slim moves the attachment of an old message in a user's mailbox to their drive.
func (s *sharingModel) slim(u *worldUser, name, text string) *worldEntry {
	raw := fmt.Sprintf("From: %s\r\nMessage-ID: <%s@example.net>\r\nMIME-Version: 1.0\r\n"+
		"Content-Type: multipart/mixed; boundary=x\r\n\r\n--x\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\nHello\r\n--x\r\n"+
		"Content-Type: application/octet-stream; name=%[2]q\r\n\r\n%s\r\n--x--\r\n", customers[0], name, text)
	box := archive.New(archive.Config{
		Library: s.Node.Library, Account: authz.AccountID(u.id), Address: authz.Address(u.address), SpoolDir: s.T.TempDir(),
	})
	old := imapslim.Message{Date: s.now, Size: int64(len(raw)), Sum: sha256.Sum256([]byte(raw)), Content: strings.NewReader(raw)}
	result := must.Value[[]imapslim.Result](s.T)(box.Store(s.T.Context(), []imapslim.Message{old}, false))[0]
	if result.Skip != "" {
		s.T.Fatalf("the message was skipped: %s: %s", result.Skip, result.Detail)
	}
	replacement := must.Value[io.ReadCloser](s.T)(result.Open(s.T.Context()))
	defer replacement.Close()
	urls := linkURL.FindAllString(string(must.Value[[]byte](s.T)(io.ReadAll(quotedprintable.NewReader(replacement)))), -1)

	l := s.trackAttachment(u, api.Terms{To: []string{u.address}, Pinned: true}, nil, urls, name, text)
	l.isSlimmed = true
	l.hasOriginal = true
	l.addressee = u.address
	return l.files[0].entry
}

func TestSharingCaseFiledMailLastsForYears(t *testing.T) {
	s, ann, step := newSharingCase(t)
	bob := s.people[1]
	team := s.add(nil, "Team", s.employee(bob).NewSharedFolder("Team", ann.address, "write").ID)
	team.members = map[*worldUser]permission{ann: mayWrite, bob: mayManage}
	step("slim", func() { s.slim(ann, "scan", scan) })
	step("send it on", func() { s.submit(ann, "scan", scan) })
	step("save", func() { s.saveTo(s.focus, mayWrite) })
	step("file", func() { s.copyTo(ann, s.focus, team, true) })
	step("back up", s.backUp)
	filed := s.focus
	step("restore", s.restore)
	for range 2 {
		step("save", func() { s.saveTo(filed, mayWrite) })
	}
	step("years pass", s.letYearsPass)
	step("withdraw the version", s.withdrawFromMessage)
	step("delete", func() {
		s.apply(bob, filed, api.DriveStep{Delete: filed.id})
		s.putInTrash(filed)
	})
	step("years pass", s.letYearsPass)
	step("restore from the trash", func() { filed.trashed = !s.apply(bob, filed, api.DriveStep{Undelete: filed.id}) })
	step("withdraw the file", s.withdrawFromMessage)
}
