package federation

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/smtptest"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/federation/protocol"
	"github.com/valise-mail/valise/node/web/filesserver"
	"github.com/valise-mail/valise/testnet"
)

// An org is an organisation under test. Its nodes are behind a reverse proxy that terminates TLS, which stands in for
// a load balancer. A test can intercept requests there to make the organisation misbehave.
type org struct {
	*testnet.Cluster
	t     *testing.T
	ctx   context.Context
	name  string
	front *httptest.Server
	user  testnet.User

	backend     atomic.Pointer[string] // the address of the node that gets requests
	interceptor atomic.Pointer[interceptor]
	mu          sync.Mutex
	requests    map[string]int // by the last element of the path; guarded by mu
}

type interceptor func(w http.ResponseWriter, r *http.Request, next http.Handler)

// startOrg starts an organisation with one user, alice. It has one node, unless an option sets Sites.
func startOrg(t *testing.T, name string, options ...func(*testnet.Config)) *org {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // allows for the race detector on a busy machine
	t.Cleanup(cancel)
	o := &org{t: t, ctx: ctx, name: name, requests: map[string]int{}}

	quiet := slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	proxy := &httputil.ReverseProxy{
		Rewrite:       func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: *o.backend.Load()}) },
		Transport:     &http.Transport{DisableKeepAlives: true, DialContext: dialWithFixedBuffer},
		FlushInterval: -1,
		ErrorLog:      quiet,
	}
	o.front = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		o.mu.Lock()
		o.requests[path.Base(r.URL.Path)]++
		o.mu.Unlock()
		if intercept := o.interceptor.Load(); intercept != nil {
			(*intercept)(w, r, proxy)
		} else {
			proxy.ServeHTTP(w, r)
		}
	}))
	o.front.Config.ErrorLog = quiet
	o.front.StartTLS()
	o.front.Client().Transport.(*http.Transport).DialContext = dialWithFixedBuffer
	t.Cleanup(func() {
		o.front.CloseClientConnections()
		o.front.Close()
	})

	o.startCluster(options...)
	o.user = o.addUser("alice")
	return o
}

func (o *org) startCluster(options ...func(*testnet.Config)) {
	o.t.Helper()
	config := testnet.Config{
		Sites:  []string{"main"},
		Logger: slog.New(slog.NewTextHandler(o.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})).With("org", o.name),
		Adjust: func(_ int, c *node.Config) {
			c.Organisation = o.name
			c.Public.Files = o.front.URL
			c.TestHooks.Roots = o.roots()
			c.TestHooks.InsecureHashes = true
		},
	}
	for _, option := range options {
		option(&config)
	}
	cluster, err := testnet.Open(o.ctx, config)
	must.OK(o.t, err)
	cluster.Mail.RequireSenderLogin(smtptest.Password)
	o.t.Cleanup(func() {
		if err := cluster.Close(); errors.Is(err, lifecycle.ErrPanic) {
			o.t.Error(err)
		}
	})
	o.Cluster = cluster
	o.routeTo(0)
}

// dialWithFixedBuffer stops the kernel from growing the receive buffer until it holds a whole download.
func dialWithFixedBuffer(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return conn, conn.(*net.TCPConn).SetReadBuffer(1 << 20)
}

func threeNodes(c *testnet.Config) { c.Sites = []string{"north", "south", "west"} }

func withConfig(change func(*node.Config)) func(*testnet.Config) {
	return func(c *testnet.Config) {
		adjust := c.Adjust
		c.Adjust = func(i int, n *node.Config) {
			adjust(i, n)
			change(n)
		}
	}
}

// startPartners starts two organisations that are partners. Tests use a as the issuer, and b as the relay.
func startPartners(t *testing.T, options ...func(*testnet.Config)) (a, b *org) {
	t.Helper()
	a = startOrg(t, "example.org", options...)
	b = startOrg(t, "example.net", options...)
	federate(a, b)
	return a, b
}

func federate(a, b *org) {
	a.t.Helper()
	must.OK(a.t, testnet.Federate(a.ctx, a.Cluster, b.Cluster))
}

// roots trusts the certificate of every organisation, because all test servers share one.
func (o *org) roots() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(o.front.Certificate())
	return pool
}

func (o *org) routeTo(i int) { o.backend.Store(new(o.Host(i).Config().Listen.Files)) }

// intercept passes the requests whose path ends in suffix to fn, instead of to any earlier interceptor.
func (o *org) intercept(suffix protocol.Operation, fn interceptor) {
	o.interceptor.Store(new(interceptor(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if strings.HasSuffix(r.URL.Path, string(suffix)) {
			fn(w, r, next)
		} else {
			next.ServeHTTP(w, r)
		}
	})))
}

func (o *org) stopIntercepting() { o.interceptor.Store(nil) }

func (o *org) goOffline() {
	o.intercept("", func(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) })
}

// alterBody returns an interceptor that changes the bodies of responses.
func alterBody(change func([]byte) []byte) interceptor {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		recorder := httptest.NewRecorder()
		next.ServeHTTP(recorder, r)
		w.WriteHeader(recorder.Code)
		w.Write(change(recorder.Body.Bytes()))
	}
}

// alterMessage is like alterBody, for a decoded message.
func alterMessage[M any](change func(*M)) interceptor {
	return alterBody(func(body []byte) []byte {
		var message M
		if cbor.Unmarshal(body, &message) != nil {
			return body
		}
		change(&message)
		body, _ = cbor.Marshal(message)
		return body
	})
}

func (o *org) requestCount(op protocol.Operation) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.requests[string(op)]
}

func (o *org) admin() *api.Admin { return o.Node(0).Admin() }

func (o *org) partnerAdmin() *api.Admin { return o.admin() }

func (o *org) partnerList() api.PartnerList {
	o.t.Helper()
	list, err := o.partnerAdmin().Partners(o.ctx)
	must.OK(o.t, err)
	return list
}

// add confirms other as a partner. It fills in the URL and the fingerprint of the request.
func (o *org) add(other *org, r api.AddPartnerRequest) api.Partner {
	o.t.Helper()
	r.URL = other.front.URL
	r.Fingerprint = other.partnerList().Fingerprint
	partner, err := o.partnerAdmin().AddPartner(o.ctx, r)
	must.OK(o.t, err)
	return partner
}

func (o *org) remove(other *org) api.PartnerRemoved {
	o.t.Helper()
	removed, err := o.partnerAdmin().RemovePartner(o.ctx, api.RemovePartnerRequest{Name: other.name})
	must.OK(o.t, err)
	return removed
}

func (o *org) test(other *org) api.Partner {
	o.t.Helper()
	partner, err := o.partnerAdmin().TestPartner(o.ctx, api.PartnerName{Name: other.name})
	must.OK(o.t, err)
	return partner
}

func (o *org) wantState(other *org, want api.PartnerState) {
	o.t.Helper()
	list := o.partnerList().Partners
	if !slices.ContainsFunc(list, func(p api.Partner) bool { return p.Name == other.name && p.State == want }) {
		o.t.Fatalf("%s has the partners %+v, want %s to be %s", o.name, list, other.name, want)
	}
}

func (o *org) addUser(local string) testnet.User {
	o.t.Helper()
	user, err := o.AddUser(o.ctx, 0, local+"@"+o.name)
	must.OK(o.t, err)
	return user
}

// share stores a file for alice, and returns a direct link to it.
func (o *org) share(content []byte, terms api.Terms) string {
	o.t.Helper()
	request := api.PutRequest{Account: o.user.Address, Name: "plan.pdf", Terms: terms}
	stored, err := o.admin().Put(o.ctx, request, bytes.NewReader(content))
	must.OK(o.t, err)
	return stored.Link
}

// shareFolder creates the folder Project with a subfolder "docs", and returns a direct link to it.
func (o *org) shareFolder(files map[string]string) string {
	o.t.Helper()
	drive := o.logIn(o.user).drive()
	made, err := drive.BatchUpdate(o.ctx, api.DriveStep{Make: "Project"}, api.DriveStep{Make: "Project/docs"})
	must.OK(o.t, err)
	for name, text := range files {
		_, err := drive.Store(o.ctx, made.Entries[0].ID, name, "", strings.NewReader(text), int64(len(text)))
		must.OK(o.t, err)
	}
	shared, err := o.admin().Share(o.ctx, api.ShareRequest{Account: o.user.Address, File: made.Entries[0].ID})
	must.OK(o.t, err)
	return shared.Links[0].Link
}

// mail returns a message from alice with one attachment for each content.
func (o *org) mail(contents ...[]byte) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "From: %s\r\nTo: team:;\r\nSubject: Plans\r\nMessage-ID: <%s@example.org>\r\n", o.user.Address, rand.Text())
	b.WriteString("Date: Mon, 02 Nov 2026 10:00:00 +0000\r\nMIME-Version: 1.0\r\n" +
		"Content-Type: multipart/mixed; boundary=part\r\n\r\n--part\r\nContent-Type: text/plain\r\n\r\nHello.\r\n")
	for i, content := range contents {
		fmt.Fprintf(&b, "--part\r\nContent-Type: application/pdf\r\nContent-Disposition: attachment; filename=%d.pdf\r\n", i)
		b.WriteString("Content-Transfer-Encoding: base64\r\n\r\n")
		for line := range slices.Chunk(content, 57) {
			b.WriteString(base64.StdEncoding.EncodeToString(line) + "\r\n")
		}
	}
	b.WriteString("--part--\r\n")
	return b.Bytes()
}

// send sends a message, and returns the links in the first copy that is delivered.
func (o *org) send(message []byte, to ...string) []string {
	o.t.Helper()
	index := len(o.Mail.Messages())
	must.OK(o.t, o.Send(o.ctx, 0, o.user, to, message))
	delivered, err := o.Mail.Next(o.ctx, index)
	must.OK(o.t, err)
	return testnet.Links(delivered.Data)
}

func (o *org) revoke(link string) {
	o.t.Helper()
	_, err := o.admin().Revoke(o.ctx, api.RevokeRequest{Link: link})
	must.OK(o.t, err)
}

// relayed returns the address at o of a direct link of issuer.
func (o *org) relayed(issuer *org, link string) string {
	return o.front.URL + "/p/" + issuer.name + strings.TrimPrefix(link, issuer.front.URL)
}

func (o *org) waitFor(description string, condition func() bool) {
	o.t.Helper()
	ctx, cancel := context.WithTimeout(o.ctx, 40*time.Second) // shorter than the timeout for a client that does not read
	defer cancel()
	must.OK(o.t, o.Wait(ctx, description, func() (bool, error) { return condition(), nil }))
}

// waitForEvent returns an audit event with the given action, whose detail contains the given text.
func (o *org) waitForEvent(action, detail string) (found api.AuditEvent) {
	o.t.Helper()
	o.waitFor(fmt.Sprintf("the event %s (%s) at %s", action, detail, o.name), func() bool {
		_, err := o.admin().AuditList(o.ctx, api.AuditRequest{}, func(e api.AuditEvent) error {
			if e.Action == action && strings.Contains(e.About, detail) {
				found = e
			}
			return nil
		})
		must.OK(o.t, err)
		return found.Action != ""
	})
	return found
}

// filesUnder returns the contents of all files in a subdirectory of the first node's data directory, by path.
func (o *org) filesUnder(dir string) map[string][]byte {
	disk := o.Host(0).Disk()
	files := map[string][]byte{}
	var walk func(name string)
	walk = func(name string) {
		if info, err := disk.Stat(name); err == nil && info.IsDir() {
			children, _ := disk.List(name)
			for _, child := range children {
				walk(path.Join(name, child))
			}
		} else if f, err := disk.Open(name); err == nil {
			files[name], _ = io.ReadAll(f)
			f.Close()
		}
	}
	walk(path.Join(o.Host(0).Config().Dir, dir))
	return files
}

func (o *org) keysFile() []byte {
	o.t.Helper()
	response, err := apitest.BackupKeys(o.ctx, o.admin())
	must.OK(o.t, err)
	return response.Keys
}

// identity derives the organisation's current federation key from its secrets, as any of its nodes could.
func (o *org) identity() protocol.Identity {
	o.t.Helper()
	keys, err := backupformat.DecodeKeys(o.keysFile())
	must.OK(o.t, err)
	id := protocol.Identity{OrganisationKey: keys.OrgKey}
	for _, secret := range keys.Secrets {
		if secret.Kind == keyring.Signing && secret.Epoch > id.Epoch {
			seed, err := hkdf.Key(sha256.New, secret.Value, nil, "valise federation key 1", ed25519.SeedSize)
			must.OK(o.t, err)
			id.FederationKey = ed25519.NewKeyFromSeed(seed)
			id.Epoch = secret.Epoch
		}
	}
	return id
}

// clientFor returns a client with which a test can send arbitrary requests to target, signed with o's current key.
func (o *org) clientFor(target *org) *protocol.Client {
	identity := o.identity()
	return &protocol.Client{
		Transport: protocol.Network{Roots: o.roots()}.Transport(),
		Origin:    target.front.URL,
		Audience:  target.identity().OrganisationKey,
		Identity:  func() (protocol.Identity, error) { return identity, nil },
	}
}

// parseLink converts the URL of a link for a protocol.Client.
func parseLink(t *testing.T, link string) protocol.Link {
	t.Helper()
	u, err := url.Parse(link)
	must.OK(t, err)
	_, linkPath := linktypes.CutPartner(u.EscapedPath())
	r, ok := filesserver.ParseRequest(linkPath, u.Query())
	if !ok {
		t.Fatalf("%s is not a link", link)
	}
	return protocol.Link{Token: r.Token, CID: r.CID, Name: r.Name, Claim: r.Claim, Version: r.Version}
}

func randomBytes(n int) []byte {
	data := make([]byte, n)
	rand.Read(data)
	return data
}

func wantError(t *testing.T, description string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got error %v, want %v", description, got, want)
	}
}
