//go:build external && release

package install

import (
	"testing"

	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// "go install" works for the current commit, which is fetched from the local repository.
func TestGoInstall(t *testing.T) {
	shell := &lab{t: t, dir: proctest.SourceRoot()}
	shell.run(`
		module=$(go list -m) commit=$(git rev-parse HEAD) repository=$(git rev-parse --absolute-git-dir)
		export GOBIN='` + t.TempDir() + `' GOPRIVATE=$module

		# Make Git fetch the module from this repository.
		export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=url.file://$repository.insteadOf GIT_CONFIG_VALUE_0=https://$module

		cd "$GOBIN"
		go install $module/cmd/valise@$commit
		./valise version`)
}
