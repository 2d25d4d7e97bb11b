//go:build external

package objectstore_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/netio/objectstore"
	"github.com/valise-mail/valise/internal/testutil/s3test"
)

func testWithoutCondition(t *testing.T, remote *s3test.Bucket) {
	for key, rule := range map[string]func(*http.Request) s3test.Fault{
		"multipart": s3test.RejectConditions,
		"no multipart": func(r *http.Request) s3test.Fault {
			if r.Method == http.MethodPost {
				return s3test.Unsupported
			}
			return s3test.RejectConditions(r)
		},
	} {
		remote.SetFaults(rule)
		b, large := openMultipart(t, remote)
		expect(t, create(t, b, key+" large", large), nil)
		expect(t, create(t, b, key+" empty", ""), nil)
		expect(t, create(t, b, key, "one"), nil)
		expect(t, create(t, b, key, "one"), nil)
		expect(t, create(t, b, key, "two"), objectstore.ErrExists)
		if got, err := read(t, b, key, 0, -1); got != "one" {
			t.Errorf("%s: read %q, %v", key, got, err)
		}
	}
}

// A second writer makes its whole upload before each request of the first.
func testRaceWithoutCondition(t *testing.T, remote *s3test.Bucket) {
	other := remote.NewProxy(t)
	other.SetFaults(s3test.RejectConditions)
	const requests = 7 // the rejected one, check, start, part, listing, check and completion
	for step := range requests {
		first, second := open(t, remote.Config("")), open(t, other.Config(""))
		key := strings.Repeat("k", step+1)
		remote.SetFaults(func(r *http.Request) s3test.Fault {
			if step--; step == -1 {
				if err := create(t, second, key, "second"); err != nil {
					t.Error(err)
				}
			}
			return s3test.RejectConditions(r)
		})
		expect(t, create(t, first, key, "first"), objectstore.ErrExists)
		if got, err := read(t, second, key, 0, -1); got != "second" {
			t.Errorf("%s: read %q, %v", key, got, err)
		}
	}
}

// A second writer makes its whole upload before each request of the first. At most one succeeds, and its object stays.
func testRaceWithIgnoredCondition(t *testing.T, remote *s3test.Bucket) {
	other := remote.NewProxy(t)
	for _, multipart := range []s3test.Fault{s3test.None, s3test.Unsupported, s3test.Denied} {
		rule := func(r *http.Request) s3test.Fault {
			if r.URL.Query().Has("uploads") {
				return multipart
			}
			return s3test.IgnoreCondition
		}
		other.SetFaults(rule)
		for step := 0; ; step++ {
			key := fmt.Sprint(multipart, "-", step)
			winners := make(chan string, 2)
			put := func(proxy *s3test.Bucket, data string) {
				options := objectstore.PutOptions{IfNoneMatch: true, Probe: true}
				err := open(t, proxy.Config("")).Put(t.Context(), key, strings.NewReader(data), int64(len(data)), options)
				if err == nil {
					winners <- data
				} else if !errors.Is(err, objectstore.ErrExists) && !errors.Is(err, objectstore.ErrContended) {
					t.Error(err)
				}
			}
			requests := 0
			remote.SetFaults(func(r *http.Request) s3test.Fault {
				if requests == step {
					put(other, "second")
				}
				requests++
				return rule(r)
			})
			put(remote, "first")
			remote.SetFaults(nil)
			stored, err := read(t, open(t, remote.Config("")), key, 0, -1)
			if count := len(winners); count > 1 || count == 1 && <-winners != stored || count == 0 && requests <= step {
				t.Errorf("%s: %d writers succeeded, and the object is %q (%v)", key, count, stored, err)
			}
			if requests <= step {
				break
			}
		}
	}
}
