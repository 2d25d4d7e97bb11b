package s3test

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/valise-mail/valise/internal/netio/objectstore"
)

// A Fault is the proxy's treatment of one request.
type Fault int

// The faults. The server executes the request only with None, LoseResponse, Truncate, StallBody and IgnoreCondition.
const (
	None            Fault = iota
	Unavailable           // responds with 503
	Denied                // responds with 403, as for credentials that lack a permission
	Disconnect            // closes the connection
	Stall                 // never responds
	LoseResponse          // closes the connection instead of sending the response
	Truncate              // closes the connection after half of the response body
	StallBody             // sends nothing after half of the response body
	Unsupported           // responds with 501
	IgnoreCondition       // executes the request without its If-None-Match header
)

// RejectConditions is a rule for SetFaults that imitates a server without conditional writes.
func RejectConditions(r *http.Request) Fault {
	if r.Header.Get("If-None-Match") != "" {
		return Unsupported
	}
	return None
}

// Counts is the traffic through a proxy.
type Counts struct {
	Requests             map[string]int // by HTTP method, including failed requests; a listing counts as "LIST"
	Uploaded, Downloaded int64          // bytes of forwarded bodies
}

// A Bucket is a bucket and the proxy in front of it. It is safe for concurrent use.
type Bucket struct {
	Name            string
	Endpoint        string // the URL of the proxy
	CredentialsFile string // in the format of ~/.aws/credentials

	upstream             string
	transport            *http.Transport
	outage               atomic.Bool
	pageSize             atomic.Int64
	uploaded, downloaded counter

	mu       sync.Mutex
	queue    []Fault
	rule     func(*http.Request) Fault
	requests map[string]int
}

type counter struct{ atomic.Int64 }

func (c *counter) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

func startProxy(t testing.TB, name, upstream string) *Bucket {
	b := &Bucket{
		Name:            name,
		CredentialsFile: filepath.Join(t.TempDir(), "credentials"),
		upstream:        upstream,
		transport:       &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 16},
		requests:        map[string]int{},
	}
	profile := "[default]\naws_access_key_id = " + AccessKey + "\naws_secret_access_key = " + SecretKey + "\n"
	check(t, os.WriteFile(b.CredentialsFile, []byte(profile), 0o600))
	server := httptest.NewServer(http.HandlerFunc(b.serve))
	b.Endpoint = server.URL
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
		b.transport.CloseIdleConnections()
	})
	return b
}

// NewProxy returns the same bucket behind another proxy, which has its own faults and counts.
func (b *Bucket) NewProxy(t testing.TB) *Bucket { return startProxy(t, b.Name, b.upstream) }

// Config returns the settings for a prefix of the bucket, with static credentials and few, fast retries.
func (b *Bucket) Config(prefix string) objectstore.Config {
	return objectstore.Config{
		URL: objectstore.Location{Bucket: b.Name, Prefix: prefix}.String(), Endpoint: b.Endpoint, Region: Region,
		AccessKey: AccessKey, SecretKey: SecretKey, Attempts: 4, RetryDelay: time.Millisecond,
	}
}

// Env returns the environment variables that direct a program to the proxy.
func (b *Bucket) Env() []string {
	return []string{
		"AWS_ENDPOINT_URL_S3=" + b.Endpoint, "AWS_REGION=" + Region,
		"AWS_ACCESS_KEY_ID=" + AccessKey, "AWS_SECRET_ACCESS_KEY=" + SecretKey, "AWS_SESSION_TOKEN=",
	}
}

// FailNext applies one fault to each of the next requests. It replaces any faults that are still queued.
func (b *Bucket) FailNext(faults ...Fault) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queue = faults
}

// SetFaults sets a rule that chooses the fault for each request; nil removes it. Calls of rule do not overlap, and
// rule must not call the bucket's methods.
func (b *Bucket) SetFaults(rule func(*http.Request) Fault) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.rule = rule
}

// SetOutage starts or ends an outage, during which every request is disconnected.
func (b *Bucket) SetOutage(down bool) { b.outage.Store(down) }

// SetPageSize limits the number of entries in each page of a listing. Zero removes the limit.
func (b *Bucket) SetPageSize(entries int) { b.pageSize.Store(int64(entries)) }

// TakeCounts returns the traffic since the previous call.
func (b *Bucket) TakeCounts() Counts {
	b.mu.Lock()
	defer b.mu.Unlock()
	counts := Counts{Requests: b.requests, Uploaded: b.uploaded.Swap(0), Downloaded: b.downloaded.Swap(0)}
	b.requests = map[string]int{}
	return counts
}

func isListing(r *http.Request) bool {
	return r.URL.Query().Has("list-type") || r.URL.Query().Has("versions")
}

// admit counts a request and chooses its fault.
func (b *Bucket) admit(r *http.Request) Fault {
	b.mu.Lock()
	defer b.mu.Unlock()
	if isListing(r) {
		b.requests["LIST"]++
	} else {
		b.requests[r.Method]++
	}
	switch {
	case b.outage.Load():
		return Disconnect
	case len(b.queue) > 0:
		fault := b.queue[0]
		b.queue = b.queue[1:]
		return fault
	case b.rule != nil:
		return b.rule(r)
	}
	return None
}

func (b *Bucket) serve(w http.ResponseWriter, r *http.Request) {
	switch fault := b.admit(r); fault {
	case Unavailable:
		reject(w, r, http.StatusServiceUnavailable, "SlowDown")
	case Denied:
		reject(w, r, http.StatusForbidden, "AccessDenied")
	case Unsupported:
		reject(w, r, http.StatusNotImplemented, "NotImplemented")
	case Stall:
		io.Copy(io.Discard, r.Body) // the server notices a closed connection only after the body
		<-r.Context().Done()
		panic(http.ErrAbortHandler)
	case Disconnect:
		panic(http.ErrAbortHandler)
	default:
		b.forward(w, r, fault)
	}
}

func reject(w http.ResponseWriter, r *http.Request, status int, code string) {
	io.Copy(io.Discard, r.Body)
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	io.WriteString(w, "<Error><Code>"+code+"</Code></Error>")
}

func (b *Bucket) forward(w http.ResponseWriter, r *http.Request, fault Fault) {
	out := r.Clone(r.Context())
	out.URL.Scheme = "http"
	out.URL.Host = b.upstream
	if r.ContentLength != 0 {
		out.Body = io.NopCloser(io.TeeReader(r.Body, &b.uploaded))
	}
	if size := b.pageSize.Load(); size > 0 && isListing(r) {
		query := out.URL.Query()
		query.Set("max-keys", strconv.FormatInt(size, 10))
		out.URL.RawQuery = query.Encode()
		out = signer.SignV4(*out, AccessKey, SecretKey, "", Region)
	}
	if fault == IgnoreCondition {
		out.Header.Del("If-None-Match")
		out = signer.SignV4(*out, AccessKey, SecretKey, "", Region)
		fault = None
	}
	resp, err := b.transport.RoundTrip(out)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	defer resp.Body.Close()
	if fault == LoseResponse {
		panic(http.ErrAbortHandler)
	}
	maps.Copy(w.Header(), resp.Header)
	w.WriteHeader(resp.StatusCode)
	body := io.TeeReader(resp.Body, &b.downloaded)
	if fault == None || resp.ContentLength == 0 || r.Method == http.MethodHead {
		if _, err := io.Copy(w, body); err != nil {
			panic(http.ErrAbortHandler)
		}
		return
	}
	io.CopyN(w, body, resp.ContentLength/2)
	http.NewResponseController(w).Flush()
	if fault == StallBody {
		<-r.Context().Done()
	}
	panic(http.ErrAbortHandler)
}
