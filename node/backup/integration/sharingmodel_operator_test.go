package integration

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/fileimport/importer"
	"github.com/valise-mail/valise/node/fileimport/source"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// sharingOperatorOperations are the commands of TestSharingModel with which an operator reaches history. The operator has not seen
// it, so these give it to nobody who has not had it.
var sharingOperatorOperations = []sharingOperation{
	{"undelete", 0, 3, (*sharingModel).undelete},
	{"restore a file from the backup", 0, 6, (*sharingModel).restoreFile},
	{"export", 0, 1, (*sharingModel).export},
	{"import twice", 1, 0, (*sharingModel).importTwice},
}

// undelete lets a user delete a file, and may change who can open its folder before the operator restores it.
func (s *sharingModel) undelete() {
	e, u := s.pickManagedFile()
	since := s.Node.Now()
	s.employee(u).Apply(api.DriveStep{Delete: e.id})
	s.putInTrash(e)
	if folder := e.drive(); folder.restricted && s.oneIn(2) {
		s.note("opened")
		must.OK(s.T, s.call(u, "POST shared", api.ShareFolderRequest{Folder: folder.id, Restricted: new(false), ForbidOutsideLinks: new(folder.forbids)}, nil))
		folder.restricted = false
	}
	if s.oneIn(2) {
		s.linkIfAllowed(u, e.parent)
	}

	r := api.UndeleteRequest{Account: u.id, Since: since, Until: s.Node.Now()}
	result := must.Value[api.Undeleted](s.T)(s.Node.Admin().Undelete(s.T.Context(), r))
	if want := s.areAllOnTeams(e.drive(), e.deletedFor); want != (result.Restored == 1) {
		s.T.Fatalf("the result is %+v, but %s must be restored: %t", result, e, want)
	}
	if result.Restored == 0 {
		return
	}
	e.trashed = false
	s.comeBack(e, e.current(), false)
	for _, c := range must.Value[[]api.Closed](s.T)(s.Node.Admin().ListClosed(s.T.Context())) {
		if !slices.ContainsFunc(s.linksTo(e), func(f *linkedEntry) bool { return f.link.id == c.ID }) {
			s.T.Errorf("%s is closed, although it is not a link to %s", s.linkName(c.ID), e)
		}
	}
	s.reopenAll()
}

// restoreFile takes from the node whether the result is a version or a new file, and where that is.
func (s *sharingModel) restoreFile() {
	if s.backup == nil {
		panic(errNothingToChoose)
	}
	e := s.pickSaved()
	saved := s.backup.entries[e]
	old, drive := content{e, saved.newest()}, s.backup.driveOf[e]
	mayReturnTo := s.mayReturn(old)
	r := api.RestoreFileRequest{Dir: "/backup", File: e.id, SharedFolder: drive.id}
	if drive.owner != nil {
		r.Account, r.SharedFolder = drive.owner.id, ""
	}
	r.Keys = must.Value[api.KeysResponse](s.T)(apitest.BackupKeys(s.T.Context(), s.Node.Admin())).Keys
	done := must.Value[api.RestoreFileDone](s.T)(s.Node.RestoreFile(s.T.Context(), s.BackupFS, r, nil))
	restored := done.Files[0]
	s.note(restored.Did)
	if restored.Did != "new" && restored.Did != "version" {
		if restored.Did == "hidden" && mayReturnTo(drive) && mayReturnTo(e.drive()) {
			s.T.Errorf("%q was not restored to %s, although all its members have had it", old.text, drive)
		}
		s.refused = true
		return
	}

	must.OK(s.T, s.Node.Folders.PlaceAll(s.T.Context()))
	s.offersOf(old)
	for _, f := range matching(s.linkedEntries(), func(f *linkedEntry) bool { return slices.Contains(s.backup.offering[e], f) }) {
		f.offered = with(f.offered, old, true)
	}
	into := s.adopt(restored.Into, old)
	if !mayReturnTo(into.drive()) {
		s.T.Fatalf("%q was restored to %s, whose members have not all had it", old.text, into)
	}
	if restored.Did == "version" {
		s.restoreVersion(nil, into, old)
	}
}

// pickSaved chooses a file that has changed since the backup, in a drive that can still receive files.
func (s *sharingModel) pickSaved() *worldEntry {
	return pickNoted(s, matching(s.entries, func(e *worldEntry) bool {
		saved, drive := s.backup.entries[e], s.backup.driveOf[e]
		if drive == nil || e.isFolder() || e.receivedIn != nil || !drive.isLive() || drive.owner != nil && !drive.owner.isActive() {
			return false
		}
		return !e.isLive() || e.newest() != saved.newest() || e.drive() != drive
	}))
}

// mayReturn returns a function that reports whether all members of a drive have had some content of the backup, and can open its
// file's place.
func (s *sharingModel) mayReturn(old content) func(drive *worldEntry) bool {
	e := old.entry
	teams := s.backup.teamsOf[e]
	if !e.deleted && slices.Contains(e.versions, old.text) {
		teams = slices.Concat(teams, s.teamsOfText(e, old.text))
	}
	return func(drive *worldEntry) bool {
		return s.areAllOnTeams(drive, teams) && (e.drive() == s.backup.driveOf[e] || s.areAllOnTeams(drive, e.sources()))
	}
}

// teamsOfText returns the teams of a file's last version with a text.
func (s *sharingModel) teamsOfText(e *worldEntry, text string) []*worldEntry {
	if deletions := e.deletions(); text == e.newest() && len(deletions) > 0 {
		return deletions[0].deletedFor
	}
	return e.teamsOf(s.lastNumberOf(e, text))
}

// adopt returns the entry with an ID. If a restore has just created it for some old content, it is added with its new folders.
func (s *sharingModel) adopt(id string, old content) *worldEntry {
	if e := s.entryByID(id); e != nil && !e.deleted {
		return e
	}
	stored := nodetest.ReadLedger(s.T, s.Node, func(tx *replication.Tx) (drivetree.Entry, error) {
		return drivetree.FindAny(tx, authz.FileID(id))
	})
	var parent *worldEntry
	switch owners := matching(s.people, func(u *worldUser) bool { return u.id == string(stored.Drive) }); stored.Parent {
	case drivetree.Top:
		parent = owners[0].home
	case drivetree.Attachments:
		parent = owners[0].attachments
	default:
		parent = s.entryByID(string(stored.Parent))
	}
	isInNewFolder := parent == nil
	if isInNewFolder {
		parent = s.adopt(string(stored.Parent), old)
	}

	e := s.add(parent, stored.Name, id)
	if !stored.Folder {
		e.versions = []string{old.text}
	}
	if !stored.Folder || !isInNewFolder {
		s.comeBack(e, old, false)
	}
	return e
}

// export checks that the history in each shared folder's directory is what all of its members may see. The rest is in "hidden".
func (s *sharingModel) export() {
	dir := filepath.Join(s.T.TempDir(), "export")
	must.Value[api.Exported](s.T)(s.Node.Admin().Export(s.T.Context(), api.ExportRequest{Dir: dir}, func(api.BackupProgress) {}))
	var all, forMembers []string
	for _, e := range matching(s.entries, func(e *worldEntry) bool { return !e.deleted && !e.isFolder() && e.drive().owner == nil }) {
		isHidden := slices.ContainsFunc(e.deletions(), func(d *worldEntry) bool { return !s.areAllOnTeams(d.container(), d.deletedFor) })
		for i, number := range s.versionNumbers(e) {
			if !strings.Contains(e.versions[i], "content-") {
				continue
			}
			all = append(all, e.versions[i])
			if !isHidden && s.areAllOnTeams(e.drive(), e.teamsOf(number)) {
				forMembers = append(forMembers, e.versions[i])
			}
		}
	}
	slices.Sort(all)
	slices.Sort(forMembers)
	if got := textsBelow(filepath.Join(dir, "shared")); !slices.Equal(got, all) {
		s.T.Errorf("the export has %q, want %q", got, all)
	}
	if got := textsBelow(filepath.Join(dir, "shared"), "hidden"); !slices.Equal(got, forMembers) {
		s.T.Errorf("the export gives the members %q, want %q", got, forMembers)
	}
}

// importTwice imports a folder of two users. Its file is redacted on the file server before the second pass.
func (s *sharingModel) importTwice() {
	candidates := matching(s.activeUsers(), func(u *worldUser) bool { return u.address == u.name+"@example.org" })
	manager := pickNoted(s, candidates)
	editor := pickNoted(s, matching(candidates, func(u *worldUser) bool { return u != manager }))
	root, name := must.Value[string](s.T)(filepath.EvalSymlinks(s.T.TempDir())), s.newName("imported")
	must.OK(s.T, os.Mkdir(filepath.Join(root, name), 0o755))
	server := fileServer{must.Value[source.Source](s.T)(source.OpenLocal(root)), []string{manager.name, editor.name}}
	job := importer.Import{Source: server, Node: s.Node.Admin(), Progress: func(int, int64) {}}

	var plan importer.Plan
	pass := func(text string, modified time.Time) {
		file := filepath.Join(root, name, "file.txt")
		must.OK(s.T, os.WriteFile(file, []byte(text), 0o644))
		must.OK(s.T, os.Chtimes(file, modified, modified))
		if plan == nil {
			var err error
			plan, _, err = job.Propose(s.T.Context(), manager.address, nil)
			must.OK(s.T, err)
		}
		must.Value[importer.Summary](s.T)(job.Apply(s.T.Context(), plan, io.Discard))
	}

	draft := s.newText()
	pass(draft, time.Now().Add(-2*time.Hour))
	folder := s.add(nil, name, s.stat(manager, api.DriveTop, name).ID)
	nodetest.ReadLedger(s.T, s.Node, func(tx *replication.Tx) (any, error) { s.loadMembers(tx, folder); return nil, nil })
	s.focus = s.add(folder, "file.txt", s.stat(manager, folder.id, "file.txt").ID, draft)
	redacted := s.newText()
	pass(redacted, time.Now().Add(-time.Hour))
	s.write(manager, s.focus, redacted)
	s.focus.hadBy[1] = nil // the file server's members may never have had it
}

// A fileServer has folders that some users can edit. Only root could give them real permissions.
type fileServer struct {
	source.Source
	editors []string
}

func (f fileServer) Root(ctx context.Context) (source.Entry, error) {
	root, err := f.Source.Root(ctx)
	root.ACL = &source.ACL{Rules: []source.Rule{{Principal: source.Principal{Everyone: true}, Permissions: source.Traverse}}}
	return root, err
}

func (f fileServer) List(ctx context.Context, folder source.Entry) ([]source.Entry, error) {
	acl := &source.ACL{Owner: source.Principal{Name: f.editors[0]}}
	for _, name := range f.editors {
		const edit = source.Read | source.Write | source.Traverse | source.Delete
		acl.Rules = append(acl.Rules, source.Rule{Principal: source.Principal{Name: name}, Permissions: edit})
	}
	entries, err := f.Source.List(ctx, folder)
	for i := range entries {
		entries[i].ACL = acl
	}
	return entries, err
}
