//go:build external

package mailservers

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/daemon"
)

// A clamd is a running ClamAV daemon that detects only the test virus, in streams of up to 8 MiB.
type clamd struct {
	Addr string // host:port
}

const (
	// virus is the text that clamd detects, and virusName the name that it reports.
	virus     = "this text stands in for a real virus"
	virusName = "Valise.Test.UNOFFICIAL"
)

// startClamd starts a private clamd with a single signature.
func startClamd(t testing.TB) *clamd {
	t.Helper()
	program := daemon.Program(t, "clamav-daemon", "clamd")
	dir := daemon.TempDir(t)
	// The signature matches the text in any type of file (0), at any offset (*).
	signature := fmt.Appendf(nil, "Valise.Test:0:*:%s\n", hex.EncodeToString([]byte(virus)))
	check(t, os.WriteFile(filepath.Join(dir, "test.ndb"), signature, 0o644))

	c := &clamd{Addr: daemon.FreeAddr(t)}
	host, port, _ := net.SplitHostPort(c.Addr)
	conf := filepath.Join(dir, "clamd.conf")
	settings := fmt.Appendf(nil, `Foreground yes
DatabaseDirectory %s
TemporaryDirectory %s
TCPAddr %s
TCPSocket %s
StreamMaxLength 8M
`, dir, dir, host, port)
	check(t, os.WriteFile(conf, settings, 0o644))

	daemon.Serve(t, []string{c.Addr}, program, "--config-file="+conf)
	return c
}

// This checks the clamd fixture that other tests rely on.
func TestClamdFindsItsVirus(t *testing.T) {
	t.Parallel()
	c := startClamd(t)
	tests := map[string]string{
		"one " + virus + " of many": "stream: " + virusName + " FOUND",
		"nothing":                   "stream: OK",
	}
	for stream, want := range tests {
		conn, err := net.Dial("tcp", c.Addr)
		check(t, err)
		defer conn.Close()
		// An INSTREAM request consists of length-prefixed chunks, and ends with a length of zero.
		request := binary.BigEndian.AppendUint32([]byte("zINSTREAM\x00"), uint32(len(stream)))
		_, err = conn.Write(append(append(request, stream...), 0, 0, 0, 0))
		check(t, err)
		got, err := bufio.NewReader(conn).ReadString(0) // do not read further: the connection may be reset
		check(t, err)
		if strings.TrimRight(got, "\x00") != want {
			t.Errorf("%q: got %q, want %q", stream, got, want)
		}
	}
}
