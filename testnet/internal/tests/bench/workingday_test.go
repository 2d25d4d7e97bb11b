//go:build long

package bench

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/smtptest"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

const (
	busyPeriod   = 2 * time.Minute
	documentSize = 200 << 10
)

// An activity is something that each user does at random times. The rates are assumptions for a busy hour.
type activity struct {
	name    string
	perHour int
	run     func(ctx context.Context, user int) error

	mu     sync.Mutex
	times  []time.Duration
	failed []error
}

func (c *company) activities(b *testing.B) []*activity {
	var brochures []api.DriveEntry
	for _, folder := range c.folders {
		brochures = append(brochures, must.Value[api.DriveEntry](b)(save(b.Context(), c.drives[0], folder, 1<<20)))
	}
	saveIn := func(folderOf func(user int) string) func(context.Context, int) error {
		return func(ctx context.Context, user int) error {
			_, err := save(ctx, c.drives[user], folderOf(user), documentSize)
			return err
		}
	}
	return []*activity{
		{name: "save", perHour: 6, run: saveIn(func(int) string { return "" })},
		{name: "shared-save", perHour: 1, run: saveIn(func(user int) string { return c.folders[user%sharedFolders] })},
		{name: "mail", perHour: 2, run: func(ctx context.Context, user int) error {
			message := clustertest.Message("offer.pdf", clustertest.RandomBytes(2<<20))
			message = bytes.Replace(message, []byte("sender@example.org"), []byte(c.users[user].Address), 1)
			return c.Send(ctx, 0, c.users[user], clustertest.Recipients, message)
		}},
		{name: "download", perHour: 6, run: func(ctx context.Context, user int) error {
			return c.drives[user].Get(ctx, brochures[user%sharedFolders], io.Discard)
		}},
		{name: "search", perHour: 3, run: func(ctx context.Context, user int) error {
			_, err := c.drives[user].Search(ctx, api.SearchRequest{Words: "report"})
			return err
		}},
		{name: "nextcloud", perHour: 120, run: func(ctx context.Context, user int) error {
			address := c.users[user].Address
			return propfind(ctx, c.drives[user], address, "/remote.php/dav/files/"+address+"/", "0")
		}},
	}
}

// repeat starts the activity at its rate however long it takes, and records the results outside the restart.
func (a *activity) repeat(ctx context.Context, users int, isRestarting *atomic.Bool) {
	var running sync.WaitGroup
	defer running.Wait()
	ticker := time.NewTicker(time.Hour / time.Duration(a.perHour*users))
	defer ticker.Stop()
	for end := time.Now().Add(busyPeriod); (<-ticker.C).Before(end); {
		running.Go(func() {
			began, wasRestarting := time.Now(), isRestarting.Load()
			err := a.run(ctx, rand.IntN(users))
			a.mu.Lock()
			defer a.mu.Unlock()
			if err == nil {
				a.times = append(a.times, time.Since(began))
			} else if !wasRestarting && !isRestarting.Load() {
				a.failed = append(a.failed, err)
			}
		})
	}
}

// BenchmarkWorkingDay runs two minutes of a busy hour, and restarts the node in the middle. Each user is in one of ten
// teams, and has a Nextcloud app and a sync client that downloads every change.
func BenchmarkWorkingDay(b *testing.B) {
	for _, users := range []int{200, 2000} {
		b.Run(fmt.Sprint(users, "-users"), func(b *testing.B) { runWorkingDay(b, users) })
	}
}

func runWorkingDay(b *testing.B, users int) {
	c := startCompany(b, users, func(user, folder int) bool { return user%sharedFolders == folder })
	admin := api.Dial(c.Daemons[0].Dir)
	clustertest.InParallel(b, users, 8, func(i int) error {
		address := c.users[i].Address
		return admin.AddMailbox(b.Context(), api.MailboxRequest{
			Account: address, Address: address, NextHop: c.Mail.Addr(), TLS: "none", User: address, Password: smtptest.Password,
		})
	})
	c.awaitIdle(b)
	activities := c.activities(b)
	var isRestarting atomic.Bool
	var failed atomic.Int64
	c.connect(b, 1, func(ctx context.Context, device *driveapi.Client, changes api.DriveChanges) {
		for _, change := range changes.Changes {
			if err := device.Get(ctx, change.DriveEntry, io.Discard); err != nil && ctx.Err() == nil && !isRestarting.Load() {
				b.Log("sync", change.Path, change.What, err)
				failed.Add(1)
			}
		}
	})
	var working sync.WaitGroup
	for _, a := range activities {
		working.Go(func() { a.repeat(b.Context(), users, &isRestarting) })
	}
	peak := func() float64 { return memoryStatus(b, c.Daemons[0].Cmd.Process.Pid, "VmHWM") }

	cpuBefore := cpuTime(b, c.Cluster, 0)
	clustertest.Sleep(b.Context(), busyPeriod/2)
	b.ReportMetric(float64(cpuTime(b, c.Cluster, 0)-cpuBefore)/float64(busyPeriod/2), "cores")
	firstPeak, stopped := peak(), time.Now()
	isRestarting.Store(true)
	c.StopNode(b, 0)
	c.StartNode(b, 0)
	c.WaitReady(b, b.Context())
	awaitCount(b, &c.connected, users)
	isRestarting.Store(false)
	b.ReportMetric(time.Since(stopped).Seconds(), "restart-s")

	working.Wait()
	for _, a := range activities {
		if len(a.times) == 0 {
			b.Fatal(a.name, " never succeeded")
		}
		b.ReportMetric(percentile(a.times, 95), a.name+"-p95-ms")
		failed.Add(int64(len(a.failed)))
		for _, err := range a.failed {
			b.Log(a.name, err)
		}
	}
	b.ReportMetric(float64(failed.Load()), "failed")
	b.ReportMetric(max(firstPeak, peak()), "MiB-peak")
}
