package blobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/storage/blockstore"
	"github.com/valise-mail/valise/node/storage/virusscan"
)

const (
	scanWorkers   = 4               // each reads one file; clamd has ten threads by default
	scanQueueSize = 1024            // uploads block when the queue is full
	scanTimeout   = 5 * time.Minute // for one file, and more for a large one; clamd gives up after two by default
	verdictTTL    = time.Hour       // virus signatures are updated several times a day
	maxVerdicts   = 10_000
	pingInterval  = time.Minute
)

var errScanTooLong = fmt.Errorf("the scan took too long: %w", os.ErrDeadlineExceeded)

// A scanner submits uploads to the virus scanner after they are stored and before any record refers to them.
//
// It reads each file back from the store, concurrently with replication and with the rest of the message. A slow client
// therefore holds no connection to it, and identical content is scanned only once. A nil scanner scans nothing.
type scanner struct {
	service *Service
	Engine  virusscan.Engine
	addr    string
	queue   chan *scanJob

	mu               sync.Mutex           // guards the fields below
	jobs             map[cid.Cid]*scanJob // running jobs and cached verdicts
	connErr          error                // the last connection error; nil while the engine responds
	unavailableSince time.Time            // when it became unavailable
}

// A scanJob is the scan of one blob. It continues after the uploader has disconnected, so that a retry finds the
// verdict.
type scanJob struct {
	root    cid.Cid
	key     [32]byte
	size    int64
	started time.Time
	done    chan struct{}

	verdict virusscan.Verdict // verdict and err are valid once done is closed
	err     error
}

// OpenScanner starts the virus scan workers, if a scanner is configured.
func (svc *Service) OpenScanner(context.Context) error {
	policy := svc.Config.Scan
	if policy.Clamd == "" && policy.ICAP.URL == "" {
		return nil
	}
	s := &scanner{
		service: svc,
		Engine:  &virusscan.Clamd{Addr: policy.Clamd, Dial: svc.Config.Dial},
		addr:    cmp.Or(policy.Clamd, policy.ICAP.URL),
		queue:   make(chan *scanJob, scanQueueSize),
		jobs:    map[cid.Cid]*scanJob{},
	}
	if policy.Clamd == "" {
		policy.ICAP.Dial = svc.Config.Dial
		s.Engine = &virusscan.ICAP{Client: policy.ICAP}
	}
	svc.Scanner = s
	for range scanWorkers {
		svc.Lifecycle.Start("virus scan", s.run)
	}
	svc.Lifecycle.StartJob(lifecycle.Job{Name: "virus scanner", AtStart: true, Every: pingInterval, Run: s.ping})
	return nil
}

// begin queues a scan, or returns the running or cached job for the same root.
func (s *scanner) begin(ctx context.Context, sealed blockstore.SealedContent) (*scanJob, error) {
	if s == nil {
		return nil, nil
	}

	now := s.service.Cluster.Clock()
	s.mu.Lock()
	if job := s.jobs[sealed.Root]; job != nil && now.Sub(job.started) < verdictTTL {
		s.mu.Unlock()
		return job, nil
	}
	s.evictVerdicts(now)
	job := &scanJob{root: sealed.Root, key: sealed.Key, size: sealed.Size, started: now, done: make(chan struct{})}
	s.jobs[job.root] = job
	s.mu.Unlock()

	select {
	case s.queue <- job:
		return job, nil
	case <-ctx.Done():
		s.finish(job, virusscan.Verdict{}, context.Cause(ctx))
		return nil, context.Cause(ctx)
	}
}

// evictVerdicts shrinks a full cache: it removes expired verdicts, and then arbitrary ones. The caller must hold s.mu.
func (s *scanner) evictVerdicts(now time.Time) {
	if len(s.jobs) < maxVerdicts {
		return
	}
	for root, job := range s.jobs {
		if now.Sub(job.started) >= verdictTTL {
			delete(s.jobs, root)
		}
	}
	for root := range s.jobs {
		if len(s.jobs) < maxVerdicts*9/10 {
			return
		}
		delete(s.jobs, root)
	}
}

// run is a worker that processes the queue.
func (s *scanner) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case job := <-s.queue:
			var v virusscan.Verdict
			err := lifecycle.Contain(ctx, s.service.Cluster.Log, "virus scan", func() (err error) {
				v, err = s.scanBlob(ctx, job)
				return err
			})
			if errors.Is(err, virusscan.ErrUnavailable) || err == nil {
				s.setAvailability(err)
			}
			s.finish(job, v, err)
		}
	}
}

func (s *scanner) scanBlob(ctx context.Context, job *scanJob) (virusscan.Verdict, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, max(scanTimeout, 2*icap.ScanTime(job.size)), errScanTooLong)
	defer cancel()
	f, err := s.service.Open(ctx, job.root, job.key)
	if err != nil {
		return virusscan.Verdict{}, err
	}
	defer f.Close()
	return s.Engine.Scan(ctx, f)
}

// finish completes a job. A failed job is not cached, so the next upload of that content is scanned again.
func (s *scanner) finish(job *scanJob, v virusscan.Verdict, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	job.verdict = v
	job.err = err
	if err != nil && s.jobs[job.root] == job {
		delete(s.jobs, job.root)
	}
	close(job.done)
}

// ping checks the engine, so that the operator learns of an outage before a sender does.
func (s *scanner) ping(ctx context.Context) error {
	pingCtx, cancel := context.WithTimeout(ctx, pingInterval/2)
	defer cancel()
	if err := s.Engine.Ping(pingCtx); ctx.Err() == nil {
		s.setAvailability(err)
	}
	return nil
}

// setAvailability records whether the engine responds, and logs when that changes.
func (s *scanner) setAvailability(err error) {
	s.mu.Lock()
	previous := s.connErr
	s.connErr = err
	if previous == nil {
		s.unavailableSince = s.service.Cluster.Now()
	}
	s.mu.Unlock()

	switch {
	case err != nil && previous == nil:
		s.service.Cluster.Log.Error("the virus scanner is not responding: "+s.consequence(),
			"addr", s.addr, "err", err)
	case err == nil && previous != nil:
		s.service.Cluster.Log.Info("the virus scanner is responding again", "addr", s.addr)
	}
}

func (s *scanner) consequence() string {
	if s.service.Config.Scan.AllowIfUnavailable {
		return "files are accepted without a scan"
	}
	return "attachments and uploads are rejected until it responds"
}

// Warning returns a status line if the engine is unavailable, and "" otherwise.
func (s *scanner) Warning() string {
	if s == nil {
		return ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.connErr == nil {
		return ""
	}
	return fmt.Sprintf("the virus scanner at %s has not responded since %s: %s. Last error: %v",
		s.addr, s.unavailableSince.Format(time.RFC3339), s.consequence(), s.connErr)
}

// AwaitScan waits for the verdict on an upload, and returns an error if it must not be shared. number is the file's
// position in its message, starting at 1.
func (svc *Service) AwaitScan(ctx context.Context, sent authz.SentMessage, number int, name string, up *PlacedContent) error {
	job := up.scan
	if job == nil {
		return nil
	}
	if err := svc.waitFor(ctx, job); err != nil {
		return err
	}
	record := func(event auditchain.Event) {
		event.Account = string(sent.Account)
		event.SentMessage = string(sent.ID)
		event.Message = auditchain.MessageDigest(sent.MessageID)
		event.Content = job.root.Bytes()
		svc.RecordEvent(event)
	}
	err := svc.applyScanPolicy(job, &errkind.FileError{Number: number, File: name}, record)
	if rejection, ok := errors.AsType[*errkind.FileError](err); ok {
		svc.Cluster.Log.WarnContext(ctx, "file rejected by the virus scan", "account", sent.Account, "sending", sent.ID,
			"content", job.root, "why", rejection.Why)
	}
	return err
}

func (svc *Service) waitFor(ctx context.Context, job *scanJob) error {
	select {
	case <-job.done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("virus scan: %w", context.Cause(ctx))
	case <-svc.Lifecycle.Context().Done():
		return fmt.Errorf("%w: this node is shutting down", errkind.ErrNotScanned)
	}
}

// ScanStream scans content that is not in the store, and returns an error if it must not be served. It passes any audit
// event to record. hasVerdict is false if the engine gave none. A scanner must be configured.
func (svc *Service) ScanStream(
	ctx context.Context, r io.Reader, record func(auditchain.Event),
) (hasVerdict bool, err error) {
	verdict, err := svc.Scanner.Engine.Scan(ctx, r)
	if ctx.Err() != nil {
		return false, context.Cause(ctx)
	}
	if err != nil && !errors.Is(err, virusscan.ErrUnavailable) { // reading r failed
		return false, err
	}
	// clamd disconnects if r is too slow. The source of r must not be able to fake an outage that way.
	if err != nil && svc.Scanner.Engine.Ping(ctx) == nil {
		return false, fmt.Errorf("%w: %w", errkind.ErrNotScanned, err)
	}
	svc.Scanner.setAvailability(err)
	job := &scanJob{verdict: verdict, err: err}
	return job.err == nil, svc.applyScanPolicy(job, &errkind.FileError{}, record)
}

// applyScanPolicy decides whether a file may be shared, given its finished scan. It records an audit event for a file
// that is infected, was not scanned completely, or is let through unscanned. If the verdict rules the file out, it
// returns fileErr with the reason filled in.
func (svc *Service) applyScanPolicy(job *scanJob, fileErr *errkind.FileError, record func(auditchain.Event)) error {
	event := auditchain.Event{Action: adminlog.FileUnscanned, Outcome: "let through"}
	var allow bool
	switch {
	case job.err != nil:
		// Any error but ErrUnavailable is the store's fault, not the scanner's.
		allow = errors.Is(job.err, virusscan.ErrUnavailable) && svc.Config.Scan.AllowIfUnavailable
		if !allow {
			return fmt.Errorf("%w: %w", errkind.ErrNotScanned, job.err)
		}
		event.About = "no answer"
	case job.verdict.IsEncrypted():
		fileErr.Why = "cannot be scanned for viruses: " + job.verdict.Signature
		event.About = job.verdict.Signature
	case job.verdict.Signature != "":
		fileErr.Why = "has a virus: " + job.verdict.Signature
		event.Action = adminlog.FileInfected
		event.About = job.verdict.Signature
		allow = false
	case job.verdict.Unfinished != "":
		fileErr.Why = "cannot be scanned for viruses: " + job.verdict.Unfinished
		event.About = job.verdict.Unfinished
		allow = svc.Config.Scan.AllowIfIncomplete
	default: // the file is clean
		return nil
	}

	event.About = textinput.Truncate(event.About, adminlog.MaxDetailLength)
	if !allow {
		event.Outcome = "refused"
		record(event)
		return fileErr
	}
	record(event)
	return nil
}
