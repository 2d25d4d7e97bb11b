//go:build external

package install

import (
	"strconv"
	"testing"

	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// The operator is root, and the node runs as a service user, as with the package.
func TestRootLeavesNothingThatTheServiceCannotUse(t *testing.T) {
	t.Parallel()
	proctest.RunScript(t, proctest.PublicTempDir(t), `
		cp "$VALISE" valise
		install -d -o 4242 -g 4242 node backup restored
		(umask 077; echo 'a passphrase for tests' >passphrase)
		root() {
			./valise "$@"
			test -z "$(find node backup restored -user root)" || { find node backup restored -user root; exit 1; }
		}
		serve() {
			setpriv --reuid=4242 --regid=4242 --clear-groups ./valise serve --dir "$1" &
			service=$!
			until ./valise status --dir "$1" >/dev/null 2>&1; do kill -0 $service; sleep 0.2; done
		}
		trap 'kill $service 2>/dev/null || true' EXIT

		root init --dir node --org example.org --site hq --listen-base "$PORT"
		serve node
		root backup --dir node --keep-daily 7 "$PWD/backup"
		root backup keys --dir node --passphrase passphrase keys.age
		root backup verify --dir node backup
		root backup list --dir node backup
		root backup test-restore --dir node --keys keys.age --passphrase passphrase backup
		root backup --dir node "$PWD/backup"
		kill $service; wait $service
		root cluster recover --dir node --dry-run
		root backup restore --trial --dir drill --from backup --keys keys.age --passphrase passphrase \
			--revocations-from-backup --org example.org --site hq
		says 'trial restore' ./valise backup prune --dir drill --keep-last 1 backup
		root backup restore --dir restored --from backup --keys keys.age --passphrase passphrase \
			--revocations-from-backup --org example.org --site hq --listen-base "$PORT"
		serve restored
		root backup --dir restored "$PWD/backup"
		kill $service; wait $service
	`, "PORT="+strconv.Itoa(proctest.FreePorts(t)))
}
