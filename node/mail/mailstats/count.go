package mailstats

import (
	"encoding/binary"
	"slices"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/links/publisher"
)

// Record counts a sent message and logs the decision about it. It waits for no write to the disk or the ledger.
func (s *Service) Record(report mailreport.Report) {
	report = s.withComposedLinks(report)
	now := s.Cluster.Clock().UTC()
	if digest := auditchain.MessageDigest(report.MessageID); digest != nil {
		decision := decisionOf(report)
		decision.At = now
		if decision.Linked > 0 && !decision.Observed {
			decision.SentMessage = report.ID
		}
		s.decisions.Add(digest, decision, s.tagsOfReport(report)...)
	}
	// The client sends an unconfirmed message again, and that attempt is counted. A message that passes a second
	// gateway was counted at the first.
	if !report.Unconfirmed && report.Reason != mailreport.AlreadyProcessed {
		s.count(dateOf(now), report)
	}
	lifecycle.Wake(s.changed)
}

// RecordDeferral logs a temporary error for a message whose header is known. It waits for no write.
func (s *Service) RecordDeferral(a mailreport.Attempt) {
	digest := auditchain.MessageDigest(a.MessageID)
	if digest == nil {
		return
	}
	decision := api.MailDecision{At: s.Cluster.Clock().UTC(), Deferred: true, Reason: string(a.Cause)}
	tags := s.tagsOfReport(mailreport.Report{Account: a.Account, From: a.From, To: a.To, Incoming: a.Incoming})
	s.decisions.Add(digest, decision, tags...)
	lifecycle.Wake(s.changed)
}

func (s *Service) count(day date, report mailreport.Report) {
	c := counts{Messages: 1, Attachments: int64(len(report.Files)), KeptOutBytes: report.BytesKeptOut()}
	if len(report.Files) == 0 {
		c.Unchanged = map[string]int64{string(report.Reason): 1}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, file := range report.Files {
		c.AttachmentBytes += file.Size
		duplicate := publisher.WasDeduplicated(file.Stored)
		if report.Observed {
			duplicate = s.observed.add(file.Fingerprint)
		}
		if duplicate {
			c.DeduplicatedBytes += file.Size
		}
	}

	added := dayRecord{Actual: c}
	if report.Observed {
		added = dayRecord{Forecast: c}
	}
	s.pending[day] = s.pending[day].plus(added)
	s.sinceStart = s.sinceStart.plus(added)
}

// generationSize is the minimum number of observed files that a node remembers.
const generationSize = 100_000

// fingerprints remembers the files that were observed most recently, in two generations.
type fingerprints struct{ current, previous map[uint64]bool }

// add remembers a file, and reports whether it was already known.
func (f *fingerprints) add(fingerprint [32]byte) bool {
	key := binary.BigEndian.Uint64(fingerprint[:])
	known := f.current[key] || f.previous[key]
	if f.current == nil || len(f.current) >= generationSize {
		f.previous = f.current
		f.current = map[uint64]bool{}
	}
	f.current[key] = true
	return known
}

// These limits bound the size of one decision.
const (
	maxLoggedParts  = 100
	maxMediaTypeLen = 100
)

// decisionOf omits the report's personal data, such as addresses and file names, and the parts that hold the text.
func decisionOf(report mailreport.Report) api.MailDecision {
	parts := slices.DeleteFunc(slices.Clone(report.Parts), func(p mailreport.Part) bool {
		return p.Reason == mailreport.Text
	})
	decision := api.MailDecision{
		Observed:     report.Observed,
		Unconfirmed:  report.Unconfirmed,
		Rule:         report.Rule,
		ModeRule:     report.ModeRule,
		RuleLinksAll: report.RuleLinksAll,
		Linked:       len(report.Files),
		Reason:       string(report.Reason),
		MoreParts:    max(0, len(parts)-maxLoggedParts),
	}
	for _, part := range parts[:len(parts)-decision.MoreParts] {
		decision.Parts = append(decision.Parts, api.MailPartDecision{
			MediaType: part.MediaType[:min(len(part.MediaType), maxMediaTypeLen)],
			Size:      part.Size,
			Linked:    part.Linked,
			Reason:    string(part.Reason),
		})
	}
	return decision
}
