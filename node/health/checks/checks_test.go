package checks

import (
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/node/api"
)

// problems lists the findings that are not good, and checks that each has a description, a consequence and a fix.
func problems(t *testing.T, findings []api.Finding) string {
	t.Helper()
	var labels []string
	for _, f := range Sorted(findings).Findings {
		if f.Level != api.Good {
			labels = append(labels, strings.TrimSpace(f.Level+" "+f.Check+" "+f.About))
			if f.What == "" || f.Why == "" || f.Mend == "" {
				t.Errorf("finding %+v lacks a description, a consequence or a fix", f)
			}
		}
	}
	return strings.Join(labels, ", ")
}

func healthyState() State {
	s := State{Now: time.Now(), Memory: 512 << 20, Names: []string{"files.example.org"}}
	s.Name = "berlin"
	s.Backup = s.Now
	s.BackupWritten = s.Now
	s.BackupSeparate = s.Now
	s.RestoreTested = s.Now   // the last restore test
	s.Replication.Holding = 2 // nodes that store replicas
	s.Ledger.State = "leader"
	s.Store = api.StoreStatus{Free: 100, Reserve: 10}
	s.Members = []api.MemberStatus{{Self: true}, {Node: "p", Name: "paris", Connected: true}}
	s.Leaf = &x509.Certificate{DNSNames: []string{"*.example.org"}, NotAfter: s.Now.Add(time.Hour)}
	return s
}

// withDisks gives the two nodes disks of 100 and 400 bytes, with the given capacities.
func withDisks(replicas int, small, large int64) func(*State) {
	return func(s *State) {
		s.Replication.Wanted = replicas
		s.Members[0].Space = api.NodeSpace{Capacity: small, Suggested: 100}
		s.Members[1].Space = api.NodeSpace{Capacity: large, Suggested: 400}
	}
}

// Each case breaks one thing in a healthy state. want is the finding's level, check name and subject.
func TestState(t *testing.T) {
	t.Parallel()
	tests := []struct {
		want   string
		mutate func(*State)
	}{
		{"", func(*State) {}},
		{"warning jobs", func(s *State) { s.JobProblems = []lifecycle.Problem{{Kind: lifecycle.Stuck}} }},
		{"warning jobs", func(s *State) { s.JobProblems = []lifecycle.Problem{{Kind: lifecycle.Failing}} }},
		{"failure ready", func(s *State) { s.Unready = "no quorum" }},
		// The reserve is 10 bytes, and the warning starts below three times that.
		{"warning disk", func(s *State) { s.Store.Free = 29 }},
		{"failure disk", func(s *State) { s.Store.Free = 9 }},
		{"warning memory", func(s *State) { s.Memory = 256 << 20 }},
		{"warning clock", func(s *State) { s.ClockWarnings = []string{"off"} }},
		{"warning config", func(s *State) { s.PendingConfigKeys = []string{"listen.smtp"} }},
		{"failure clamd", func(s *State) { s.ScannerProblem = new("unreachable") }},
		{"warning node paris", func(s *State) { s.Members[1].Connected = false }},
		{"warning node paris", func(s *State) { s.UnreachableFrom = map[string]bool{"p": true} }},
		{"warning disk paris", func(s *State) { s.Members[1].Full = true }},
		{"warning capacity", func(s *State) { s.Members[1].Space.NearlyFull = true }},
		{"warning capacity", func(s *State) { s.Members[1].Space.Capacity = 100 }},
		{"warning capacity", withDisks(1, 0, 0)},
		{"warning capacity", withDisks(1, 400, 400)},
		{"", withDisks(1, 100, 400)},
		{"", withDisks(2, 0, 0)},
		{"warning voters", func(s *State) { s.Ledger.Voters = 2 }},
		{"warning copies", func(s *State) { s.Replication.Missing = 1 }},
		// The certificate's wildcard does not cover the bare domain, and it expires in an hour.
		{"failure certificate", func(s *State) { s.Names = []string{"example.org"} }},
		{"failure certificate", func(s *State) { s.Now = s.Now.Add(2 * time.Hour) }},
		{"warning certificate", func(s *State) { s.CertificateWarning = "not renewed" }},
		// A self-signed certificate.
		{"warning certificate", func(s *State) {
			s.Leaf.RawIssuer = []byte("us")
			s.Leaf.RawSubject = []byte("us")
		}},
		{"warning backup", func(s *State) { s.Backup = time.Time{} }},
		{"warning backup", func(s *State) {
			s.Backup = s.Now.Add(-4 * time.Hour)
			s.BackupEvery = time.Hour
		}},
		{"warning backup", func(s *State) { s.BackupSeparate = s.Now.AddDate(0, -1, 0) }},
		{"failure backup", func(s *State) { s.BackupFailure = errors.New("full") }},
		// A backup that is dated in the future.
		{"warning backup", func(s *State) { s.Backup = s.Now.Add(48 * time.Hour) }},
		{"failure backup", func(s *State) { s.KeyExportOutdated = true }},
		{"warning rehearsal", func(s *State) { s.RestoreTested = time.Time{} }},
		{"warning outbox", func(s *State) {
			s.Waiting = 1
			s.Oldest = s.Now.Add(-2 * time.Hour)
		}},
	}
	for _, c := range tests {
		s := healthyState()
		c.mutate(&s)
		if got := problems(t, append(s.Evaluate(), s.PeerFindings()...)); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

// nameServer starts a DNS server and returns a resolver that uses it. The keys of zone are a record type and a name.
func nameServer(t *testing.T, zone map[string][]dnsmessage.ResourceBody) *net.Resolver {
	l, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		packet := make([]byte, 1500)
		for {
			var m dnsmessage.Message
			n, from, err := l.ReadFrom(packet)
			if err != nil || m.Unpack(packet[:n]) != nil {
				return
			}
			q := m.Questions[0]
			m.Response = true
			m.Authoritative = true
			m.Additionals = nil
			for _, body := range zone[q.Type.String()+" "+q.Name.String()] {
				m.Answers = append(m.Answers, dnsmessage.Resource{
					Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
					Body:   body,
				})
			}
			answer, _ := m.Pack()
			l.WriteTo(answer, from)
		}
	}()
	return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("udp", l.LocalAddr().String())
	}}
}

// files.test and good.test are set up correctly. app.test has no address and the wrong content, and bad.test has no MX
// record, two SPF records and a revoked DKIM key.
func TestExternalChecks(t *testing.T) {
	t.Parallel()
	txtRecords := func(texts ...string) (records []dnsmessage.ResourceBody) {
		for _, text := range texts {
			records = append(records, &dnsmessage.TXTResource{TXT: []string{text}})
		}
		return records
	}

	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Write([]byte("User-agent: *\nDisallow: /\n"))
	}))
	defer web.Close()
	external := External{
		Names: []string{"files.test", "app.test"}, Domains: []string{"good.test", "bad.test"},
		Origins: []*url.URL{{Scheme: "http", Host: "files.test"}, {Scheme: "http", Host: "app.test"}},
		Hops: map[string]func(context.Context) error{
			"up:587":   func(context.Context) error { return nil },
			"down:587": func(context.Context) error { return net.ErrClosed },
		},
		Client: &http.Client{
			Transport: &http.Transport{
				DisableKeepAlives: true,
				DialContext: func(context.Context, string, string) (net.Conn, error) {
					return net.Dial("tcp", web.Listener.Addr().String())
				},
			},
		},
		Resolver: nameServer(t, map[string][]dnsmessage.ResourceBody{
			"TypeAAAA files.test.":              {&dnsmessage.AAAAResource{AAAA: [16]byte{15: 1}}},
			"TypeMX good.test.":                 {&dnsmessage.MXResource{MX: dnsmessage.MustNewName("mx.good.test.")}},
			"TypeTXT good.test.":                txtRecords("verified", "v=spf1 mx -all"),
			"TypeTXT bad.test.":                 txtRecords("v=spf1 mx -all", "v=spf1 a -all"),
			"TypeTXT s1._domainkey.good.test.":  txtRecords("v=DKIM1; p=AAAA"),
			"TypeTXT mail._domainkey.bad.test.": txtRecords("v=DKIM1; p="),
		}),
	}

	want := "failure dns app.test, failure next hop down:587, failure public app.test, warning dkim bad.test, " +
		"warning mx bad.test, warning spf bad.test"
	if got := problems(t, external.Run(t.Context())); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}

	// The directory does not exist, the first port is in use, and the second is free.
	got := problems(t, []api.Finding{
		diskSpeed(t.TempDir() + "/none"), Port("smtp", web.Listener.Addr().String()), Port("app", "127.0.0.1:0"),
	})
	if want := "failure disk speed, failure port smtp"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A problem is mailed once it has lasted three rounds, and not again after a restart. Only the leader reports other
// nodes.
func TestAdministratorsAreAlertedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var saved []byte
		var mails []string
		// run starts the node once, with the state that earlier runs saved, and checks the subjects of the mails. Each
		// character of rounds is one round of checks: "d" for a full disk, "D" for a full disk while mail fails, "p"
		// for the node paris being unreachable, and "." for no problem.
		run := func(role, rounds string, want ...string) {
			t.Helper()
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var current byte
			monitor := Monitor{
				State: func(context.Context) (State, error) {
					s := healthyState()
					current, rounds = rounds[0], rounds[1:]
					s.Ledger.State = role
					if rounds == "" {
						stop()
					}
					s.Members[1].Connected = current != 'p'
					if current == 'd' || current == 'D' {
						s.Store.Free = 0
					}
					return s, nil
				},
				Mail: func(_ context.Context, subject, _ string) error {
					if current == 'D' {
						return net.ErrClosed
					}
					mails = append(mails, strings.TrimPrefix(subject, "Valise at berlin: "))
					return nil
				},
				External: func(context.Context) (External, error) { return External{}, nil },
				Load:     func() ([]byte, error) { return saved, nil },
				Save:     func(b []byte) error { saved = b; return nil },
				Every:    time.Minute,
			}

			mails = nil
			lifecycle.New(slog.New(slog.DiscardHandler)).RunJob(ctx, monitor.Job())
			if !slices.Equal(mails, want) {
				t.Errorf("got %q, want %q", mails, want)
			}
			got := problems(t, monitor.MailFindings())
			if warned, mailFailed := got != "", current == 'D'; warned != mailFailed {
				t.Errorf("findings about the last alert mail: %q", got)
			}
		}

		run("leader", "..dd.dd..")                       // too brief for an alert
		run("follower", "DDDD")                          // the alert cannot be sent
		run("follower", "DDDDdddddd", "disk: failure")   // it is retried until mail works
		run("follower", "dddddd.....", "disk: resolved") // it is not repeated after a restart
		run("follower", "pppppp....")                    // a follower does not report other nodes
		run("leader", "pppppp", "node paris: warning")
	})
}

// A cluster-wide problem is mailed once, by the leader, even if it began while there was none.
func TestClusterAlertWaitsForLeader(t *testing.T) {
	t.Parallel()
	findings := []api.Finding{{Check: "node", About: "rome", Cluster: true, Level: api.Warning}}
	state := alertState{}
	for i, role := range []string{"no leader", "no leader", "no leader", "no leader", "leader", "leader"} {
		var alerts []api.Finding
		alerts, state.reported = state.alerts(findings, role, 0)
		const firstRoundAsLeader = 4
		if alerted, want := len(alerts) == 1, i == firstRoundAsLeader; alerted != want {
			t.Errorf("round %d: alerts %v, want an alert: %v", i, alerts, want)
		}
	}
}
