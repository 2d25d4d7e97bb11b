//go:build external

package sync

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// copyNTLMHelper copies Samba's ntlm_auth and its libraries to ./bin. Wine runs it for NTLM, but Wine's root file system
// does not have it.
const copyNTLMHelper = `
	mkdir bin lib
	helper=$(command -v ntlm_auth)
	cp $helper $(ldd $helper | grep -o '/[^ ]*') lib
	printf '#!/bin/sh\nexec %s/ld-*.so.* --library-path %s %s/ntlm_auth --configfile=/dev/null "$@"\n' \
		"$PWD/lib" "$PWD/lib" "$PWD/lib" >bin/ntlm_auth
	chmod +x bin/ntlm_auth`

// It runs the Windows tests of package connection. It is not parallel, because setting up Wine would starve the other tests.
func TestSystemProxyUnderWine(t *testing.T) {
	dir := t.TempDir()
	build := exec.Command("go", "test", "-c", "-vet=off", "-tags", "external", "-o", dir, "./internal/client/connection")
	build.Dir = proctest.SourceRoot()
	build.Env = append(os.Environ(), "GOOS=windows", "CGO_ENABLED=0")
	_, err := proctest.Output(build)
	must.OK(t, err)
	copyHelper := exec.Command("sh", "-ec", copyNTLMHelper)
	copyHelper.Dir = dir
	_, err = proctest.Output(copyHelper)
	must.OK(t, err)

	cmd := proctest.InUnstable(t, t.Context(), dir, "wine", "connection.test.exe", "-test.v", "-test.timeout=5m")
	cmd.Args = slices.Insert(cmd.Args, 1, "--unshare-net") // direct connections must fail
	cmd.Env = append(cmd.Env, "PATH=/usr/bin:"+dir+"/bin", "WINEDEBUG=-all", "WINEDLLOVERRIDES=mscoree,mshtml=",
		"VALISE_THROWAWAY_WINDOWS=1")
	output, err := cmd.CombinedOutput()
	t.Logf("%s", output)
	must.OK(t, err)
	if !strings.Contains(string(output), "--- PASS: TestWindowsSettings") || strings.Contains(string(output), "--- SKIP") {
		t.Error("some tests did not run")
	}
}
