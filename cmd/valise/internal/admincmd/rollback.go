package admincmd

import (
	"context"
	"fmt"

	"github.com/valise-mail/valise/internal/adminapi"
)

var rolledBackCommand = command{
	Name: "cluster rolled-back", Short: "notify clients that the cluster was rolled back",
	Long: `
Run this command once, as soon as the node is up, after you roll back the only
node, or all nodes, to a snapshot or an older copy of their data directories. It
makes every client compare its files with the drive, as after a restore.

Valise's own clients almost always detect a rollback without it. ownCloud and
Nextcloud clients do not, and would replace newer local files with the older ones
in the drive.

It is not needed for a single node that catches up with the rest of its cluster.`,
	Examples: `
valise cluster rolled-back`,
	Flags: (*call).DirFlag,
	Run: func(ctx context.Context, c *call) error {
		if err := adminapi.DeclareRollback.On(c.Client())(ctx); err != nil {
			return err
		}
		fmt.Fprintln(c.Stdout, "Clients will compare their files with the drive when they next connect.")
		return nil
	},
}
