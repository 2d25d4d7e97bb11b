package node

import (
	"net/url"
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/gateway"
	"github.com/valise-mail/valise/node/internal/links"
)

// A separatedAttachment was sent in two messages as "sent", and is "draft" in the backup. Ann then replaced it for both
// messages, and again for only one. That message now has a copy of the file, which never had the draft.
type separatedAttachment struct {
	*restoreFixture
	ann, bob           employee
	folder             string // Ann's private folder, which is in the backup
	originalID, copyID string
	link               string // to the copy
}

func newSeparatedAttachment(t *testing.T) separatedAttachment {
	t.Helper()
	f := newRestoreFixture(t)
	s := separatedAttachment{restoreFixture: f, ann: newEmployee(t, f.n, "ann"), bob: newEmployee(t, f.n, "bob")}
	s.folder = s.ann.apply(api.DriveStep{Make: "Team"}).ID
	s.link = s.sendTwice("sent")
	s.originalID = s.replace("draft", true)
	f.backup()

	s.replace("redacted", true)
	s.copyID = s.replace("personal", false)
	return s
}

// sendTwice attaches the text to two messages, and returns the link in the second.
func (s separatedAttachment) sendTwice(text string) (link string) {
	uploaded, err := s.n.blobs.Upload(s.t.Context(), s.ann.id, "text/plain", strings.NewReader(text))
	if err != nil {
		s.t.Fatal(err)
	}
	for _, message := range []string{"first", "second"} {
		sending := authz.Sending{
			ID: authz.SendingID(authz.NewID()), MessageID: message, Account: s.ann.id,
			From: authz.Address(s.ann.address), Created: s.n.cfg.now(),
		}
		files := []links.File{{Name: "plan.txt", PlacedContent: uploaded}}
		shared, err := s.n.links.Share(s.t.Context(), links.Sharing{Mode: authz.Following, Files: files, Sending: sending})
		if err != nil {
			s.t.Fatal(err)
		}
		link = gateway.FileURL(&url.URL{Scheme: "https", Host: "example.org"}, uploaded.Content.Root.String(), shared.Token, "plan.txt")
	}
	return link
}

// replace stores a version through the link, and returns the ID of the file that received it.
func (s separatedAttachment) replace(text string, everywhere bool) string {
	r := api.PutRequest{Account: string(s.ann.id), Replace: s.link, Everywhere: everywhere}
	stored := must[api.PutDone](s.t)(s.n.admin().Put(s.t.Context(), r, strings.NewReader(text)))
	if err := s.n.folders.PlaceAll(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	return stored.File
}

// shareIn moves files into a folder, and then shares it.
func (s separatedAttachment) shareIn(folder string, member employee, files ...string) {
	for _, id := range files {
		s.ann.apply(api.DriveStep{Move: id, In: folder, Name: id + ".txt"})
	}
	members := []api.FolderMember{{Address: member.address, May: "read"}}
	shareFolder(s.t, s.ann.Client, api.ShareFolderRequest{Folder: folder, Members: members})
}

// The restored copy gets the draft only if Bob could also read it in the original.
func TestRestoreRevealsNoVersionThroughASeparatedFile(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name, want string
		giveToBob  func(s separatedAttachment)
	}{
		{"shared file", "sent", func(s separatedAttachment) {
			members := []api.FolderMember{{Address: s.bob.address, May: "read"}}
			if _, err := s.n.folders.ChangeFileMembers(s.t.Context(), s.ann.caller(), s.copyID, members); err != nil {
				s.t.Fatal(err)
			}
		}},
		{"shared folder", "sent", func(s separatedAttachment) { s.shareIn(s.folder, s.bob, s.copyID) }},
		{"new shared folder", "sent", func(s separatedAttachment) {
			s.shareIn(s.ann.apply(api.DriveStep{Make: "New"}).ID, s.bob, s.copyID)
		}},
		{"shared folder with the original", "draft", func(s separatedAttachment) {
			s.shareIn(s.folder, s.bob, s.copyID, s.originalID)
		}},
		{"offboarding", "sent", func(s separatedAttachment) {
			carol := newEmployee(s.t, s.n, "carol")
			s.ann.apply(api.DriveStep{Move: s.originalID, In: s.folder, Name: "plan.txt"})
			members := []api.FolderMember{{Address: carol.address, May: "manage"}}
			shareFolder(s.t, s.ann.Client, api.ShareFolderRequest{Folder: s.folder, Members: members})
			offboard(s.t, s.ann, s.bob, api.KeepLinks)
		}},
		{"offboarding with the original", "draft", func(s separatedAttachment) { offboard(s.t, s.ann, s.bob, api.KeepLinks) }},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			s := newSeparatedAttachment(t)
			test.giveToBob(s)

			s.eachRestore(func(n *Node) {
				if got := versionOf(t, s.bob.on(n).Client, api.DriveEntry{ID: s.copyID}); string(got) != test.want {
					t.Errorf("Bob reads %q, want %q", got, test.want)
				}
				wantServed(t, linkOn(n, s.link), test.want)
			})
		})
	}
}

// A move to an existing shared folder copies the file to another drive.
func TestRestoreRevealsNoVersionOfASeparatedFileThatChangedDrives(t *testing.T) {
	t.Parallel()
	s := newSeparatedAttachment(t)
	s.shareIn(s.folder, s.bob)
	if _, err := s.n.folders.Copy(t.Context(), s.ann.caller(), s.copyID, api.CopyRequest{In: s.folder, Move: true}); err != nil {
		t.Fatal(err)
	}
	s.eachRestore(func(n *Node) { s.bob.on(n).wantDrive("Team/") })
}
