//go:build external

package rspamdtest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/internal/testutil/must"
)

// config loads the stock rules and scores, and only modules that examine the message itself. It omits chartable, whose
// verdict on accented words varies between scans of one message.
//
// Its arguments are the addresses of the scanner, of the milter, and of a closed port that serves as name server.
const config = `
lua = "$RULESDIR/rspamd.lua";
.include "$CONFDIR/groups.conf"
.include "$CONFDIR/composites.conf"
.include "$CONFDIR/modules.d/regexp.conf"
actions { reject = 1000; add_header = 999; }
options {
	filters = "regexp";
	url_tld = "$LOCAL_CONFDIR/suffixes";
	pidfile = "$RUNDIR/rspamd.pid";
	tempdir = "$RUNDIR";
	hs_cache_dir = "$DBDIR";
	disable_hyperscan = true;
	disable_monitoring = true;
	check_all_filters = true;
	allow_raw_input = true;
	task_timeout = 120s;
	dns { nameserver = ["%[3]s"]; }
}
logging { type = "console"; level = "error"; }
modules {
	path = "$PLUGINSDIR/mime_types.lua";
	path = "$PLUGINSDIR/hfilter.lua";
	path = "$PLUGINSDIR/milter_headers.lua";
}
mime_types { file = "$CONFDIR/maps.d/mime_types.inc"; }
hfilter {
	url_enabled = true;
	helo_enabled = false;
	hostname_enabled = false;
	from_enabled = false;
	rcpt_enabled = false;
	mid_enabled = false;
}
milter_headers { use = ["x-spamd-result"]; skip_local = false; skip_authenticated = false; }
worker "normal" { bind_socket = "%[1]s"; count = 1; }
worker "rspamd_proxy" {
	bind_socket = "%[2]s";
	count = 1;
	milter = true;
	timeout = 120s;
	upstream "local" { default = true; self_scan = true; }
}
`

const scanTimeout = 2 * time.Minute

// A Server is a running rspamd.
type Server struct {
	// Milter is the host:port for an MTA. The milter accepts mail whatever its score, and lists the symbols in an
	// X-Spamd-Result field.
	Milter string

	scanner string
}

// Start runs rspamd on loopback until the test ends.
func Start(t testing.TB) *Server {
	t.Helper()
	program := daemon.Program(t, "rspamd", "rspamd")
	s := &Server{Milter: daemon.FreeAddr(t), scanner: daemon.FreeAddr(t)}
	dir := daemon.TempDir(t)
	file := filepath.Join(dir, "rspamd.conf")
	must.OK(t, os.WriteFile(file, fmt.Appendf(nil, config, s.scanner, s.Milter, daemon.FreeAddr(t)), 0o644))
	// Compiling the whole public suffix list would take many seconds at every start.
	must.OK(t, os.WriteFile(filepath.Join(dir, "suffixes"), []byte("com\nnet\norg\nexample\ntest\n"), 0o644))

	args := []string{"--no-fork", "--insecure", "--config", file} // --insecure lets it run as the current user, even root
	for _, name := range []string{"LOCAL_CONFDIR", "DBDIR", "RUNDIR", "LOGDIR"} {
		args = append(args, "--var", name+"="+dir)
	}
	daemon.Serve(t, []string{s.scanner, s.Milter}, program, args...)
	return s
}

// Symbols returns the rules that a message triggers, with their scores.
func (s *Server) Symbols(t testing.TB, message []byte) map[string]float64 {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: scanTimeout}
	response, err := client.Post("http://"+s.scanner+"/checkv2", "message/rfc822", bytes.NewReader(message))
	must.OK(t, err)
	defer response.Body.Close()

	var result struct {
		Error   string
		Symbols map[string]struct{ Score float64 }
	}
	must.OK(t, json.NewDecoder(response.Body).Decode(&result))
	if response.StatusCode != http.StatusOK {
		t.Fatalf("rspamd: %s: %s", response.Status, result.Error)
	}
	scores := map[string]float64{}
	for name, symbol := range result.Symbols {
		scores[name] = symbol.Score
	}
	return scores
}

// NewPenalties returns the sorted rules with a positive score that changed triggers and original does not.
func (s *Server) NewPenalties(t testing.TB, original, changed []byte) []string {
	t.Helper()
	before := s.Symbols(t, original)
	var names []string
	for name, score := range s.Symbols(t, changed) {
		if _, had := before[name]; score > 0 && !had {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
