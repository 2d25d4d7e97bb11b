package node

import (
	"errors"
	"fmt"
	"strings"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/netio/netaddr"
)

// ScanConfig configures the virus scanner. Each node can use its own clamd.
type ScanConfig struct {
	Clamd      string `toml:"clamd" comment:"The address of ClamAV's clamd: host:port, or unix:PATH. Uploads are sent to it unencrypted. If empty, nothing is scanned."`
	Away       string `toml:"away" comment:"What happens while clamd is unreachable: \"fail-closed\" rejects all attachments and files, and \"fail-open\" accepts them unscanned."`
	Unfinished string `toml:"unfinished" comment:"What happens to a file that clamd cannot scan completely, because it exceeds StreamMaxLength or another limit: \"fail-open\" accepts it, and \"fail-closed\" rejects it."`
}

const (
	failOpen   = "fail-open"
	failClosed = "fail-closed"
)

func (c *ScanConfig) check() error {
	for _, p := range []struct{ key, value string }{{"away", c.Away}, {"unfinished", c.Unfinished}} {
		if p.value != failOpen && p.value != failClosed {
			return errhint.Add(fmt.Errorf("scan.%s: unknown value %q", p.key, p.value), `use "fail-open" or "fail-closed"`)
		}
	}

	if c.Clamd == "" {
		return nil
	}
	if err := checkClamdAddr(c.Clamd); err != nil {
		return errhint.Add(fmt.Errorf("scan.clamd %q: %w", c.Clamd, err),
			`use "unix:/run/clamav/clamd.ctl", or host:port such as "127.0.0.1:3310"`)
	}
	return nil
}

// checkClamdAddr accepts host:port, or "unix:" followed by an absolute path.
func checkClamdAddr(addr string) error {
	path, isSocket := strings.CutPrefix(addr, "unix:")
	if !isSocket {
		return netaddr.CheckHostPort(addr)
	}
	if !strings.HasPrefix(path, "/") {
		return errors.New("the path is not absolute")
	}
	return nil
}
