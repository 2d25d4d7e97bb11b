package mailgw

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/valise-mail/valise/internal/netio/smtpclient"
	"github.com/valise-mail/valise/internal/types/mailhooks"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/mailgw/message"
)

// Config configures a Gateway. Hostname, Publisher and Directory are required.
type Config struct {
	// Hostname is the name the gateway shows in its greeting, its EHLO and its Received lines.
	Hostname  string
	Publisher Publisher
	Directory Directory
	// Table lets users log in with their mailbox's own password. Nil disables pass-through authentication.
	Table PassThroughDirectory
	// TLS enables STARTTLS. Without it, only loopback clients can log in, unless the listener itself returns *tls.Conn.
	TLS *tls.Config
	// MaxMessageBytes limits the size of a message as received, and is advertised as SIZE. Zero means 1 GiB.
	MaxMessageBytes int64
	// Threshold is the size in bytes above which attachments are replaced by links. Zero selects all attachments, and a
	// negative value none.
	Threshold int64
	// Policy selects attachments by criteria other than size. It is ignored if Threshold is negative.
	Policy Policy
	// Attaching, if not nil, reports whether the sender has listed one of the recipients as needing ordinary attachments,
	// and whether the organisation allows such lists and Policy.AttachTags for this sender. It must not block.
	Attaching func(s SentMessage) (listed, allowed bool)
	// Protects, if not nil, reports whether the sharing policy requires protection for a sender's links. The sender's
	// attachments that Threshold and Policy select then become links, or the message is refused. The Sender is zero for
	// mail that belongs to no account. Protects must not block.
	Protects func(s Sender) bool
	// Openable, if not nil, reports whether the recipients could open the links of a message. If they could not, its
	// files stay attached. It is called at most once, before the first file is stored.
	Openable func(ctx context.Context, s SentMessage) (bool, error)
	// Outbox queues per-recipient copies of a message. If it is nil, all recipients share the same links.
	Outbox Outbox
	// Fallback, if not nil, lets a message be sent unchanged when its attachments cannot be stored.
	Fallback Fallback
	// DLP is optional, and checks the files that stay attached to mail for outsiders.
	DLP mailhooks.DLP
	// LinkEach gives every recipient separate links, if the Outbox can queue mail for the sender.
	LinkEach bool
	// Originals stores a record from which a rewritten message can be restored.
	Originals bool
	// OwnLink, if not nil, reports whether a URL is one of this organisation's links. It must check more than the host
	// name.
	OwnLink func(url string) bool
	// Language is the language of the link block when the sender's is unknown. It is one of Languages; empty means
	// English.
	Language string
	// Intro maps languages to a custom line above the links. Each must pass CheckIntro.
	Intro map[string]string
	// SpoolDir is the directory for the unlinked temporary files of messages that do not fit in memory. Empty means
	// os.TempDir.
	SpoolDir string
	// SpoolMemory is how many bytes of a message are spooled in memory. Zero means 1 MiB.
	SpoolMemory int64
	// Ended, if not nil, is called for a message with links that the next hop accepted (sent is true) or may have
	// accepted without replying. All other outcomes lead to Publisher.Undo. It must not block.
	Ended func(s SentMessage, sent bool)
	// Report, if not nil, is called once for every message that the next hop accepted or may have accepted, with or
	// without links. Each separate copy of an incoming message counts as one. A milter reports only messages with a
	// login. Calls are concurrent, and must not block.
	Report func(mailreport.Report)
	// Attempted, if not nil, is called for each temporary error that holds mail back, and for each message that is accepted
	// or rejected permanently. Calls are concurrent, and must not block.
	Attempted func(mailreport.Attempt)
	// Filing, if not nil, returns the function that saves a copy of a message in the sender's Sent folder, or nil if no
	// copy is wanted. It must not block. The returned function runs in the background once the next hop has accepted
	// the message.
	Filing func(s SentMessage, to smtpclient.NextHop) SaveSentFunc
	// Unfiled, if not nil, is called when a copy could not be saved in the Sent folder. It must not block.
	Unfiled func(s SentMessage)
	// Allowance limits how much each account sends. Nil means no limit.
	Allowance SendLimiter
	// Refused, if not nil, is called for each login with a wrong user name or password. It must not block.
	Refused func()
	// Mark returns a keyed hash of its input, at least six bytes long. The gateway embeds it in its Received field, so
	// that it can recognise a message that an MTA passes to it a second time and leave it unchanged. Nil disables this
	// detection.
	Mark func([]byte) []byte
	// Dial opens connections to next hops. Nil means a net.Dialer.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Clock supplies the time for Received fields and login rate limits. Nil means time.Now.
	Clock func() time.Time
	// Logger receives the gateway's log. Nil discards it.
	Logger   *slog.Logger
	Limits   Limits
	Timeouts Timeouts

	scanSlots scanSlots
}

// Limits bounds the resources that clients can use. Zero values select the defaults.
type Limits struct {
	Sessions   int // concurrent sessions; default 500
	PerSource  int // concurrent sessions per IPv4 address or IPv6 /64, except loopback; default 50, or more while half of Sessions are free
	PerAccount int // concurrent sending sessions per account; default 50
	Messages   int // messages being received at once; others wait for Timeouts.Room; default 500
	Recipients int // recipients per message; default 1,000
	// Filings is how many copies may be waiting to be saved in Sent folders; default 100. Each holds up to SpoolMemory
	// bytes of memory, and a spool file if the rewritten message is larger than that.
	Filings    int
	LoginTries int // failed AUTH commands in one connection, after which it is closed; default 3
	// SourceTries is the burst of failed AUTH commands allowed per source (as for PerSource), and one more is allowed
	// every SourceEvery. The defaults are 20 and 30 s. Further attempts are rejected without consulting the Directory.
	SourceTries int
	SourceEvery time.Duration
	// UserTries and UserEvery are the same for one user name from one source address. Default 10 and 5 min.
	UserTries int
	UserEvery time.Duration
}

// Timeouts holds the gateway's timeouts and intervals. Zero values select the defaults.
type Timeouts struct {
	Idle     time.Duration // client inactivity, also within a message; default 5 min (RFC 5321, section 4.5.3.2)
	Stranger time.Duration // from connecting to a successful AUTH; default 5 min
	Connect  time.Duration // dialling a next hop, and once more for its TLS handshake; default 30 s
	Command  time.Duration // next-hop setup before MAIL, and each reply before the message; default 4 min
	Awake    time.Duration // interval of keep-alive NOOPs to the next hop; default 1 min
	Spare    time.Duration // idle time of a pooled connection to a filter's next hop; default 5 s
	Progress time.Duration // interval of milter progress notifications; default 5 s, as Sendmail waits 10 s
	Copies   time.Duration // storing a message without making progress; default 30 s
	Room     time.Duration // waiting for one of the Limits.Messages slots while nothing is stored; default 20 s
	Crowded  time.Duration // a stalled or very slow transfer while others wait for a slot; default 5 s
	Answer   time.Duration // from the client's final dot to the next hop's reply; default 9 min 30 s
	Undo     time.Duration // reverting a grant; default 30 s
	Filing   time.Duration // saving a copy in the Sent folder, including retries; default 10 min
	Drain    time.Duration // grace period for messages in progress at shutdown; default 30 s
}

// Languages returns the languages in which links can be written into messages.
func Languages() []string { return message.Languages() }

// CheckIntro returns an error if s is not valid as a value of Config.Intro.
func CheckIntro(s string) error { return message.CheckIntro(s) }

// Validate returns an error for the first missing or invalid field.
func (c *Config) Validate() error {
	switch {
	case c.Hostname == "" || !isPrintableToken(c.Hostname):
		return fmt.Errorf("mailgw: Hostname %q: expected the name of this host, as in mail.example.org", c.Hostname)
	case c.Publisher == nil:
		return errors.New("mailgw: Publisher is required")
	case c.Directory == nil:
		return errors.New("mailgw: Directory is required")
	case c.MaxMessageBytes < 0:
		return fmt.Errorf("mailgw: MaxMessageBytes %d: expected 0 for the default, or more", c.MaxMessageBytes)
	}
	return nil
}

// withDefaults returns c with its zero values replaced.
func (c Config) withDefaults() Config {
	c.MaxMessageBytes = cmp.Or(c.MaxMessageBytes, 1<<30)
	if c.Dial == nil {
		c.Dial = new(net.Dialer).DialContext
	}
	if c.Ended == nil {
		c.Ended = func(SentMessage, bool) {}
	}
	if c.Report == nil {
		c.Report = func(mailreport.Report) {}
	}
	if c.Attempted == nil {
		c.Attempted = func(mailreport.Attempt) {}
	}
	if c.Refused == nil {
		c.Refused = func() {}
	}
	if c.Unfiled == nil {
		c.Unfiled = func(SentMessage) {}
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}

	c.Limits.setDefaults()
	c.Timeouts.setDefaults()
	return c
}

func (l *Limits) setDefaults() {
	l.Sessions = cmp.Or(l.Sessions, 500)
	l.PerSource = cmp.Or(l.PerSource, defaultPerSource)
	l.PerAccount = cmp.Or(l.PerAccount, 50)
	l.Messages = cmp.Or(l.Messages, 500)
	l.Recipients = cmp.Or(l.Recipients, 1000)
	l.Filings = cmp.Or(l.Filings, 100)
	l.LoginTries = cmp.Or(l.LoginTries, 3)
	l.SourceTries = cmp.Or(l.SourceTries, 20)
	l.SourceEvery = cmp.Or(l.SourceEvery, 30*time.Second)
	l.UserTries = cmp.Or(l.UserTries, 10)
	l.UserEvery = cmp.Or(l.UserEvery, 5*time.Minute)
}

func (t *Timeouts) setDefaults() {
	t.Idle = cmp.Or(t.Idle, 5*time.Minute)
	t.Stranger = cmp.Or(t.Stranger, 5*time.Minute)
	t.Connect = cmp.Or(t.Connect, 30*time.Second)
	t.Command = cmp.Or(t.Command, 4*time.Minute)
	t.Awake = cmp.Or(t.Awake, time.Minute)
	t.Spare = cmp.Or(t.Spare, 5*time.Second)
	t.Progress = cmp.Or(t.Progress, 5*time.Second)
	t.Copies = cmp.Or(t.Copies, 30*time.Second)
	t.Room = cmp.Or(t.Room, 20*time.Second)
	t.Crowded = cmp.Or(t.Crowded, 5*time.Second)
	t.Answer = cmp.Or(t.Answer, 9*time.Minute+30*time.Second)
	t.Undo = cmp.Or(t.Undo, 30*time.Second)
	t.Filing = cmp.Or(t.Filing, 10*time.Minute)
	t.Drain = cmp.Or(t.Drain, 30*time.Second)
}

// isPrintableToken reports whether s is safe as a host name or address literal in a command: non-empty printable ASCII
// without spaces or angle brackets.
func isPrintableToken(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] >= 0x7f || s[i] == '<' || s[i] == '>' {
			return false
		}
	}
	return s != ""
}

func (c *Config) dialer() smtpclient.Dialer {
	return smtpclient.Dialer{
		Dial:           c.Dial,
		Hostname:       c.Hostname,
		ConnectTimeout: c.Timeouts.Connect,
		ReplyTimeout:   c.Timeouts.Command,
	}
}
