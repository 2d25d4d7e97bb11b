package federation

import (
	"bufio"
	"bytes"
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/federation/protocol"
)

func TestRelayRejectsInvalidResponses(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t)
	alterFile := alterMessage[protocol.File]
	tests := map[string]struct {
		op        protocol.Operation
		misbehave interceptor
	}{
		"wrong manifest":  {protocol.OpBlocks, alterBody(func(body []byte) []byte { body[10]++; return body })},
		"wrong chunk":     {protocol.OpBlocks, alterBody(func(body []byte) []byte { body[len(body)-1]++; return body })},
		"oversized block": {protocol.OpBlocks, alterBody(func(body []byte) []byte { body[0] = 0xff; return body })},
		"wrong key":       {protocol.OpOpen, alterFile(func(f *protocol.File) { f.Access.Key[0]++ })},
		"wrong size":      {protocol.OpOpen, alterFile(func(f *protocol.File) { f.Size-- })},
		"negative size":   {protocol.OpOpen, alterFile(func(f *protocol.File) { f.Size = -1 })},
		"invalid root":    {protocol.OpOpen, alterFile(func(f *protocol.File) { f.Root = "\"\r\nSet-Cookie: x" })},
		"huge response":   {protocol.OpOpen, alterFile(func(f *protocol.File) { f.Name = strings.Repeat("x", 2<<20) })},
		"not CBOR":        {protocol.OpOpen, alterBody(func([]byte) []byte { return []byte("<html>") })},
	}
	for name, test := range tests {
		t.Log(name)
		content := randomBytes(1000)
		link := b.relayed(a, a.share(content, api.Terms{}))
		a.intercept(test.op, test.misbehave)
		b.newReader().get(link).want(http.StatusBadGateway, "invalid response from partner")
		a.stopIntercepting()
		b.newReader().get(link).wantContent(content)
	}

	folder := b.relayed(a, a.shareFolder(map[string]string{"notes": "notes"}))
	for _, name := range []string{"../outside", "/absolute", `..\outside`, ""} {
		a.intercept(protocol.OpArchive, alterMessage(func(m *protocol.Archive) { m.Entries[0].Name = name }))
		b.newReader().get(folder).want(http.StatusBadGateway)
	}
	a.intercept(protocol.OpClaim, alterMessage(func(m *protocol.Opaque) { m.Value = "x; Domain=example.net" }))
	b.newReader().submit(folder, "do", "get").want(http.StatusBadGateway)
}

func TestPageWarnsOfASenderOutsideThePartnersDomains(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t)
	link := b.relayed(a, a.share([]byte("content"), api.Terms{}))
	const warning = "is not in one of this partner"
	if page := b.newReader().page(link).want(http.StatusOK); bytes.Contains(page.body, []byte(warning)) {
		t.Error("the page warns of a genuine sender")
	}
	a.intercept(protocol.OpOpen, alterMessage(func(f *protocol.File) { f.Sender = b.user.Address }))
	b.newReader().page(link).want(http.StatusOK, warning)
}

// A partner that knows the root and the key of another file cannot make the relay read it from its store, or from the
// cache of another partner.
func TestPartnerCannotOpenOtherDataAtTheRelay(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t)
	other := startOrg(t, "example.com")
	federate(other, b)
	cached := other.share([]byte("another partner's"), api.Terms{})
	b.newReader().get(b.relayed(other, cached)).want(http.StatusOK)
	cachedFile, _ := openWithKey(t, b.clientFor(other), parseLink(t, cached))
	storedFile, _ := openWithKey(t, a.clientFor(b), parseLink(t, b.share([]byte("the relay's own"), api.Terms{})))

	link := b.relayed(a, a.share([]byte("bait"), api.Terms{}))
	for _, target := range []protocol.File{cachedFile, storedFile} {
		a.intercept(protocol.OpOpen, alterMessage(func(f *protocol.File) { *f = target }))
		b.newReader().get(link).want(http.StatusServiceUnavailable)
	}
}

func TestIssuerRejectsVouchingOutsideThePinnedDomains(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t)
	for _, address := range []string{"guest@example.com", "bob@lab.example.net", "bob@example.net.example.com", a.user.Address} {
		link := parseLink(t, a.share([]byte("content"), api.Terms{To: []string{address}, Proof: true}))
		link.Vouched = []string{b.user.Address, address}
		err := perform(a.ctx, b.clientFor(a), protocol.OpOpen, protocol.OpenRequest{Link: link})
		wantError(t, address, err, protocol.ErrBadVouch)
	}
	a.waitForEvent("partner.refused", "example.net: the request vouches")
}

func TestIssuerRejectsReplays(t *testing.T) {
	t.Parallel()
	a, b := startOrg(t, "example.org", threeNodes), startOrg(t, "example.net")
	federate(a, b)
	link := parseLink(t, a.share([]byte("content"), api.Terms{Downloads: 5}))
	must.OK(t, a.VerifyLedgers(a.ctx))
	client := b.clientFor(a)
	request, err := client.NewRequest(a.ctx, protocol.OpClaim, link)
	must.OK(t, err)
	send := func() response {
		replay := request.Clone(a.ctx)
		replay.Body, _ = request.GetBody()
		resp, err := client.Transport.RoundTrip(replay)
		must.OK(t, err)
		return a.newReader().finish(resp)
	}

	send().want(http.StatusOK)
	for i := range a.Hosts() {
		a.routeTo(i)
		send().want(http.StatusUnauthorized, "replayed")
	}
	a.routeTo(0)
	if file, _ := openWithKey(t, client, link); file.DownloadsLeft != 4 {
		t.Errorf("%d downloads are left, want 4", file.DownloadsLeft)
	}
}

// wantUnaffected checks that o still serves its own links, and that links work in both directions with another partner.
func (o *org) wantUnaffected(other *org) {
	o.t.Helper()
	content := randomBytes(1000)
	own := o.share(content, api.Terms{})
	o.newReader().get(own).wantContent(content)
	other.newReader().get(other.relayed(o, own)).wantContent(content)
	o.newReader().get(o.relayed(other, other.share(content, api.Terms{}))).wantContent(content)
}

// The partner opens many requests and never sends their bodies.
func TestFloodingPartnerAffectsOnlyItself(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t)
	other := startOrg(t, "example.com")
	federate(a, other)
	client := b.clientFor(a)

	const requests = 150
	statuses := make(chan int, requests)
	for range requests {
		request, err := client.NewRequest(a.ctx, protocol.OpOpen, protocol.OpenRequest{})
		must.OK(t, err)
		header, err := httputil.DumpRequestOut(request, false)
		must.OK(t, err)
		conn, err := net.Dial("tcp", a.Host(0).Config().Listen.Files)
		must.OK(t, err)
		defer conn.Close()
		_, err = conn.Write(header)
		must.OK(t, err)
		go func() {
			if resp, err := http.ReadResponse(bufio.NewReader(conn), nil); err == nil {
				statuses <- resp.StatusCode
			}
		}()
	}

	a.waitFor("a request to be rejected", func() bool { return len(statuses) > 0 })
	if status := <-statuses; status != http.StatusTooManyRequests {
		t.Errorf("the first response has status %d, want 429", status)
	}
	a.wantUnaffected(other)
	a.waitForEvent("partner.refused", b.name)
}

func TestStallingPartnerAffectsOnlyItself(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t)
	other := startOrg(t, "example.com")
	federate(b, other)
	link := b.relayed(a, a.share([]byte("content"), api.Terms{}))
	a.intercept(protocol.OpOpen, func(_ http.ResponseWriter, r *http.Request, _ http.Handler) { <-r.Context().Done() })

	ctx, cancel := context.WithCancel(b.ctx)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer cancel()
	var rejected atomic.Int32
	for range 120 {
		readers.Go(func() {
			if resp, _, err := b.Fetch(ctx, 0, b.atNode(0, link), nil); err == nil && resp.StatusCode == http.StatusServiceUnavailable {
				rejected.Add(1)
			}
		})
	}
	b.waitFor("the queue to overflow", func() bool { return rejected.Load() > 0 })
	b.wantUnaffected(other)
}
