package heldmail

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/replication"
)

const (
	maxClients      = 16
	maxNamedSenders = 3
	timeFormat      = "2006-01-02 15:04 MST"
)

// A clientProblem is a filter's last temporary error to a mail server, if no queued message is known for it.
type clientProblem struct {
	cause mailreport.Cause
	reply string
	at    time.Time
}

// recordClientProblem needs s.mu.
func (s *Service) recordClientProblem(a mailreport.Attempt, now time.Time) {
	maps.DeleteFunc(s.clients, func(_ string, p clientProblem) bool { return now.Sub(p.at) >= retryWithin })
	if _, exists := s.clients[a.Client]; exists || len(s.clients) < maxClients {
		s.clients[a.Client] = clientProblem{cause: a.Cause, reply: a.Reply, at: now}
	}
}

func fixFor(cause mailreport.Cause) string {
	switch cause {
	case mailreport.CauseQuota:
		return `raise the quota with "valise account quota", or see "valise help sharing policy" about the mail fallback`
	case mailreport.CauseNextHop, mailreport.CauseClient:
		return `check that the mail server is running, and compare [[mail.filter]] and its settings with "valise config postfix"`
	}
	return "see that node's other findings and its log"
}

func (s *Service) findings() (findings []api.Finding, err error) {
	held := s.heldEntries()
	err = s.links.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for _, cause := range slices.Sorted(maps.Keys(held)) {
			findings = append(findings, s.heldFinding(tx, cause, held[cause]))
		}
		return nil
	})
	return append(findings, s.clientFindings()...), err
}

func (s *Service) heldFinding(tx *replication.Tx, cause mailreport.Cause, entries []entry) api.Finding {
	slices.SortFunc(entries, func(a, b entry) int { return a.Since.Compare(b.Since) })
	what := errhint.Plural(len(entries), "message", "messages")
	if senders := nameSenders(tx, entries); senders != "" {
		what += " of " + senders
	}
	node := slices.MaxFunc(entries, func(a, b entry) int { return a.Last.At.Compare(b.Last.At) }).Last.Node
	what += fmt.Sprintf(" held back since %s, last by %s. %s", entries[0].Since.UTC().Format(timeFormat), node, cause.Sentence())

	s.mu.Lock()
	defer s.mu.Unlock()
	if reply := s.replies[cause]; reply != "" {
		what += fmt.Sprintf(" This node replied %.300q", reply)
	}
	level := api.Failure
	if cause == mailreport.CauseQuota {
		level = api.Warning
	}
	return api.Finding{
		Check:   "held mail",
		About:   string(cause),
		Level:   level,
		What:    what,
		Why:     "the mail waits in the mail server's queue, and bounces when that gives up",
		Mend:    fixFor(cause) + `; "postqueue -f" then makes Postfix retry at once`,
		Cluster: true,
	}
}

func nameSenders(tx *replication.Tx, entries []entry) string {
	var senders []string
	for _, e := range entries {
		address := auditlog.AddressOf(tx, e.Account)
		if address == "" || slices.Contains(senders, address) {
			continue
		}
		if len(senders) == maxNamedSenders {
			return strings.Join(senders, ", ") + " and others"
		}
		senders = append(senders, address)
	}
	return strings.Join(senders, ", ")
}

// clientFindings returns only warnings, because the client may be a stranger, or may have passed its mail to another node.
func (s *Service) clientFindings() (findings []api.Finding) {
	now := s.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, client := range slices.Sorted(maps.Keys(s.clients)) {
		p := s.clients[client]
		if now.Sub(p.at) >= retryWithin {
			continue
		}
		findings = append(findings, api.Finding{
			Check: "mail filter",
			About: client,
			Level: api.Warning,
			What:  fmt.Sprintf("mail was last deferred at %s. %s This node replied %.300q", p.at.Format(timeFormat), p.cause.Sentence(), p.reply),
			Why:   "unless another node accepts that mail, it is not sent",
			Mend:  fixFor(p.cause) + "; this warning clears with the next message that passes, or after two hours",
		})
	}
	return findings
}
