//go:build long

package federation

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
)

// Each of the six nodes loses power during a download. The load balancer then switches to another node.
//
//test:norace
func TestClientResumesAfterAnyNodeIsKilled(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t, threeNodes, withConfig(func(c *node.Config) { c.Store.PartnerCacheSize = 4 << 20 }))
	content := randomBytes(largeSize)
	link := b.relayed(a, a.share(content, api.Terms{To: []string{b.user.Address}, Verification: true, Downloads: 1}))
	recipient := b.logIn(b.user)
	recipient.identify(link)
	claimed := recipient.submit(link, "do", "get").want(http.StatusOK).Request.URL.String()

	for _, o := range []*org{a, b} {
		for victim := range o.Hosts {
			must.OK(t, o.VerifyLedgers(o.ctx))
			o.routeTo(victim)
			running := recipient.start(http.MethodGet, claimed, "")
			_, err := io.CopyN(io.Discard, running.Body, 1<<20)
			must.OK(t, err)
			must.OK(t, o.Kill(victim))
			o.routeTo((victim + 1) % len(o.Hosts))

			rest := recipient.finish(running)
			received := 1<<20 + len(rest.body)
			if !bytes.Equal(rest.body, content[1<<20:received]) {
				t.Fatalf("%s, node %d: the bytes before the failure are wrong", o.name, victim)
			}
			// The relay hides the failure of one of the issuer's nodes from the client.
			if interrupted := rest.err != nil; interrupted != (o == b) {
				t.Fatalf("%s, node %d: the download ended with %v after %d bytes", o.name, victim, rest.err, received)
			}
			if rest.err != nil {
				resumed := recipient.get(claimed, "Range", fmt.Sprintf("bytes=%d-", received), "If-Range", running.Header.Get("ETag"))
				resumed.wantContent(content[received:])
			}

			must.OK(t, o.Restart(o.ctx, victim))
			must.OK(t, o.WaitSettled(o.ctx))
		}
	}
}

func TestDownloadIsAbortedIfTheIssuerDisappears(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t)
	visitor := b.newReader()
	running := visitor.start(http.MethodGet, b.atNode(0, b.relayed(a, a.share(randomBytes(largeSize), api.Terms{}))), "")
	must.OK(t, a.Kill(0))
	if got := visitor.finish(running); got.err == nil || b.ctx.Err() != nil {
		t.Errorf("the download ended with %v after %d bytes, want the relay to abort it", got.err, len(got.body))
	}
}

func TestLinksWorkWithoutAQuorumOnEitherSide(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t, threeNodes)
	link := b.relayed(a, a.share([]byte("content"), api.Terms{}))
	a.Partition(0)
	b.Partition(0)
	b.newReader().submit(link, "do", "get").wantContent([]byte("content"))
}
