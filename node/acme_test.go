package node

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"net/smtp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valise-mail/valise/node/internal/cluster/acmecert"
)

const caDay = 24 * time.Hour

// A testCA is a small ACME server that needs no challenges, with a node whose clock it shares. Its certificates last 90
// days and have the serial numbers 1, 2, 3 and so on. ARI is ACME Renewal Information, with which a CA suggests when to
// renew a certificate.
type testCA struct {
	*httptest.Server
	t           *testing.T
	key         *ecdsa.PrivateKey
	config      Config
	node        *Node
	clockOffset atomic.Int64 // offset from the real time

	mu            sync.Mutex
	onOrder       func(w http.ResponseWriter, replaces string) (handled bool)
	onARI         http.HandlerFunc // nil: the directory does not offer ARI
	replacedIDs   []string         // the "replaces" field of each order: the ID of the certificate that it renews
	ariRequestIDs []string         // certificate IDs of ARI requests
	issued        [][]byte
}

func newTestCA(t *testing.T) *testCA {
	t.Helper()
	ca := &testCA{
		t:      t,
		key:    must[*ecdsa.PrivateKey](t)(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)),
		config: testConfig(t),
	}
	ca.Server = httptest.NewTLSServer(ca)
	t.Cleanup(ca.Close)
	// The node's clock (a test hook in Seams) moves only when the test advances it, so that pauses can be checked to
	// the second.
	begin := time.Now().Truncate(time.Second)
	ca.config.Seams.Clock = func() time.Time { return begin.Add(time.Duration(ca.clockOffset.Load())) }
	ca.node = initAndStart(t, ca.config)
	return ca
}

func (ca *testCA) now() time.Time { return ca.config.Seams.Clock() }

// ServeHTTP implements the ACME endpoints. It does not verify the signatures of requests.
func (ca *testCA) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ca.mu.Lock()
	defer ca.mu.Unlock()
	var signed struct{ Payload string }
	var request struct{ Replaces, CSR string }
	_ = json.NewDecoder(r.Body).Decode(&signed) // GET has no body, and POST-as-GET no payload
	payload, _ := base64.RawURLEncoding.DecodeString(signed.Payload)
	_ = json.Unmarshal(payload, &request)
	w.Header().Set("Replay-Nonce", rand.Text())

	writeOrder := func(status string) {
		fmt.Fprintf(w, `{"status": %q, "finalize": "%s/finalize", "certificate": "%[2]s/certificate"}`, status, ca.URL)
	}
	endpoint, id, _ := strings.Cut(r.URL.Path[1:], "/")
	switch endpoint {
	case "directory":
		directory := map[string]string{
			"newNonce":   ca.URL + "/nonce",
			"newAccount": ca.URL + "/account",
			"newOrder":   ca.URL + "/new",
		}
		if ca.onARI != nil {
			directory["renewalInfo"] = ca.URL + "/ari"
		}
		_ = json.NewEncoder(w).Encode(directory)
	case "account":
		w.Header().Set("Location", ca.URL+"/account/1")
		fmt.Fprint(w, `{"status": "valid"}`)
	case "new":
		ca.replacedIDs = append(ca.replacedIDs, request.Replaces)
		if ca.onOrder == nil || !ca.onOrder(w, request.Replaces) {
			w.Header().Set("Location", ca.URL+"/order")
			w.WriteHeader(http.StatusCreated)
			writeOrder("ready")
		}
	case "order":
		writeOrder("ready")
	case "finalize":
		if err := ca.issue(request.CSR); err != nil {
			ca.t.Error(err)
		}
		writeOrder("valid")
	case "certificate":
		_ = pem.Encode(w, &pem.Block{Type: "CERTIFICATE", Bytes: ca.issued[len(ca.issued)-1]})
	case "ari":
		ca.ariRequestIDs = append(ca.ariRequestIDs, id)
		ca.onARI(w, r)
	}
}

func (ca *testCA) issue(encoded string) error {
	der, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil {
		return err
	}
	csr, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return err
	}
	leaf := &x509.Certificate{
		SerialNumber: big.NewInt(int64(len(ca.issued) + 1)), AuthorityKeyId: []byte("key"), DNSNames: csr.DNSNames,
		NotBefore: ca.now(), NotAfter: ca.now().Add(90 * caDay), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err = x509.CreateCertificate(rand.Reader, leaf, &x509.Certificate{}, csr.PublicKey, ca.key)
	ca.issued = append(ca.issued, der)
	return err
}

// The ARI identifiers of the first two certificates: the authority key ID "key" and the serial number, each in base64.
const firstCertID, secondCertID = "a2V5.AQ", "a2V5.Ag"

func (ca *testCA) withLock(change func()) {
	ca.mu.Lock()
	defer ca.mu.Unlock()
	change()
}

// suggestWindow makes the CA suggest a renewal window, relative to the current time, for all certificates.
func (ca *testCA) suggestWindow(from, to time.Duration, retryAfter string) {
	window := map[string]time.Time{"start": ca.now().Add(from), "end": ca.now().Add(to)}
	ca.withLock(func() {
		ca.onARI = func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", retryAfter)
			_ = json.NewEncoder(w).Encode(map[string]any{"suggestedWindow": window})
		}
	})
}

// rejectOrders makes the CA reject all orders; status 0 accepts them again.
func (ca *testCA) rejectOrders(status int, retryAfter string) {
	ca.withLock(func() {
		ca.onOrder = func(w http.ResponseWriter, _ string) bool {
			if status != 0 {
				w.Header().Set("Retry-After", retryAfter)
				http.Error(w, `{"detail": "refused by the test"}`, status)
			}
			return status != 0
		}
	})
}

// manager returns a new certificate manager each time, as after a restart or on another node: all its state is in the
// ledger.
func (ca *testCA) manager() *acmecert.Manager {
	return &acmecert.Manager{Cluster: ca.node.cluster, Use: func(tls.Certificate) {}, Config: acmecert.Config{
		Directory: ca.URL + "/directory",
		Names:     []string{"files.example.test"},
		Challenge: acmecert.ALPN,
		Client:    ca.Client(),
	}}
}

// checkAfter advances the clock, runs one renewal check, and returns how many orders and ARI requests it made.
func (ca *testCA) checkAfter(d time.Duration) (orders, ariRequests int) {
	ca.clockOffset.Add(int64(d))
	var ordersBefore, ariRequestsBefore int
	ca.withLock(func() {
		ordersBefore = len(ca.replacedIDs)
		ariRequestsBefore = len(ca.ariRequestIDs)
	})
	_, _ = ca.manager().Check(ca.t.Context()) // many rounds are meant to fail
	ca.withLock(func() {
		orders = len(ca.replacedIDs) - ordersBefore
		ariRequests = len(ca.ariRequestIDs) - ariRequestsBefore
	})
	return orders, ariRequests
}

// wantOrderAfter checks that the next order comes after exactly this pause.
func (ca *testCA) wantOrderAfter(pause time.Duration) {
	ca.t.Helper()
	early, _ := ca.checkAfter(pause - time.Second)
	if due, _ := ca.checkAfter(2 * time.Second); early != 0 || due != 1 {
		ca.t.Fatalf("%d orders before a pause of %s and %d after it, want 0 and 1", early, pause, due)
	}
}

// wantARIRequestAfter checks that the next ARI request comes after exactly this pause, and that nothing is ordered.
func (ca *testCA) wantARIRequestAfter(pause time.Duration) {
	ca.t.Helper()
	_, early := ca.checkAfter(pause - time.Second)
	if orders, due := ca.checkAfter(time.Second); early != 0 || due != 1 || orders != 0 {
		ca.t.Fatalf("%d ARI requests before a pause of %s and %d after it, and %d orders; want 0, 1 and 0",
			early, pause, due, orders)
	}
}

// While the CA rejects orders, the pause between attempts doubles from 20 minutes up to a day.
func TestACMEBacksOffToOnceADay(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t)
	ca.rejectOrders(http.StatusForbidden, "")
	ca.checkAfter(0)
	for _, minutes := range []time.Duration{20, 40, 80, 160, 320, 640, 1280, 1440, 1440} {
		ca.wantOrderAfter(minutes * time.Minute)
	}

	next := ca.now().Add(caDay).UTC().Format(time.RFC3339)
	status := ca.manager().LastError()
	if !strings.Contains(status, "refused by the test") || !strings.Contains(status, next) {
		t.Errorf("the status is %q, want the cause and %s", status, next)
	}

	// The backoff survives a restart, but a reload retries at once.
	ca.node.Close()
	ca.node = startNode(t, ca.config)
	ca.wantOrderAfter(caDay)

	if err := ca.manager().TryNow(t.Context()); err != nil {
		t.Fatal(err)
	}
	if orders, _ := ca.checkAfter(0); orders != 1 {
		t.Fatalf("%d orders after a reload, want 1", orders)
	}
	// A Retry-After of three days overrides the backoff. The node receives it with its next order, a day later.
	ca.rejectOrders(http.StatusTooManyRequests, "259200")
	ca.wantOrderAfter(caDay)
	ca.rejectOrders(0, "")
	ca.wantOrderAfter(3 * caDay)

	// Without ARI the renewal comes after two thirds of the lifetime, and the success has reset the backoff.
	ca.rejectOrders(http.StatusForbidden, "")
	ca.wantOrderAfter(60 * caDay)
	ca.wantOrderAfter(20 * time.Minute)
	if slices.ContainsFunc(ca.replacedIDs, func(id string) bool { return id != "" }) {
		t.Errorf("a CA without ARI was sent replaces: %q", ca.replacedIDs)
	}
}

// A node that dies during every attempt never records a failure, but must still back off. The test stops the node
// whenever an order reaches the CA, and then restarts it without advancing the clock.
func TestACMEBacksOffAfterInterruptedAttempts(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t)
	orders := 0
	for range 4 {
		ctx, interrupt := context.WithCancel(t.Context())
		n := ca.node
		ca.withLock(func() {
			ca.onOrder = func(http.ResponseWriter, string) bool {
				orders++
				n.Close()
				interrupt()
				return true
			}
		})
		_, _ = ca.manager().Check(ctx)
		interrupt()
		n.Close()
		ca.node = startNode(t, ca.config)
	}

	if orders != 2 {
		t.Errorf("%d orders in four starts, want the first and one repeat", orders)
	}
	ca.rejectOrders(0, "")
	ca.wantOrderAfter(20 * time.Minute)
}

// The node polls ARI at the interval that the CA requests, and renews in the suggested window.
func TestACMEFollowsRenewalInformation(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t)
	ca.suggestWindow(70*caDay, 71*caDay, "7200")
	ca.checkAfter(0)
	if _, ariRequests := ca.checkAfter(0); ariRequests != 1 || ca.ariRequestIDs[0] != firstCertID {
		t.Fatalf("ARI requests after issuance: %q", ca.ariRequestIDs)
	}
	ca.wantARIRequestAfter(2 * time.Hour)

	// Retry-After is limited to between a minute and a day. Without it, or with an invalid (empty) window, the pause is
	// six hours. Each response sets the pause before the next request, so a step's nextPause is checked one step later.
	pause := 2 * time.Hour
	steps := []struct {
		from, to   time.Duration
		retryAfter string
		nextPause  time.Duration
	}{
		{from: 70 * caDay, to: 71 * caDay, retryAfter: "1", nextPause: time.Minute},
		{from: 70 * caDay, to: 71 * caDay, retryAfter: "9999999", nextPause: caDay},
		{from: 70 * caDay, to: 71 * caDay, nextPause: 6 * time.Hour},
		{from: -time.Hour, to: -time.Hour, retryAfter: "60", nextPause: 6 * time.Hour},
	}
	for _, step := range steps {
		ca.suggestWindow(step.from, step.to, step.retryAfter)
		ca.wantARIRequestAfter(pause)
		pause = step.nextPause
	}

	// After the six hours left from the last step, server errors are retried four times with short pauses. Then the
	// pause is six hours again.
	ca.withLock(func() {
		ca.onARI = func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }
	})
	for _, minutes := range []time.Duration{360, 1, 2, 4, 8, 360} {
		ca.wantARIRequestAfter(minutes * time.Minute)
	}
	if orders, _ := ca.checkAfter(62 * caDay); orders != 0 {
		t.Fatal("renewed after two thirds of the lifetime, before the CA's window")
	}

	// The CA moves the window into the past, as it does before it revokes a certificate.
	ca.suggestWindow(-2*time.Hour, -time.Hour, "3600")
	if orders, _ := ca.checkAfter(time.Hour); orders != 1 || ca.replacedIDs[1] != firstCertID {
		t.Fatalf("orders replace %q, want one new order that replaces the first certificate", ca.replacedIDs)
	}
	// The same window applies to every new certificate. The second is also replaced at once, but then the node backs
	// off.
	if orders, _ := ca.checkAfter(time.Second); orders != 1 || ca.replacedIDs[2] != secondCertID {
		t.Fatalf("orders replace %q, want one new order that replaces the second certificate", ca.replacedIDs)
	}
	ca.wantOrderAfter(20 * time.Minute)
	ca.wantOrderAfter(40 * time.Minute)
}

// If the CA rejects an order's "replaces" field, the order is repeated without it. A bad nonce is retried unchanged.
func TestACMERenewsWhenTheReplacementIsRejected(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t)
	ca.suggestWindow(caDay, 2*caDay, "3600")
	problems := []string{"badNonce", "alreadyReplaced"}
	ca.withLock(func() {
		ca.onOrder = func(w http.ResponseWriter, replaces string) bool {
			if replaces != "" {
				http.Error(w, `{"type": "urn:ietf:params:acme:error:`+problems[0]+`"}`, http.StatusConflict)
				problems = problems[1:]
			}
			return replaces != ""
		}
	})
	ca.checkAfter(0)
	ca.checkAfter(2*caDay + time.Second)
	// The orders are: the first certificate, two rejected renewals, and the renewal without "replaces".
	if want := []string{"", firstCertID, firstCertID, ""}; !slices.Equal(ca.replacedIDs, want) || len(ca.issued) != 2 {
		t.Errorf("%d certificates; orders replace %q, want %q", len(ca.issued), ca.replacedIDs, want)
	}
}

// A mail filter with remote peers needs TLS. The node must start before ACME has issued the certificate.
func TestACMEStartsWithFilterPeers(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t)
	ca.node.Close()
	clientCA := filepath.Join(t.TempDir(), "ca.pem")
	err := os.WriteFile(clientCA, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Certificate().Raw}), 0o600)
	if err != nil {
		t.Fatal(err)
	}

	c := ca.config
	c.Public.Files = "https://files.example.test"
	c.Public.App = "https://app.example.test"
	c.TLS = TLS{ACME: true, ACMEDirectory: ca.URL + "/directory"}
	c.Seams.Roots = x509.NewCertPool()
	c.Seams.Roots.AddCert(ca.Certificate())
	c.Mail.Filters = []Filter{{
		Listen: "localhost:0", Protocol: "smtp", Direction: "out", Login: "xclient", NextHop: newSMTPSink(t, nil).addr,
		Peers: []string{"127.0.0.0/8"}, ClientCA: clientCA,
	}}

	// Record the port that the filter is bound to.
	var filterAddr string
	c.Seams.Listen = func(network, addr string) (net.Listener, error) {
		if addr != c.Mail.Filters[0].Listen {
			return net.Listen(network, addr)
		}
		l, err := net.Listen(network, "127.0.0.1:0")
		if err == nil {
			filterAddr = l.Addr().String()
		}
		return l, err
	}

	startNode(t, c)
	eventually(t, "the CA's certificate on the filter's port", func() bool {
		client := must[*smtp.Client](t)(smtp.Dial(filterAddr))
		defer client.Close()
		if err := client.StartTLS(&tls.Config{ServerName: "files.example.test", InsecureSkipVerify: true}); err != nil {
			t.Fatal(err)
		}
		state, _ := client.TLSConnectionState()
		return string(state.PeerCertificates[0].AuthorityKeyId) == "key"
	})
}
