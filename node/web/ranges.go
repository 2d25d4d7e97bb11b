package web

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/valise-mail/valise/internal/format/entitytag"
)

// This file keeps a download from mixing two versions. Links, the API and WebDAV share one rule: once a URL has had other
// content, a range from the middle must name its version, or follow the client's request for the first range of the present one.
//
// A program that resumes often starts with a request that it abandons, so not every request from byte 0 counts:
//
//	Request from byte 0  Sent by                             Admits
//	bytes=0-999          a new download in parts             any range
//	bytes=0-             players, and axel before it resumes open ranges, as players send for seeking
//	no range             aria2, also before it resumes       nothing

const (
	maxDownloads  = 50_000
	downloadIdle  = time.Hour       // after which a client must start again
	firstPartWait = 2 * time.Second // the parts of a download are requested at once, and arrive in any order
)

// ResumesBlindly reports whether a request is for a range from the middle, without a header that ties it to one version. To
// refuse it, send status 412. After 200, wget would skip as many bytes as it has and append the rest, and after 416, it would
// take its file for complete, as would curl.
func ResumesBlindly(r *http.Request) bool {
	ranges, isRange := strings.CutPrefix(r.Header.Get("Range"), "bytes=")
	tags := entitytag.List(r.Header, "If-Match")
	namesVersion := r.Header.Get("If-Range") != "" || len(tags) > 0 && !slices.Contains(tags, "*")
	return r.Method == http.MethodGet && isRange && !isFromStart(ranges) && !namesVersion
}

func isFromStart(ranges string) bool {
	return strings.HasPrefix(ranges, "0-") && !strings.Contains(ranges, ",")
}

// Downloads remembers which content each client has begun to download from this node. Forgetting only leads to refusals. It is
// safe for concurrent use.
type Downloads struct {
	mu      sync.Mutex
	entries downloadCache
	begun   chan struct{} // closed and replaced when a client requests a first part
}

// A downloadCache hides the generic type of the cache, which every importer would compile again.
type downloadCache interface {
	Get(downloadKey) (download, bool)
	Add(downloadKey, download) (hasEvicted bool)
}

// A downloadKey is a digest of the client, its program and the URL.
type downloadKey [sha256.Size]byte

type download struct {
	content  string
	start    start
	lastUsed time.Time
}

// A start is the form of a request from byte 0. Each admits what the ones before it do.
type start int

const (
	notStarted start = iota
	withoutRange
	withOpenRange
	withFirstPart
)

// NewDownloads returns an empty Downloads.
//
//go:noinline
func NewDownloads() *Downloads {
	entries, _ := lru.New[downloadKey, download](maxDownloads) // fails only for a size below 1
	return &Downloads{entries: entries, begun: make(chan struct{})}
}

// Admit must be called for each request for a file, and reports whether to serve it. client is a login or an IP address, and
// content is the CID that would be served. hasChanged says whether the URL may have served other content, and matters only if
// ResumesBlindly.
func (d *Downloads) Admit(r *http.Request, client, content string, hasChanged bool) bool {
	if r.Method != http.MethodGet {
		return true
	}
	key := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", client, r.UserAgent(), r.URL.RequestURI()))
	ranges, isRange := strings.CutPrefix(r.Header.Get("Range"), "bytes=")
	form := withFirstPart
	if strings.HasSuffix(ranges, "-") {
		form = withOpenRange
	}

	switch {
	case !isRange:
		d.note(key, content, withoutRange)
	case isFromStart(ranges):
		d.note(key, content, form)
	case hasChanged && ResumesBlindly(r):
		return d.follows(r.Context(), key, content, form)
	}
	return true
}

func (d *Downloads) note(key downloadKey, content string, s start) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s >= d.startOf(key, content) {
		d.entries.Add(key, download{content: content, start: s, lastUsed: time.Now()})
	}
	if s == withFirstPart {
		close(d.begun)
		d.begun = make(chan struct{})
	}
}

// startOf needs d.mu.
func (d *Downloads) startOf(key downloadKey, content string) start {
	known, _ := d.entries.Get(key)
	if known.content != content || time.Since(known.lastUsed) > downloadIdle {
		return notStarted
	}
	return known.start
}

// follows reports whether the client has started the content in the needed form, or does so in a moment.
func (d *Downloads) follows(ctx context.Context, key downloadKey, content string, needed start) bool {
	ctx, cancel := context.WithTimeout(ctx, firstPartWait)
	defer cancel()
	for {
		d.mu.Lock()
		s := d.startOf(key, content)
		begun := d.begun
		d.mu.Unlock()

		if s >= needed {
			d.note(key, content, s)
			return true
		}
		// After a prompt refusal, aria2 reads the whole file from its first connection.
		if needed != withFirstPart || s == withoutRange {
			return false
		}
		select {
		case <-begun:
		case <-ctx.Done():
			return false
		}
	}
}
