package main

import (
	"context"
	"fmt"
)

var rolledBackCommand = command{
	name: "cluster rolled-back", short: "tell all clients that the cluster was rolled back to a snapshot",
	long: `
Run this once, as soon as the node is up, after you roll the only node, or all
nodes, back to a snapshot or an older copy of their folders. It makes every
client compare its files with the drive, as after a restore.

Valise's own clients detect a rollback without it. ownCloud and Nextcloud clients
do not: they would replace newer local files with the older ones in the drive.

It is not needed for a node that catches up with the rest of its cluster.`,
	flags: dirFlag,
	run: func(ctx context.Context, c *call) error {
		if err := c.client().DeclareRollback(ctx); err != nil {
			return err
		}
		fmt.Fprintln(c.stdout, "Clients will compare their files with the drive when they next connect.")
		return nil
	},
}
