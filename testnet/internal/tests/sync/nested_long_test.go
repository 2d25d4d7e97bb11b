//go:build long

package sync

import (
	"os"
	"testing"

	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// runReleased takes the arguments of runClientProcess.
const runReleased = `export HOME="$1" XDG_CONFIG_HOME="$1" DBUS_SESSION_BUS_ADDRESS=
	mkdir -p "$1/valise"
	printf '{"site": "%s", "token": "%s"}' "$5" "$6" >"$1/valise/login.json"
	exec "$0" sync "$4"`

func TestReleasedClientWithNestedFolders(t *testing.T) {
	t.Parallel()
	released := proctest.BinaryOf(t, "721a529ce")
	for name, test := range nestedCases {
		t.Run(name, func(t *testing.T) {
			m := startTeam(t)
			m.bob.stop(os.Interrupt)
			m.bob.sh("rm .valise/state")
			m.bob.wrapper = []string{"sh", "-c", runReleased, released, t.TempDir()}
			m.bob.start().waitInSync()
			test(t, m)
		})
	}
}

func TestSyncConvergesWithNestedFolders(t *testing.T) {
	t.Parallel()
	load := newWorkload(t, newSyncClient, true /* asTeam */)
	load.saves.nests = true
	for round := 1; load.continues(); round++ {
		load.runRound()
		load.check(round)
	}
	if len(load.localWorkers[2].nested) == 0 {
		t.Error("no folder was nested")
	}
}
