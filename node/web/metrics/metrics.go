// Package metrics serves a node's Prometheus metrics, and the health endpoints for load balancers.
package metrics

import (
	"context"
	"encoding/json"
	"math"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/health"
	"github.com/valise-mail/valise/node/links/linkaccess"
	"github.com/valise-mail/valise/node/links/publisher"
	"github.com/valise-mail/valise/node/mail/heldmail"
	"github.com/valise-mail/valise/node/mail/mailstats"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/node/web"
	"github.com/valise-mail/valise/node/web/httpserver"
)

// A Server serves the endpoints of one node.
type Server struct {
	Cluster  *cluster.Cluster
	Blobs    *blobs.Service
	Library  *linkaccess.Library
	Fallback *publisher.Fallback
	Health   *health.Collector
	Mail     *mailstats.Service
	HeldMail *heldmail.Service
}

// Handler serves the read-only endpoints /metrics, /healthz (the process is alive) and /readyz (the node can
// accept attachments; status 503 if not).
func (s Server) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(s.newRegistry(), promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, r *http.Request) { writeHealth(w, true, "") })
	mux.HandleFunc("GET "+freshnessPath, s.serveFreshness)
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		reason := s.Health.Reporter.Readiness()
		writeHealth(w, reason == "", reason, s.Health.Reporter.ClockWarnings()...)
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		web.NoBody(w, r, httpserver.BodyTimeout)
		mux.ServeHTTP(w, r)
	})
}

// newRegistry returns a registry with all of the node's metrics.
func (s Server) newRegistry() *prometheus.Registry {
	reg := prometheus.NewRegistry()
	reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	gauge := func(name, help string, value func() float64) {
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "valise", Name: name, Help: help}, value))
	}

	gauge("ledger_age_seconds", "Time since the leader last confirmed that this node's copy of the ledger was current.",
		func() float64 { return s.Cluster.Ledger.Status().Age.Seconds() })
	gauge("ledger_applied_index", "Index of the last ledger entry that this node has applied.",
		func() float64 { return float64(s.Cluster.Ledger.Status().Applied) })
	gauge("ledger_quorum", "1 if this node can reach a majority of the voters, otherwise 0.",
		func() float64 { return boolToFloat(s.Cluster.Ledger.Status().Quorum) })
	gauge("ledger_leader", "1 if this node is the leader of the ledger, otherwise 0.",
		func() float64 { return boolToFloat(s.Cluster.IsLeader()) })
	gauge("members", "Number of nodes in the cluster.",
		func() float64 { return float64(len(s.Cluster.Members.All())) })
	gauge("clock_skew_seconds", "This node's clock minus the median clock of all nodes.",
		func() float64 { return s.Cluster.Skew.Get().Seconds() })
	gauge("store_free_bytes", "Free space on the file system that holds the data directory, or -1 if it is unknown.", func() float64 {
		free, err := s.Health.Reporter.Config.Free()
		if err != nil {
			return -1
		}
		return float64(free)
	})
	mover := s.Blobs.Mover.Load()
	gauge("store_bucket_bytes", "Size of the pack files that this node has moved to its S3 bucket.",
		func() float64 { return float64(mover.Status().Bytes) })
	gauge("store_bucket_packs", "Number of pack files that this node has moved to its S3 bucket.",
		func() float64 { return float64(mover.Status().Packs) })
	gauge("store_bucket_cache_bytes", "Size of this node's cache of blocks from its S3 bucket.",
		func() float64 { return float64(mover.Status().CacheBytes) })
	gauge("store_bucket_reachable", "0 if this node has an S3 bucket for pack files and cannot reach it, otherwise 1.",
		func() float64 { return boolToFloat(mover.Status().Outage == nil) })
	reg.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Namespace: "valise", Name: "blocks_repaired_total",
		Help: "Number of damaged or missing blocks repaired on this node since its store was created.",
	}, func() float64 { return float64(s.Blobs.Store.Health().Repaired) }))
	reg.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Namespace: "valise", Name: "mail_sent_unchanged_total",
		Help: "Number of messages that this node has sent unchanged since it started, because they could not be stored.",
	}, func() float64 { return float64(s.Fallback.SentUnchanged.Load()) }))
	gauge("jobs_failing", "Number of background jobs on this node that keep failing.",
		func() float64 { return s.countJobs(lifecycle.Failing) })
	gauge("jobs_stuck", "Number of background jobs on this node that have stopped making progress.",
		func() float64 { return s.countJobs(lifecycle.Stuck) })
	reg.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Namespace: "valise", Name: "job_panics_total",
		Help: "Number of panics in background jobs, requests and mail sessions since this node started.",
	}, func() float64 { return float64(s.Cluster.Lifecycle.Panics()) }))
	reg.MustRegister(mailCollector(s.Mail.SinceStart))
	reg.MustRegister(causeCollector{
		name: "valise_mail_deferred_total", kind: prometheus.CounterValue, counts: s.HeldMail.Deferrals,
		help: "Number of temporary errors with which this node has answered mail since it started, by cause.",
	})
	reg.MustRegister(causeCollector{
		name: "valise_mail_held_messages", kind: prometheus.GaugeValue, counts: s.HeldMail.Held,
		help: "Number of messages that wait in a mail server's queue because the cluster has deferred them, by cause.",
	})

	report := cachedHealth(s.Health.Report)
	for _, f := range healthGauges {
		gauge(f.name, f.help, func() float64 {
			h, err := report(s.Cluster.Lifecycle.Context())
			if err != nil {
				return math.NaN()
			}
			return f.value(h)
		})
	}
	return reg
}

func (s Server) countJobs(kind lifecycle.ProblemKind) (count float64) {
	for _, p := range s.Cluster.Lifecycle.Problems() {
		if p.Kind == kind {
			count++
		}
	}
	return count
}

// healthGauges are the metrics that are derived from the node's health report.
var healthGauges = []struct {
	name, help string
	value      func(api.Health) float64
}{
	{"ready", "1 if this node can accept attachments, otherwise 0.",
		func(h api.Health) float64 { return boolToFloat(h.Unready == "") }},
	{"members_away", "Number of nodes that are unreachable from this node.", func(h api.Health) float64 {
		unreachable := 0
		for _, m := range h.Members {
			if !m.Connected {
				unreachable++
			}
		}
		return float64(unreachable)
	}},
	{"contents", "Number of stored files in the cluster, including older versions.",
		func(h api.Health) float64 { return float64(h.Replication.Files) }},
	{"copies_missing", "Number of replicas that still have to be created.",
		func(h api.Health) float64 { return float64(h.Replication.Missing) }},
	{"contents_at_one_site", "Number of files that were acknowledged at one site only, and have not reached a second.",
		func(h api.Health) float64 { return float64(h.Replication.OneSite) }},
	{"contents_lost", "Number of stored files that have no complete replica on any node.",
		func(h api.Health) float64 { return float64(h.Replication.Lost) }},
	{"store_faulty_packs", "Number of pack files on this node that are missing, truncated or unreadable.",
		func(h api.Health) float64 { return float64(h.Store.FaultyPacks) }},
	{"scrub_timestamp_seconds", "Unix time when the last complete scrub of this node ended, or 0 if there was none.",
		func(h api.Health) float64 { return unixSeconds(h.Store.Scrubbed) }},
	{"store_reserve_bytes", "Reserved disk space. The node stores no new data when less than this is free.",
		func(h api.Health) float64 { return float64(h.Store.Reserve) }},
	{"outbox_letters", "Number of messages that have not reached all recipients yet, counted up to 1,000.",
		func(h api.Health) float64 { return float64(h.Waiting) }},
	{"certificate_end_timestamp_seconds", "Unix time when the certificate expires, or 0 if there is none.",
		func(h api.Health) float64 { return unixSeconds(h.Certificate) }},
	{"backup_timestamp_seconds", "Unix time when the latest complete backup with exported keys started, or 0 if there is none.",
		func(h api.Health) float64 { return pastUnixSeconds(h.Backup) }},
	{"backup_lag_seconds", "Age of the oldest change that this node's scheduled backup target lacks, or 0 if there is none.",
		func(h api.Health) float64 { return h.BackupLag.Seconds() }},
	{"rehearsal_timestamp_seconds", "Unix time of the last successful restore test, or 0 if there was none.",
		func(h api.Health) float64 { return pastUnixSeconds(h.RestoreTested) }},
	{"check_failures", "Number of failures that valise check currently reports.",
		func(h api.Health) float64 { return float64(h.Count(api.Failure)) }},
	{"check_warnings", "Number of warnings that valise check currently reports.",
		func(h api.Health) float64 { return float64(h.Count(api.Warning)) }},
}

// unixSeconds returns t as a Unix time, or 0 for the zero time.
func unixSeconds(t time.Time) float64 { return float64(max(0, t.Unix())) }

// cachedHealth caches the result of load for five seconds, because requests to the metrics port are not rate limited.
func cachedHealth(load func(context.Context) (api.Health, error)) func(context.Context) (api.Health, error) {
	var mu sync.Mutex
	var loadedAt time.Time
	var h api.Health
	var err error
	return func(ctx context.Context) (api.Health, error) {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(loadedAt) > 5*time.Second {
			h, err = load(ctx)
			loadedAt = time.Now()
		}
		return h, err
	}
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func writeHealth(w http.ResponseWriter, ok bool, reason string, notes ...string) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	if !ok {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(struct {
		OK    bool     `json:"ok"`
		Why   string   `json:"why,omitempty"`
		Notes []string `json:"notes,omitempty"` // problems that do not affect readiness
	}{ok, reason, notes})
}

// pastUnixSeconds returns 0 for a date from a wrong clock, which would otherwise silence alerts until that date.
func pastUnixSeconds(t time.Time) float64 {
	if timeline.IsFuture(t, time.Now()) {
		return 0
	}
	return unixSeconds(t)
}
