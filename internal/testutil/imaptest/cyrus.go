//go:build external

package imaptest

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/internal/testutil/must"
)

// cyrusRoot is where scripts/install-test-tools.sh unpacks Cyrus.
const cyrusRoot = "/opt/valise-test-cyrus"

// NewCyrus starts a Cyrus. more is appended to its imapd.conf.
func NewCyrus(t testing.TB, more ...string) *Server {
	t.Helper()
	libraries, _ := filepath.Glob(cyrusRoot + "/usr/lib/*/libcyrus.so.0")
	if len(libraries) == 0 {
		t.Fatalf("Cyrus is not in %s: run \"make test-mail\"", cyrusRoot)
	}
	const bin = cyrusRoot + "/usr/lib/cyrus/bin"

	s := &Server{Name: "Cyrus", Addr: daemon.FreeAddr(t)}
	dir := daemon.TempDir(t)
	for _, name := range []string{"mail", "state", "state/db", "state/socket", "state/proc"} {
		must.OK(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		must.OK(t, os.Chown(filepath.Join(dir, name), nobody, nobody))
	}
	must.OK(t, os.WriteFile(dir+"/imapd.conf", fmt.Appendf(nil, `
configdirectory: %[1]s/state
defaultpartition: default
partition-default: %[1]s/mail
sievedir: %[1]s/state/sieve
servername: localhost
cyrus_user: nobody
cyrus_group: nogroup
admins: %[2]s
virtdomains: userid
defaultdomain: admin.invalid
allowplaintext: yes
failedloginpause: 0
sasl_mech_list: PLAIN
sasl_pwcheck_method: saslauthd
sasl_saslauthd_path: %[1]s/auth
%[3]s
`, dir, MasterUser, strings.Join(more, "\n")), 0o644))
	must.OK(t, os.WriteFile(dir+"/cyrus.conf", fmt.Appendf(nil, `
SERVICES {
 imap cmd="%s/imapd -C %s/imapd.conf" listen="%s" proto="tcp4" prefork=1
}
`, bin, dir, s.Addr), 0o644))

	servePasswords(t, dir+"/auth")
	// The kernel clears the parent-death signal when a process changes its user, so setpriv does both.
	daemon.Serve(t, []string{s.Addr}, "setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "--pdeathsig=TERM",
		"env", "LD_LIBRARY_PATH="+filepath.Dir(libraries[0]),
		bin+"/master", "-C", dir+"/imapd.conf", "-M", dir+"/cyrus.conf", "-p", dir+"/state/master.pid", "-D")

	s.addUser = func(t testing.TB, address string) {
		admin := s.login(t, MasterUser, MasterPassword)
		defer admin.Close()
		must.OK(t, admin.Create("user/"+address, nil).Wait())
		user := s.Login(t, address)
		defer user.Close()
		must.OK(t, user.Create("Sent", &imap.CreateOptions{SpecialUse: []imap.MailboxAttr{imap.MailboxAttrSent}}).Wait())
	}
	s.setQuota = func(t testing.TB, address string, kib int64) {
		admin := s.login(t, MasterUser, MasterPassword)
		defer admin.Close()
		must.OK(t, admin.SetQuota("user/"+address, map[imap.QuotaResourceType]int64{imap.QuotaResourceStorage: kib}).Wait())
	}
	return s
}

// servePasswords plays saslauthd at a Unix socket until the test ends.
func servePasswords(t testing.TB, socket string) {
	l, err := net.Listen("unix", socket)
	must.OK(t, err)
	must.OK(t, os.Chown(socket, nobody, nobody))
	var wg sync.WaitGroup
	wg.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			checkPassword(conn)
		}
	})
	t.Cleanup(func() {
		l.Close()
		wg.Wait()
	})
}

// checkPassword answers one request. Each string of the protocol is preceded by its length in two bytes.
func checkPassword(conn net.Conn) {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(daemon.Timeout))
	var fields [4][]byte // user, password, service and realm
	for i := range fields {
		var size uint16
		if binary.Read(conn, binary.BigEndian, &size) != nil {
			return
		}
		fields[i] = make([]byte, size)
		if _, err := io.ReadFull(conn, fields[i]); err != nil {
			return
		}
	}

	want, answer := Password, "NO"
	if string(fields[0]) == MasterUser {
		want = MasterPassword
	}
	if string(fields[1]) == want {
		answer = "OK"
	}
	_, _ = io.WriteString(conn, "\x00\x02"+answer)
}
