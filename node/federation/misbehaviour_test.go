package federation

import (
	"bufio"
	"bytes"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/federation/protocol"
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
	for _, name := range []string{"../outside", "/absolute", ""} {
		a.intercept(protocol.OpArchive, alterMessage(func(m *protocol.Archive) { m.Entries[0].Name = name }))
		b.newReader().get(folder).want(http.StatusBadGateway)
	}
	a.intercept(protocol.OpArchive, alterMessage(func(m *protocol.Archive) {
		for i := range m.Entries {
			m.Entries[i].Name = `..\` + m.Entries[i].Name
		}
	}))
	if files := b.newReader().get(folder).unzip(); files[".._notes"] != "notes" {
		t.Errorf("the archive has %v, want a name without a backslash", files)
	}
	a.intercept(protocol.OpClaim, alterMessage(func(m *protocol.Opaque) { m.Value = "x; Domain=example.net" }))
	b.newReader().submit(folder, "do", "get").want(http.StatusBadGateway)
}

func TestPageWarnsOfASenderOutsideThePartnersDomains(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t)
	link := b.relayed(a, a.share([]byte("content"), api.Terms{}))
	const warning = "is not known to belong to this partner"
	if page := b.newReader().page(link).want(http.StatusOK); bytes.Contains(page.body, []byte(warning)) {
		t.Error("the page warns of a genuine sender")
	}
	a.intercept(protocol.OpOpen, alterMessage(func(f *protocol.File) { f.Sender = b.user.Address }))
	b.newReader().page(link).want(http.StatusOK, warning)
	b.add(a, api.AddPartnerRequest{Domains: []string{b.name}})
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
		link := parseLink(t, a.share([]byte("content"), api.Terms{To: []string{address}, Verification: true}))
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
	prepare := func(op protocol.Operation, message any) func() response {
		a.routeTo(0)
		must.OK(t, client.Call(a.ctx, protocol.OpLanding, link, &protocol.Landing{})) // obtains that node's nonce prefix
		request, err := client.NewRequest(a.ctx, op, message)
		must.OK(t, err)
		return func() response {
			replay := request.Clone(a.ctx)
			replay.Body, _ = request.GetBody()
			resp, err := client.Transport.RoundTrip(replay)
			must.OK(t, err)
			return a.newReader().finish(resp)
		}
	}
	requests := []func() response{prepare(protocol.OpClaim, link), prepare(protocol.OpOpen, protocol.OpenRequest{Link: link})}
	wantRejected := func(nodes ...int) {
		for _, i := range nodes {
			a.routeTo(i)
			for _, send := range requests {
				send().want(http.StatusUnauthorized)
			}
		}
	}

	for _, send := range requests {
		send().want(http.StatusOK)
		send().want(http.StatusUnauthorized, "replayed")
	}
	wantRejected(1, 2)
	must.OK(t, a.Kill(0))
	wantRejected(1, 2)
	must.OK(t, a.Restart(a.ctx, 0))
	must.OK(t, a.WaitSettled(a.ctx))
	wantRejected(2, 1, 0)
	if file, _ := openWithKey(t, client, link); file.DownloadsLeft != 4 {
		t.Errorf("%d downloads are left, want 4", file.DownloadsLeft)
	}
}

func TestIssuerWorksBehindARoundRobinLoadBalancer(t *testing.T) {
	t.Parallel()
	a, b := startOrg(t, "example.org", threeNodes), startOrg(t, "example.net")
	federate(a, b)
	content := randomBytes(3 << 20)
	link := b.relayed(a, a.share(content, api.Terms{Downloads: 5}))
	must.OK(t, a.VerifyLedgers(a.ctx))
	var requests atomic.Int32
	a.intercept("", func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		a.routeTo(int(requests.Add(1)) % len(a.Hosts))
		next.ServeHTTP(w, r)
	})

	for range 5 {
		b.newReader().submit(link, "do", "get").wantContent(content)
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

	must.OK(t, client.Call(a.ctx, protocol.OpStatus, protocol.Empty{}, &protocol.Status{})) // obtains a nonce prefix

	const requests = 150
	statuses := make(chan int, requests)
	var headers [][]byte
	for range requests {
		request, err := client.NewRequest(a.ctx, protocol.OpOpen, protocol.OpenRequest{})
		must.OK(t, err)
		header, err := httputil.DumpRequestOut(request, false)
		must.OK(t, err)
		headers = append(headers, header)
	}
	for _, header := range headers {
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

	a.waitFor("a request to be rejected", func() bool { return len(statuses) > 0 && <-statuses == http.StatusTooManyRequests })
	a.wantUnaffected(other)
	a.waitForEvent("partner.refused", b.name+": too many")
}

func TestStallingPartnerAffectsOnlyItself(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t)
	other := startOrg(t, "example.com")
	federate(b, other)
	link := b.relayed(a, a.share([]byte("content"), api.Terms{}))
	a.intercept(protocol.OpOpen, stall)
	b.overload(link)
	b.wantUnaffected(other)
}

func stall(_ http.ResponseWriter, r *http.Request, _ http.Handler) { <-r.Context().Done() }

// overload sends many requests for a link that hangs, and returns once one of them has been rejected.
func (o *org) overload(link string) {
	var readers sync.WaitGroup
	o.t.Cleanup(readers.Wait)
	var rejected atomic.Bool
	for range 120 {
		readers.Go(func() {
			if _, body, _ := o.Fetch(o.ctx, 0, o.atNode(0, link), nil); bytes.Contains(body, []byte("too many downloads")) {
				rejected.Store(true)
			}
		})
	}
	o.waitFor("a request to be rejected", rejected.Load)
}

func TestURLAloneDoesNotIdentifyAReader(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t)
	link := b.relayed(a, a.share([]byte("content"), api.Terms{To: []string{b.user.Address}, Verification: true}))
	linkPath := url.QueryEscape(strings.TrimPrefix(link, b.front.URL))
	recipient := b.logIn(b.user)

	recipient.page(link+"?login=1").want(http.StatusOK, "Verify your email address")
	recipient.page(b.appURL("/prove?back="+linkPath)).want(http.StatusOK, "Verify your email address")
	recipient.page(b.appURL("/save?link=" + linkPath)).want(http.StatusForbidden)
	recipient.identify(link).want(http.StatusOK, "plan.pdf")
}

// The archive of a message keeps the description of each of its files in memory.
//
//test:norace
func TestLargeResponsesCannotExhaustMemory(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t)
	link := b.relayed(a, a.share([]byte("content"), api.Terms{}))
	manyFiles := alterMessage(func(m *protocol.Landing) { m.Entries = slices.Repeat(m.Entries, 100) })
	largeFile := alterMessage(func(f *protocol.File) { f.Sender = strings.Repeat("x", 900<<10) })
	a.intercept("", func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		switch protocol.Operation(path.Base(r.URL.Path)) {
		case protocol.OpLanding:
			manyFiles(w, r, next)
		case protocol.OpOpen:
			largeFile(w, r, next)
		default:
			next.ServeHTTP(w, r)
		}
	})

	archive := b.relayed(a, "/m/"+string(parseLink(t, link).Token)+"?dl=1")
	b.newReader().get(archive).want(http.StatusServiceUnavailable, "too many downloads")
	b.waitFor("the memory to be released", func() bool { return b.newReader().get(link).StatusCode == http.StatusOK })
}

// Each token with an unknown key makes the relay wait for the issuer's key document.
func TestForgedTokensDoNotHoldUpReaders(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t)
	link := b.relayed(a, a.share([]byte("content"), api.Terms{}))
	signer := authz.Signer{ID: 99, Key: b.identity().FederationKey}
	forged, err := authz.Issue(signer, authz.Claims{Grant: authz.NewGrantID(), Role: authz.Receiver})
	must.OK(t, err)

	a.intercept(protocol.KeyDocumentPath, stall)
	b.overload(b.relayed(a, "/m/"+string(forged)))
	b.newReader().get(link).wantContent([]byte("content"))
}
