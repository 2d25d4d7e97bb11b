package node

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/fdpool"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/base/release"
	"github.com/valise-mail/valise/internal/base/syslimits"
	"github.com/valise-mail/valise/node/accounts"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/journal"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/cluster/datadir"
	"github.com/valise-mail/valise/node/directory"
	"github.com/valise-mail/valise/node/directory/ldapsync"
	"github.com/valise-mail/valise/node/drive/changefeed"
	"github.com/valise-mail/valise/node/drive/folders"
	"github.com/valise-mail/valise/node/drive/membership"
	"github.com/valise-mail/valise/node/drive/uploads"
	"github.com/valise-mail/valise/node/federation/protocol"
	"github.com/valise-mail/valise/node/federation/relay"
	"github.com/valise-mail/valise/node/federation/trust"
	"github.com/valise-mail/valise/node/health/status"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/dlp"
	"github.com/valise-mail/valise/node/links/linkaccess"
	"github.com/valise-mail/valise/node/links/linknotices"
	"github.com/valise-mail/valise/node/links/publisher"
	"github.com/valise-mail/valise/node/mail/mailstats"
	"github.com/valise-mail/valise/node/mail/outbox"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/retention"
	"github.com/valise-mail/valise/node/search"
	"github.com/valise-mail/valise/node/search/indexer"
	"github.com/valise-mail/valise/node/slim"
	"github.com/valise-mail/valise/node/slim/archive"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/node/web/partnerapi"
	"github.com/valise-mail/valise/replication"
)

// This file creates the components and connects them. It opens nothing.

// newNode creates the components and wires them together, without opening anything.
func newNode(c Config) (*Node, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}

	n := &Node{cfg: c, lifecycle: lifecycle.New(c.log())}
	n.isolateIfTrial()
	c = n.cfg
	n.settings = &settings{current: c, reloaded: make(chan struct{}, 1)}
	n.servers.budget = budgetFor(memoryLimit()).capToDescriptors(syslimits.Descriptors())
	n.servers.web.Lifecycle = n.lifecycle
	n.lifecycle.Hint = errhint.Of
	n.lifecycle.Expected = func(err error) bool { return errors.Is(err, cluster.ErrLeft) }

	// The components' callbacks may refer to components that are created later. They run only after newNode returns.
	n.wireStorage(c)
	n.wireUserServices(c)
	n.wireSearch(c)
	n.wireFederation(c)
	n.wireOperations(c)
	n.wireHealth()
	n.lifecycle.IsLeader = n.Cluster.IsLeader
	n.lifecycle.Excused = n.hasClusterCause

	rand.Read(n.Cluster.Run[:]) // a random ID for this run of the node
	return n, nil
}

// hasClusterCause reports whether a job has failed for lack of a quorum or of agreeing clocks, which have their own checks.
func (n *Node) hasClusterCause(err error) bool {
	ledger := n.Cluster.Ledger // nil on a blocks-only node
	return errors.Is(err, cluster.ErrClocks) || ledger != nil && !ledger.Status().Quorum
}

// wireStorage creates the lowest components: the cluster state, the audit log and the storage of file contents.
func (n *Node) wireStorage(c Config) {
	clock := c.newClockWatch()
	n.Cluster = &cluster.Cluster{
		Lifecycle:     n.lifecycle,
		Log:           c.log(),
		FS:            c.fs(),
		MachineClock:  clock.Now,
		ClockWatch:    clock,
		WrapBatchSize: cluster.DefaultWrapBatchSize,
		Self: cluster.Self{
			Dir:              c.Dir,
			Name:             c.name(),
			Program:          release.Version,
			ConfiguredSite:   c.Site,
			FilesAddress:     c.Listen.Files,
			Advertise:        c.Advertise,
			AddressOverrides: c.FoundAt,
			ShortIntervals:   c.TestHooks.Fast, // a test hook that shortens timers
			StoreID:          func() [16]byte { return n.Blobs.Store.ID() },
			FreeSpace:        c.freeSpace,
			MeasureDisk:      n.measureDisk,
			LowOnSpace:       func() bool { return n.Reporter.DiskFull() },
			AssessingDamage:  func() bool { return n.Blobs.Assessing() || n.bucketConfirmed().IsZero() },

			OwnBucketConfirmed: n.bucketConfirmed,
		},
	}

	n.AuditLog = auditlog.New(n.Cluster, n.lifecycle)
	n.MailStats = &mailstats.Service{Cluster: n.Cluster}
	n.Cluster.FlushAuditLogs = func(ctx context.Context, members ...cluster.Member) {
		n.MailStats.Collect(ctx, members...)
		n.AuditLog.FlushAll(ctx, members...)
	}
	n.Blobs = &blobs.Service{
		Cluster:       n.Cluster,
		Lifecycle:     n.lifecycle,
		DownloadLimit: fdpool.NewLimit(n.servers.budget.openFiles),
		UploadSlots:   blobs.NewSlots(n.servers.budget.messages/2, c.spoolDir()),
		MailSlots:     blobs.NewSlots(n.servers.budget.messages/2, c.spoolDir()),
		Config: blobs.Config{
			CollectEvery: time.Duration(c.Store.CollectEvery),
			ScrubEvery:   time.Duration(c.Store.ScrubEvery),
			ScrubRate:    int64(c.Store.ScrubRate),
			RepairRate:   n.settings.repairRate,
			CacheSize:    int64(c.Store.CacheSize),
			Scan: blobs.ScanPolicy{
				Clamd:              c.Scan.Clamd,
				ICAP:               c.Scan.icapClient(),
				AllowIfUnavailable: c.Scan.Away == failOpen,
				AllowIfIncomplete:  c.Scan.Unfinished == failOpen,
				MaxSize:            c.Scan.maxSize(),
				RelaxesLinkUploads: c.Scan.LinkUploads == failOpen,
			},
			SpoolDir:       c.spoolDir(),
			Dial:           n.dialReadOnly,
			ShortIntervals: c.TestHooks.Fast,
		},
		RecordEvent:    n.AuditLog.RecordWhenOpen,
		FinishAccounts: func(ctx context.Context) error { return n.Accounts.FinishDeletions(ctx) },
	}
	n.Blobs.ReadCache = n.Blobs.NewReadCache(c.readCacheConfig())
	n.AuditLog.Blobs = n.Blobs
}

func (n *Node) measureDisk() (cluster.DiskUsage, error) {
	free, err := n.Cluster.FreeSpace()
	if err != nil {
		return cluster.DiskUsage{}, err
	}
	used, err := n.Blobs.Store.KeptBytes()
	return cluster.DiskUsage{
		Used:      used,
		Available: max(0, free+n.Blobs.ReadCache.Files.Size()-n.Reporter.Config.Reserve),
		InBucket:  n.Blobs.Store.BucketStatus().Bytes,
	}, err
}

// spaceForReplicas returns the free disk space. If that is low, it first evicts cached blocks, so that the store never
// rejects a block because of them.
func (n *Node) spaceForReplicas() (int64, error) {
	free, err := n.cfg.freeSpace()
	if err != nil || !n.cfg.tooFullForReadCache(free) {
		return free, err
	}
	n.Blobs.ReadCache.Files.Shrink()
	return n.cfg.freeSpace()
}

// bucketConfirmed implements cluster.Self.OwnBucketConfirmed.
func (n *Node) bucketConfirmed() time.Time {
	if mover := n.Blobs.Mover.Load(); mover != nil {
		return mover.Confirmed()
	}
	return time.Now()
}

// wireUserServices creates the components for users' mail, links, drives and accounts.
func (n *Node) wireUserServices(c Config) {
	n.Mailboxes = &mailbox.Mailboxes{
		Cluster: n.Cluster, AuditLog: n.AuditLog, Lifecycle: n.lifecycle, CheckRestoreFinished: links.CheckRestoreFinished,
		Config: mailbox.Config{
			Organisation:    c.Organisation,
			Hostname:        c.mailHostname(),
			System:          c.Mail.System,
			DailyMessages:   c.Mail.DailyMessages,
			DailyRecipients: c.Mail.DailyRecipients,
			MaxStaleness:    time.Duration(c.Ledger.MaxStaleness),
			Dial:            c.dial,
		},
	}

	n.Links = &links.Links{
		App:       n.appOrigin,
		Cluster:   n.Cluster,
		Blobs:     n.Blobs,
		AuditLog:  n.AuditLog,
		Mailboxes: n.Mailboxes,
		Lifecycle: n.lifecycle,
		Origin:    n.filesOrigin,
		DLP: &dlp.Checker{
			Blobs: n.Blobs, AuditLog: n.AuditLog, Mailboxes: n.Mailboxes, Lifecycle: n.lifecycle,
			Language: c.pageLanguage(), App: n.appOrigin, Now: n.Cluster.Now, Log: n.Cluster.Log,
		},

		InternalDomains: n.internalDomains,

		Config: links.Config{
			Organisation:   c.Organisation,
			Language:       c.pageLanguage(),
			MaxStaleness:   time.Duration(c.Ledger.MaxStaleness),
			Dial:           c.dial,
			ShortIntervals: c.TestHooks.Fast,
		},
	}
	n.LinkNotices = linknotices.New(n.Links)
	n.Library = linkaccess.New(n.Links, n.LinkNotices)
	n.Publisher = &publisher.Publisher{Core: n.Links, Notices: n.LinkNotices}
	n.Fallback = &publisher.Fallback{Core: n.Links}
	n.wireDrives(c)

	n.Outbox = outbox.New(n.Mailboxes, n.Blobs, outbox.Config{
		Hostname:       c.mailHostname(),
		Language:       c.Language,
		RetryFor:       time.Duration(c.Mail.RetryFor),
		Lease:          c.TestHooks.Lease,
		Dial:           c.dial,
		ShortIntervals: c.TestHooks.Fast,
	})

	n.Accounts = &accounts.Accounts{
		Cluster: n.Cluster, Mailboxes: n.Mailboxes, AuditLog: n.AuditLog, Lifecycle: n.lifecycle,
		Config: accounts.Config{
			Origin:     n.appOrigin,
			HasNoPages: func() bool { return n.servers.app == "" && c.Public.App == "" },
			Dial:       n.dialReadOnly,
		},
	}
	n.Directory = directory.Service{Cluster: n.Cluster, Accounts: n.Accounts, Members: n.Folders.Members, Origin: n.appOrigin}
	n.LDAP = ldapsync.New(n.Directory)
	n.Slimming = n.newSlimmingService()
}

func (n *Node) wireDrives(c Config) {
	resumable := &uploads.Uploads{Cluster: n.Cluster, Blobs: n.Blobs, Lifecycle: n.lifecycle}
	n.Folders = &folders.Folders{
		Cluster:   n.Cluster,
		Blobs:     n.Blobs,
		Links:     n.Links,
		AuditLog:  n.AuditLog,
		Lifecycle: n.lifecycle,
		Uploads:   resumable,
		Feed:      &changefeed.Feed{Cluster: n.Cluster, Lifecycle: n.lifecycle, Uploads: resumable, RestoredAt: links.RestoredAt},
		Members: &membership.Members{
			Cluster: n.Cluster, Lifecycle: n.lifecycle, Mailboxes: n.Mailboxes, Language: c.pageLanguage(), App: n.appOrigin,
			AccessChanged: resumable.CancelDenied, InternalDomains: n.internalDomains,
		},
		RecordReceived: n.LinkNotices.RecordUpload,
		// Deletion receipts list the backups that may still contain the deleted file.
		Backups: backup.MayContain, BackupBlocks: backup.MayContainBlocks,
	}
	n.Folders.Feed.PlaceFolders = n.Folders.Members.PlaceFolders
	resumable.WakeMembers = n.Folders.Feed.Wake
	resumable.DestinationOf = n.Folders.DestinationOf
}

func (n *Node) newSlimmingService() *slim.Service {
	return &slim.Service{
		Cluster:   n.Cluster,
		Mailboxes: n.Mailboxes,
		Blobs:     n.Blobs,
		IsBackedUp: func(tx *replication.Tx, at time.Time, index uint64) bool {
			return backup.Contains(tx, at, index, n.Cluster.Now())
		},
		IsKeyBackedUp:      func(tx *replication.Tx, key []byte) bool { return backup.ContainsKey(tx, key, n.Cluster.Now()) },
		IsBackupContinuous: func(tx *replication.Tx) (bool, error) { return n.Backups.IsContinuous(tx) },
		AwaitBackup: func(ctx context.Context, key []byte, onWait func()) error {
			return n.Backups.AwaitScheduledBackup(ctx, key, onWait)
		},
		Archive: func() archive.Config {
			current, _ := n.settings.get()
			return archive.Config{
				Library:   n.Library,
				Threshold: int64(current.Mail.Threshold),
				Never:     current.Mail.Never,
				SpoolDir:  n.cfg.spoolDir(),
				Language:  n.cfg.Language,
			}
		},
	}
}

func (n *Node) wireSearch(c Config) {
	x := &indexer.Indexer{
		Cluster: n.Cluster, Blobs: n.Blobs, Disabled: c.Search.DisableIndex,
		Dir:           c.fs().PathJoin(c.Dir, datadir.Store, "search-index"),
		CountMessages: n.countMessages, Converters: &n.servers.converters,
		LowOnSpace: func() bool {
			const margin = 32 << 20 // for a few segments
			free, err := n.spaceForReplicas()
			return err == nil && free < int64(c.Store.Reserve)+margin
		},
	}
	n.Blobs.PruneDerived = func(ctx context.Context) error {
		if previews := n.servers.previews.Load(); previews != nil {
			previews.Forget()
		}
		return x.Prune(ctx)
	}
	n.Folders.Searcher = search.New(x, n.Links, int(min(memoryLimit()/6, 512<<20)))
}

// countMessages returns the number of messages that this node has relayed.
func (n *Node) countMessages() int64 {
	figures := n.MailStats.SinceStart()
	return figures.Actual.Messages + figures.Forecast.Messages
}

// federation holds the components for partner organisations.
type federation struct {
	registry *trust.Registry
	relay    *relay.Relay
	issuer   *partnerapi.Server
}

// wireFederation creates the components for partner organisations, except the relay, which needs the open ledger.
func (n *Node) wireFederation(c Config) {
	registry := &trust.Registry{
		Network:    protocol.Network{Dial: c.TestHooks.Dial, Roots: c.TestHooks.Roots},
		Origin:     n.filesOrigin,
		OwnDomains: append([]string{c.Organisation}, c.Mail.Internal...),
		Restoring:  n.Links.AreClosed,
	}
	n.federation = federation{
		registry: registry,
		issuer:   partnerapi.New(partnerapi.Config{Registry: registry, Library: n.Library, MaxStreams: n.servers.budget.partnerTransfers()}),
	}
}

// wireOperations creates the components for retention, backups and status reports.
func (n *Node) wireOperations(c Config) {
	n.Retention = retention.New(n.Cluster)
	n.Backups = &backup.Backups{
		Cluster:   n.Cluster,
		Blobs:     n.Blobs,
		Links:     n.Links,
		AuditLog:  n.AuditLog,
		Lifecycle: n.lifecycle,
		Journal:   &journal.Journal{Cluster: n.Cluster, Links: n.Links, File: n.journalPath(), ExportRecipient: backup.ExportRecipient},
		Plan:      n.backupPlan,
	}
	n.Schedule = &backup.Schedule{Backups: n.Backups, Plan: n.backupPlan}

	n.Reporter = &status.Reporter{
		Cluster: n.Cluster, Blobs: n.Blobs, Links: n.Links, Mailboxes: n.Mailboxes, Retention: n.Retention,
		Fallback: n.Fallback,
		Config: status.Config{
			Organisation: c.Organisation,
			Site:         c.Site,
			File:         ConfigName,
			SpoolDir:     c.spoolDir(),
			Reserve:      int64(c.Store.Reserve),
			Free:         c.freeSpace,
			Servers: func() api.ListenersStatus {
				listeners := &n.servers
				return api.ListenersStatus{
					SMTP:    listeners.smtp,
					SMTPS:   listeners.smtps,
					Files:   listeners.files,
					App:     listeners.app,
					Metrics: listeners.metrics,
				}
			},
			DescriptorWarning: n.servers.budget.descriptorWarning(),
			Public:            []string{c.Public.Files, c.Public.App},
			Certificate:       n.servers.certificateWarning,
		},
	}
}
