package desktop

import (
	"context"
	"os"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
)

// StopReason returns the error with which the last sync or mount of dir ended, or "".
func StopReason(dir string) string {
	name, _ := configPath("valise", "stopped", folderKey(dir))
	reason, _ := os.ReadFile(name)
	return string(reason)
}

// ReportStop records how a sync or mount has ended. For an error, it shows a notification and waits for that, because the
// process is about to exit. A service that fails at each restart causes one notification a day.
func ReportStop(ctx context.Context, dir string, started time.Time, err error) {
	name, _ := configPath("valise", "stopped", folderKey(dir))
	if err == nil {
		_ = os.Remove(name)
		return
	}
	last, statErr := os.Stat(name)
	isRepeated := statErr == nil && time.Since(last.ModTime()) < 24*time.Hour && StopReason(dir) == err.Error()
	if isRepeated && time.Since(started) < time.Minute {
		return
	}
	_ = writeConfig(err.Error(), "valise", "stopped", folderKey(dir))

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), notifyTimeout)
	defer cancel()
	_ = Show(ctx, strings.TrimSuffix("Syncing has stopped: "+err.Error()+"; "+errhint.Of(err), "; ")+".")
}
