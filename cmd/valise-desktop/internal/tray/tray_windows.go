package tray

import (
	"context"
	"strings"

	"fyne.io/systray"
	"golang.org/x/sys/windows"

	"github.com/valise-mail/valise/cmd/valise-desktop/internal/app"
	"github.com/valise-mail/valise/cmd/valise-desktop/internal/icon"
)

// Run shows the icon until ctx is done or the session ends. It must run on the main goroutine. stop ends the app, and
// returns once that has saved its state.
func Run(ctx context.Context, a *app.App, stop func()) {
	// Otherwise Windows scales the menu as a bitmap. The program has no manifest that could declare this.
	_, _, _ = windows.NewLazySystemDLL("user32.dll").NewProc("SetProcessDPIAware").Call()

	context.AfterFunc(ctx, func() { // also if the icon could not be created
		stop()
		systray.Quit()
	})
	systray.Run(func() { go follow(ctx, a, stop) }, stop)
	stop()
}

func iconFile(badge icon.Badge) []byte { return icon.ICO(badge, 16, 24, 32, 48) }

// escapeLabel keeps "&" from marking an access key.
func escapeLabel(label string) string { return strings.ReplaceAll(label, "&", "&&") }
