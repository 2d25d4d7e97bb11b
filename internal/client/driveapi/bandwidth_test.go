package driveapi

import (
	"bytes"
	"io"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
)

type echoTransport struct{}

func (echoTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	data, err := io.ReadAll(r.Body)
	return &http.Response{Body: io.NopCloser(bytes.NewReader(data))}, err
}

func TestConcurrentRequestsShareTheBandwidth(t *testing.T) {
	for _, limits := range [][2]int64{{1000, 0}, {0, 1000}} {
		synctest.Test(t, func(t *testing.T) {
			client := WithBandwidth(&http.Client{Transport: echoTransport{}}, limits[0], limits[1])
			start := time.Now()
			var requests sync.WaitGroup
			for range 4 {
				requests.Go(func() {
					r, _ := http.NewRequest(http.MethodPut, "http://example.org", bytes.NewReader(make([]byte, 5000)))
					resp, err := client.Do(r)
					must.OK(t, err)
					defer resp.Body.Close()
					_, err = io.CopyN(io.Discard, resp.Body, 5000)
					must.OK(t, err)
				})
			}
			requests.Wait()
			if got := time.Since(start).Round(time.Second); got != 20*time.Second {
				t.Errorf("with the limits %v, 20,000 bytes took %v of simulated time", limits, got)
			}
		})
	}
}
