// Package status reports the state of a node and its cluster, for "valise status" and /readyz.
//
// It must work without a quorum, so it contacts no other node. It reads only the local ledger and the members' latest
// heartbeat responses. Each warning states the effect on users and the command to run.
//
// Counts that take longer than 25 ms are cached and refreshed in the background, so in a large ledger they may be two
// minutes old. A node makes the first count at start-up. See "Other measurements" in docs/benchmarks.md.
//
// The replicas on an offline node do not count as missing until the cluster's repair delay has passed; such nodes are
// reported separately. Every node reports a wrong clock, but that never makes a node unready, because with two nodes it
// is impossible to tell which clock is right.
package status

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/dht"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/slowcache"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/publisher"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/retention"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/node/storage/offload"
	"github.com/valise-mail/valise/replication"
)

// The status types have some short field names:
//   - Copies describes replication. Wanted is the target number of replicas, and Ack is the write quorum.
//   - Copies.Holding counts the nodes that accept replicas, and Copies.Away the offline ones among them.
//   - For a member, Full means that its disk is full, and Left counts the files that still depend on it.
//   - Backup is the time of the last restorable backup, and Kept is the result of the last retention scan.

// startupGrace is the time that nodes get to find each other and elect a leader before a missing quorum is reported.
const startupGrace = 30 * time.Second

// A Reporter collects a node's status from its components.
type Reporter struct {
	Cluster   *cluster.Cluster
	Blobs     *blobs.Service
	Links     *links.Links
	Fallback  *publisher.Fallback
	Mailboxes *mailbox.Mailboxes
	Retention *retention.Retention
	Config    Config

	counts    sync.Map // *slowcache.Value[int], keyed by what is counted
	rootCount slowcache.Value[int]
	roots     rootCounter
	soleSites slowcache.Value[*map[string]int]
	sole      soleSiteCount
	repair    repairTracker
}

// Config holds the parts of the node's configuration that the status needs.
type Config struct {
	Organisation      string
	Site              string // from the config file; the site in the ledger takes precedence
	File              string // name of the config file
	SpoolDir          string // for messages in flight
	Reserve           int64  // reserved disk space, in bytes
	Free              func() (int64, error)
	DescriptorWarning string   // warning about a low file descriptor limit, or ""
	Public            []string // the files and app origins
	Servers           func() api.ListenersStatus
	Certificate       func() string // returns a warning about the certificate, or ""
}

// Status returns the state of this node, the members and replication, with warnings for the operator.
func (r *Reporter) Status(ctx context.Context) (api.Status, error) {
	ledger := r.Cluster.Ledger.Status()
	policy := r.Cluster.Members.Policy()
	s := api.Status{
		Organisation: r.Config.Organisation,
		Cluster:      r.Cluster.File.Cluster,
		Program:      r.Cluster.Program,
		Node:         r.Cluster.Identity.ID.String(),
		Name:         r.Cluster.Name,
		Site:         r.Cluster.Site(),
		Class:        dht.Member.String(),
		Started:      r.started(),
		Ledger: api.LedgerStatus{
			State:   ledgerState(ledger),
			Leader:  r.Cluster.Members.Label(ledger.Leader),
			Quorum:  ledger.Quorum,
			Term:    ledger.Term,
			Applied: ledger.Applied,
			Age:     ledger.Age.Seconds(),
			Format:  ledger.Format,
		},
		Replication: api.ReplicationStatus{
			Wanted:   policy.Wanted,             // target number of replicas
			Ack:      policy.Ack,                // write quorum
			Patience: policy.Patience.Seconds(), // delay before an offline node's replicas are replaced
		},
		Faces: r.Config.Servers(), // the listeners

		MailSentUnchanged: r.Fallback.SentUnchanged.Load(),
	}
	// An age of -1 means that no majority has confirmed this node's ledger since it started.
	if !ledger.Confirmed {
		s.Ledger.Age = -1
	}

	servers := map[peer.ID]replication.ServerStatus{}
	for _, v := range ledger.Servers {
		servers[v.ID] = v
		if v.Voter {
			s.Ledger.Voters++
		}
	}

	for _, m := range r.Cluster.Members.All() {
		member, err := r.memberStatus(m, ledger.Leader, s.Ledger.Age)
		if err != nil {
			return s, err
		}
		if server, ok := servers[m.ID]; ok {
			member.Role = "non-voter"
			if server.Voter {
				member.Role = "voter"
			}
		}
		s.Members = append(s.Members, member)
	}

	s.PrimarySite = r.Cluster.Members.PrimarySite()
	var err error
	s.Sites, err = r.sites(ledger)
	if err != nil {
		return s, err
	}

	if err := r.countReplicas(&s.Replication); err != nil {
		return s, err
	}

	s.Store.Reserve = r.Config.Reserve
	s.Store.DiskHealth = blobs.DiskHealth(r.Blobs.Store.Health())
	s.Store.Free, err = r.Config.Free()
	if err != nil {
		return s, err
	}
	if last := r.Blobs.Collector.Last(); !last.At.IsZero() {
		s.Store.Collected = &last.At
		s.Store.Freed = last.Freed
	}

	s.Backup, err = records.Read(r.Cluster.Ledger, backup.NewestRestorable)
	if err != nil {
		return s, err
	}
	s.Kept = r.Retention.LastScan()
	s.Warnings = r.warnings(s, ledger)
	return s, nil
}

// memberStatus describes one node of the cluster. The caller sets the role of a node that is in the Raft group.
func (r *Reporter) memberStatus(m cluster.Member, leader peer.ID, ownLedgerAge float64) (api.MemberStatus, error) {
	isSelf := m.ID == r.Cluster.Identity.ID
	member := api.MemberStatus{
		Node:      m.ID.String(),
		Name:      m.Name,
		Site:      m.Site,
		Role:      "joining",
		Leader:    m.ID == leader,
		Self:      isSelf,
		Connected: isSelf || r.Cluster.Reaches(m.ID),
		Files:     m.Files,
		Program:   m.Program,
		Drained:   m.Drained,
		Witness:   m.Witness,
		Leaving:   m.Removal != nil,
		KeySealed: m.Sealed,
		Space:     r.Cluster.Members.SpaceOf(m),
	}
	if !m.HasLedger() {
		member.Role = dht.Class(m.Class).String()
	}
	if isSelf { // the member record may lag by up to a minute
		if sealed, err := keyring.IsSealed(r.Cluster.FS, r.Cluster.Dir); err == nil {
			member.KeySealed = sealed
		}
	}

	settings, err := records.Read(r.Cluster.Ledger, func(tx *replication.Tx) (cluster.SettingsRecord, error) {
		return cluster.SettingsOf(tx, m.ID)
	})
	if err != nil {
		return member, err
	}
	member.MailFilter = settings.RemoteFilter

	member.LedgerAge = r.Cluster.LedgerAge(m.ID, ownLedgerAge)
	member.Stale = member.LedgerAge != nil && ledgerIsStale(*member.LedgerAge, r.started())
	if report, ok := r.Cluster.Contacts.ReportOf(m.ID); ok {
		member.Full = report.DiskFull
		member.Free = report.FreeBytes
	} else if isSelf {
		member.Free, _ = r.Config.Free() // Status calls it again and reports the error
	}
	if m.EffectiveWeight() != cluster.NoShare {
		return member, nil
	}

	// The node is meant to store no replicas, so count the files that still depend on it. For a witness (a node that
	// only votes) this happens on every call, so the count must stay cheap.
	member.Left, err = r.count(m.ID, func(tx *replication.Tx) (int, error) { return r.Blobs.Replicas.Drained(tx, m.ID) })
	return member, err
}

func ledgerState(s replication.Status) string {
	switch s.Leader {
	case "":
		return "no leader"
	case s.ID:
		return "leader"
	}
	return "follower"
}

// countReplicas counts the stored blobs, the missing replicas and the lost blobs.
func (r *Reporter) countReplicas(c *api.ReplicationStatus) (err error) {
	c.Nodes = len(r.Cluster.Members.Holders())
	c.Holding = r.Cluster.ReplicationPolicy().Nodes // the nodes that accept replicas
	c.Away = max(0, c.Holding-r.reachableHolders()) // those of them that are offline

	c.Files, err = r.rootCount.Get(func() (int, error) { return r.roots.count(r.Cluster.Ledger) })
	if err != nil {
		return err
	}
	c.Missing, err = r.countMissing()
	if err != nil {
		return err
	}
	c.Repair = r.repair.observe(time.Now(), c.Missing)
	c.OneSite, err = r.count("one site", func(tx *replication.Tx) (int, error) { return r.Blobs.Replicas.CountAtOneSite(tx) })
	if err != nil {
		return err
	}
	c.Lost, err = r.count("lost", func(tx *replication.Tx) (int, error) { return r.Blobs.Replicas.CountLost(tx) })
	return err
}

// count computes a number from the ledger, through the cache entry for key.
func (r *Reporter) count(key any, read func(*replication.Tx) (int, error)) (int, error) {
	cached, _ := r.counts.LoadOrStore(key, new(slowcache.Value[int]))
	return cached.(*slowcache.Value[int]).Get(func() (n int, err error) {
		return records.Read(r.Cluster.Ledger, read)
	})
}

// lowSpool is the free space in the spool directory below which the operator is warned.
const lowSpool = 128 << 20

// A warnFunc adds one warning to the status.
type warnFunc func(format string, args ...any)

// warnings returns the warnings for the operator, most urgent first.
func (r *Reporter) warnings(s api.Status, ledger replication.Status) []string {
	warnings := []string{}
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }

	r.warnDamage(s, warn)
	r.warnLedger(s, ledger, warn)
	r.warnMachine(s, warn)
	r.warnRedundancy(s, ledger, warn)
	warnPrimarySite(s, warn)
	r.warnBackupKeys(s, warn)
	for _, pair := range r.Cluster.BrokenConnections() {
		warn("%s and %s cannot reach each other, although this node reaches both: check the network between them",
			r.Cluster.Members.Label(pair.A), r.Cluster.Members.Label(pair.B))
	}
	r.warnNames(warn)
	warnMembers(s, warn)
	for _, f := range offload.ClusterFindings(r.Cluster) {
		warn("%s: %s; %s", f.What, f.Why, f.Mend)
	}
	r.warnServices(s, warn)
	return warnings
}

// warnDamage warns of lost data and of a failing disk.
func (r *Reporter) warnDamage(s api.Status, warn warnFunc) {
	if s.Replication.Lost > 0 {
		warn(`%s damaged or missing on every node: "valise scrub --list" names the files`,
			errhint.Plural(s.Replication.Lost, "stored item is", "stored items are"))
	}
	if problem := s.Store.Trouble(r.Cluster.Clock()); problem != "" {
		warn("%s: check the health of this node's disk", problem)
	}
	if d := r.Cluster.Ledger.Stalled(); d > 0 {
		warn("this node's disk has not responded for %s: it serves no links, "+
			"and the other nodes continue without it until the disk recovers", d.Round(time.Second))
	}
}

// warnLedger warns of a missing quorum, and of the aftermath of a recovery or a restore.
func (r *Reporter) warnLedger(s api.Status, ledger replication.Status, warn warnFunc) {
	if err := r.Cluster.File.CheckNotTrial(); err != nil {
		warn("%v", err)
	}
	for _, f := range append(r.RefusalFindings(), r.HistoryFindings(ledger)...) {
		warn("%s: %s; %s", f.What, f.Why, f.Mend)
	}
	problem := ledgerWarning(s.Started, ledger, r.linksWithoutQuorum(ledger))
	if problem == "" {
		problem = r.writeQuorumWarning()
	}
	if problem != "" {
		warn("%s", problem)
	}
	if ledger.Waits != "" { // the reason why a node cannot be removed yet
		warn("%s", ledger.Waits)
	}
	if commands := removeCommands(s.Members); ledger.Recovery > 0 && len(commands) > 0 {
		warn("this ledger was recovered after its quorum was lost (recovery %d): "+
			"each former member must be removed, and join again from a new data directory that contains its store/. "+
			"For the unreachable ones, run: %s",
			ledger.Recovery, strings.Join(commands, "; "))
	}
	if rolledBack, err := links.ReadClosedByRollback(r.Cluster.Ledger); err != nil {
		warn("cannot read whether links are open: %v", err)
	} else if rolledBack {
		warn(`rolled back to a snapshot: every link is closed. Run "valise check" to see how to open them`)
	} else if r.Links.AreClosed() {
		warn(`restored from a backup: every link is closed, and logins and mail are refused, because it is not known ` +
			`what was revoked after the backup. Run "valise links open" with the revocation journal to open them`)
	}
}

// warnMachine warns of wrong clocks, a cloned node, and a lack of disk space or file descriptors.
func (r *Reporter) warnMachine(s api.Status, warn warnFunc) {
	for _, skew := range r.ClockWarnings() {
		warn("%s: if the time is wrong, %s", skew, cluster.ClockHint)
	}
	if err := r.Cluster.Duplicates.CheckUnique(); err != nil {
		warn("%s: %s", err, cluster.DuplicateHint)
	}
	if s.Store.Free < s.Store.Reserve {
		warn("free space is below the reserve: this node stores nothing until space is freed. " +
			"Running out of inodes has the same effect (df -i)")
	}
	spool := r.Config.SpoolDir
	if left, err := vfs.Default.GetDiskUsage(spool); err == nil && left.AvailBytes < lowSpool {
		warn("the spool directory %s has %d MiB left: larger messages are rejected until you free up space or "+
			"change [mail] spool-dir", spool, left.AvailBytes>>20)
	}
	if r.Config.DescriptorWarning != "" {
		warn("%s", r.Config.DescriptorWarning)
	}
}

// warnRedundancy warns if the cluster cannot tolerate the loss of a node. A full node is one that has the ledger.
func (r *Reporter) warnRedundancy(s api.Status, ledger replication.Status, warn warnFunc) {
	fullNodes := r.Cluster.Members.CountFullNodes()
	if len(s.Members) == 1 {
		warn(`one node: each file has only one replica, so losing this disk loses all data. ` +
			`"valise cluster invite --site NAME" adds a second node`)
	}
	if s.Replication.Holding == 1 && len(s.Members) > 1 {
		warn(`only one node stores files: losing its disk loses all of them. "valise cluster invite --site NAME" adds another`)
	}
	if unreachable := r.Cluster.UnreachableNodes(); len(unreachable) > 0 {
		warn("these nodes are unreachable: %s", strings.Join(unreachable, ", "))
		if len(unreachable) >= fullNodes-1 && !ledger.Quorum {
			warn(`no other node responds: start them, and check the network. `+
				`If they are running, "valise status" on one of them shows whether this node was removed while it `+
				`was offline. If all nodes changed their addresses at once, set the new ones under found-at in %s`,
				r.Config.File)
		}
	}
	if fullNodes == 1 && len(s.Members) > 1 {
		warn(`one full node: blocks-only nodes have replicas but no ledger, ` +
			`so losing this disk loses the keys to all data. "valise cluster invite --site NAME" adds a second full node`)
	}
	if fullNodes == 1 && s.Replication.Nodes == 2 && s.Replication.Ack > 1 {
		warn("two nodes store replicas: both must be up to accept attachments; with a third, either can be offline")
	}
	if fullNodes == 2 && (s.PrimarySite == "" || s.Ledger.Voters == 2) {
		warn("two nodes: both must be up to send links or change anything; with a third, at either site, any one can be offline")
	}
	couldWaitForSecondReplica := s.Replication.Wanted > 1 && s.Replication.Holding > 1 && s.Replication.Away == 0
	if s.Replication.Ack == 1 && couldWaitForSecondReplica {
		warn(`acknowledged data may be on only one disk, although all nodes are up: ` +
			`"valise cluster replication --write-quorum 2" waits for a second replica`)
	}
}

// warnServices adds the warnings of the node's other components.
func (r *Reporter) warnServices(s api.Status, warn warnFunc) {
	if warning := r.Config.Certificate(); warning != "" {
		warn("%s", warning)
	}
	err := r.Cluster.Ledger.View(func(tx *replication.Tx) error {
		failure, err := r.Mailboxes.Failure(tx)
		if failure != "" {
			warn("%s; %s", failure, mailbox.SystemSenderHint)
		}
		return err
	})
	if err != nil {
		warn("cannot read the state of system mail: %v", err)
	}
	if problem := r.Blobs.Scanner.Warning(); problem != "" {
		warn("%s", problem)
	}
	if s.Replication.OneSite > 0 {
		warn("%s stored at one site only, and would be lost with that site",
			errhint.Plural(s.Replication.OneSite, "file is", "files are"))
	}
	if s.Replication.Missing > 0 {
		warn("%s still to be created", errhint.Plural(s.Replication.Missing, "replica", "replicas"))
	}
	if _, _, err := r.Cluster.Keys.SigningKey(); errors.Is(err, keyring.ErrNoKey) {
		warn("this node has no signing key yet: it is waiting for its copy of the ledger")
	}
}

func (r *Reporter) warnBackupKeys(s api.Status, warn func(string, ...any)) {
	var isOutdated bool
	var written time.Time
	err := r.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		isOutdated, err = backup.KeysFileOutdated(tx)
		if err != nil {
			return err
		}
		written, err = backup.NewestComplete(tx)
		return err
	})
	switch {
	case err != nil: // Status has already reported it
	case isOutdated:
		warn(`the organisation's keys have changed since "valise backup keys" ran, ` +
			`so the exported keys may not decrypt new backups. Run it again`)
	case s.Backup.IsZero() && !written.IsZero():
		warn(`no backup can be restored, because the keys were never exported. Run "valise backup keys FILE"`)
	}
}

// ledgerWarning describes a problem with the local ledger, or returns "".
func ledgerWarning(started time.Time, ledger replication.Status, effectOnLinks string) string {
	switch {
	case !ledger.Quorum && !ledger.Confirmed && time.Since(started) < startupGrace:
		return "this node has just started and is looking for the others"
	case !ledger.Quorum:
		return "no quorum: " + effectOnLinks +
			"; attachments cannot be accepted, and nothing can be changed. Start the nodes that are offline. " +
			records.RecoverHint
	case ledger.Age > cluster.StaleAfter:
		return fmt.Sprintf("this node's copy of the ledger is %s old", ledger.Age.Round(time.Second))
	}
	return ""
}

// removeCommands returns the command that removes each unreachable member.
func removeCommands(members []api.MemberStatus) (commands []string) {
	for _, m := range members {
		if !m.Connected && !m.Leaving {
			commands = append(commands, fmt.Sprintf(`"valise cluster remove --force %s"`, cmp.Or(m.Name, m.Node)))
		}
	}
	return commands
}

// warnNames warns of a site or public name that differs between the config and the ledger, and of duplicate node names.
func (r *Reporter) warnNames(warn warnFunc) {
	if own, ok := r.Cluster.Members.Find(r.Cluster.Identity.ID); ok && own.Site != r.Config.Site {
		warn(`the config puts this node at site %s, but the ledger has %s, which takes precedence: `+
			`set site = %q in %s, or run "valise node move --site %s" if the config is right`,
			r.Config.Site, own.Site, own.Site, r.Config.File, r.Config.Site)
	}

	files, app := r.Cluster.PublicNames()
	for _, origin := range append(files, app...) {
		hasSameHost := func(configured string) bool {
			u, err := url.Parse(configured)
			return err == nil && u.Host == origin.Host
		}
		if !slices.ContainsFunc(r.Config.Public, hasSameHost) {
			warn("%s is not in this node's config but is still served: "+
				"keep it in DNS and in the certificate, because existing links and clients use it. "+
				"If it is the new name, set it in [public] on this node too", origin)
		}
	}

	if same := r.Cluster.Members.DuplicateName(); same != "" {
		warn("more than one node is called %s: set a unique name in each node's %s", same, r.Config.File)
	}
}

// warnMembers warns of members that are stale, full, leaving or draining, or that run another version.
func warnMembers(s api.Status, warn warnFunc) {
	var otherVersions []string
	for _, m := range s.Members {
		name := cmp.Or(m.Name, m.Node)
		if s.Ledger.Quorum && !m.Self && m.Stale {
			effect := "it misses changes and cannot make any"
			if m.Role == "voter" {
				effect = "it cannot vote"
			}
			warn(`%s is reachable, but %s, so %s. Its log and "valise status" on that node show why`,
				name, describeLedgerAge(*m.LedgerAge), effect)
		}
		if m.Full {
			warn(`%s has no free space for replicas: free up space there, `+
				`or move them to other nodes ("valise node drain %s")`, name, name)
		} else if s.IsNearlyFull(m) {
			warn(`%s is nearly full, so new replicas go to other nodes where possible: see "valise node capacity"`, name)
		}
		switch {
		case m.Leaving:
			warn("%s is being removed from the cluster", name)
		case m.Drained && m.Left > 0:
			warn("%s is being drained: %s on it", name,
				errhint.Plural(m.Left, "stored file still depends", "stored files still depend"))
		case m.Drained:
			warn("%s is drained: nothing depends on it", name)
		case m.Witness && m.Left > 0:
			warn("%s has become a witness: %s on it",
				name, errhint.Plural(m.Left, "stored file still depends", "stored files still depend"))
		}
		if m.Program != "" && m.Program != s.Program {
			otherVersions = append(otherVersions, name+" runs "+m.Program)
		}
	}
	if len(otherVersions) > 0 {
		warn("versions differ: this node runs %s, %s", s.Program, strings.Join(otherVersions, ", "))
	}
}

// ledgerIsStale reports whether a member's ledger is stale enough for a warning. A negative age means that it has never
// been confirmed, which is normal just after a start.
func ledgerIsStale(age float64, started time.Time) bool {
	if age < 0 {
		return time.Since(started) > cluster.StaleAfter
	}
	return age > cluster.StaleAfter.Seconds()
}

func describeLedgerAge(age float64) string {
	if age < 0 {
		return "has had no ledger since it started"
	}
	return fmt.Sprintf("its copy of the ledger is %s old", (time.Duration(age) * time.Second))
}

// started returns when the node started, by what the machine's clock shows now.
func (r *Reporter) started() time.Time {
	started := time.Now().Add(-r.Cluster.ClockWatch.Status().Uptime)
	if started.Round(0).Sub(r.Cluster.Started).Abs() < cluster.MaxSkew {
		return r.Cluster.Started
	}
	return started
}
