//go:build external

package mailservers

import (
	"archive/zip"
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// documentMessage returns a message with a new Word document of about eight pages, and padding bytes that are not displayed.
func documentMessage(t testing.TB, from string, padding int) []byte {
	const schemas = "http://schemas.openxmlformats.org/"
	paragraph := fmt.Sprintf("<p><r><t>%x %s</t></r></p>", random(8), strings.Repeat("Terms of delivery and payment. ", 12))
	var document bytes.Buffer
	archive := zip.NewWriter(&document)
	for name, text := range map[string]string{
		"[Content_Types].xml": `<Types xmlns="` + schemas + `package/2006/content-types">` +
			`<Default Extension="rels" ContentType="application/vnd.openxmlformats-package.relationships+xml"/>` +
			`<Override PartName="/word/document.xml" ` +
			`ContentType="application/vnd.openxmlformats-officedocument.wordprocessingml.document.main+xml"/></Types>`,
		"_rels/.rels": `<Relationships xmlns="` + schemas + `package/2006/relationships"><Relationship Id="r" Type="` + schemas +
			`officeDocument/2006/relationships/officeDocument" Target="word/document.xml"/></Relationships>`,
		"word/document.xml": `<document xmlns="` + schemas + `wordprocessingml/2006/main"><body>` +
			strings.Repeat(paragraph, 100) + `</body></document>`,
		"padding.bin": string(random(padding)),
	} {
		part := must.Value[io.Writer](t)(archive.CreateHeader(&zip.FileHeader{Name: name}))
		must.Value[int](t)(io.WriteString(part, text))
	}
	must.OK(t, archive.Close())

	message := bytes.TrimSuffix(attachmentMessage(from, 0), []byte("--XX--\r\n.\r\n"))
	message = bytes.Replace(message, []byte(".bin\r\n"), []byte(".docx\r\n"), 1)
	for line := range slices.Chunk(document.Bytes(), 57) {
		message = append(base64.StdEncoding.AppendEncode(message, line), "\r\n"...)
	}
	return append(message, "--XX--\r\n.\r\n"...)
}

type previewNode struct {
	*proctest.Cluster
	sender testnet.User
	send   func(messages [][]byte)
}

func startPreviewNode(b *testing.B, isPreparing bool) previewNode {
	ctx, sink := b.Context(), startSink(b)
	c := proctest.Start(b, ctx, []string{"berlin"})
	sender := (&processCluster{binary: c.Binary, dirs: []string{c.Daemons[0].Dir}}).addUser(b, ctx, "sender@example.org", sink.addr)
	configFile := filepath.Join(c.Daemons[0].Dir, node.ConfigName)
	config := must.Value[[]byte](b)(os.ReadFile(configFile))
	config = regexp.MustCompile(`(?m)^#? ?(daily-\w+) =.*`).ReplaceAll(config, []byte("$1 = 0"))
	if !isPreparing { // previews are kept in the read cache
		config = regexp.MustCompile(`(?m)^#? ?cache-size =.*`).ReplaceAll(config, []byte(`cache-size = "0B"`))
	}
	c.StopNode(b, 0)
	check(b, os.WriteFile(configFile, config, 0o600))
	c.StartNode(b, 0)
	c.WaitReady(b, ctx)

	source := startSource(b, c.Host(0).Config().Listen.SMTP, 4, sender)
	return previewNode{c, sender, func(messages [][]byte) {
		source.send(b, sender.Address, messages)
		sink.wait(b, ctx, len(messages))
	}}
}

func (n previewNode) newMessages(b *testing.B, count, padding int) (messages [][]byte) {
	for range count {
		messages = append(messages, documentMessage(b, n.sender.Address, padding))
	}
	return messages
}

// timeFirstPage requests what a browser needs to show the first page of a link's document.
func timeFirstPage(b *testing.B, link string) float64 {
	start := time.Now()
	var mediaType string
	for _, query := range []string{"", "?preview=document", "?preview=1"} {
		r := must.Value[*http.Request](b)(http.NewRequestWithContext(b.Context(), http.MethodGet, link+query, nil))
		r.Header.Set("Accept", "text/html")
		resp := must.Value[*http.Response](b)(http.DefaultClient.Do(r))
		_, _ = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		mediaType = resp.Header.Get("Content-Type")
	}
	if mediaType != "image/jpeg" {
		b.Errorf("the first page is %s", mediaType)
	}
	return time.Since(start).Seconds()
}

// BenchmarkFirstPage measures how long recipients wait for Word documents that were mailed half a minute ago: one alone, and
// then ten at once.
func BenchmarkFirstPage(b *testing.B) {
	for name, isPreparing := range map[string]bool{"prepared": true, "unprepared": false} {
		b.Run(name, func(b *testing.B) {
			n := startPreviewNode(b, isPreparing)
			n.send(n.newMessages(b, 11, 300<<10))
			time.Sleep(30 * time.Second)
			var links []string
			for file, err := range n.DriveClient(b, b.Context(), n.sender).List(b.Context(), api.DriveAttachments) {
				check(b, err)
				request := api.ShareRequest{Account: n.sender.Address, File: file.ID}
				links = append(links, must.Value[api.ShareResponse](b)(api.Dial(n.Daemons[0].Dir).Share(b.Context(), request)).Links[0].Link)
			}

			b.ReportMetric(timeFirstPage(b, links[0]), "alone-s")
			waits := make([]float64, len(links)-1)
			var recipients sync.WaitGroup
			for i, link := range links[1:] {
				recipients.Go(func() { waits[i] = timeFirstPage(b, link) })
			}
			recipients.Wait()
			slices.Sort(waits)
			b.ReportMetric(waits[0], "first-of-10-s")
			b.ReportMetric(waits[4], "fifth-of-10-s")
			b.ReportMetric(waits[9], "last-of-10-s")
		})
	}
}

// BenchmarkMailWithPreviews reports the throughput of mail with Word documents of 1 MiB, relative to that of a node that prepares
// no previews.
func BenchmarkMailWithPreviews(b *testing.B) {
	const rounds, period, batch = 3, 35 * time.Second, 16 // a period includes one preparation that could wait no longer
	rates := map[bool]float64{}
	for i := range 2 * rounds {
		isPreparing := i%2 == 1
		n := startPreviewNode(b, isPreparing)
		sent, elapsed := 0, time.Duration(0)
		for start := time.Now(); time.Since(start) < period; sent += batch {
			messages := n.newMessages(b, batch, 1<<20)
			began := time.Now()
			n.send(messages)
			elapsed += time.Since(began)
		}
		rates[isPreparing] += float64(sent) / elapsed.Seconds()
		n.KillNodes(0)
		check(b, os.RemoveAll(n.Daemons[0].Dir))
	}
	b.ReportMetric(rates[true]/rates[false], "of-mail")
}
