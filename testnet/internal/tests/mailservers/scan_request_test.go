//go:build external

package mailservers

import (
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/samples"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

func TestClamdScansUploadsThroughLinks(t *testing.T) {
	t.Parallel()
	scanner := startClamd(t)
	cluster, ctx := startValise(t, testnet.Config{
		Sites:  []string{"berlin"},
		Adjust: func(_ int, c *node.Config) { c.Scan.Clamd = scanner.Addr },
	})
	owner := clustertest.AddUser(t, ctx, cluster, "owner@example.org")
	admin := cluster.Node(0).Admin()
	request := api.PutRequest{Account: owner.Address, Name: "plan.txt", Terms: api.Terms{AllowReply: true}}
	sent, err := admin.Put(ctx, request, strings.NewReader("plan"))
	check(t, err)
	endpoint := regexp.MustCompile(`/a/[^/]+/([^/]+)/.*`).ReplaceAllString(sent.Link, "/u/$1/files?path=reply.txt")

	deep := virus
	for range 20 {
		deep = samples.ZIP("inner.zip", deep)
	}
	for name, content := range map[string]string{
		"clean":     "clean",
		"infected":  string(random(1000)) + virus,
		"too large": strings.Repeat("x", 9<<20) + virus,
		// clamd replies "OK" to these two.
		"too deep":  deep,
		"encrypted": samples.EncryptedZIP("a.txt", "text"),
	} {
		status := http.StatusUnprocessableEntity
		if name == "clean" {
			status = http.StatusCreated
		}
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, strings.NewReader(content))
		check(t, err)
		r.Header.Set("Upload-Length", strconv.Itoa(len(content)))
		resp, err := http.DefaultClient.Do(r)
		check(t, err)
		resp.Body.Close()
		if resp.StatusCode != status {
			t.Errorf("%s: got status %d, want %d", name, resp.StatusCode, status)
		}
	}
	list, err := admin.Links(ctx, api.LinksRequest{Account: owner.Address})
	check(t, err)
	if link := list.Links[0]; link.UploadedFiles != 1 || link.UploadedBytes != int64(len("clean")) {
		t.Errorf("the link has received %d files with %d bytes, want only the clean one", link.UploadedFiles, link.UploadedBytes)
	}
}
