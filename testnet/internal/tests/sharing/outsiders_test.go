package sharing

import (
	"archive/zip"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// A customer has verified their address for a folder link that lets them add files.
type customer struct {
	*visitor
	api.SharedLink
}

func (u *user) invite(folder string, limit int64, addresses ...string) (customers []customer) {
	u.t.Helper()
	terms := api.Terms{To: addresses, AllowUpload: true, UploadLimit: limit}
	for _, link := range decode[api.ShareResponse](u.tryLink(folder, terms)).Links {
		c := customer{u.visitor(), link}
		c.verify(link.Link, link.To).want(http.StatusOK, "Add files")
		customers = append(customers, c)
	}
	return customers
}

func (c customer) add(name, content string) response {
	return c.upload(uploadPageOf(c.Link), "", name, content)
}

func (c customer) get(path string) response { return c.send(http.MethodGet, c.Link+path, "") }

// wantArchive checks the paths of the files and folders that the customer can download.
func (c customer) wantArchive(want ...string) {
	c.t.Helper()
	body := strings.NewReader(c.get("?dl=1").want(http.StatusOK).body)
	var got []string
	for _, f := range must.Value[*zip.Reader](c.t)(zip.NewReader(body, body.Size())).File {
		got = append(got, f.Name)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		c.t.Errorf("%s gets %q, want %q", c.To, got, want)
	}
}

func TestOutsidersSeeOnlyTheirOwnUploads(t *testing.T) {
	for _, kind := range []string{"private", "shared", "nested"} {
		t.Run(kind, func(t *testing.T) {
			s := start(t)
			path := "Tender"
			if kind == "nested" {
				s.ann.sharedFolder("Team", s.addUser("lee@example.org"), "write")
				path = "Team/Tender"
			}
			folder := s.ann.mkdir(path)
			if kind != "private" {
				s.ann.call("POST shared", api.ShareFolderRequest{Folder: folder}).want(http.StatusOK)
			}
			s.ann.put(path+"/terms.txt", "terms")
			customers := s.ann.invite(folder, 0, "bob@example.net", "cy@example.com")
			bob, cy := customers[0], customers[1]

			bob.add("bid.txt", "Bob's price").want(http.StatusOK)
			cy.add("terms.txt", "Cy's terms").want(http.StatusOK)
			upload := uploadPageOf(bob.Link)
			bob.appendTo(uploadOf(upload, bob.beginUpload(upload, "path=a.txt&folder=Plans", 1)), 0, "a").want(http.StatusNoContent)
			s.ann.wantFiles(path, map[string]string{
				"terms.txt": "terms", "bob@example.net - bid.txt": "Bob's price", "cy@example.com - terms.txt": "Cy's terms",
			})

			// Neither the notes in an upload nor a conflict copy of it reach any customer.
			s.ann.put(path+"/bob@example.net - bid.txt", "too expensive")
			s.ann.put(path+"/bob@example.net - bid (conflict laptop).txt", "far too expensive")
			bob.get("/bob@example.net%20-%20bid.txt").want(http.StatusOK, "Bob's price")
			bob.wantArchive("bob@example.net - Plans/", "bob@example.net - Plans/a.txt", "bob@example.net - bid.txt", "terms.txt")
			cy.wantArchive("cy@example.com - terms.txt", "terms.txt")
			cy.page(cy.Link).want(http.StatusOK, "cy@example.com - terms.txt").without("bob@")
			cy.page(landingOf(cy.Link)).want(http.StatusOK, "Add files").without("bob@")
			cy.page(uploadPageOf(cy.Link)).want(http.StatusOK, "added to “Tender”").without("bob@")
			cy.get("/bob@example.net%20-%20bid.txt").want(http.StatusNotFound)
			cy.send(http.MethodGet, bob.Link, "").want(http.StatusForbidden)
			cy.upload(upload, "", "forged.txt", "forged").want(http.StatusForbidden)
			customer{s.visitor(), s.ann.link(folder, api.Terms{})}.wantArchive("terms.txt")

			s.ann.edit(cy.SharedLink, api.LinkChange{AllowReply: new(false)}).want(http.StatusOK)
			cy.add("late.txt", "late").want(http.StatusForbidden)
			cy.wantArchive("cy@example.com - terms.txt", "terms.txt")
			s.ann.call("DELETE links/"+bob.ID, nil).want(http.StatusOK)
			bob.add("late.txt", "late").want(http.StatusForbidden)
			bob.get("/bob@example.net%20-%20bid.txt").want(http.StatusForbidden)
		})
	}
}

func TestOutsidersKeepTheirUploadsWhenTheFolderMovesOrItsOwnerLeaves(t *testing.T) {
	s := start(t)
	lee := s.addUser("lee@example.org")
	team := s.ann.sharedFolder("Team", lee, "manage")
	moved, kept := lee.mkdir("Moved"), lee.mkdir("Kept")
	customers := lee.invite(moved, 0, "bob@example.net", "cy@example.com")
	bob, cy, dan := customers[0], customers[1], lee.invite(kept, 0, "dan@example.net")[0]
	for _, c := range []customer{bob, cy, dan} {
		c.add("bid.txt", "price of "+c.To).want(http.StatusOK)
	}

	lee.call("POST drive/"+moved+"/copy", api.CopyRequest{In: team, Move: true}).want(http.StatusOK)
	cy.add("later.txt", "later").want(http.StatusForbidden) // Ann can now edit the folder
	for _, c := range customers {
		lee.call("POST files/"+moved+"/links/"+c.ID+"/newest", nil).want(http.StatusOK)
	}
	cy.add("later.txt", "later").want(http.StatusOK)
	bob.wantArchive("bob@example.net - bid.txt")
	cy.wantArchive("cy@example.com - bid.txt", "cy@example.com - later.txt")

	_, err := s.admin().Offboard(s.ctx, api.OffboardRequest{Account: lee.Address, To: s.ann.Address, Links: "keep"})
	must.OK(t, err)
	s.waitFor("the handover", func() bool { return dan.get("/dan@example.net%20-%20bid.txt").status == http.StatusOK })
	dan.add("late.txt", "late").want(http.StatusForbidden)
	bob.add("late.txt", "late").want(http.StatusOK) // his link to the team's folder has passed to Ann
	bob.wantArchive("bob@example.net - bid.txt", "bob@example.net - late.txt")
}

func TestLinkThatAddsFilesNeedsOneFolderAndAnAddress(t *testing.T) {
	s := start(t)
	folder, file := s.ann.mkdir("Tender"), s.ann.put("terms.txt", "terms")
	to := []string{"bob@example.net", "cy@example.com"}
	s.ann.tryLink(folder, api.Terms{AllowUpload: true}).want(http.StatusUnprocessableEntity, "at least one recipient")
	s.ann.tryLink(file, api.Terms{AllowUpload: true, To: to}).want(http.StatusUnprocessableEntity, "one folder")
	s.ann.tryLink(folder, api.Terms{AllowUpload: true, To: to, FileRequest: true}).want(http.StatusUnprocessableEntity, "file request")
	s.ann.tryLink(folder, api.Terms{AllowUpload: true, To: to, Reshare: true}).want(http.StatusUnprocessableEntity, "reshared")
	message := api.Message{To: to, Files: []string{folder, s.ann.mkdir("Other")}, Terms: api.Terms{AllowUpload: true}}
	s.ann.call("POST letters", message).want(http.StatusUnprocessableEntity, "one folder")

	message.Files = []string{folder}
	s.ann.call("POST letters", message).want(http.StatusOK)
	s.waitForEvent("file.shared", "recipient can add files")
	for _, m := range s.Mail.Messages() {
		if slices.Contains(m.To, to[0]) && len(m.To) != 1 {
			t.Errorf("%q got the same link", m.To)
		}
	}

	s.configure(api.SettingsChange{MaxExpiryDays: new(7)})
	s.ann.tryLink(folder, api.Terms{AllowUpload: true, To: to, NoExpiry: true}).want(http.StatusUnprocessableEntity, "7 days")
}

func TestOwnerIsToldOnceThatAnUploadLimitIsReached(t *testing.T) {
	s := start(t)
	const subject = "Subject: Upload limit reached"
	bob := s.ann.invite(s.ann.mkdir("Tender"), 10, "bob@example.net")[0]
	bob.add("a.txt", "0123456789").want(http.StatusOK)
	if mail := s.waitForMail(subject); !strings.Contains(mail, "bob@example.net") || !strings.Contains(mail, "To: <ann@") {
		t.Errorf("the notice:\n%s", mail)
	}
	clustertest.AdvanceClocks(s.Cluster, time.Hour)
	s.waitForMail(`Subject: New files for "Tender"`)
	for range 3 {
		bob.add("b.txt", "b").want(http.StatusRequestEntityTooLarge)
	}
	// A second notice would be sent before that of a later upload.
	s.visitor().upload(s.ann.link(s.ann.mkdir("Later"), api.Terms{FileRequest: true}).Link, "", "a.txt", "a").want(http.StatusOK)
	clustertest.AdvanceClocks(s.Cluster, time.Hour)
	s.waitForMail(`Subject: New files for "Later"`)
	if n := len(s.mailWith(subject)); n != 1 {
		t.Errorf("got %d notices, want 1", n)
	}

	s.ann.edit(bob.SharedLink, api.LinkChange{UploadLimit: 12}).want(http.StatusOK)
	bob.add("c.txt", "abc").want(http.StatusRequestEntityTooLarge)
	s.waitFor("a notice about the new limit", func() bool { return len(s.mailWith(subject)) == 2 })
}

func TestInvitedOutsiderIsNotMailedALogin(t *testing.T) {
	s := start(t)
	const guest, newcomer = "guest@example.net", "zoe@example.org"
	members := []api.FolderMember{{Address: guest, Permission: "write"}, {Address: newcomer, Permission: "read"}}
	s.ann.call("POST shared", api.ShareFolderRequest{Name: "Team", Members: members}).want(http.StatusOK)
	s.waitForMail("To: <" + newcomer + ">")
	if mails := s.mailWith("To: <" + guest + ">"); len(mails) > 0 {
		t.Errorf("the outsider got:\n%s", mails[0])
	}
	s.ann.call("GET colleagues?q="+guest, nil).want(http.StatusOK, `"outsider":true`)
	s.ann.call("GET colleagues?q="+newcomer, nil).want(http.StatusOK, `"outsider":false`)

	s.addUser(guest).put("Team/hello.txt", "hello")
	s.ann.wantFiles("Team", map[string]string{"hello.txt": "hello"})
	s.waitFor("the invitation", func() bool { return len(s.mailWith("Subject: The folder Team")) == 2 })
	s.ann.call("GET colleagues?q="+guest, nil).want(http.StatusOK, `"outsider":false`)
	s.configure(api.SettingsChange{SuggestColleagues: new(false)})
	s.ann.call("GET colleagues?q="+guest, nil).want(http.StatusOK, `"outsider":true`)
}
