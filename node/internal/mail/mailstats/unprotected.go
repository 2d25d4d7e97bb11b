package mailstats

import (
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/types/apitypes"
)

// unprotectedDays includes today, and spans a weekend.
const unprotectedDays = 4

// Findings warns if mail without an account has recently bypassed the sharing policy. It contacts no other node.
func (s *Service) Findings() ([]apitypes.Finding, error) {
	first := dateOf(s.Cluster.Now().AddDate(0, 0, 1-unprotectedDays))
	byNode := map[peer.ID]days{}
	if err := s.mergeStored(byNode, first); err != nil {
		return nil, fmt.Errorf("read the mail statistics: %w", err)
	}

	s.mu.Lock()
	last := s.lastUnprotected
	s.mu.Unlock()
	for _, ofNode := range byNode {
		for day, record := range ofNode {
			if record.Unprotected > 0 {
				last = max(last, day)
			}
		}
	}
	if last < first {
		return nil, nil
	}
	return []apitypes.Finding{{
		Check:   "unprotected mail",
		Level:   apitypes.Warning,
		What:    fmt.Sprintf("mail that belongs to no account has bypassed the sharing policy, most recently on %s", last),
		Why:     "such mail, for example a printer's, keeps its attachments",
		Mend:    `find the senders in the nodes' logs ("bypasses the sharing policy"), and give each a login and an account`,
		Cluster: true,
	}}, nil
}
