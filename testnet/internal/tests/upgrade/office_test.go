//go:build long

package upgrade

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

const ann, bob = "ann@example.org", "bob@example.org"

// An office is a cluster whose first node is used with the commands of its own release.
type office struct {
	*proctest.Cluster
	t      *testing.T
	ctx    context.Context
	drives map[string]*driveapi.Client

	target, keysFile, journalFile string
}

func officeOf(t *testing.T, ctx context.Context, c *proctest.Cluster) *office {
	return &office{
		Cluster: c, t: t, ctx: ctx, drives: map[string]*driveapi.Client{},
		target: filepath.Join(c.LogDir, "backup"), keysFile: filepath.Join(c.LogDir, "keys.age"),
		journalFile: filepath.Join(c.LogDir, "journal"),
	}
}

// newOffice adds Ann and Bob, exports the keys, and configures a journal file.
func newOffice(t *testing.T, ctx context.Context, c *proctest.Cluster) *office {
	o := officeOf(t, ctx, c)
	o.AddUser(t, ctx, ann)
	o.AddUser(t, ctx, bob)
	o.Run(t, ctx, fixturePassphrase, c.Binary, "backup", "keys", "--dir", c.Daemons[0].Dir, o.keysFile)
	must.OK(t, os.Mkdir(o.target, 0o700))
	o.configureBackup("journal", o.journalFile)
	return o
}

// configureBackup sets a key of the [backup] section, and restarts the node.
func (o *office) configureBackup(key, value string) {
	name := filepath.Join(o.Daemons[0].Dir, node.ConfigName)
	before, section, _ := strings.Cut(string(must.Value[[]byte](o.t)(os.ReadFile(name))), "\n[backup]\n")
	section = strings.Replace(section, key+" = ''", key+" = '"+value+"'", 1)
	must.OK(o.t, os.WriteFile(name, []byte(before+"\n[backup]\n"+section), 0o600))
	o.restart(0, o.Daemons[0].Binary)
}

func (o *office) restart(i int, binary string) {
	restartWith(o.t, o.Cluster, i, binary)
	o.WaitReady(o.t, o.ctx)
}

// admin runs an operator's command on the first node.
func (o *office) admin(command string, args ...string) string {
	o.t.Helper()
	return o.adminOn(0, command, args...)
}

func (o *office) adminOn(i int, command string, args ...string) string {
	o.t.Helper()
	d := o.Daemons[i]
	return o.Run(o.t, o.ctx, "", d.Binary, append(append(strings.Fields(command), "--dir", d.Dir), args...)...)
}

// asAnn runs a user's command.
func (o *office) asAnn(args ...string) {
	o.t.Helper()
	must.OK(o.t, proctest.UserCommand(o.t, o.Daemons[0].Binary, o.drive(ann), args...).Run())
}

func (o *office) drive(address string) *driveapi.Client {
	if o.drives[address] == nil {
		o.drives[address] = o.DriveClient(o.t, o.ctx, testnet.User{Address: address})
	}
	return o.drives[address]
}

// store creates a file in Ann's drive, and its folders. Its content is its path.
func (o *office) store(path string) api.DriveEntry {
	o.t.Helper()
	if dir := filepath.Dir(path); dir != "." {
		o.apply(api.DriveStep{Make: dir})
	}
	return must.Value[api.DriveEntry](o.t)(o.drive(ann).Store(o.ctx, "", path, "", strings.NewReader(path), 0))
}

func (o *office) apply(step api.DriveStep) {
	o.t.Helper()
	must.Value[api.BatchResult](o.t)(o.drive(ann).BatchUpdate(o.ctx, step))
}

// link creates a link to a file or folder of Ann's.
func (o *office) link(id string) string {
	o.t.Helper()
	var shared api.ShareResponse
	must.OK(o.t, json.Unmarshal([]byte(o.admin("share --json --account "+ann, id)), &shared))
	return shared.Links[0].Link
}

// serves reports whether a link's file, or its folder's page, contains a text.
func (o *office) serves(link, text string) bool {
	o.t.Helper()
	resp, body, err := o.Fetch(o.ctx, 0, link, nil)
	must.OK(o.t, err)
	return resp.StatusCode == http.StatusOK && bytes.Contains(body, []byte(text))
}

func (o *office) canRead(address, path string) bool { return o.read(address, path) != "" }

func (o *office) account(address string) (status api.AccountStatus) {
	o.t.Helper()
	must.OK(o.t, json.Unmarshal([]byte(o.admin("account show --json", address)), &status))
	return status
}

// restoreArgs returns the arguments that restore the first generation into a directory.
func (o *office) restoreArgs(t *testing.T, dir string, flags ...string) []string {
	return append([]string{
		"backup", "restore", "--from", o.target, "--keys", o.keysFile, "--at", "1", "--org", "example.org", "--site", "rome",
		"--dir", dir, "--listen-base", strconv.Itoa(proctest.FreePorts(t)),
	}, flags...)
}

// restore starts a new cluster from the first generation, and returns the command's output.
func (o *office) restore(t *testing.T, binary string, flags ...string) (restored *office, output string) {
	t.Helper()
	c := proctest.New(t, binary, nil)
	dir := filepath.Join(c.LogDir, "restored")
	output = c.Run(t, o.ctx, fixturePassphrase, binary, o.restoreArgs(t, dir, flags...)...)
	c.Register(t, "restored", &proctest.Daemon{Dir: dir, Binary: binary})
	c.StartNode(t, 0)
	c.WaitReady(t, o.ctx)
	return officeOf(t, o.ctx, c), output
}
