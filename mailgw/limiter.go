package mailgw

import (
	"context"
	"crypto/sha256"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/netio/connlimit"
)

// maxBuckets bounds the memory that unauthenticated clients can make a limiter use.
const maxBuckets = 16384

const defaultPerSource = 50

// A limiter limits sessions per source and per account, and rate-limits failed logins per source and user name. A
// source is an IPv4 address or an IPv6 /64 network.
type limiter struct {
	sessions *connlimit.Sources
	limits   Limits
	rejected *rejectedLogins
	clock    func() time.Time

	// mu guards the fields below.
	mu       sync.Mutex
	senders  map[string]int // number of sending sessions, by account
	buckets  map[bucketKey]tokenBucket
	finished chan struct{} // closed and replaced whenever a login attempt finishes
}

// A bucketKey identifies a source, or a hashed user name as tried from that source. User names are never counted across
// sources, because anybody could then lock a user out.
type bucketKey struct {
	src     netip.Prefix
	user    [sha256.Size]byte
	dials   bool // the bucket counts connections to a user's own mail server that led to no login
	repeats bool // the bucket counts credentials that were rejected before
}

// A tokenBucket holds the number of failures still allowed. It refills over time.
type tokenBucket struct {
	tokens  int
	updated time.Time // when tokens was last refilled
	pending int       // attempts in progress
}

func newLimiter(l Limits, clock func() time.Time) *limiter {
	sessions := connlimit.NewSources(l.Sessions, l.PerSource)
	sessions.Lenient = l.PerSource == defaultPerSource
	return &limiter{
		sessions: sessions,
		rejected: newRejectedLogins(),
		limits:   l,
		clock:    clock,
		senders:  make(map[string]int),
		buckets:  make(map[bucketKey]tokenBucket),
		finished: make(chan struct{}),
	}
}

// beginSending counts a sending session for the account. On success, the caller must call endSending.
func (lim *limiter) beginSending(account string) error {
	lim.mu.Lock()
	defer lim.mu.Unlock()
	if lim.senders[account] >= lim.limits.PerAccount {
		return errTooManySessions
	}
	lim.senders[account]++
	return nil
}

func (lim *limiter) endSending(account string) {
	lim.mu.Lock()
	defer lim.mu.Unlock()
	lim.senders[account]--
	if lim.senders[account] == 0 {
		delete(lim.senders, account)
	}
}

// loginKeys returns the buckets that a login attempt is charged to: first the user name from this source, then the
// source.
func loginKeys(src netip.Prefix, user string) []bucketKey {
	user = strings.ToLower(user)
	if a, err := authz.ParseAddress(user); err == nil {
		a, _ = a.Tagged() // removes a +tag
		user = string(a)
	}
	return []bucketKey{{src: src, user: sha256.Sum256([]byte(user))}, {src: src}}
}

// bucketLimits returns a bucket's capacity and the interval at which it regains a token.
func (lim *limiter) bucketLimits(key bucketKey) (capacity int, interval time.Duration) {
	if key.user != ([sha256.Size]byte{}) {
		return lim.limits.UserTries, lim.limits.UserEvery
	}
	return lim.limits.SourceTries, lim.limits.SourceEvery
}

// An attemptResult is the outcome of a login attempt.
type attemptResult uint8

const (
	attemptFailed    attemptResult = iota
	attemptSucceeded               // also clears the user's earlier failures
	attemptIgnored                 // not the client's fault; the token is returned
)

// beginAttempt takes a token from each bucket, or returns false if one is exhausted. On success, the caller must pass
// the result to finish.
//
// Tokens are taken before the password is checked, so that parallel attempts count like sequential ones. If a bucket is
// empty but has attempts in progress, beginAttempt waits for them, because all mail clients of an office reconnect at
// once after a network outage.
func (lim *limiter) beginAttempt(ctx context.Context, keys []bucketKey) (finish func(attemptResult), ok bool) {
	for {
		retry, taken := lim.tryTake(keys)
		switch {
		case taken:
			return func(result attemptResult) { lim.finishAttempt(keys, result) }, true
		case retry == nil:
			return nil, false
		}
		select {
		case <-retry:
		case <-ctx.Done():
			return nil, false
		}
	}
}

// isExhausted reports whether one of the buckets is empty.
func (lim *limiter) isExhausted(keys []bucketKey) bool {
	lim.mu.Lock()
	defer lim.mu.Unlock()
	return slices.ContainsFunc(keys, func(key bucketKey) bool { return lim.refilled(key, lim.clock()).tokens == 0 })
}

// tryTake takes a token from every bucket or from none. If waiting may help, it returns a channel that is closed when
// the caller should retry.
func (lim *limiter) tryTake(keys []bucketKey) (retry <-chan struct{}, taken bool) {
	lim.mu.Lock()
	defer lim.mu.Unlock()
	now := lim.clock()
	for _, key := range keys {
		b := lim.refilled(key, now)
		if b.tokens == 0 && b.pending == 0 {
			return nil, false
		}
		if b.tokens == 0 {
			retry = lim.finished
		}
	}
	if retry != nil {
		return retry, false
	}

	for _, key := range keys {
		if _, known := lim.buckets[key]; !known {
			lim.evictBuckets(now)
		}
		b := lim.refilled(key, now)
		b.tokens--
		b.pending++
		lim.buckets[key] = b
	}
	return nil, true
}

// finishAttempt ends an attempt and returns its tokens unless it failed.
func (lim *limiter) finishAttempt(keys []bucketKey, result attemptResult) {
	lim.mu.Lock()
	defer lim.mu.Unlock()
	for i, key := range keys {
		b, known := lim.buckets[key]
		if !known { // evicted
			continue
		}

		capacity, _ := lim.bucketLimits(key)
		b.pending = max(b.pending-1, 0)
		if result != attemptFailed {
			b.tokens = min(b.tokens+1, capacity-b.pending)
		}
		if result == attemptSucceeded && i == 0 { // loginKeys puts the user's bucket first
			b.tokens = capacity - b.pending
		}
		if b.tokens >= capacity {
			delete(lim.buckets, key)
		} else {
			lim.buckets[key] = b
		}
	}

	close(lim.finished)
	lim.finished = make(chan struct{})
}

// refilled returns key's bucket with the tokens earned up to now.
func (lim *limiter) refilled(key bucketKey, now time.Time) tokenBucket {
	capacity, interval := lim.bucketLimits(key)
	b, known := lim.buckets[key]
	if !known {
		return tokenBucket{tokens: capacity, updated: now}
	}
	earned := int(min(now.Sub(b.updated)/interval, time.Duration(capacity)))
	if earned > 0 {
		b.tokens = min(b.tokens+earned, capacity-b.pending)
		b.updated = b.updated.Add(time.Duration(earned) * interval)
	}
	if b.tokens == capacity {
		b.updated = now
	}
	return b
}

// evictBuckets frees buckets once maxBuckets is reached: full ones first, and then arbitrary ones.
func (lim *limiter) evictBuckets(now time.Time) {
	if len(lim.buckets) < maxBuckets {
		return
	}
	for key := range lim.buckets {
		capacity, _ := lim.bucketLimits(key)
		if lim.refilled(key, now).tokens == capacity {
			delete(lim.buckets, key)
		}
	}
	for key := range lim.buckets {
		if len(lim.buckets) < maxBuckets*3/4 {
			return
		}
		delete(lim.buckets, key)
	}
}
