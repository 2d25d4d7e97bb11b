package checks

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/format/shelltext"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/links"
)

// Rollback describes the remaining work to rule out a rollback of the whole cluster, or to recover from one.
type Rollback struct {
	Outstanding  error    // why the cluster has not been compared with its backups
	Serving      bool     // this node serves links and logins
	RetiredKeys  bool     // keys that were rotated after the snapshot are in use
	RemovedNodes []string // members that were removed after the snapshot
}

func (s State) rollback() []api.Finding {
	findings := s.detectedRollback()
	const exportKeys = `, and then "valise backup keys" with a new file. Keep the previous file for the earlier generations`
	if nodes := s.Rollback.RemovedNodes; len(nodes) > 0 {
		findings = append(findings, subject{check: "rollback nodes", clusterWide: true}.finding(api.Failure,
			"the rollback undid the removal of "+strings.Join(nodes, ", "), "a removed node can connect and read all data",
			fmt.Sprintf(`run "valise cluster remove %s" (with --force if it is offline)`, nodes[0])+exportKeys))
	} else if s.Rollback.RetiredKeys {
		findings = append(findings, subject{check: "rollback keys", clusterWide: true}.finding(api.Failure,
			"the rollback undid a key rotation", "retired keys protect new files and links",
			`run "valise keys rotate"`+exportKeys))
	}

	if err := s.Rollback.Outstanding; err != nil {
		effect := "links, logins and mail get a temporary error meanwhile"
		if s.Rollback.Serving {
			effect = "if the cluster was rolled back to a snapshot, revoked links and logins work again"
		}
		findings = append(findings, subject{check: "rollback detection"}.finding(api.Warning,
			"the comparison of the cluster with its backups is outstanding: "+err.Error(), effect,
			"start the node that writes the backups, and make sure that it reaches its target and a quorum. "+
				`If it is lost, run "valise cluster remove --force" for it`))
	}
	return findings
}

// detectedRollback reports a rollback that a journal or a backup target has revealed.
func (s State) detectedRollback() []api.Finding {
	subj := subject{check: "rollback", clusterWide: true}
	r := s.Restored.Rollback
	if r == nil || r.Reclaimed {
		return nil
	}
	open := fmt.Sprintf(`run "valise links open --revocations %s"`, shelltext.Argument(cmp.Or(r.Journal, "FILE")))
	if len(s.Members) != 1 && r.Node != "" {
		open += " on node " + r.Node
	}
	const rolledBack = "the cluster was rolled back to a snapshot"
	closed := func(problem, fix string) []api.Finding {
		return []api.Finding{subj.finding(api.Failure, rolledBack+", and "+problem, "all links are closed, and logins and mail are refused", fix)}
	}

	switch isClosed := s.Restored.AwaitsJournal(); {
	case isClosed && r.Journal == "":
		return closed("has no revocation journal", open+` with an export, or "valise links open --revocations-lost"`)
	case isClosed && r.Damaged:
		return closed("the revocation journal is damaged", open+" to accept its readable part, or pass another copy of the journal")
	case isClosed && r.Compared:
		const openAnyway = `"valise links open --revocations-lost"`
		fix := "run " + openAnyway + ", and repeat the later revocations at once"
		if r.Deletions > 0 {
			fix = open + " to delete the data that came back, or " + openAnyway + " to return it to its owners. " +
				"Then repeat the later revocations at once"
		}
		return closed("its manual backup lacks the revocations after "+r.Until.UTC().Format(time.RFC3339), s.rollbackRemedy(fix))
	case isClosed:
		return closed("the comparison with its revocation journal is not finished", open)
	case r.Deletions > 0:
		return []api.Finding{subj.finding(api.Failure,
			fmt.Sprintf("%s, and permanently deleted files, versions or accounts are back (%d)", rolledBack, r.Deletions),
			"nobody can open them", s.rollbackRemedy(open+` to delete the data that came back, or `+
				`"valise links open --revocations-lost" to return it to its owners, without its links`))}
	case s.Now.Sub(s.Restored.Opened).Abs() > links.RollbackDecisionPeriod || r.Journal == "":
		return nil
	}
	return []api.Finding{subj.finding(api.Warning,
		rolledBack+"; the revocations until "+r.Until.UTC().Format(time.RFC3339)+" apply again",
		"files stored since the snapshot may be missing, browser sessions, invitations and the SCIM token were revoked, "+
			`and users who had changed their password since need "valise account invite"`,
		s.rollbackRemedy(`"valise backup list" shows the earlier generations, which are kept for 30 days: `+
			`recover files with "valise restore-file --at GENERATION"`))}
}

// rollbackRemedy puts the restore that undoes a rollback first, if there is one. otherwise is the advice for keeping it.
func (s State) rollbackRemedy(otherwise string) string {
	saved := s.Restored.Rollback.Saved
	if saved == nil {
		return otherwise
	}
	target := shelltext.Argument(saved.Target)
	var first string
	if saved.IsManual && !s.Restored.AwaitsJournal() { // its journal lacks the revocations since the rollback
		first = fmt.Sprintf(`run "valise backup %s", `, target)
	}
	return fmt.Sprintf(`to get back the links and files as of %s, %sstop this node, run "valise backup restore --from %s --at %d `+
		`--keys KEYS_FILE --revocations-from-backup --org %s --site %s --dir NEW_DIRECTORY", and follow the steps that it prints. `+
		"Do it soon, because it discards the files and links created since the rollback. If you keep the snapshot instead, "+
		"senders are told about their lost links after a day; %s",
		saved.At.UTC().Format(time.RFC3339), first, target, saved.Generation,
		shelltext.Argument(s.Organisation), shelltext.Argument(s.Site), otherwise)
}

// pendingRestore reports a restore from a backup that is waiting for its revocation journal.
func (s State) pendingRestore() []api.Finding {
	if !s.Restored.AwaitsJournal() || s.Restored.Rollback != nil {
		return nil
	}
	return []api.Finding{subject{check: "restore", clusterWide: true}.finding(api.Failure,
		"the restore is waiting for its revocation journal", "all links are closed, and logins and mail are refused",
		`run "valise links open --revocations FILE". Unless you have a newer journal, FILE is revocations-from-backup in `+
			`the data directory. If there is none, run "valise links open --revocations-lost"`)}
}
