package integration

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/samples"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// wantChecked shares content as a stored file, and checks it as a file that stays attached to a message.
func wantChecked(e nodetest.Employee, content, want string) {
	e.T.Helper()
	wantError(e.T, share(e, e.Save("", "file.bin", content).ID), want)
	attached := icap.File{Name: "file.bin", Size: int64(len(content)), Content: strings.NewReader(content)}
	wantError(e.T, e.Node.Links.DLP.CheckStream(e.T.Context(), auditchain.Event{}, 1, attached), want)
}

func TestEncryptedFilesAndUntestedContainersAreUnscannable(t *testing.T) {
	ann, scanner := start(t)
	nodetest.TurnOnDLP(t, ann.Node, scanner)
	const isEncrypted = "cannot be checked for data loss prevention: it is encrypted"
	locked, nested := samples.EncryptedZIP("a.txt", "text"), samples.ZIP("a.docx", samples.ZIP("a.xml", "text"))
	wantChecked(ann, locked, isEncrypted)
	wantChecked(ann, samples.Mail("a.zip", samples.ZIP("b.zip", locked)), isEncrypted)
	wantChecked(ann, string(samples.Compound("EncryptedPackage", "")), isEncrypted)
	wantChecked(ann, samples.Gzip("text"), "not known to read gzip")
	wantChecked(ann, samples.SevenZip, "not known to read 7z")
	wantChecked(ann, nested, "<nil>")
	wantChecked(ann, samples.Mail("a.txt", "text"), "<nil>")

	scanner.Shallow.Store(true)
	_, err := ann.Node.Admin().TestScanners(t.Context(), api.ScannerTestRequest{}, func(api.ScannerTest) error { return nil })
	wantError(t, err, "no longer reads nested ZIP files")
	must.OK(t, nodetest.ChangeDLP(t, ann.Node, api.DLPRequest{Recheck: true}))
	wantChecked(ann, nested, "not known to read nested")
	wantChecked(ann, samples.Mail("a.txt", "text"), "not known to read mail")

	must.OK(t, nodetest.ChangeDLP(t, ann.Node, api.DLPRequest{Unscannable: "allow"}))
	wantChecked(ann, locked, "<nil>")
	wantChecked(ann, samples.ZIP("a.txt", secret, "b.zip", locked), "is blocked by data loss prevention")
}

func TestPassesOfRelease060AreCheckedAgain(t *testing.T) {
	ann, scanner := start(t)
	readable := samples.ZIP("a.txt", "text")
	open := ann.NewLink(ann.Save("", "open.zip", readable).ID, api.Terms{})
	locked := ann.NewLink(ann.Save("", "locked.zip", samples.EncryptedZIP("a.txt", "text")).ID, api.Terms{})
	nested := ann.NewLink(ann.Save("", "nested.zip", samples.ZIP("a.zip", readable)).ID, api.Terms{})
	nodetest.TurnOnDLP(t, ann.Node, scanner)
	for _, link := range []string{open, locked, nested} {
		nodetest.FetchLink(t, link)
	}
	awaitVerdicts(t, ann.Node, 3)

	// That release passed all three, and listed no containers.
	must.OK(t, ann.Node.Cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
		settings, err := orgsettings.LoadDLP(tx)
		settings.Containers = nil
		settings.Revision = "old"
		records.Put(tx, orgsettings.DLPKey, settings)
		var keys []string
		for key := range tx.Scan([]byte("nBv"), []byte("nBw")) {
			keys = append(keys, string(key))
		}
		for _, key := range keys {
			records.Put(tx, []byte(key), map[int]any{1: settings.Revision, 2: true})
		}
		return err
	}))
	nodetest.WantServed(t, open, readable)
	nodetest.WantServed(t, locked, blocked)
	nodetest.WantServed(t, nested, blocked)
}
