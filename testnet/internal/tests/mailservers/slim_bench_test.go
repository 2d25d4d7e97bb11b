//go:build external

package mailservers

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/internal/testutil/imaptest"
	"github.com/valise-mail/valise/testnet/internal/slowlink"
)

// BenchmarkSlimMailbox compares "valise mailbox slim" with mbsync downloading the same mailbox from Dovecot. The mailbox
// has 10,000 messages (or VALISE_SLIM_MESSAGES) and 2,048 MiB (or VALISE_SLIM_MIB). Each MiB has one message with an
// incompressible attachment, and the other messages have 4 KiB of text.
//
// "times-mbsync" is Valise's time divided by mbsync's. The figures in MiB are the downloads of each run, and the node's
// peak resident memory.
func BenchmarkSlimMailbox(b *testing.B) {
	for _, roundTrip := range []time.Duration{0, 50 * time.Millisecond} {
		b.Run(fmt.Sprintf("rtt=%dms", roundTrip.Milliseconds()), func(b *testing.B) {
			for range b.N {
				benchmarkSlimming(b, roundTrip)
			}
		})
	}
}

func benchmarkSlimming(b *testing.B, roundTrip time.Duration) {
	b.StopTimer()
	server := imaptest.NewDovecot(b, "mail_fsync = optimized") // Dovecot's default
	total, large := fillForBenchmark(b, server)
	link := slowlink.Start(b, server.Addr, slowlink.Quality{RoundTrip: roundTrip})
	n := startSlimmingNode(b, b.Context(), link.Addr)
	measure := func(name string, work func()) time.Duration {
		link.Downloaded.Store(0)
		began := time.Now()
		work()
		elapsed := time.Since(began)
		b.ReportMetric(elapsed.Seconds(), "s-"+name)
		b.ReportMetric(float64(link.Downloaded.Load())/(1<<20), "MiB-"+name)
		return elapsed
	}

	maildir := b.TempDir()
	syscall.Sync()
	baseline := measure("mbsync", func() { mbsync(b, link.Addr, maildir) })
	if files, _ := filepath.Glob(maildir + "/*/new/*"); len(files) != total {
		b.Fatalf("mbsync downloaded %d of %d messages", len(files), total)
	}
	check(b, os.RemoveAll(maildir))
	syscall.Sync()

	// As for a user who confirms a preview, the dry run makes Dovecot cache the structure of the messages.
	measure("dry", func() { n.mailbox("slim", "--dry-run") })
	b.StartTimer()
	elapsed := measure("slim", func() {
		if report := n.mailbox("slim", "--yes"); report.Changed != large {
			b.Fatalf("want %d slimmed messages, got %+v", large, report)
		}
	})
	b.StopTimer()
	measure("repeat", func() { n.mailbox("slim", "--yes") })
	b.ReportMetric(float64(elapsed)/float64(baseline), "times-mbsync")
	b.ReportMetric(memoryStatus(b, n.Daemons[0].Cmd.Process.Pid, "VmHWM")/1024, "MiB-peak")
}

// fillForBenchmark returns the number of all messages, and of those with an attachment.
func fillForBenchmark(b *testing.B, server *imaptest.Server) (total, large int) {
	total, err := strconv.Atoi(cmp.Or(os.Getenv("VALISE_SLIM_MESSAGES"), "10000"))
	check(b, err)
	large, err = strconv.Atoi(cmp.Or(os.Getenv("VALISE_SLIM_MIB"), "2048"))
	check(b, err)
	const textSize = 4 << 10
	if large < 1 || total < large || total > 100*large {
		b.Fatal("the mailbox needs between 1 and 100 messages per MiB")
	}
	attachmentSize := (1<<20 - (total-large)*textSize/large) * 57 / 78 // before base64

	server.AddUser(b, mailboxOwner)
	c := server.Login(b, mailboxOwner)
	defer c.Close()
	for i := range total {
		folder := fmt.Sprint("Folder", i*5/total)
		if i == 0 || i*5/total != (i-1)*5/total {
			check(b, c.Create(folder, nil).Wait())
			_, err := c.Select(folder, nil).Wait() // or Dovecot opens the folder again for each message
			check(b, err)
		}
		message := textMessage("bob@example.net", textSize)
		if i*large%total < large {
			message = attachmentMessage("bob@example.net", attachmentSize)
		}
		arrived := time.Date(2015, 1, 1, 0, 30*i, 0, 0, time.UTC)
		imaptest.Append(b, c, folder, bytes.TrimSuffix(message, []byte(".\r\n")), arrived)
	}
	return total, large
}

// mbsync downloads the mailbox, with the default settings for pipelining and fsync.
func mbsync(b *testing.B, addr, maildir string) {
	host, port, _ := net.SplitHostPort(addr)
	config := filepath.Join(b.TempDir(), "mbsyncrc")
	check(b, os.WriteFile(config, fmt.Appendf(nil, `IMAPStore far
Host %s
Port %s
User %s
Pass %s
SSLType None
AuthMechs LOGIN
Timeout 0

MaildirStore near
Path %[5]s/
Inbox %[5]s/INBOX

Channel all
Far :far:
Near :near:
Patterns *
Create Near
Sync Pull
SyncState *
`, host, port, mailboxOwner, imaptest.Password, maildir), 0o600))
	run(b, b.Context(), "", daemon.Program(b, "isync", "mbsync"), "-q", "-c", config, "all")
}
