//go:build external

package install

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/smtp"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/smtptest"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/apptest"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// A scenario has three machines at three sites, an administrator's phone, and a user who sends mail continuously. The
// machines are Debian containers in a lab, an isolated network with DNS, ACME and mail servers. s.run runs a shell
// script on their host. Inside a machine, mustRun runs one once, and waitFor repeats it until it succeeds.
type scenario struct {
	*lab
	machines       []*machine
	phone          *apptest.Browser
	senderPassword string
	sent           [][]byte // the attachments that were acknowledged, in order
}

// Three machines are set up with the latest release's package. While mail is being sent, they go through an upgrade, a
// full disk, a wrong clock, a certificate renewal and the loss of a site. The test logs the output of "valise check",
// the health page and the alert mail at each stage.
func TestThreeMachineDeployment(t *testing.T) {
	if os.Getenv("VALISE_PACKAGES") == "" {
		t.Setenv("VALISE_PACKAGES", buildPackages(t))
	}
	// enterLab reruns this test in a subprocess with its own namespaces, and returns true only there.
	if !enterLab(t) {
		return
	}

	s := &scenario{lab: newLab(t)}
	for i, name := range []string{"berlin", "paris", "rome"} {
		s.machines = append(s.machines, s.boot(name, 11+i))
	}
	berlin := s.machines[0]
	paris := s.machines[1]
	rome := s.machines[2]
	s.setUp()
	firstSerial := s.certificateSerial(berlin)

	sendCtx, stop := context.WithCancel(t.Context())
	defer stop()
	sendErr := make(chan error, 1)
	go func() { sendErr <- s.sendContinuously(sendCtx) }()

	// The arguments of expectHealth are the machine to ask, the stage's name, the problem that it must report, and the
	// start of a line in the alert mail, which is a severity and a topic. An empty string means none.
	s.upgrade()
	s.retryCertificate()
	s.expectHealth(berlin, "healthy", "", "")

	// Shrink the disk of paris until it counts as full, and then enlarge it again.
	s.run("mount -o remount,size=900m paris.disk")
	s.expectHealth(paris, "a full disk", "less than the reserve", "failure disk")
	berlin.waitFor("valise check | grep 'paris has no free space'")
	s.run("mount -o remount,size=8g paris.disk")
	s.expectHealth(paris, "free space again", "", "ok disk")

	// A test hook in version 2 reads a clock offset from this file.
	rome.mustRun("echo -1h >/var/lib/valise/clock")
	s.expectHealth(berlin, "a wrong clock", "the clock of rome is off", "warning clock")
	rome.mustRun("rm /var/lib/valise/clock")
	s.expectHealth(berlin, "the right time", "", "ok clock")

	s.eventually("a renewed certificate", func() error {
		serial := s.certificateSerial(rome)
		if serial == firstSerial || serial != s.certificateSerial(berlin) || serial != s.certificateSerial(paris) {
			return errors.New("the certificate is not renewed yet, or differs between machines")
		}
		return nil
	})
	s.expectHealth(berlin, "a renewal", "", "")

	// Lose the site rome, and remove its node.
	must.OK(t, os.WriteFile(rome.cgroup.Name()+"/cgroup.kill", []byte("1"), 0))
	s.expectHealth(berlin, "a lost site", "rome at site rome is unreachable", "warning node: rome")
	t.Log(berlin.mustRun("valise cluster remove --force rome"))
	s.eventually("the login page", func() error { // removing a node revokes all sessions
		s.phone.Open("https://drive.example.internal/health")
		if !strings.Contains(fmt.Sprint(s.phone.Run("return location.pathname")), "login") {
			return errors.New("still logged in")
		}
		return nil
	})

	s.phone.Type("input[name=address]", "boss@example.internal")
	s.phone.Type("input[name=password]", "four words of mine\n")
	s.phone.WaitForText("Contact:")
	// The keys file that the previous release has exported survives the removal.
	s.expectHealth(berlin, "after the removal", "only two voters", "")

	stop()
	must.OK(t, <-sendErr)
	s.verifyDownloads(paris)
}

// buildPackages builds version 1 from the latest release, and version 2 from this source with test hooks for the
// clock.
func buildPackages(t *testing.T) string {
	l := &lab{t: t, dir: t.TempDir()}
	l.run(`
		work=$PWD arch=$(dpkg --print-architecture)
		export SOURCE_DATE_EPOCH=0
		cd '` + proctest.SourceRoot() + `'

		released='` + proctest.BinaryOf(t, proctest.LatestRelease) + `'
		source=$(sh scripts/released.sh ` + proctest.LatestRelease + `)
		PROGRAM=$released NATIVE=$released VERSION=1 sh "$source/packaging/build.sh" $arch "$work"

		GOFLAGS="$(go env GOFLAGS) -tags=testhooks" sh scripts/cross.sh $arch "$work/valise"
		PROGRAM=$work/valise NATIVE=$work/valise VERSION=2 sh packaging/build.sh $arch "$work"`)
	return l.dir
}

// setUp installs version 1 on all machines, forms the cluster, configures accounts and backups, and logs the
// administrator in on the phone.
func (s *scenario) setUp() {
	s.run(`cp "$VALISE_PACKAGES"/*.deb shared`)
	berlin := s.machines[0]
	for _, m := range s.machines {
		m.mustRun("apt-get install -y /shared/valise_1_*.deb")
		if m == berlin {
			m.mustRun("valise setup --org example.internal --site berlin --certificate acme --next-hop " +
				"mail.example.internal --admin boss@example.internal --advertise " + m.address)
		} else {
			berlin.mustRun("valise cluster invite --site " + m.name + " >/shared/ticket")
			m.mustRun("valise setup --ticket /shared/ticket --certificate acme --advertise " + m.address)
		}
		m.mustRun(`
			config=/var/lib/valise/valise.toml
			sed -i "s,^acme-directory = .*,acme-directory = 'https://` + labAddress + `:14000/dir'," $config
			sed -i "s/^contact = .*/contact = 'the night shift'/" $config
			systemctl restart valise`)
	}
	berlin.waitFor("valise status | grep '3 voters'")

	// Add the sender and the mailboxes. Then make a backup, test restoring it, and configure its directory.
	s.senderPassword = strings.TrimSpace(
		berlin.mustRun(`valise account add --json sender@example.internal | sed -n 's/.*"app_password": "\(.*\)".*/\1/p'`))
	berlin.mustRun(`for who in sender boss; do
			echo ` + smtptest.Password + ` | valise mailbox add --user $who $who@example.internal
		done
		install -d -o valise /var/backups/valise /var/backups/valise/daily; echo 'four long words of mine' >/tmp/passphrase
		valise backup --keep-daily 7 /var/backups/valise/daily
		valise backup keys --passphrase /tmp/passphrase /var/backups/valise/keys.age
		valise backup test-restore --keys /var/backups/valise/keys.age --passphrase /tmp/passphrase /var/backups/valise/daily
		sed -i "/^\[backup\]/,/^dir/s,^dir = .*,dir = '/var/backups/valise/daily'," /var/lib/valise/valise.toml`)

	s.retryCertificate()
	s.checkAutoconfig()

	s.phone = apptest.StartChromeDriver(s.t).Phone(s.t, "en")
	s.phone.Do(http.MethodPost, "/goog/cdp/execute", map[string]any{
		"cmd":    "Security.setIgnoreCertificateErrors",
		"params": map[string]any{"ignore": true},
	}, nil)
	invitation := berlin.mustRun("valise account invite boss@example.internal")
	s.phone.Open(regexp.MustCompile(`https://\S+`).FindString(invitation))
	s.phone.Type("#password", "four words of mine\n")
	s.phone.WaitForText("Your password has been set")
	s.phone.OpenAccount()
}

// checkAutoconfig checks that Thunderbird discovers its server settings from an email address.
func (s *scenario) checkAutoconfig() {
	s.machines[0].mustRun("valise domain add --force --next-hop mail.example.internal:587 --imap " +
		"mail.example.internal:993 --imap-tls implicit staff.internal")
	authority, err := os.ReadFile(s.dir + "/authority.crt")
	must.OK(s.t, err)
	root, _ := pem.Decode(authority)
	thunderbird := apptest.StartThunderbird(s.t)
	// Go online, trust the lab's certificate authority, and fetch the settings.
	found := thunderbird.Run(`
		Services.prefs.setIntPref('network.proxy.type', 0)
		Services.prefs.setBoolPref('network.dns.disabled', false)
		Services.io.offline = false
		Cc['@mozilla.org/security/x509certdb;1'].getService(Ci.nsIX509CertDB).addCertFromBase64(args[0], 'C,,')
		const { FetchConfig } = ChromeUtils.importESModule('resource:///modules/accountcreation/FetchConfig.sys.mjs')
		const config = await until(() => FetchConfig.fromISP('staff.internal', 'ann@staff.internal', new AbortController().signal))
		const describe = s => [s.type, s.hostname, s.port, s.socketType == Ci.nsMsgSocketType.SSL].join(' ')
		return [config.incoming, config.outgoing].map(describe).join('; ')`,
		root.Bytes)
	thunderbird.Do("Marionette:Quit", map[string]any{"flags": []string{"eForceQuit"}})
	if found != "imap mail.example.internal 993 true; smtp drive.example.internal 465 true" {
		s.t.Errorf("unexpected settings in Thunderbird: %s", found)
	}
}

// certificateSerial returns the serial number of the ACME certificate that a machine presents.
func (s *scenario) certificateSerial(m *machine) (serial string) {
	s.eventually("a certificate at "+m.name, func() error {
		c, err := tls.Dial("tcp", m.address+":443", &tls.Config{RootCAs: s.roots, ServerName: "files.example.internal"})
		if err != nil {
			return err
		}
		serial = c.ConnectionState().PeerCertificates[0].SerialNumber.String()
		return c.Close()
	})
	return serial
}

// upgrade gives all machines the new package at once. No two may be down at the same time.
func (s *scenario) upgrade() {
	const showPID = "systemctl show -P MainPID valise"
	var oldPIDs []string
	for _, m := range s.machines {
		oldPIDs = append(oldPIDs, strings.TrimSpace(m.mustRun(showPID)))
	}

	errs := make(chan error)
	for _, m := range s.machines {
		go func() {
			_, err := m.try("apt-get install -y /shared/valise_2_*.deb")
			errs <- err
		}()
	}
	must.OK(s.t, errors.Join(<-errs, <-errs, <-errs))

	// Wait for each service to restart, and read when it stopped and when it was active again.
	type downtime struct{ from, to int64 } // in microseconds
	var downtimes []downtime
	for i, m := range s.machines {
		timestamps := m.waitFor(`
			test $(` + showPID + `) != ` + oldPIDs[i] + `
			systemctl is-active -q valise
			systemctl show -P ActiveExitTimestampMonotonic valise
			systemctl show -P ActiveEnterTimestampMonotonic valise`)
		var down downtime
		_, err := fmt.Sscan(timestamps, &down.from, &down.to)
		must.OK(s.t, err)
		downtimes = append(downtimes, down)
		s.t.Logf("%s was down for %s:\n%s", m.name, time.Duration(down.to-down.from)*time.Microsecond,
			m.mustRun("journalctl -o cat -u valise-upgrade"))
	}

	slices.SortFunc(downtimes, func(a, b downtime) int { return cmp.Compare(a.from, b.from) })
	if downtimes[0].to > downtimes[1].from || downtimes[1].to > downtimes[2].from {
		s.t.Errorf("two nodes were down at the same time: %v", downtimes)
	}
}

// retryCertificate repeats a validation that has reached a machine whose node was not running. Valise would wait for longer
// than the lab's certificates are valid.
func (s *scenario) retryCertificate() {
	s.machines[0].waitFor("systemctl reload valise; sleep 1; valise check | grep '^ok *certificate'")
}

// expectHealth waits until "valise check" on m and the health page both report finding, or no problem if finding is
// empty. Unless alertPrefix is empty, it then waits for an alert mail with a line that starts with it.
func (s *scenario) expectHealth(m *machine, stage, finding, alertPrefix string) {
	s.t.Helper()
	// "valise check" fails if it finds a problem. Both scripts print the lines that are not "ok".
	script := "valise check >found || { grep -v ^ok found; false; }"
	if finding != "" {
		script = "if valise check >found; then false; fi; grep -v ^ok found; grep -q '" + finding + "' found"
	}
	s.t.Logf("== %s, at %s\ncheck at %s:\n%s", stage, time.Now().Format(time.TimeOnly), m.name, m.waitFor(script))

	s.eventually("the health page", func() error {
		s.phone.Open("https://drive.example.internal/health")
		text := s.phone.Text()
		shown := strings.Contains(text, cmp.Or(finding, "Healthy"))
		if !shown && finding != "" && m != s.machines[0] {
			// The page may come from another node, which words the finding about a full disk differently.
			shown = strings.Contains(text, m.name+" has no free space")
		}
		if !shown {
			return errors.New(text)
		}
		s.t.Logf("the page:\n%.700s", text)
		return nil
	})
	s.phone.Screenshot("story-" + strings.ReplaceAll(stage, " ", "-"))

	if alertPrefix != "" {
		s.waitForAlert(alertPrefix)
	}
}

// waitForAlert waits for a mail to the administrator with a line that starts with prefix.
func (s *scenario) waitForAlert(prefix string) {
	s.t.Helper()
	line := regexp.MustCompile("(?m)^" + strings.ReplaceAll(prefix, " ", " +"))
	s.eventually("a mail: "+prefix, func() error {
		var alerts []string
		for _, message := range s.mail.Messages() {
			if message.To[0] != "boss@example.internal" {
				continue
			}
			alerts = append(alerts, string(message.Data))
			if line.Match(message.Data) {
				s.t.Logf("mail number %d:\n%s", len(alerts), message.Data[bytes.Index(message.Data, []byte("Subject:")):])
				return nil
			}
		}
		return errors.New(strings.Join(alerts, "\n"))
	})
}

// sendContinuously sends two messages per second, to each machine in turn. Like a mail client, it retries a failed
// message at the next machine.
func (s *scenario) sendContinuously(ctx context.Context) error {
	attempt := 0
	for clustertest.Sleep(ctx, 500*time.Millisecond) {
		content := clustertest.RandomBytes(300_000)
		message := bytes.Replace(clustertest.Message("plan.pdf", content), []byte("sender@example.org"),
			[]byte("sender@example.internal"), 1)
		start := time.Now()
		for {
			attempt++
			err := s.submit(s.machines[attempt%len(s.machines)], message)
			if err == nil {
				break
			}
			if time.Since(start) > 2*time.Minute {
				return fmt.Errorf("no machine accepts mail: %w", err)
			}
			if !clustertest.Sleep(ctx, 100*time.Millisecond) {
				return nil
			}
		}
		s.sent = append(s.sent, content)
	}
	return nil
}

// submit sends a message through one machine's SMTP gateway, over TLS.
func (s *scenario) submit(m *machine, message []byte) error {
	const name = "drive.example.internal"
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: 2 * time.Second}, "tcp", m.address+":465",
		&tls.Config{RootCAs: s.roots, ServerName: name})
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		return err
	}

	c, err := smtp.NewClient(conn, name)
	if err != nil {
		return err
	}
	if err := c.Auth(smtp.PlainAuth("", "sender@example.internal", s.senderPassword, name)); err != nil {
		return err
	}
	if err := c.Mail("sender@example.internal"); err != nil {
		return err
	}
	if err := c.Rcpt(clustertest.Recipients[0]); err != nil {
		return err
	}
	w, err := c.Data()
	if err != nil {
		return err
	}
	_, err = w.Write(message)
	closeErr := w.Close()
	if err != nil {
		return err
	}
	return closeErr
}

// verifyDownloads downloads all delivered links through one machine, and checks that no acknowledged attachment is
// missing.
func (s *scenario) verifyDownloads(m *machine) {
	client := &http.Client{
		Transport: &http.Transport{
			TLSClientConfig: &tls.Config{RootCAs: s.roots},
			DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, m.address+":443")
			},
		},
	}

	arrived, alerts := map[string]int{}, 0
	for _, message := range s.mail.Messages() {
		if message.To[0] != clustertest.Recipients[0] {
			s.t.Logf("%s", regexp.MustCompile(`Subject: [^\r]*`).Find(message.Data))
			alerts++
			continue
		}
		resp, err := client.Get(testnet.Links(message.Data)[0])
		must.OK(s.t, err)
		content, err := io.ReadAll(resp.Body)
		must.OK(s.t, errors.Join(err, resp.Body.Close()))
		arrived[string(content)]++
	}

	duplicates := 0
	for i, content := range s.sent {
		duplicates += max(0, arrived[string(content)]-1)
		if arrived[string(content)] == 0 {
			s.t.Errorf("message %d is lost", i)
		}
	}
	s.t.Logf("%d messages were acknowledged, %d arrived twice; %d mails to the administrator",
		len(s.sent), duplicates, alerts)
	if len(s.sent) < 20 || duplicates > 1 {
		s.t.Error("want at least 20 messages, and at most one duplicate from the loss of the site")
	}
}
