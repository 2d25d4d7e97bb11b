//go:build external

package integration

import (
	"archive/zip"
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/internal/testutil/icaptest"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links/dlp"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

func TestSetupFindsTheLimitsOfCICAP(t *testing.T) {
	t.Parallel()
	const limit = 5 << 20
	antivirus, filter := icaptest.StartAntivirus(t, limit), icaptest.StartDLP(t, limit)
	for stated, want := range map[int64]string{limit: "<nil>", 2 * limit: "did not block the large test file"} {
		c := nodetest.Config(t)
		c.Scan.ICAP = antivirus + "/virus_scan"
		c.Scan.ICAPMaxSize = node.Size(stated)
		ann := nodetest.NewEmployee(t, nodetest.InitAndStart(t, c), "ann")
		report := func(r api.ScannerTest) error {
			t.Logf("%+v", r)
			return nil
		}
		_, err := ann.Node.Admin().TestScanners(t.Context(), api.ScannerTestRequest{}, report)
		wantError(t, err, want)
		_, err = ann.Node.Admin().DLP(t.Context(), api.DLPRequest{URL: filter, MaxSize: stated}, report)
		wantError(t, err, want)

		_, err = ann.Node.Admin().Put(t.Context(), api.PutRequest{Account: ann.Address, Name: "a.doc"}, strings.NewReader(icaptest.Virus))
		wantError(t, err, "has a virus: "+icaptest.VirusName)
	}
}

func TestCICAPBlocksAFileThatStaysAttached(t *testing.T) {
	t.Parallel()
	n, server := nodetest.New(t), nodetest.NewFakeMailServer(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	must.OK(t, n.Admin().AddMailbox(t.Context(), nodetest.MailboxAt(ann.Address, server.Addr)))
	must.OK(t, nodetest.ChangeDLP(t, n, api.DLPRequest{URL: icaptest.StartDLP(t, 1<<20), MaxSize: 1 << 20}))
	for content, want := range map[string]string{secret: "is blocked by data loss prevention", "harmless": "<nil>"} {
		client := must.Value[*smtp.Client](t)(smtp.Dial(n.Addrs.SMTP))
		defer client.Close()
		must.OK(t, client.Auth(sasl.NewPlainClient("", ann.Address, n.Mailboxes.OneTimePassword(ann.ID, authz.Address(ann.Address)))))
		wantError(t, client.SendMail(ann.Address, []string{"pat@example.net"}, strings.NewReader("From: "+ann.Address+
			"\nX-Valise: keep\nContent-Type: multipart/mixed; boundary=b\n\n--b\n\nHello\n--b\n"+
			"Content-Type: application/octet-stream; name=plan.bin\nContent-Transfer-Encoding: base64\n\n"+
			base64.StdEncoding.EncodeToString([]byte(content))+"\n--b--\n")), want)
	}
}

// storedVersion stores content, and returns a function that checks it and returns the time that this took.
func storedVersion(b *testing.B, n *nodetest.Node, content io.Reader) (check func() time.Duration) {
	account := nodetest.AddSender(b, n)
	placed := must.Value[blobs.PlacedContent](b)(n.Blobs.StoreTrusted(b.Context(), account, "", content))
	v := dlp.Version{
		Account: account, Name: "a.txt", Root: placed.Content.Root, Size: placed.Content.Size,
		Key: func() ([32]byte, error) { return placed.Content.RootKey(n.Cluster.Keys) },
	}
	return func() time.Duration {
		v.Account += "x" // has no verdict yet
		start := time.Now()
		must.OK(b, n.Links.DLP.CheckForSender(b.Context(), auditchain.Event{}, v))
		return time.Since(start)
	}
}

// setScanner skips the test files, which would be as large as the limit.
func setScanner(b *testing.B, n *nodetest.Node, url string, limit int64, isTextOnly bool) {
	must.OK(b, n.Cluster.Ledger.Update(b.Context(), func(tx *replication.Tx) error {
		records.Put(tx, orgsettings.DLPKey, orgsettings.DLP{URL: url, Method: icap.ReqMod, MaxSize: limit, TextOnly: isTextOnly, Revision: "1"})
		return nil
	}))
}

// BenchmarkScanOverhead alternately checks a stored text of 64 MiB, and sends the same text to the scanner from memory.
func BenchmarkScanOverhead(b *testing.B) {
	const limit = 100 << 20
	random := make([]byte, 48<<20)
	rand.Read(random)
	text := base64.StdEncoding.AppendEncode(nil, random)
	for name, start := range map[string]func(*testing.B) string{
		"filter": func(b *testing.B) string { return icaptest.StartDLP(b, limit) },
		"clamd":  func(b *testing.B) string { return icaptest.StartAntivirus(b, limit) + "/avscan" },
	} {
		b.Run(name, func(b *testing.B) {
			client, n := icap.Client{URL: start(b), Method: icap.ReqMod, MaxSize: limit}, nodetest.New(b)
			check := storedVersion(b, n, bytes.NewReader(text))
			setScanner(b, n, client.URL, limit, name == "filter")
			var direct, stored time.Duration
			for b.Loop() {
				began := time.Now()
				verdict, err := client.Scan(b.Context(), icap.File{Size: int64(len(text)), Content: bytes.NewReader(text)})
				if err != nil || verdict != (icap.Verdict{}) {
					b.Fatal(verdict, err)
				}
				direct += time.Since(began)
				stored += check()
			}
			b.ReportMetric(direct.Seconds()/float64(b.N), "direct-s")
			b.ReportMetric(stored.Seconds()/float64(b.N), "stored-s")
			b.ReportMetric(100*(stored.Seconds()/direct.Seconds()-1), "overhead-%")
		})
	}
}

// BenchmarkScanMemory reports the peak memory of a process with a node and a scanner, while a file of 10 GiB is checked. The
// file repeats 16 MiB, so that it takes little space.
func BenchmarkScanMemory(b *testing.B) {
	const size = 10 << 30
	block := make([]byte, 16<<20)
	rand.Read(block)
	var parts []io.Reader
	for range size / len(block) {
		parts = append(parts, bytes.NewReader(block))
	}
	n := nodetest.New(b)
	check := storedVersion(b, n, io.MultiReader(parts...))
	setScanner(b, n, icaptest.Start(b).URL, size, false)
	debug.FreeOSMemory()
	must.OK(b, os.WriteFile("/proc/self/clear_refs", []byte("5"), 0)) // resets the peak
	b.SetBytes(size)
	for b.Loop() {
		check()
	}
	status := must.Value[[]byte](b)(os.ReadFile("/proc/self/status"))
	peak, _ := strconv.ParseFloat(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]), 64)
	b.ReportMetric(peak/1024, "peak-MiB")
}

func TestFormatsThatCICAPCannotReadAreNotPassed(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	must.OK(t, nodetest.ChangeDLP(t, ann.Node, api.DLPRequest{URL: icaptest.StartDLP(t, 1<<20), MaxSize: 1 << 20}))
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	fmt.Fprint(must.Value[io.Writer](t)(w.Create("word/document.xml")), strings.Repeat(secret, 100))
	must.OK(t, w.Close())
	for name, content := range map[string]string{
		"plan.docx":  archive.String(),
		"plan.pdf":   "%PDF-1.4\n(" + secret + ") Tj",
		"utf-16.txt": "\xff\xfe" + strings.Join(strings.Split(secret, ""), "\x00") + "\x00",
		"plan.eml": strings.Repeat("Received: from a by b\r\n", 100) + "content-transfer-encoding:  BASE64\r\n\r\n" +
			base64.StdEncoding.EncodeToString([]byte(secret)),
	} {
		wantError(t, share(ann, ann.Save("", name, content).ID), "the scanner reads only plain text")
	}
	must.OK(t, share(ann, ann.Save("", "notes.txt", "Subject: harmless\n").ID))
}
