package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/node/api"
)

// A mailCollector exports the figures that it returns. Forecasts have their own names instead of a label, so that a
// sum cannot mix them with actual figures.
type mailCollector func() api.MailFigures

func (m mailCollector) Describe(out chan<- *prometheus.Desc) { prometheus.DescribeByCollect(m, out) }

func (m mailCollector) Collect(out chan<- prometheus.Metric) {
	figures := m()
	collectMail(out, figures.Actual, "valise_mail_", " Counted on this node since it started, without observe mode.")
	collectMail(out, figures.Forecast, "valise_mail_forecast_", " Forecast for this node's mail in observe mode.")
}

func collectMail(out chan<- prometheus.Metric, counts api.MailCounts, prefix, scope string) {
	counter := func(name, help string, value int64) {
		desc := prometheus.NewDesc(prefix+name, help+scope, nil, nil)
		out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(value))
	}
	counter("messages_total", "Number of sent messages.", counts.Messages)
	counter("attachments_replaced_total", "Number of attachments replaced by links.", counts.Attachments)
	counter("kept_out_bytes_total", "Encoded size of the replaced attachments, once for each recipient.",
		counts.KeptOutBytes)
	counter("deduplicated_bytes_total", "Size of the replaced attachments that their account already stored.",
		counts.DeduplicatedBytes)

	// Every reason is exported from the start, because increase() misses the first value of a new series.
	unchanged := prometheus.NewDesc(prefix+"unchanged_total", "Number of messages without links, by reason."+scope,
		[]string{"reason"}, nil)
	for _, reason := range mailreport.Reasons() {
		messages := float64(counts.Unchanged[string(reason)])
		out <- prometheus.MustNewConstMetric(unchanged, prometheus.CounterValue, messages, string(reason))
	}
}

// A causeCollector exports one figure for each cause of a temporary error.
type causeCollector struct {
	name, help string
	kind       prometheus.ValueType
	counts     func() map[mailreport.Cause]int64
}

func (c causeCollector) Describe(out chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, out) }

func (c causeCollector) Collect(out chan<- prometheus.Metric) {
	desc := prometheus.NewDesc(c.name, c.help, []string{"cause"}, nil)
	counts := c.counts()
	for _, cause := range mailreport.Causes() {
		out <- prometheus.MustNewConstMetric(desc, c.kind, float64(counts[cause]), string(cause))
	}
}
