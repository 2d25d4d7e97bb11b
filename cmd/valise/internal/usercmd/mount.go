package usercmd

import (
	"context"
	"os"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/client/mount"
	"github.com/valise-mail/valise/internal/format/units"
)

type mountOptions struct {
	cache units.Size
	store string

	removeOffline bool
}

var mountCommand = command{
	Name: "mount", Args: "DIR", Short: "mount your drive and download files on demand",
	Long: `
Mounts your whole drive on the empty folder DIR until you stop the command. Files
are downloaded in pieces as you read them, and are kept in a cache. Files that you
save are stored on this machine immediately, and then uploaded in the same way as
from a synced folder.

While offline you can list all files, create new ones, and read and edit the files
that are in the cache.

"valise status" shows pending uploads, and "valise unmount" unmounts the drive.`,
	Examples: `
valise mount ~/Drive

# Mount in the background, and again at every login, with a larger cache
valise mount --service --cache 50GiB ~/Drive`,
	Flags: func(c *call) {
		c.Flags.TextVar(&c.opt.mount.cache, "cache", units.Size(mount.DefaultCache),
			"maximum `SIZE` of the cache, not counting pending uploads (default: 10GiB)")
		c.Flags.StringVar(&c.opt.mount.store, "store", mount.DefaultStore(),
			"the `FOLDER` for the cache and pending uploads (default: ~/.local/state/valise/disk)")
		c.Flags.BoolVar(&c.opt.sync.service, "service", false,
			"run in the background as a systemd user service, now and whenever you log in")
	},
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() != 1 {
			return c.UsageError("expected one folder")
		}

		host, _ := os.Hostname()
		config := mount.Config{
			Dir:    foldersync.RealPath(c.Flags.Arg(0)),
			Store:  foldersync.RealPath(c.opt.mount.store),
			Cache:  int64(c.opt.mount.cache),
			Client: cli.DriveClient,
			Host:   host,
			Umask:  c.Umask,
			Notify: c.notifier(ctx),
			Warn:   c.logWarning,
		}
		if !c.opt.sync.service {
			return reportingStop(ctx, config.Dir, func(ctx context.Context) error { return mount.Mount(ctx, config, c.Stdout) })
		}

		// Check the login and the settings now, because the service would fail in the background.
		_, loginErr := cli.DriveClient()
		configErr := mount.Check(config)
		if loginErr != nil {
			return loginErr
		}
		if configErr != nil {
			return configErr
		}
		return c.installService(ctx, config.Dir, "mounts your drive on %s",
			"mount", "--cache", c.opt.mount.cache.String(), "--store", config.Store)
	},
}

var unmountCommand = command{
	Name: "unmount", Args: "DIR", Short: "unmount your drive",
	Long: `
Unmounts the drive from DIR and removes its background service, if it has one.
Pending changes are kept, and are uploaded the next time you mount the drive.`,
	Examples: `
valise unmount ~/Drive`,
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() != 1 {
			return c.UsageError("expected one folder")
		}
		return mount.Unmount(ctx, foldersync.RealPath(c.Flags.Arg(0)), c.Stdout)
	},
}
