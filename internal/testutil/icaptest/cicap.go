//go:build external

package icaptest

import (
	"encoding/hex"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/internal/testutil/must"
)

// VirusName is the name that the real clamd gives to Virus.
const VirusName = "Valise.Test.UNOFFICIAL"

// StartDLP starts c-icap with a content filter that blocks Mark in texts of up to limit bytes. It returns the service's URL.
func StartDLP(t testing.TB, limit int64) string {
	return startCICAP(t, fmt.Sprintf(`Service cf srv_content_filtering.so
srv_content_filtering.MaxBodyData %d
srv_content_filtering.Match secret body /%s/ score=5
srv_content_filtering.Profile default block score{secret>1}
`, limit, Mark)) + "/srv_content_filtering"
}

// StartAntivirus starts clamd, and c-icap with Debian's settings, except that it scans up to limit bytes. It returns the
// server's URL. The service "/avscan" holds a file back until it has a verdict, and "/virus_scan" returns a part before.
func StartAntivirus(t testing.TB, limit int64) string {
	dir, addr := daemon.TempDir(t), daemon.FreeAddr(t)
	signature := fmt.Appendf(nil, "Valise.Test:0:*:%s\n", hex.EncodeToString([]byte(Virus)))
	must.OK(t, os.WriteFile(filepath.Join(dir, "test.ndb"), signature, 0o644))
	host, port, _ := net.SplitHostPort(addr)
	conf := filepath.Join(dir, "clamd.conf")
	must.OK(t, os.WriteFile(conf, fmt.Appendf(nil, `Foreground yes
DatabaseDirectory %[1]s
TemporaryDirectory %[1]s
LocalSocket %[1]s/clamd.ctl
TCPAddr %[2]s
TCPSocket %[3]s
DisableCache yes
MaxFileSize 2000M
MaxScanSize 2000M
`, dir, host, port), 0o644))
	daemon.Serve(t, []string{addr}, daemon.Program(t, "clamav-daemon", "clamd"), "--config-file="+conf)

	return startCICAP(t, fmt.Sprintf(`Module common clamd_mod.so
clamd_mod.ClamdSocket %s/clamd.ctl
Service antivirus_module virus_scan.so
ServiceAlias avscan virus_scan?allow204=on&sizelimit=off&mode=simple
virus_scan.ScanFileTypes TEXT DATA EXECUTABLE ARCHIVE GIF JPEG MSOFFICE
virus_scan.SendPercentData 5
virus_scan.StartSendPercentDataAfter 2M
virus_scan.MaxObjectSize %d
`, dir, limit))
}

func startCICAP(t testing.TB, services string) string {
	program := daemon.Program(t, "c-icap", "c-icap")
	dir, addr := daemon.TempDir(t), daemon.FreeAddr(t)
	conf := filepath.Join(dir, "c-icap.conf")
	must.OK(t, os.WriteFile(conf, fmt.Appendf(nil, `Port %[2]s
PidFile %[1]s/pid
CommandsSocket %[1]s/ctl
TmpDir %[1]s
ServerLog %[1]s/server.log
AccessLog %[1]s/access.log
StartServers 1
MaxServers 1
ThreadsPerChild 20
TemplateDir /usr/share/c_icap/templates/
LoadMagicFile /etc/c-icap/c-icap.magic
%[3]s`, dir, addr, services), 0o644))
	daemon.Serve(t, []string{addr}, program, "-N", "-f", conf)
	return "icap://" + addr
}
