package checks

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/links"
)

// Each check in this file returns subject.good(message), or subject.finding(level, problem, consequence, fix).

// State is the input of the local checks: what a running node knows without contacting anything. The checks use these
// fields of the embedded Health:
//   - Backup is the time of the last restorable backup, and Rehearsed that of the last restore test.
//   - Unready is the reason why this node accepts no attachments, or "".
//   - Waiting counts the messages in the outbox, and Oldest is when the first of them arrived.
//   - Copies.Holding counts the nodes that store replicas, and Copies.Missing the replicas still to be created.
//   - In Members, Full means that a node's disk is full.
type State struct {
	api.Health        // without findings
	Now               time.Time
	Memory            int64
	DescriptorWarning string // warning about a low file descriptor limit
	ClockWarnings     []string
	ClockProbation    time.Duration // the running time until data is deleted by age again
	IsTrial           bool
	Refusals          []api.Finding       // members whose release is too old
	Histories         []api.Finding       // members with a contradicting ledger
	UnreachableFrom   map[string]bool     // nodes that report that they cannot reach this one
	PendingConfigKeys []string            // changed config keys that need a restart
	DifferingSettings map[string][]string // config keys, by node ID
	ScannerProblem    *string             // the virus scanner's problem, or ""; nil if none is configured

	HasMailRules     bool // the cluster has mail rules, or had some
	MailRuleProblems []string

	ConnectorRefusal  *ConnectorRefusal   // the latest one, or nil
	MissingConnectors map[string][]string // kinds of connector, by node ID

	ServiceFindings []api.Finding // see service.Parts

	LDAP api.LDAPStatus

	Archive api.MailArchive

	Leaf               *x509.Certificate // the servers' TLS certificate
	Names              []string          // the host names that it must cover
	CertificateWarning string

	BackupWritten     time.Time     // of the last complete backup, even if its keys were not exported
	BackupSeparate    time.Time     // of the last restorable backup that is not on the file system of its node
	BackupEvery       time.Duration // 0 if no backups are scheduled
	BackupFailure     error
	BackupRunStarted  time.Time // of the last scheduled or requested backup
	BackupRunError    string
	KeyExportOutdated bool

	BackupRefusal    error // why a manual backup on this node was rejected
	KeepsJournal     bool
	JournalFailure   error     // why this node cannot append to the revocation journal
	BackupIncomplete time.Time // of the last backup, if that is incomplete

	BackupHistory        backup.History
	BackupNode           backup.LostNode
	BackupDamage         []api.BackupDamage
	BackupHasJournal     bool // this node writes the revocation journal to its backup target
	BackupJournalFailure error
	BackupChanges        backup.ChangesStatus

	LacksSCIMToken bool  // set only after a restore or a rollback
	Duplicate      error // names a running copy of this node, if there is one
	Restored       links.RestoredRecord
	Rollback       Rollback

	LostFiles []api.LostFile // the first MaxListed of them
	// Items that are damaged on this node, and that no reachable node provides.
	Unavailable      int
	UnavailableFiles []api.LostFile            // the first MaxListed of their files
	FaultyPacks      []string                  // on this node, such as "0000000000000001.car is missing"
	BlocksOnlyDisks  map[string]api.DiskHealth // by node name; known to the leader only

	Closed    []api.Closed // by a restore
	Unmanaged []UnmanagedFolder
	Previews  *Previews // nil if this node has no files server
	Partners  []api.Partner

	JobProblems []lifecycle.Problem
}

const (
	maxBackupAge      = 8 * 24 * time.Hour // if no backups are scheduled
	maxRestoreTestAge = 190 * 24 * time.Hour
	maxOutboxAge      = time.Hour
)

// Evaluate runs the local checks.
func (s State) Evaluate() []api.Finding {
	if s.IsTrial { // its mail, backups and partners are meant to fail
		trial := subject{check: "trial"}.finding(api.Warning, "this cluster is a trial restore",
			"it makes no backups, sends no mail and contacts no partner",
			"when you have finished, stop it and delete its data directory. For real use, restore again without --trial")
		return append(slices.Concat(s.disks(), s.pendingRestore(), s.closed()), trial, s.ready(), s.lostData(), s.sharedFolders(), s.clockSkew())
	}
	findings := []api.Finding{
		s.ready(), s.replicas(), s.backup(), s.outbox(), Space(s.Store.Free, s.Store.Reserve), Memory(s.Memory),
	}
	findings = append(findings, s.lostData(), s.sharedFolders())
	findings = append(findings, s.closed()...)
	findings = append(findings, s.disks()...)
	findings = append(findings, s.capacity(), s.jobs())
	findings = append(findings, s.partners()...)
	findings = append(findings, s.Refusals...)
	findings = append(findings, s.Histories...)

	if s.JournalFailure != nil {
		findings = append(findings, subject{check: "revocation journal"}.finding(api.Failure,
			"it cannot be written: "+s.JournalFailure.Error(),
			"a restore would undo new revocations and deletions",
			cmp.Or(errhint.Of(s.JournalFailure), "make the file in [backup] journal writable; the node then catches up")))
	} else if s.KeepsJournal {
		findings = append(findings, subject{check: "revocation journal"}.good("enabled and writable"))
	}

	findings = append(findings, s.descriptorLimit(), s.clockSkew(), s.pendingConfig())
	if len(s.DifferingSettings) > 0 {
		findings = append(findings, s.sharedSettings())
	}
	if s.HasMailRules {
		findings = append(findings, mailRules(s.MailRuleProblems))
	}
	findings = append(findings, s.ConnectorRefusal.findings(s.Now)...)
	findings = append(findings, s.missingConnectors()...)
	findings = append(findings, s.ServiceFindings...)
	findings = append(findings, s.mailArchive()...)
	if len(s.LDAP.URLs) > 0 {
		findings = append(findings, s.directory()...)
	}
	if s.Previews != nil {
		findings = append(findings, s.Previews.finding())
	}
	if s.ScannerProblem != nil {
		findings = append(findings, virusScanner(*s.ScannerProblem))
	}

	if s.Leaf != nil || s.CertificateWarning != "" {
		findings = append(findings, Certificate(s.Leaf, s.Names, s.CertificateWarning, s.Now))
	}
	if !s.BackupWritten.IsZero() {
		findings = append(findings, s.restoreTest(), s.backupHistory())
	}
	findings = append(findings, s.pendingRestore()...)
	findings = append(findings, s.rollback()...)
	findings = append(findings, s.backupSchedule()...)
	findings = append(findings, s.scimAfterRestore()...)
	findings = append(findings, s.duplicate()...)

	if !s.BackupWritten.IsZero() || len(s.BackupDamage) > 0 {
		findings = append(findings, s.backupDamage())
	}
	if s.BackupHasJournal {
		findings = append(findings, s.backupJournal(), s.backupChanges())
	}
	findings = append(findings, s.outages()...)

	for _, m := range s.Members {
		if !m.Self && !m.Leaving {
			findings = append(findings, s.member(m))
		}
	}
	return findings
}

// PeerFindings returns the problems of other nodes. They are displayed here, but those nodes send the alerts
// themselves.
func (s State) PeerFindings() (findings []api.Finding) {
	for _, m := range s.Members {
		if name := cmp.Or(m.Name, m.Node); m.Full && m.Connected && !m.Self {
			findings = append(findings, subject{check: "disk", target: name, clusterWide: true}.finding(api.Warning,
				name+" has no free space for replicas", "files have fewer replicas than the target",
				`free up space on that node, or run "valise node drain `+name+`"`))
		}
	}
	return findings
}

func (s State) sharedSettings() api.Finding {
	subj := subject{check: "shared settings", clusterWide: true}
	var differences []string
	for _, m := range s.Members {
		// A node that is offline may not have published its settings yet.
		if keys := s.DifferingSettings[m.Node]; m.Connected && len(keys) > 0 {
			differences = append(differences, cmp.Or(m.Name, m.Node)+" differs from this node in "+strings.Join(keys, ", "))
		}
	}
	if len(differences) == 0 {
		return subj.good("all reachable nodes have the same mail rules and scanner settings")
	}
	return subj.finding(api.Warning, strings.Join(differences, "; "),
		"how a file is scanned and sent depends on the node that receives it",
		`use the same values in each node's valise.toml, and run "valise reload", which lists those that need a restart`)
}

func (s State) descriptorLimit() api.Finding {
	subj := subject{check: "descriptors"}
	if s.DescriptorWarning == "" {
		return subj.good("the limit on open files is high enough")
	}
	return subj.finding(api.Warning, s.DescriptorWarning, "clients are rejected even under light load",
		"set LimitNOFILE=65536 in the systemd unit")
}

func (s State) clockSkew() api.Finding {
	subj := subject{check: "clock", clusterWide: true}
	problem := strings.Join(s.ClockWarnings, "; ")
	pause := "deletion of expired data is paused for another " +
		errhint.Plural(int((s.ClockProbation+time.Hour-1)/time.Hour), "hour", "hours") + " of uptime"
	switch {
	case problem == "" && s.ClockProbation > 0:
		return subj.good("the clock looks correct; as a precaution, %s", pause)
	case problem == "" && len(s.Members) == 1:
		return subj.good("the clock looks correct")
	case problem == "":
		return subj.good("the nodes' clocks agree")
	case s.ClockProbation > 0:
		return subject{check: "clock"}.finding(api.Warning, problem,
			"with a wrong clock, links expire at the wrong time; "+pause,
			"if the time is correct, this warning ends with the pause. Otherwise run on that machine: timedatectl set-ntp true")
	}
	return subj.finding(api.Warning, problem,
		"unless most clocks are correct, links expire at the wrong time and expired data is not deleted",
		"on that machine: timedatectl set-ntp true")
}

func (s State) pendingConfig() api.Finding {
	subj := subject{check: "config"}
	if len(s.PendingConfigKeys) == 0 {
		return subj.good("all settings are applied")
	}
	return subj.finding(api.Warning, "changed but not applied yet: "+strings.Join(s.PendingConfigKeys, ", "),
		"the next start will use different settings", "systemctl restart valise")
}

func virusScanner(problem string) api.Finding {
	subj := subject{check: "clamd"}
	if problem == "" {
		return subj.good("the virus scanner is reachable")
	}
	return subj.finding(api.Failure, problem, "files are rejected, or accepted unscanned",
		"start the scanner, and check its address under [scan]")
}

func (s State) ready() api.Finding {
	const effect = "mail with attachments is deferred, or sent unchanged if the mail fallback applies"
	subj := subject{check: "ready"}
	if s.Unready != "" && s.Store.Free < s.Store.Reserve {
		return subj.finding(api.Failure, s.Unready, effect, "free up space on this node's disk")
	}
	if s.Unready != "" {
		return subj.finding(api.Failure, s.Unready, effect,
			`"valise status" shows which nodes to start, and what to run if they are permanently lost`)
	}
	return subj.good("this node accepts attachments")
}

func (s State) member(m api.MemberStatus) api.Finding {
	name := cmp.Or(m.Name, m.Node)
	subj := subject{check: "node", target: name, clusterWide: true}
	switch {
	case !m.Connected && !s.Ledger.Quorum && s.Ledger.Voters > 0:
		return subj.finding(api.Warning, fmt.Sprintf("%s at site %s is unreachable", name, m.Site),
			"this node has no quorum, so it may be the one that is cut off",
			`check the network, and run "valise status" at another site`)
	case !m.Connected:
		return subj.finding(api.Warning, fmt.Sprintf("%s at site %s is unreachable", name, m.Site),
			"one more failure may stop the cluster",
			fmt.Sprintf(
				`start the node, and check the network. If it is permanently lost, run "valise cluster remove --force %s"`, name))
	case m.Stale && s.Ledger.Quorum:
		return subj.finding(api.Warning, name+" is reachable, but does not follow the ledger",
			"it misses changes and cannot make any", "check its log, and that it can reach the leader's ledger port")
	case s.UnreachableFrom[m.Node]:
		return subj.finding(api.Warning, name+" cannot reach this node", "it cannot send replicas to this node",
			"open the libp2p and ledger ports of [listen] to it, and check advertise")
	default:
		return subj.good("%s and this node can reach each other", name)
	}
}

func (s State) replicas() api.Finding {
	subj := subject{check: "copies", clusterWide: true}
	switch {
	case s.Replication.Holding == 1:
		return subj.finding(api.Warning, "one node holds all files", "they are lost if its disk fails",
			`run "valise cluster invite --site NAME"`)
	case s.Replication.OneSite > 0:
		return subj.finding(api.Warning,
			errhint.Plural(s.Replication.OneSite, "file is", "files are")+" stored at one site only",
			"losing that site would lose data",
			"restore the connection to another site; the missing replicas are then created automatically")
	case s.Replication.Missing > 0:
		return subj.finding(api.Warning,
			errhint.Plural(s.Replication.Missing, "replica", "replicas")+" still to be created",
			"some files have fewer replicas than the target",
			"they are created automatically if enough nodes are up and have free space")
	default:
		return subj.good("no replicas are missing")
	}
}

// backup reports the most serious problem with backups. s.Backup is the time of the last one.
func (s State) backup() api.Finding {
	const why = "only a backup can restore data that a mistake or an intruder has deleted from all nodes"
	maxAge := maxBackupAge
	if s.BackupEvery > 0 {
		maxAge = 2*s.BackupEvery + time.Hour
	}

	runFailed := s.BackupEvery > 0 && s.BackupRunError != "" && !s.BackupWritten.After(s.BackupRunStarted)
	failedHere := runFailed || s.BackupFailure != nil || s.BackupRefusal != nil // other nodes do not know of these
	subj := subject{check: "backup", clusterWide: !failedHere}
	switch {
	case s.BackupFailure != nil:
		fix := errhint.Of(s.BackupFailure)
		if fix == "" {
			fix = "fix the cause"
		}
		return subj.finding(api.Failure, "the last scheduled backup failed: "+s.BackupFailure.Error(), why,
			fix+`. The backup is retried within an hour, or a minute after "valise reload"`)
	case s.BackupRefusal != nil:
		return subj.finding(api.Failure, s.BackupRefusal.Error(), why, errhint.Of(s.BackupRefusal))
	case !s.BackupIncomplete.IsZero():
		made := i18n.English.Time(s.BackupIncomplete)
		return subj.finding(api.Failure, "the last backup, from "+made+", is incomplete", why,
			`run "valise backup" again: it names the files that cannot be read`)
	case s.BackupWritten.IsZero() && s.BackupEvery > 0:
		return subj.finding(api.Warning, "the first scheduled backup has not run yet", why,
			`it starts within a minute; "valise backup keys FILE" exports the keys that are needed to restore it`)
	case s.BackupWritten.IsZero():
		return subj.finding(api.Warning, "no backup has been made", why,
			`run "valise setup --backup DIR", and then "valise reload" and "valise backup keys FILE"`)
	case s.KeyExportOutdated:
		return subj.finding(api.Failure, "the keys have changed since they were exported",
			"a keys file of an earlier release, or from before a rollback, may not decrypt new backups", `run "valise backup keys FILE"`)
	case runFailed:
		return subj.finding(api.Warning, "the last backup failed: "+s.BackupRunError, why, "fix the cause, and back up again")
	case s.Backup.IsZero():
		return subj.finding(api.Warning, "no backup can be restored, because the keys were never exported",
			"if all nodes are lost, nothing can decrypt the backup", `run "valise backup keys FILE"`)
	case timeline.IsFuture(s.Backup, s.Now):
		return subj.finding(api.Warning,
			"a backup is dated "+i18n.English.Day(s.Backup)+", so the age of the last one is unknown", why,
			`check the clocks and "valise backup list"`)
	case s.Now.Sub(s.Backup) > maxAge:
		return subj.finding(api.Warning, "the last backup is from "+i18n.English.Day(s.Backup), why,
			`run "valise backup DIR", or set dir under [backup]`)
	case s.Now.Sub(s.BackupSeparate) > max(maxAge, maxBackupAge):
		return subj.finding(api.Warning, "the backup is on the same file system as the node's data",
			"if that disk fails, both are lost", `back up to another disk or to a bucket: "valise setup --backup TARGET" schedules that`)
	default:
		return subj.good("the last backup is from %s", i18n.English.Time(s.Backup))
	}
}

// restoreTest keeps the check name "rehearsal", which is part of the JSON output and of the saved alert state.
func (s State) restoreTest() api.Finding {
	subj := subject{check: "rehearsal", clusterWide: true}
	if s.Now.Sub(s.RestoreTested) > maxRestoreTestAge || timeline.IsFuture(s.RestoreTested, s.Now) {
		return subj.finding(api.Warning, "no restore was tested in the last six months",
			"the backup, the keys and the passphrase may not work together", `run "valise backup test-restore --keys FILE TARGET"`)
	}
	return subj.good("a restore test succeeded on %s", i18n.English.Day(s.RestoreTested))
}

func (s State) outbox() api.Finding {
	subj := subject{check: "outbox", clusterWide: true}
	if s.Waiting > 0 && s.Now.Sub(s.Oldest).Abs() > maxOutboxAge {
		return subj.finding(api.Warning,
			fmt.Sprintf("%s, the oldest since %s",
				errhint.Plural(s.Waiting, "message is waiting", "messages are waiting"),
				i18n.English.Time(s.Oldest)),
			"their senders assume that they were delivered", `"valise outbox" shows the reason`)
	}
	return subj.good("no mail is delayed")
}

// Certificate checks the servers' certificate. leaf is nil if none could be loaded.
func Certificate(leaf *x509.Certificate, names []string, problem string, now time.Time) api.Finding {
	const (
		why = "mail clients and browsers reject a node without a valid certificate"
		fix = `check [tls] in the config, then run "valise reload"`
	)
	subj := subject{check: "certificate"}
	if leaf == nil || now.After(leaf.NotAfter) {
		return subj.finding(api.Failure, cmp.Or(problem, "it has expired"), why, fix)
	}

	for _, name := range names {
		if leaf.VerifyHostname(name) != nil {
			return subj.finding(api.Failure,
				strings.TrimSuffix(fmt.Sprintf("it is not valid for %s; %s", name, problem), "; "), why, fix)
		}
	}

	if problem == "" && leaf.RawIssuer != nil && bytes.Equal(leaf.RawIssuer, leaf.RawSubject) {
		problem = "it is self-signed"
	}
	if problem != "" {
		return subj.finding(api.Warning, problem, why, fix)
	}
	return subj.good("it is valid until %s", i18n.English.Day(leaf.NotAfter))
}
