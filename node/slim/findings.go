package slim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/slim/slimowner"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// Findings returns the warnings for "valise check".
func (s *Service) Findings() (findings []api.Finding, err error) {
	warn := func(about, what, why, mend string) {
		findings = append(findings, api.Finding{
			Check: "slimming", About: about, Level: api.Warning, What: what, Why: why, Mend: mend, Cluster: true,
		})
	}

	var pending []string
	failed := map[string][]string{} // by domain
	unapproved := map[string][]string{}
	err = s.eachState(func(state stateRecord) {
		if state.Pending == nil && state.Failure == "" || s.isLeased(state) {
			return
		}
		if state.Pending != nil && !s.isExempt(state, api.ModeUnslim) {
			pending = append(pending, string(state.Address))
		}
		switch domain := state.Address.Domain(); {
		case state.Failure == "" || s.isExempt(state, api.ModeSlim):
		case state.Failure == api.SlimNeedsApproval:
			unapproved[domain] = append(unapproved[domain], string(state.Address))
		default:
			failed[domain] = append(failed[domain], fmt.Sprintf("%s (%s)", state.Address, state.Failure))
		}
	})
	if err != nil {
		return nil, err
	}
	if len(pending) > 0 {
		warn("", "a run was interrupted in "+listMailboxes(pending),
			"some messages may be there twice, with attachments and with links",
			`run "valise mailbox slim" or "valise mailbox unslim" again`)
	}

	err = s.Cluster.Ledger.View(func(tx *replication.Tx) error {
		single, err := s.withSingleCopy(tx)
		if err != nil {
			return err
		}
		if len(single) > 0 {
			warn("backup", "slimmed attachments are in no backup on another disk, for "+listMailboxes(single),
				"they have no second replica either, so they are lost if the disk fails", `run "valise backup" and "valise backup keys"`)
		}

		domains, err := orgsettings.AllDomainSlimming(tx)
		for _, d := range domains {
			switch reason := s.suspension(tx, d); {
			case reason != "":
				warn(d.Domain, "the slimming schedule is suspended, because "+reason, "no mailbox is slimmed automatically",
					fmt.Sprintf(`unless this is a trial copy, run "valise domain slimming --every DURATION %s"`, d.Domain))
				findings[len(findings)-1].Cluster = peer.ID(d.Node) != s.Cluster.Identity.ID
			case d.Every > 0 && len(failed[d.Domain]) > 0:
				warn(d.Domain, "scheduled slimming failed for "+listMailboxes(failed[d.Domain]), "their space is not freed",
					`"valise mailbox slim --status ADDRESS" shows the details`)
			case d.Every > 0 && len(unapproved[d.Domain]) > 0:
				warn(d.Domain, "scheduled slimming skips addresses that an administrator added: "+listMailboxes(unapproved[d.Domain]),
					"the master login would store their mail in accounts that the administrator chose",
					fmt.Sprintf(`if the accounts belong to these people, run "valise mailbox slim %s" once`, d.Domain))
			}
		}
		return err
	})
	return findings, err
}

// withSingleCopy returns the mailboxes whose latest slimmed attachments have neither a second replica nor a backup.
func (s *Service) withSingleCopy(tx *replication.Tx) (addresses []string, err error) {
	if isProtected, err := s.MakesSecondCopies(tx); err != nil || isProtected {
		return nil, err
	}
	owners, err := allOwners(tx)
	if err != nil {
		return nil, err
	}
	for key, owner := range owners {
		if owner.Batch == "" || s.IsBackedUp(tx, owner.BatchAt, owner.BatchIndex) {
			continue
		}
		for m, err := range blobs.ArchivedMessages(tx, owner.Account, "") {
			if err != nil {
				return nil, err
			}
			if !m.IsSlimmed() || m.Archived.Restored || s.IsKeyBackedUp(tx, sentMessageKey(m)) {
				continue
			}
			if sent, err := authz.LoadSentMessage(tx, m.ID); err == nil && string(slimowner.Key(sent.From)) == key {
				addresses = append(addresses, string(sent.From))
				break
			}
		}
	}
	return addresses, nil
}

// isExempt reports whether a mode may not touch a mailbox, so that an operator could not resolve a warning about it.
func (s *Service) isExempt(state stateRecord, mode api.SlimMode) bool {
	err := s.Cluster.Ledger.View(func(tx *replication.Tx) error {
		box := authz.Mailbox{Address: state.Address, Account: drivetree.CurrentAccount(tx, state.Account)}
		return s.unattended().checkAllowed(tx, box, mode)
	})
	return ObstacleOf(err).IsExemption()
}

func listMailboxes(names []string) string {
	const maxNames = 5
	count := errhint.Plural(len(names), "mailbox", "mailboxes")
	slices.Sort(names)
	if len(names) > maxNames {
		return count + ", including " + strings.Join(names[:maxNames], ", ")
	}
	return count + ": " + strings.Join(names, ", ")
}
