//go:build unix

package tray

import (
	"context"
	"log"
	"strings"

	"fyne.io/systray"
	"github.com/godbus/dbus/v5"

	"github.com/valise-mail/valise/cmd/valise-desktop/internal/app"
	"github.com/valise-mail/valise/cmd/valise-desktop/internal/icon"
)

// Run shows the icon until ctx is done or the session ends. stop ends the app, and returns once that has saved its state.
func Run(ctx context.Context, a *app.App, stop func()) {
	defer stop()
	bus, err := dbus.SessionBus()
	if err != nil { // the status page still works
		log.Printf("show the icon: %v", err)
		<-ctx.Done()
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(bus.Context(), cancel) // the user has logged out of the desktop

	systray.SetTitle("Valise")
	systray.SetIcon(iconFile(icon.None))
	start, _ := systray.RunWithExternalLoop(nil, nil) // the icon disappears with the process
	start()
	follow(ctx, a, cancel)
}

func iconFile(badge icon.Badge) []byte { return icon.PNG(badge, 64) }

// escapeLabel keeps "_" from marking an access key.
func escapeLabel(label string) string { return strings.ReplaceAll(label, "_", "__") }
