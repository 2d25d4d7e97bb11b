package node

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/pelletier/go-toml/v2"

	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/format/units"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/cluster"
)

// ConfigName is the name of the config file in the data directory.
const ConfigName = "valise.toml"

// A Size is a number of bytes, written as "256KiB", "25MiB", "1GiB" or plain bytes.
type Size = units.Size

// A Duration is a time.Duration that is written as text, such as "30s".
type Duration = units.Duration

// Config is the configuration of one node: the contents of valise.toml, and some fields that only Go code can set.
type Config struct {
	// Dir is the data directory. It comes from the command line, not from the file.
	Dir string `toml:"-"`
	// File is the path that the config was loaded from and that a reload reads. It is "" for a config built in code.
	File string `toml:"-"`

	Organisation string   `toml:"organisation" comment:"The name of the organisation, usually its domain. Recipients see it on download pages."`
	Site         string   `toml:"site" comment:"The physical location of this node. A site is a failure domain: all its nodes may fail together."`
	Name         string   `toml:"name,omitempty" comment:"The name of this node in \"valise status\". If it is not set, the name of the site is used."`
	Language     string   `toml:"language" comment:"The default language, such as en, fr or zh-TW. It is used for the text that Valise adds to a message if the message's language cannot be detected, and for web pages if the browser requests no supported language. The web app exists only in en, de, es, fr and zh-CN, and the console only in en, de and zh-CN."`
	Advertise    []string `toml:"advertise" comment:"The host names or IP addresses, without ports, at which other nodes can reach this node. If empty, the listen addresses are used."`

	Listen Listen       `toml:"listen" comment:"The addresses that this node listens on, as host:port. An empty address disables that listener, but \"libp2p\" and \"ledger\" are required. On addresses other than loopback, SMTP and the web servers need a certificate."`
	Public Public       `toml:"public" comment:"The two public URLs of the cluster. Links contain them, and requests for other host names are rejected, except for former public host names."`
	TLS    TLS          `toml:"tls" comment:"The certificate for SMTP and the web servers."`
	Mail   Mail         `toml:"mail" comment:"How the mail gateway handles messages and their attachments."`
	Scan   ScanConfig   `toml:"scan" comment:"Virus scanning, with ClamAV's clamd or an ICAP service."`
	Store  StoreConfig  `toml:"store" comment:"How this node uses its disk and memory."`
	Search SearchConfig `toml:"search" comment:"Searching inside documents."`
	Ledger LedgerConfig `toml:"ledger" comment:"This node's copy of the ledger, the metadata database that all full nodes share."`
	Backup BackupConfig `toml:"backup" comment:"Scheduled backups and the revocation journal."`
	Check  CheckConfig  `toml:"check" comment:"Settings for \"valise check\", the console, and the alerts that are emailed to administrators."`

	FoundAt map[string]string `toml:"found-at,omitempty" commented:"true" comment:"The new addresses of other nodes, by node name, for example paris = '192.0.2.7'. Use this if all nodes have changed their addresses at once and cannot find each other. The ports stay the same. You can remove it once the nodes have reconnected."`

	// Replication is the initial replication policy, used by Init. The policy is stored in the ledger and applies to all
	// nodes; "valise cluster replication" changes it later.
	Replication ReplicationConfig `toml:"-"`

	// Passphrase is called to obtain the passphrase if the node key is encrypted. It may be nil.
	Passphrase func(ctx context.Context) (string, error) `toml:"-"`
	// NewPassphrase encrypts the key that Init and Join generate. If it is empty, the key is stored unencrypted.
	NewPassphrase string `toml:"-"`

	TestHooks TestHooks    `toml:"-"`
	Logger    *slog.Logger `toml:"-"`

	// ClusterConnectors lists the kinds of connector that other nodes have. Only Join sets it, for SetupNotes.
	ClusterConnectors []string `toml:"-"`
}

// Listen holds listen addresses as host:port. An empty address disables that server. Libp2p and Ledger are required.
type Listen struct {
	SMTP    string `toml:"smtp" comment:"SMTP submission for mail clients, with STARTTLS."`
	SMTPS   string `toml:"smtps" comment:"SMTP submission with implicit TLS, usually on port 465. It needs a certificate, even on loopback."`
	Files   string `toml:"files" comment:"The web server from which recipients download files."`
	App     string `toml:"app" comment:"The web server for login, the drive and the API. It can have the same address as \"files\"; requests are then routed by their public host name."`
	HTTP    string `toml:"http" comment:"Plain HTTP, usually on port 80. It redirects browsers to HTTPS, and answers ACME http-01 challenges."`
	Metrics string `toml:"metrics" comment:"The read-only endpoints /metrics, /healthz, /readyz and /freshz."`
	Libp2p  string `toml:"libp2p" comment:"Transfers of file data between nodes."`
	Ledger  string `toml:"ledger" comment:"Replication of the ledger between nodes. It has its own port so that large transfers cannot delay it."`
}

// Public holds the two public origins. They are set at init and are the same on every node, except on loopback, where
// each node has its own ports.
type Public struct {
	Files          string   `toml:"files" comment:"The public URL for links, such as https://files.example.org. If empty, plain HTTP and the address of listen.files are used."`
	App            string   `toml:"app" comment:"The public URL for login and the drive. If empty, plain HTTP and the address of listen.app are used."`
	TrustedProxies []string `toml:"trusted-proxies" comment:"The networks of reverse proxies whose X-Forwarded-For header is trusted."`
	ProxyProtocol  []string `toml:"proxy-protocol" comment:"The networks of load balancers that start each connection to the SMTP and web ports with a PROXY protocol header."`
}

// TLS configures the certificate for SMTP and the web servers.
type TLS struct {
	Cert       string `toml:"cert" comment:"The certificate, as a PEM file. Relative paths are resolved against the data directory."`
	Key        string `toml:"key" comment:"The certificate's private key, as a PEM file. Relative paths are resolved against the data directory."`
	SelfSigned bool   `toml:"self-signed" comment:"If true, the node generates a self-signed certificate when it starts. Use this only for trials, because mail clients and browsers show a warning."`

	ACME          bool   `toml:"acme" comment:"If true, one certificate for all nodes is obtained from the authority in \"acme-directory\", and you accept that authority's terms. It covers the two public host names, \"mail.hostname\" and \"acme-names\"."`
	ACMEDirectory string `toml:"acme-directory" comment:"The directory URL of the ACME certificate authority. If empty, Let's Encrypt is used."`
	ACMEEmail     string `toml:"acme-email" comment:"The contact address that is given to the certificate authority."`
	ACMENames     string `toml:"acme-names" comment:"Additional host names for the certificate, separated by commas, such as former public names or autoconfig.example.org."`
	ACMEChallenge string `toml:"acme-challenge" comment:"How the authority validates the names. With \"tls-alpn-01\" (used if empty), it connects to port 443. With \"http-01\", it connects to port 80 (listen.http). With \"dns-01\", it queries DNS, so no node has to be reachable from the internet."`
	ACMEHook      string `toml:"acme-dns-hook" comment:"For dns-01, a program that manages the TXT record. It is run as \"HOOK present NAME VALUE\", and must create the record and exit once the record is visible. It is later run as \"HOOK cleanup NAME VALUE\"."`
}

// Mail configures the mail gateway.
type Mail struct {
	Hostname   string   `toml:"hostname" comment:"The host name that this node uses in EHLO and in Received headers. If empty, the organisation's name is used."`
	MaxMessage Size     `toml:"max-message" comment:"The maximum size of a submitted message, advertised with the SMTP SIZE extension. The next hop receives only the smaller message with links."`
	Restore    bool     `toml:"restore" comment:"If true, Valise keeps the data that \"valise message restore\" needs to restore a message with its attachments. If false, this data is not kept for new messages."`
	System     string   `toml:"system" comment:"This node's sender address for codes, invitations, notices and alerts. It is used if the cluster has no system sender (\"valise setup --system-sender\"), or if that fails. Set its server with \"valise mailbox add\"."`
	Links      string   `toml:"links" comment:"With \"shared\", all recipients of a message get the same link. With \"each\", every recipient gets a separate link."`
	RetryFor   Duration `toml:"retry-for" comment:"If \"links\" is \"each\", how long to retry copies that the mail server does not accept. The sender gets a delay notice after four hours, and a list of the failed recipients when Valise gives up."`
	SpoolDir   string   `toml:"spool-dir" comment:"The directory for messages and uploads in progress, which are stored encrypted. Relative paths are resolved against the data directory. If empty, the data directory is used."`

	Threshold       Size       `toml:"threshold" comment:"Attachments are replaced with links if they exceed this size, either individually or together with the other attachments of the message."`
	Never           []string   `toml:"never" comment:"Attachments that match these file name patterns or media types always stay in the message, regardless of size, such as \"*.key\" or \"image/*\"."`
	Always          []string   `toml:"always" comment:"Attachments that match these file name patterns or media types always become links, regardless of size. If an attachment matches both lists, it stays in the message."`
	Internal        []string   `toml:"internal" comment:"The domains whose recipients count as internal in mail rules. If empty, the organisation's name is used."`
	AttachTags      []string   `toml:"attach-tags" comment:"If a subject starts with one of these words in square brackets, the attachments stay in the message, and the tag is removed. Letter case is ignored. An empty list turns this off."`
	LinkTags        []string   `toml:"link-tags" comment:"Like \"attach-tags\", but attachments of any size become links."`
	Rules           []MailRule `toml:"rule,omitempty" commented:"true" comment:"Rules that override the [mail] settings for some messages. Only the first rule that matches a message applies."`
	DailyMessages   int        `toml:"daily-messages" comment:"The maximum number of messages that one account can send per day, which limits the damage from a stolen password. The limit applies to all nodes together; they exchange their counts every two seconds. 0 means unlimited."`
	DailyRecipients int        `toml:"daily-recipients" comment:"The maximum number of recipients that one account can send to per day. 0 means unlimited."`

	Intro map[string]string `toml:"intro,omitempty" commented:"true" comment:"Your own text for the line above the links in a message, by language."`

	Filters []Filter `toml:"filter,omitempty" commented:"true" comment:"Listeners for mail servers (MTAs) that pass their mail through Valise as a content filter or milter."`
}

// A MailRule overrides, for the messages that it matches, which attachments become links. Omitted settings are taken
// from [mail].
type MailRule struct {
	From       []string        `toml:"from,omitempty" comment:"The rule matches senders in these domains, such as \"example.org\" or \"*.example.org\". If omitted, it matches all senders."`
	To         mailgw.Audience `toml:"to,omitempty" comment:"With \"internal\", the rule matches if all recipients are internal. With \"external\", it matches if at least one is not. If omitted, it matches both."`
	Recipients []string        `toml:"recipients,omitempty" comment:"The rule matches if at least one recipient matches these domains or addresses, such as \"*@fax.example.org\". If omitted, it matches all recipients."`
	Threshold  *Size           `toml:"threshold,omitempty" comment:"Overrides \"threshold\" in [mail]."`
	Never      []string        `toml:"never,omitempty" comment:"Attachments that stay in the message, as in [mail]. The pattern \"*\" matches all attachments."`
	Always     []string        `toml:"always,omitempty" comment:"Attachments that become links, as in [mail]. The pattern \"*\" matches all attachments."`
	Links      string          `toml:"links,omitempty" comment:"Overrides \"links\" in [mail] with \"shared\" or \"each\"."`
}

// A Filter is a listener for an MTA that passes its mail through Valise. See docs/admin/mail-filters.md.
type Filter struct {
	Listen      string   `toml:"listen" comment:"The address to listen on: host:port, or unix:PATH for a socket that only its group can use."`
	Protocol    string   `toml:"protocol" comment:"The protocol that the MTA uses: \"smtp\", \"lmtp\" or \"milter\". LMTP returns a separate reply for each recipient. A milter does not use \"next-hop\", \"login\" or \"client-ca\". With \"microsoft365\" or \"google\", the filter is a connector for that mail host."`
	Direction   string   `toml:"direction" comment:"With \"out\", attachments are replaced in mail from users who logged in to the MTA. With \"in\", they are replaced in mail to users who have a Valise account, and those users then own the files."`
	NextHop     string   `toml:"next-hop" comment:"Where all mail is forwarded: host:port or unix:PATH, with the prefix \"lmtp:\" for an LMTP server. A server on another machine must support STARTTLS."`
	Login       string   `toml:"login,omitempty" comment:"How the MTA reports the authenticated user. With \"received\", it does so in its own Received header, as Postfix does with smtpd_sasl_authenticated_header = yes. With \"xclient\", it uses XCLIENT LOGIN."`
	LoginDomain string   `toml:"login-domain,omitempty" comment:"The domain that is appended to user names without an @."`
	Untouched   []string `toml:"untouched,omitempty" comment:"Recipients whose incoming mail keeps its attachments. List everyone who forwards their mail automatically."`
	AuthServID  string   `toml:"authserv-id,omitempty" comment:"The MTA's name in Authentication-Results headers. DKIM-signed incoming mail keeps its attachments unless the MTA has already verified the signature."`
	Peers       []string `toml:"peers,omitempty" comment:"The networks of MTAs on other machines. Except with the milter protocol, they must use TLS, with a client certificate issued by \"client-ca\". For a connector, these are the only networks that may send mail; if empty, all may."`
	ClientCA    string   `toml:"client-ca,omitempty" comment:"The authority that issues the client certificates of peers, as a PEM file. Relative paths are resolved against the data directory. A connector uses the system's authorities by default."`

	SecretFile     string   `toml:"secret-file,omitempty" comment:"For a connector, the file with the accepted values of the X-Valise-Secret header, one per line. Changes to the file apply immediately."`
	Tenant         string   `toml:"tenant,omitempty" comment:"For Microsoft 365, your tenant ID."`
	ClientName     string   `toml:"client-name,omitempty" comment:"For a connector, the name that the host's certificate must have. If empty, it is mail.protection.outlook.com for Microsoft 365, and Google needs no certificate."`
	Domains        []string `toml:"domains,omitempty" comment:"For a connector, the domains whose senders get links. If empty, mail.internal is used."`
	CreateAccounts bool     `toml:"create-accounts,omitempty" comment:"If true, a connector creates an account when an address in these domains first sends an attachment."`
	User           string   `toml:"user,omitempty" comment:"For a connector, the user name for SMTP AUTH at the next hop."`
	PasswordFile   string   `toml:"password-file,omitempty" comment:"The file with that user's password. It is read when the node starts."`
}

// ScanConfig configures the virus scanner. Each node can use its own.
type ScanConfig struct {
	Clamd        string `toml:"clamd" comment:"The address of ClamAV's clamd: host:port, or unix:PATH. Uploads are sent to it unencrypted. If this and icap are empty, nothing is scanned."`
	ClamdMaxSize Size   `toml:"clamd-max-size" comment:"The size up to which clamd scans a file: the lower of its StreamMaxLength and MaxFileSize. It limits each file that is uploaded through a link."`
	ICAP         string `toml:"icap" comment:"The URL of an ICAP service to use instead of clamd: icap://HOST[:PORT]/SERVICE, or icaps:// for TLS. Test it with \"valise scan test\"."`
	ICAPMethod   string `toml:"icap-method" comment:"How files are submitted to that service: \"RESPMOD\" or \"REQMOD\"."`
	ICAPMaxSize  Size   `toml:"icap-max-size" comment:"The size up to which that service scans a file. It is required, because services silently pass larger files."`
	Away         string `toml:"away" comment:"What happens while the scanner is unreachable: \"fail-closed\" rejects all attachments and files, and \"fail-open\" accepts them unscanned."`
	Unfinished   string `toml:"unfinished" comment:"What happens to a user's file or an attachment that cannot be scanned completely, because it exceeds icap-max-size, clamd's StreamMaxLength or another limit: \"fail-open\" accepts it, and \"fail-closed\" rejects it."`
	LinkUploads  string `toml:"link-uploads" comment:"What happens to an outsider's upload through a link that cannot be scanned completely, also because it is encrypted or an unknown archive: \"fail-closed\" rejects it, and \"fail-open\" treats it like a user's file."`
}

// maxSize returns the stated limit of the scanner that is in use.
func (c *ScanConfig) maxSize() int64 {
	if c.ICAP != "" {
		return int64(c.ICAPMaxSize)
	}
	return int64(c.ClamdMaxSize)
}

func (c *ScanConfig) isOn() bool { return c.Clamd != "" || c.ICAP != "" }

func (c *ScanConfig) icapClient() icap.Client {
	if c.ICAP == "" {
		return icap.Client{}
	}
	return icap.Client{URL: c.ICAP, Method: c.ICAPMethod, MaxSize: int64(c.ICAPMaxSize)}
}

const (
	failOpen   = "fail-open"
	failClosed = "fail-closed"
)

// StoreConfig configures this node's block store.
type StoreConfig struct {
	Reserve Size `toml:"reserve" comment:"Free disk space that is reserved for the ledger. The node stops storing files when free space falls below this amount."`
	Cache   Size `toml:"cache" comment:"The amount of memory for the read cache that the node's databases (the ledger and the block index) share."`

	CacheSize    Size     `toml:"cache-size" comment:"The amount of disk space for caching blocks that were fetched from other nodes, and the previews of mailed files."`
	CollectEvery Duration `toml:"collect-every" comment:"The interval between garbage collections, which free unreferenced blocks. They run more often while a deletion is pending."`
	ScrubEvery   Duration `toml:"scrub-every" comment:"The interval between the end of one scrub and the start of the next. A scrub reads all blocks to find and repair disk damage. \"0s\" disables automatic scrubs."`
	ScrubRate    Size     `toml:"scrub-rate" comment:"The maximum amount of data that a scrub reads per second."`
	RepairRate   Size     `toml:"repair-rate" comment:"The maximum amount of data that this node fetches per second to create or repair its replicas. \"0B\" means unlimited."`

	PartnerCacheSize Size `toml:"partner-cache-size" comment:"The amount of disk space for caching the encrypted files of each partner organisation. \"0B\" disables these caches."`

	S3URL             string `toml:"s3-url" comment:"The location, as s3://BUCKET/PREFIX, to which this node moves its finished pack files. Each node needs its own prefix, and replicas in one bucket count as one. Blocks that are read from the bucket are cached in an additional cache-size of disk space. If empty, all blocks stay on the disk."`
	S3Endpoint        string `toml:"s3-endpoint" comment:"The URL of the S3 server for pack files, such as https://s3.example.org. If empty, AWS_ENDPOINT_URL is used, or Amazon S3 if a region is set."`
	S3Region          string `toml:"s3-region" comment:"The region of that bucket. If empty, AWS_REGION or the region that the server reports is used."`
	S3CredentialsFile string `toml:"s3-credentials-file" comment:"A file in the format of ~/.aws/credentials. Relative paths are resolved against the data directory. If empty, the standard AWS credential sources are used."`
	S3Recall          bool   `toml:"s3-recall" comment:"If true, the node moves its blocks from the bucket back to the disk."`
	S3Adopt           string `toml:"s3-adopt" comment:"The name of the object under PREFIX/claims/. At its next start, the node takes the prefix over from that claim and rebuilds its block index from the bucket. Use it after the store directory was lost or rolled back, or to give up the objects of an emptied prefix, and remove it afterwards. \"valise check\" shows the value."`
}

// SearchConfig configures the search index.
type SearchConfig struct {
	DisableIndex bool `toml:"disable-index" comment:"Stops this node from indexing the contents of documents, and deletes its index. Searches still cover names, subjects and correspondents. Use the same value on all nodes."`
}

// LedgerConfig configures this node's copy of the ledger.
type LedgerConfig struct {
	MaxStaleness Duration `toml:"max-staleness" comment:"The node rejects links and mail when its copy of the ledger is older than this. Below this limit, a node that is cut off may still accept links and credentials that were revoked elsewhere. With \"0s\", the node keeps serving and only reports the age."`
}

// BackupConfig configures scheduled backups and the revocation journal.
type BackupConfig struct {
	Journal string `toml:"journal" comment:"The revocation journal, a file to which this node appends revocations and deletions. A restore needs it to know which links must stay revoked, so keep a copy separate from your backups. Relative paths are resolved against the data directory. If empty, the journal is written only to the backup."`

	Dir   string   `toml:"dir" comment:"The target of scheduled backups: a directory that already exists, or s3://BUCKET/PREFIX. The node also writes the revocation journal there. Set it on one node only. If empty, no backups are scheduled."`
	Every Duration `toml:"every" comment:"The interval between scheduled backups. The minimum is \"10m\"."`
	Keep  Duration `toml:"keep" comment:"How long you retain copies of the backup directory. Deletion receipts use this to state when the last backup containing a deleted file expires. \"0s\" omits that date."`

	KeepLast    int `toml:"keep-last" comment:"The number of newest backup generations to keep in dir. If this and the next four settings are 0, the target keeps the policy that it has. A target without one keeps the last 10, 24 hourly, 7 daily, 4 weekly and 12 monthly generations."`
	KeepHourly  int `toml:"keep-hourly" comment:"The number of hours for which the last generation of each hour is kept, such as 24. Use it with every = \"1h\"."`
	KeepDaily   int `toml:"keep-daily" comment:"The number of days for which the last generation of each day is kept, such as 7."`
	KeepWeekly  int `toml:"keep-weekly" comment:"The number of weeks for which the last generation of each week is kept, such as 4."`
	KeepMonthly int `toml:"keep-monthly" comment:"The number of months for which the last generation of each month is kept, such as 12."`

	S3Endpoint        string `toml:"s3-endpoint" comment:"The URL of the S3 server for backups, such as https://s3.example.org. If empty, AWS_ENDPOINT_URL is used, or Amazon S3 if a region is set."`
	S3Region          string `toml:"s3-region" comment:"The region of the backup bucket. If empty, AWS_REGION or the region that the server reports is used."`
	S3CredentialsFile string `toml:"s3-credentials-file" comment:"A file in the format of ~/.aws/credentials. Relative paths are resolved against the data directory. If empty, the standard AWS credential sources are used."`
}

// CheckConfig configures "valise check", the console, and the alerts sent to administrators.
type CheckConfig struct {
	Contact       string `toml:"contact" comment:"The person to contact about this node, including a phone number."`
	DKIMSelectors string `toml:"dkim-selectors" comment:"The DKIM selectors that your mail servers sign with, separated by commas. If empty, some common selectors are tried."`

	NotWanted []string `toml:"not-wanted,omitempty" comment:"After a restore, the check fails until the services of the old cluster run again, except those listed here: \"backups\", \"journal\" or \"mail-filters\". The decision is recorded in the audit log."`
}

// ReplicationConfig is the policy for how many nodes store each file.
type ReplicationConfig struct {
	Wanted   int      // target number of replicas, spread over two sites if the cluster has them
	Ack      int      // write quorum; lowered automatically if the cluster has fewer storage nodes
	Patience Duration // how long a node may be offline before its replicas are recreated elsewhere
}

// TestHooks lets tests and the demo replace parts of a node's environment. The zero value uses the real ones.
type TestHooks struct {
	FS     vfs.FS
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
	Listen func(network, addr string) (net.Listener, error)
	Free   func() (int64, error)
	Clock  func() time.Time
	// ClockError makes the clock wrong by its result. In contrast, moving Clock while the node runs makes time pass.
	ClockError func() time.Duration
	// CheckEvery is the interval of the background health checks. Zero means one minute, or never if Fast is set. A
	// negative value means never.
	CheckEvery time.Duration
	// Roots are the certificate authorities used to verify web servers. If nil, the system's are used.
	Roots *x509.CertPool
	// Reach reports whether a peer is reachable. Returning false simulates a network partition.
	Reach func(peer.ID) bool
	// Fast shortens the timers for voter promotion and background tasks.
	Fast bool
	// Lease is how long messages in the outbox stay assigned to an unresponsive node. Zero means two minutes.
	Lease time.Duration
	// PackSize is the size in bytes at which the store starts a new pack file. Zero means the default. Small packs suit
	// an in-memory file system, which copies the whole file on each sync.
	PackSize int64
	// InsecureHashes makes password hashes cost almost nothing.
	InsecureHashes bool
}

func defaultReplication() ReplicationConfig {
	p := cluster.DefaultPolicy()
	return ReplicationConfig{Wanted: p.Replicas, Ack: p.WriteQuorum, Patience: Duration(p.RepairDelay)}
}

// DefaultConfig returns the default configuration. If base is positive, SMTP, files, app, metrics, libp2p and the
// ledger listen on consecutive ports starting at base, instead of the default ports.
func DefaultConfig(base int) Config {
	ports := [6]int{2525, 8080, 8081, 9091, 4101, 4102}
	if base > 0 {
		for i := range ports {
			ports[i] = base + i
		}
	}
	addr := func(i int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[i])) }
	return Config{
		Language:  "en",
		Advertise: []string{},
		Listen:    Listen{SMTP: addr(0), Files: addr(1), App: addr(2), Metrics: addr(3), Libp2p: addr(4), Ledger: addr(5)},
		Public:    Public{TrustedProxies: []string{}, ProxyProtocol: []string{}},
		Mail: Mail{
			Threshold:       256 << 10,
			MaxMessage:      2 << 30,
			Never:           []string{},
			Always:          []string{},
			Internal:        []string{},
			AttachTags:      []string{"attach"},
			LinkTags:        []string{"link"},
			Restore:         true,
			Links:           linksShared,
			RetryFor:        Duration(5 * 24 * time.Hour),
			DailyMessages:   5000,
			DailyRecipients: 10_000,
		},
		Backup: BackupConfig{Every: Duration(24 * time.Hour)},
		// Away is the policy for an unreachable scanner, and Unfinished for a scan that could not be completed.
		Scan: ScanConfig{
			ClamdMaxSize: 25 << 20, // as in Debian's clamd.conf
			ICAPMethod:   icap.RespMod, Away: failClosed, Unfinished: failOpen, LinkUploads: failClosed,
		},
		Replication: defaultReplication(),
		Store: StoreConfig{
			Reserve:          1 << 30,
			Cache:            32 << 20,
			CacheSize:        4 << 30,
			PartnerCacheSize: 4 << 30,
			CollectEvery:     Duration(time.Hour),
			ScrubEvery:       Duration(7 * 24 * time.Hour),
			ScrubRate:        16 << 20,
		},
	}
}

// LoadConfig reads and validates a config file. An unknown key is an error. The directory that contains the file
// becomes the data directory.
func LoadConfig(name string) (Config, error) {
	data, err := atomicfile.Read(vfs.Default, name)
	if err != nil {
		if errors.Is(err, os.ErrNotExist) {
			return Config{}, errhint.Add(errkind.Errorf(err, "the config file %s does not exist", name),
				`"valise init", "valise join" or "valise backup restore" creates a data directory with a config file`)
		}
		return Config{}, fmt.Errorf("read config %s: %w", name, err)
	}
	c, err := ParseConfig(data)
	if err != nil {
		return Config{}, fmt.Errorf("config %s: %w", name, err)
	}
	c.Dir = filepath.Dir(name)
	c.File = name
	return c, nil
}

// These patterns match the TOML library's errors for a value of the wrong type and for a duplicate table or key.
var (
	wrongTypePattern = regexp.MustCompile(`cannot decode TOML (.+) into struct field`)
	duplicatePattern = regexp.MustCompile(`already (exists|defined)`)
)

// ParseConfig reads TOML over the defaults and validates the result.
func ParseConfig(data []byte) (Config, error) {
	c := DefaultConfig(0)
	data, err := textinput.Text(data)
	if err != nil {
		return Config{}, err
	}

	d := toml.NewDecoder(bytes.NewReader(data)).DisallowUnknownFields()
	if err := d.Decode(&c); err != nil {
		return Config{}, explainDecodeError(err, data)
	}
	err = c.Validate()
	return c, err
}

// explainDecodeError adds the line number and a hint to an error from decoding the config file data.
func explainDecodeError(err error, data []byte) error {
	if strict, ok := errors.AsType[*toml.StrictMissingError](err); ok && len(strict.Errors) > 0 {
		return unknownKeyError(&strict.Errors[0])
	}
	decodeErr, ok := errors.AsType[*toml.DecodeError](err)
	if !ok {
		return err
	}

	line, col := decodeErr.Position()
	// Replace the library's message, which names Go types.
	if kind := wrongTypePattern.FindStringSubmatch(err.Error()); kind != nil {
		err = fmt.Errorf("%s cannot be %s", strings.Join(decodeErr.Key(), "."), kind[1])
	}
	lines := bytes.Split(data, []byte("\n"))
	if line <= len(lines) && bytes.ContainsRune(lines[line-1], '\u00a0') {
		return errhint.Add(
			fmt.Errorf("line %d contains a no-break space, probably from text copied from a web page", line),
			"retype the spaces on that line")
	}

	hint := `"valise config example" prints a valid config file`
	if duplicatePattern.MatchString(err.Error()) {
		hint = "it is already defined earlier in the file: put the keys there"
	}
	return errhint.Add(fmt.Errorf("line %d, column %d: %w", line, col, err), hint)
}

// unknownKeyError returns the error for a key that Config does not have.
func unknownKeyError(unknown *toml.DecodeError) error {
	line, _ := unknown.Position()
	key := strings.Join(unknown.Key(), ".")
	if unknown.Key()[0] == "copies" { // a section of older config files
		err := fmt.Errorf("line %d: %s is no longer a config setting: one replication policy applies to all nodes",
			line, key)
		return errhint.Add(err, `remove [copies] from the file; "valise cluster replication" shows the policy, `+
			`and "valise cluster replication --replicas 3 --write-quorum 2" sets it`)
	}
	return errhint.Add(fmt.Errorf("line %d: unknown key %q", line, key),
		`"valise config example" prints every key with its meaning`)
}

// WriteTOML writes c as a commented config file.
func (c Config) WriteTOML(w io.Writer) error {
	text, err := toml.Marshal(c)
	if err != nil {
		return err
	}
	_, err = io.WriteString(w, wrapComments(string(text)))
	return err
}

// commentWidth is the column at which WriteTOML wraps comments.
const commentWidth = 100

// wrapComments breaks the long comment lines of a TOML document at spaces.
func wrapComments(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		for strings.HasPrefix(line, "# ") && len(line) > commentWidth {
			cut := strings.LastIndexByte(line[:commentWidth], ' ')
			if cut <= len("#") {
				break
			}
			b.WriteString(line[:cut] + "\n")
			line = "#" + line[cut:]
		}
		b.WriteString(line)
	}
	return b.String()
}

// pageLanguage returns the language of web pages for browsers that request no supported language.
func (c *Config) pageLanguage() i18n.Lang {
	lang, err := i18n.ParseLang(c.Language)
	if err != nil {
		return i18n.English
	}
	return lang
}

// Values of mail.links.
const (
	linksShared = "shared"
	linksEach   = "each"
)
