//go:build external

package mailservers

import (
	"fmt"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/daemon"
)

// mimedefangFilter replaces attachments with links, using MIMEDefang's built-in action.
const mimedefangFilter = `
$AdminAddress = $DaemonAddress = 'postmaster@example.org';
$AdminName = 'Postmaster';
detect_and_load_perl_modules();
sub filter_begin { }
sub filter {
	my ($entity, $name, $extension, $type) = @_;
	return action_accept() if $name eq '';
	return action_replace_with_url($entity, '%[1]s/files', 'http://127.0.0.1/files', "It is at _URL_\n");
}
sub filter_end { }
1;
`

// startMIMEDefang starts MIMEDefang and returns its milter address in Postfix's syntax.
func startMIMEDefang(t testing.TB, workers int) (milter string) {
	t.Helper()
	mimedefang := daemon.Program(t, "mimedefang libnet-dns-perl", "mimedefang")
	multiplexor := daemon.Program(t, "mimedefang libnet-dns-perl", "mimedefang-multiplexor")

	dir := daemon.TempDir(t)
	defang, err := user.Lookup("defang")
	check(t, err)
	uid, err := strconv.Atoi(defang.Uid)
	check(t, err)
	for _, name := range []string{"spool", "files"} {
		check(t, os.Mkdir(filepath.Join(dir, name), 0o755))
		check(t, os.Chown(filepath.Join(dir, name), uid, -1))
	}

	script := filepath.Join(dir, "filter")
	worker := filepath.Join(dir, "worker")
	spool := filepath.Join(dir, "spool")
	socket := filepath.Join(dir, "spool", "multiplexor.sock")
	check(t, os.WriteFile(script, fmt.Appendf(nil, mimedefangFilter, dir), 0o644))
	check(t, os.WriteFile(worker, fmt.Appendf(nil, "#!/bin/sh\nexec %s.pl -f %s \"$@\"\n", mimedefang, script), 0o755))

	// Start the multiplexor, which manages the Perl workers, in the foreground with a fixed number of workers.
	daemon.Serve(t, nil, multiplexor, "-D", "-U", "defang",
		"-m", strconv.Itoa(workers), "-x", strconv.Itoa(workers), // minimum and maximum
		"-z", spool, "-s", socket, "-f", worker,
		"-b", "600", // seconds that a worker may stay busy
		"-W", "0", "-w", "0") // no delay between starting workers
	eventually(t, t.Context(), "MIMEDefang's multiplexor", func() error {
		conn, err := net.Dial("unix", socket)
		if err == nil {
			err = conn.Close()
		}
		return err
	})

	// Start the milter, which passes messages to the multiplexor.
	addr := daemon.FreeAddr(t)
	host, port, _ := net.SplitHostPort(addr)
	daemon.Serve(t, []string{addr}, mimedefang, "-D", "-U", "defang", "-m", socket, "-z", spool, "-p",
		"inet:"+port+"@"+host, "-X", "-q")
	return "inet:" + addr
}
