package desktop

import (
	"context"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/godbus/dbus/v5"

	"github.com/valise-mail/valise/internal/base/lifecycle"
)

const (
	notifyInterval = 2 * time.Second
	notifyTimeout  = 15 * time.Second
	maxCombined    = 5 // messages in one notification
)

// Notifier returns a function that shows a desktop notification until ctx is done, and never blocks. Messages that follow
// within two seconds are combined. Errors are ignored, because "valise status" shows the messages too.
func Notifier(ctx context.Context) func(text string) {
	return newNotifier(ctx, Show, "\nRun \"valise status\" for more.")
}

// CombiningNotifier is like Notifier, for a program that has its own way to show notifications and their history.
func CombiningNotifier(ctx context.Context, show func(context.Context, string) error) func(text string) {
	return newNotifier(ctx, show, "\n…")
}

// newNotifier appends more to a notification that may omit messages.
func newNotifier(ctx context.Context, show func(context.Context, string) error, more string) func(string) {
	pending := make(chan string, maxCombined)
	go func() {
		for ctx.Err() == nil {
			select {
			case <-ctx.Done():
			case text := <-pending:
				waiting := len(pending)
				for range waiting {
					text += "\n" + <-pending
				}
				if waiting+1 >= maxCombined {
					text += more
				}
				showCtx, cancel := context.WithTimeout(ctx, notifyTimeout)
				_ = show(showCtx, text)
				cancel()
				lifecycle.Sleep(ctx, notifyInterval)
			}
		}
	}()
	return func(text string) {
		select {
		case pending <- text:
		default:
		}
	}
}

// windowsScript takes its text from the environment, so that a file name cannot become code.
const windowsScript = `Add-Type -AssemblyName System.Windows.Forms, System.Drawing; ` +
	`$icon = New-Object System.Windows.Forms.NotifyIcon; $icon.Icon = [System.Drawing.SystemIcons]::Information; ` +
	`$icon.Visible = $true; $icon.ShowBalloonTip(8000, 'Valise', $env:VALISE_MESSAGE, 'Info'); Start-Sleep 8; $icon.Dispose()`

// Show shows one notification.
func Show(ctx context.Context, text string) error {
	switch runtime.GOOS {
	case "windows":
		cmd := exec.CommandContext(ctx, "powershell", "-NoProfile", "-NonInteractive", "-Command", windowsScript)
		cmd.Env = append(os.Environ(), "VALISE_MESSAGE="+text)
		return cmd.Run()
	case "darwin":
		return exec.CommandContext(ctx, "osascript", "-e", "on run argv",
			"-e", `display notification (item 1 of argv) with title "Valise"`, "-e", "end run", "--", text).Run()
	}
	return showOverDBus(ctx, text)
}

// showOverDBus follows the Desktop Notifications Specification, in which the text may contain markup.
func showOverDBus(ctx context.Context, text string) error {
	const service, defaultTimeout = "org.freedesktop.Notifications", int32(-1)
	address := os.Getenv("DBUS_SESSION_BUS_ADDRESS")
	if address == "" {
		return nil
	}
	bus, err := dbus.Connect(address, dbus.WithContext(ctx))
	if err != nil {
		return err
	}
	defer bus.Close()
	body := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(strings.ToValidUTF8(text, "?"))
	return bus.Object(service, "/org/freedesktop/Notifications").CallWithContext(ctx, service+".Notify", 0,
		"Valise", uint32(0), "", "Valise", body, []string{}, map[string]dbus.Variant{}, defaultTimeout).Err
}
