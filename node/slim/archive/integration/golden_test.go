package integration

import (
	"compress/gzip"
	"encoding/json"
	"flag"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

var writeGolden = flag.String("write-golden", "", "save the messages that this version writes as testdata/`RELEASE`.json.gz")

// A goldenMailbox holds messages as a release wrote them, and the data directory with their originals.
type goldenMailbox struct {
	nodetest.GoldenNode
	Account  authz.AccountID
	Messages map[string]goldenMessage
}

type goldenMessage struct{ Original, Changed string }

func TestMessagesOfReleasesAreRestored(t *testing.T) {
	t.Parallel()
	if *writeGolden != "" {
		saveGoldenMailbox(t, "testdata/"+*writeGolden+".json.gz")
	}
	files := must.Value[[]string](t)(filepath.Glob("testdata/*.json.gz"))
	if len(files) == 0 {
		t.Fatal("no golden mailboxes")
	}
	for _, file := range files {
		golden, n := openGoldenMailbox(t, file)
		for name, m := range golden.Messages {
			t.Run(filepath.Base(file)+"/"+name, func(t *testing.T) {
				ann := boxOf(nodetest.Employee{T: t, Node: n, ID: golden.Account, Address: "ann@example.org"})
				checkRestored(ann, m)
			})
		}
	}
}

func TestMessagesOfEveryLayoutAreRestored(t *testing.T) {
	t.Parallel()
	ann, messages := changeSamples(t, nodetest.Config(t))
	for _, m := range messages {
		checkRestored(ann, m)
	}
}

// checkRestored unslims and restores a message, and checks that it is not slimmed again.
func checkRestored(owner box, m goldenMessage) {
	t := owner.T
	trace, _, _ := strings.Cut(m.Changed, "From:")
	if !strings.HasPrefix(trace, "Received:") {
		trace = ""
	}
	owner.wantOriginal(m.Changed, trace+m.Original)
	tag := func(text string) string { return strings.Replace(text, "Subject:", "X-Migrated: yes\r\nSubject:", 1) }
	owner.wantOriginal(tag(m.Changed), tag(trace+m.Original))

	r := must.Value[io.ReadCloser](t)(owner.Node.Admin().Original(t.Context(), strings.NewReader(m.Changed)))
	defer r.Close()
	if string(must.Value[[]byte](t)(io.ReadAll(r))) != m.Original {
		t.Errorf("the operator gets another original for:\n%s", m.Changed)
	}
	if owner.store(false, m.Changed)[0].Skip == "" {
		t.Errorf("slimmed again:\n%s", m.Changed)
	}
}

// changeSamples slims messages of various layouts, and passes them through a filter. It returns those that changed.
func changeSamples(t *testing.T, config node.Config) (box, map[string]goldenMessage) {
	container := func(kind, boundary string, parts ...string) string {
		delimiter := "--" + boundary + "\r\n"
		return "Content-Type: multipart/" + kind + ";\r\n boundary=" + boundary + "\r\n\r\n" +
			delimiter + strings.Join(parts, delimiter) + "--" + boundary + "--\r\n"
	}
	mixed := func(parts ...string) string { return container("mixed", "b", parts...) }
	file := attachment("Größe-", contentOf("a"))
	const (
		plain = "Content-Type: text/plain\r\n\r\nHello.\r\n\r\n________\r\nJo\r\n-- \r\nExample Ltd\r\n"
		html  = "Content-Type: text/html\r\n\r\n<body>Hello.<div id=Signature>Jo</div></body>\r\n"
	)
	config.Mail.Threshold = 1000
	ann, deliver := startFilter(t, config, node.Filter{Direction: "in"})
	messages := map[string]goldenMessage{}
	for name, body := range map[string]string{
		"plain":        "Content-Transfer-Encoding: 7bit\r\nX-Mailer: a\r\nContent-Language: en\r\n" + mixed(plain, file),
		"alternatives": mixed(container("alternative", "c", plain, html), file, attachment("b.bin", contentOf("b"))),
		"reply":        mixed(plain+"> Well?\r\n", file),
		"two texts":    mixed(plain, file, "\r\nSent from my iPhone\r\n"),
		"footer":       mixed(html, file, plain),
		"HTML second":  mixed(plain, file, html),
		"UTF-7":        mixed("Content-Type: text/plain; charset=utf-7\r\n\r\nHello.\r\n", file),
		"Apple":        container("alternative", "c", plain, mixed(html, file, html)),
		"no text":      mixed(file),
		"one part":     file,
		"signed":       mixed("Sig: t=p; b=AAAA\r\n" + container("mixed", "c", plain, file)),
	} {
		original := headerOf(name) + body
		if result := ann.store(false, original)[0]; result.Skip == "" {
			messages["slimmed/"+name] = goldenMessage{original, ann.read(result)}
		}
		if delivered := deliver("jo@example.net", ann.Address, original); !strings.HasSuffix(delivered, original) {
			messages["rewritten/"+name] = goldenMessage{original, delivered}
		}
	}
	return ann, messages
}

func saveGoldenMailbox(t *testing.T, file string) {
	config := nodetest.Config(t)
	ann, messages := changeSamples(t, config)
	must.OK(t, ann.Node.Close())
	golden := goldenMailbox{Account: ann.ID, Messages: messages}
	golden.GoldenNode = nodetest.GoldenNode{Written: time.Now(), Files: map[string][]byte{}}
	readTree(t, config.TestHooks.FS, config.Dir, golden.Files)

	out := must.Value[*os.File](t)(os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644))
	compressed := gzip.NewWriter(out)
	must.OK(t, json.NewEncoder(compressed).Encode(golden))
	must.OK(t, compressed.Close())
	must.OK(t, out.Close())
}

func readTree(t *testing.T, fs vfs.FS, name string, files map[string][]byte) {
	info, err := fs.Stat(name)
	must.OK(t, err)
	if info.IsDir() {
		for _, child := range must.Value[[]string](t)(fs.List(name)) {
			readTree(t, fs, path.Join(name, child), files)
		}
		return
	}
	f := must.Value[vfs.File](t)(fs.Open(name))
	defer f.Close()
	files[name] = must.Value[[]byte](t)(io.ReadAll(f))
}

// openGoldenMailbox starts a node at the time when the file was written, so that no original has expired.
func openGoldenMailbox(t *testing.T, file string) (golden goldenMailbox, n *nodetest.Node) {
	nodetest.ReadGolden(t, file, &golden)
	return golden, nodetest.Start(t, golden.Config(t))
}
