package legacy_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup/journal/legacy"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// These tests restore with single lines. Package testnet/internal/tests/upgrade uses the journals of the real releases.

func TestMain(m *testing.M) { nodetest.Main(m) }

type object = map[string]any

type fixture struct {
	*nodetest.RestoreFixture
	ann, bob nodetest.Employee
}

func newFixture(t *testing.T) fixture {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	return fixture{f, nodetest.NewEmployee(t, f.Node, "ann"), nodetest.NewEmployee(t, f.Node, "bob")}
}

// journal returns a journal whose lines are newer than the backup.
func (f fixture) journal(version int, lines ...object) []byte {
	text := legacy.Encode(fmt.Sprintf(`{"valise_revocations":%d,"cluster":%q}`, version, f.Node.Cluster.File.Cluster))
	for _, l := range lines {
		l["at"] = f.Node.Cluster.Clock()
		if version > 1 {
			l["index"] = 1 << 40
		}
		text = append(text, legacy.Encode(string(must.Value[[]byte](f.T)(json.Marshal(l))))...)
	}
	return text
}

func (f fixture) restore(version int, lines ...object) *nodetest.Node {
	f.Backup()
	return f.Restore(f.journal(version, lines...))
}

func (f fixture) wantServed(n *nodetest.Node, link, text string, want bool) {
	f.T.Helper()
	u := must.Value[*url.URL](f.T)(url.Parse(link))
	u.Host = n.Addrs.Files
	if got := nodetest.FetchLink(f.T, u.String()); strings.Contains(got, text) != want {
		f.T.Errorf("the link serves %.40q; want it to have %q: %t", got, text, want)
	}
}

func (f fixture) closed(n *nodetest.Node, subject closure.Subject) []string {
	return nodetest.ReadLedger(f.T, n, func(tx *replication.Tx) (ids []string, _ error) {
		for c, err := range closure.All(tx, subject) {
			must.OK(f.T, err)
			ids = append(ids, c.ID)
		}
		return ids, nil
	})
}

// contents returns the digests of a file's versions.
func (f fixture) contents(n *nodetest.Node, file string) []filerecords.RootDigest {
	return nodetest.ReadLedger(f.T, n, func(tx *replication.Tx) (digests []filerecords.RootDigest, _ error) {
		for v, err := range filerecords.Versions(tx, authz.FileID(file)) {
			must.OK(f.T, err)
			digests = append(digests, filerecords.DigestOf(v.Root))
		}
		return digests, nil
	})
}

func TestVersion1KeepsFolderLinksClosed(t *testing.T) {
	f := newFixture(t)
	team := f.ann.NewSharedFolder("Team", f.bob.Address, "read")
	folder := f.ann.Apply(api.DriveStep{Make: "Offers"})
	file := f.ann.Save(folder.ID, "offer.txt", "the offer")
	fileLink, folderLink := f.ann.NewLink(file.ID, api.Terms{}), f.ann.NewLink(folder.ID, api.Terms{})

	for version, servesFolder := range map[int]bool{1: false, 2: true} {
		n := f.restore(version, object{"shared": team.ID, "holders": object{legacy.Digest(string(f.ann.ID)): drivetree.Manage}})
		f.wantServed(n, fileLink, "the offer", true)
		f.wantServed(n, folderLink, "offer.txt", servesFolder)
		var reasons []string
		for _, closed := range must.Value[[]api.Closed](t)(n.Admin().ListClosed(t.Context())) {
			reasons = append(reasons, closed.Why)
		}
		blamesTheJournal := len(reasons) == 1 && strings.Contains(reasons[0], "did not record")
		if blamesTheJournal == servesFolder {
			t.Errorf("version %d: the reasons are %q", version, reasons)
		}
		nodetest.WantEqual(t, "Ann opens the shared folder", f.ann.On(n).CanOpen(team.ID), true)
		nodetest.WantEqual(t, "Bob opens the shared folder", f.bob.On(n).CanOpen(team.ID), false)
	}
}

func TestMemberOfOneFileIsRemoved(t *testing.T) {
	f := newFixture(t)
	kept, unshared := f.ann.Save("", "kept.txt", "kept"), f.ann.Save("", "unshared.txt", "unshared")
	f.ann.ShareFile(kept.ID, f.bob, "read")
	f.ann.ShareFile(unshared.ID, f.bob, "read")
	bob := f.bob.On(f.restore(2, object{"shared_file": unshared.ID}))
	nodetest.WantEqual(t, "Bob opens the other file", bob.CanOpen(kept.ID), true)
	nodetest.WantEqual(t, "Bob opens the file", bob.CanOpen(unshared.ID), false)
}

// The new version may have been a redaction.
func TestLinksToAnOutdatedVersionAreClosed(t *testing.T) {
	f := newFixture(t)
	folder := f.ann.Apply(api.DriveStep{Make: "Offers"})
	file := f.ann.Save(folder.ID, "offer.txt", "as sent")
	following, pinned := f.ann.NewLink(file.ID, api.Terms{}), f.ann.NewLink(file.ID, api.Terms{Pinned: true})
	folderLink := f.ann.NewLink(folder.ID, api.Terms{})
	f.ann.Save(folder.ID, "offer.txt", "a secret")

	n := f.restore(2, object{
		"location": object{"id": file.ID, "drive": f.ann.ID, "parent": folder.ID}, "newest": object{"number": 3, "content": "0123"},
	})
	f.wantServed(n, pinned, "as sent", true)
	f.wantServed(n, following, "a secret", false)
	f.wantServed(n, folderLink, "offer.txt", false)
}

func TestLinksIntoAFolderInTheTrashAreClosed(t *testing.T) {
	f := newFixture(t)
	folder := f.ann.Apply(api.DriveStep{Make: "Offers"})
	file := f.ann.Save(folder.ID, "offer.txt", "the offer")
	fileLink, folderLink := f.ann.NewLink(file.ID, api.Terms{}), f.ann.NewLink(folder.ID, api.Terms{})
	n := f.restore(2, object{"location": object{"id": folder.ID, "drive": f.ann.ID, "parent": drivetree.Trash}})
	f.wantServed(n, fileLink, "the offer", false)
	f.wantServed(n, folderLink, "offer.txt", false)
}

func TestTrashOfARestrictedFolderIsClosed(t *testing.T) {
	f := newFixture(t)
	team := f.ann.NewSharedFolder("Team", f.bob.Address, "write")
	folder := f.ann.Apply(api.DriveStep{Make: "Salaries", In: team.ID})
	payslip, menu := f.ann.Save(folder.ID, "payslip.txt", "a secret"), f.ann.Save(team.ID, "menu.txt", "soup")
	f.ann.Apply(api.DriveStep{Delete: payslip.ID})
	f.ann.Apply(api.DriveStep{Delete: menu.ID})
	n := f.restore(2, object{
		"shared": folder.ID, "holders": object{legacy.Digest(string(f.ann.ID)): drivetree.Manage},
		"nested": object{"drive": team.ID, "parent": team.ID, "restricted": true},
	})
	nodetest.WantEqual(t, "Bob opens the menu", f.bob.On(n).CanOpen(menu.ID), true)
	nodetest.WantEqual(t, "Bob opens the payslip", f.bob.On(n).CanOpen(payslip.ID), false)
}

func TestUsedDownloadsStayUsed(t *testing.T) {
	f := newFixture(t)
	file := f.ann.Save("", "offer.txt", "the offer")
	f.ann.NewLink(file.ID, api.Terms{Downloads: 3})
	grant := nodetest.ReadLedger(t, f.Node, func(tx *replication.Tx) (id authz.GrantID, _ error) {
		for g, err := range authz.ListGrants(tx, f.ann.ID) {
			return g.ID, err
		}
		return id, authz.ErrNotFound
	})
	n := f.restore(2, object{"downloaded": object{"grant": grant.String(), "file": file.ID, "count": 2}})
	nodetest.WantEqual(t, "used downloads", 2, nodetest.ReadLedger(t, n, func(tx *replication.Tx) (int, error) {
		return int(authz.DownloadsUsed(tx, grant, authz.FileID(file.ID))), nil
	}))
}

func TestDeletionsAreRepeated(t *testing.T) {
	f := newFixture(t)
	deleted := f.ann.Save("", "deleted.txt", "deleted")
	deletedLink := f.ann.NewLink(deleted.ID, api.Terms{})
	folder := f.ann.Apply(api.DriveStep{Make: "Empty"})
	f.ann.Save("", "edited.txt", "a secret")
	edited := f.ann.Save("", "edited.txt", "redacted")
	versions := f.contents(f.Node, edited.ID)
	f.Backup()
	text := f.journal(2,
		object{"deleted": deleted.ID, "account": f.ann.ID},
		object{"deleted_folder": folder.ID},
		object{"deleted_version": object{"file": edited.ID, "content": versions[0]}},
		object{"left": f.bob.ID})

	n := f.Restore(text)
	f.ann.On(n).WantDrive("edited.txt: redacted")
	f.wantServed(n, deletedLink, "deleted", false)
	if got := f.contents(n, edited.ID); !slices.Equal(got, versions[1:]) {
		t.Errorf("got the versions %q, want %q", got, versions[1:])
	}
	if _, err := n.Operator().Account(t.Context(), f.bob.Address); err == nil {
		t.Error("the deleted account exists")
	}

	n = f.RestoreWith(restore.Options{Journal: bytes.NewReader(text), RevocationsOnly: true})
	f.wantServed(n, deletedLink, "deleted", true)
	nodetest.WantEqual(t, "versions after an attack", len(f.contents(n, edited.ID)), 2)
}

// A move to another drive is a copy and a deletion, and the files of a deleted account may have been handed over.
func TestContentThatLivedOnIsClosedButKept(t *testing.T) {
	f := newFixture(t)
	moved, handedOver := f.ann.Save("", "moved.txt", "moved"), f.bob.Save("", "left.txt", "left")
	movedLink, bobsLink := f.ann.NewLink(moved.ID, api.Terms{}), f.bob.NewLink(handedOver.ID, api.Terms{})
	n := f.restore(2,
		object{"deleted": moved.ID, "account": f.ann.ID},
		object{"survivors": object{"content": f.contents(f.Node, moved.ID)[0], "files": []string{"copy"}}},
		object{"left": f.bob.ID})
	f.wantServed(n, movedLink, "moved", false)
	f.wantServed(n, bobsLink, "left", false)
	nodetest.WantEqual(t, "versions that are kept", len(f.contents(n, moved.ID))+len(f.contents(n, handedOver.ID)), 2)
	nodetest.WantEqual(t, "closed entries", strings.Join(f.closed(n, closure.Entry), ","), moved.ID)
}

func TestHoldOnAnUnknownDriveWaitsForTheOperator(t *testing.T) {
	f := newFixture(t)
	nodetest.ChangeHold(t, f.Node, api.HoldRequest{Of: f.bob.Address, Why: "a settled lawsuit"})
	n := f.restore(2, object{"holds": []object{{"drive": f.ann.ID}, {"drive": "unknown"}}})
	holds := nodetest.ReadLedger(t, n, func(tx *replication.Tx) ([]filerecords.Hold, error) { return filerecords.Holds(tx) })
	if len(holds) != 1 || holds[0].Drive != f.ann.ID {
		t.Errorf("got the holds %+v, want only Ann's", holds)
	}
	nodetest.WantEqual(t, "closed holds", strings.Join(f.closed(n, closure.Hold), ","), "unknown")
}

func TestChangedSettingsAreRemovedOrClosed(t *testing.T) {
	f := newFixture(t)
	nodetest.WriteLedger(t, f.Node, func(tx *replication.Tx) error {
		must.OK(t, authz.PutDomain(tx, authz.Domain{Name: "kept.example", NextHop: "127.0.0.1:9", TLS: authz.NoTLS}))
		return authz.PutDomain(tx, authz.Domain{Name: "sold.example", NextHop: "127.0.0.1:9", TLS: authz.NoTLS})
	})
	policy := must.Value[[]byte](t)(replication.Marshal(orgsettings.Policy{MaxExpiryDays: 7}))
	n := f.restore(2,
		object{"inventory": object{"kind": "domains", "names": []string{legacy.Digest("kept.example")}}},
		object{"setting": object{"name": "sharing policy", "value": policy}})

	for name, want := range map[string]bool{"kept.example": true, "sold.example": false} {
		err := n.Cluster.Ledger.View(func(tx *replication.Tx) error {
			_, err := authz.LoadDomain(tx, name)
			return err
		})
		nodetest.WantEqual(t, name+" exists", err == nil, want)
	}
	nodetest.WantEqual(t, "closed settings", strings.Join(f.closed(n, closure.Setting), ","), string(orgsettings.PolicyKey))
}

// The journal turns up after the cluster is back in service.
func TestInventorySparesNewerFolders(t *testing.T) {
	f := newFixture(t)
	deleted := f.ann.NewSharedFolder("Deleted")
	f.Backup()
	text := f.journal(2, object{"inventory": object{"kind": "shared folders", "names": []string{}}})
	n := f.RestoreWith(restore.Options{Lost: true})
	f.ann.On(n).NewSharedFolder("New")

	must.Value[api.OpenResult](t)(n.Admin().OpenLinks(t.Context(), api.OpenRequest{}, bytes.NewReader(text)))
	nodetest.WantEqual(t, "closed entries", strings.Join(f.closed(n, closure.Entry), ","), deleted.ID)
}
