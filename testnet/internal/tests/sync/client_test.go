package sync

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/internal/client/connection"
	"github.com/valise-mail/valise/internal/client/desktop"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/client/mount"
	"github.com/valise-mail/valise/internal/testutil/ballast"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/faultproxy"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// This file has the package's fixture: client processes that keep a local folder in sync with a drive (a user's files
// on the server), or that mount the drive.

// TestMain lets the test binary stand in for "valise sync" and "valise mount", with shorter delays. That gives tests a
// client process that they can kill.
func TestMain(m *testing.M) {
	if len(os.Args) == 6 && os.Args[1] == "client" {
		runClientProcess(os.Args[2], os.Args[3], os.Args[4], os.Args[5])
		return
	}
	ballast.Run(m)
}

// runClientProcess syncs dir until it is interrupted. If mountStore is not empty, it mounts the drive at dir instead,
// and keeps the mount's local data in mountStore.
func runClientProcess(dir, serverURL, token, mountStore string) {
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt)
	go func() { // exit if the parent test dies
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()

	transport := connection.NewTransport(connection.Timeout / 4)
	transport.MaxIdleConnsPerHost = foldersync.MaxConnections
	client := &driveapi.Client{
		Site:        serverURL,
		Token:       token,
		Compression: new(driveapi.Compression),
		HTTP:        &http.Client{Transport: transport},
	}
	config := foldersync.Config{
		Dir:     dir,
		Host:    "desk.example.org",
		Umask:   0o022,
		Speedup: 5,
		Started: func(foldersync.Marker) {},
		Notify:  func(text string) { fmt.Println(text) },
		Client:  func() (*driveapi.Client, error) { return client, nil },
	}

	if os.Getenv("VALISE_TEST_DESKTOP") != "" {
		config.Notify = desktop.Notifier(ctx)
	}
	if os.Getenv("VALISE_TEST_WARNINGS") != "" {
		config.Warn = config.Notify
	}
	if mountStore == "" {
		fmt.Println("ended:", foldersync.Run(ctx, config))
		return
	}

	lastStatus, err := mount.Run(ctx, mount.Config{
		Dir:     config.Dir,
		Store:   mountStore,
		Cache:   mount.MinCache,
		Client:  config.Client,
		Host:    config.Host,
		Umask:   config.Umask,
		Notify:  config.Notify,
		Warn:    config.Warn,
		Speedup: config.Speedup,
		Mounted: func() {},
	})
	fmt.Println("ended:", lastStatus, err)
}

// A syncClient is a client process with a synced folder or a mount. It reaches the node through a proxy that can inject
// faults.
type syncClient struct {
	*faultproxy.Proxy
	t       testing.TB
	drive   *driveapi.Client // bypasses the proxy
	folder  api.DriveEntry   // the folder in the drive
	dir     string           // its local counterpart
	root    string           // dir, or the mount point that contains it
	store   string           // the mount's local store; empty for a synced folder
	logPath string
	wrapper []string // optional command that runs the client
	cmd     *exec.Cmd
}

// newSyncClient sets up an empty local folder to sync with the named drive folder. It does not start the client.
func newSyncClient(t testing.TB, drive *driveapi.Client, name, parent string) *syncClient {
	t.Helper()
	dir, err := foldersync.Init(t.Context(), drive, filepath.Join(parent, "bound"), name)
	must.OK(t, err)
	return syncClientAt(t, drive, name, dir)
}

// syncClientAt returns a stopped client for dir, which corresponds to the named drive folder.
func syncClientAt(t testing.TB, drive *driveapi.Client, name, dir string) *syncClient {
	t.Helper()
	c := &syncClient{t: t, drive: drive, dir: dir, root: dir, logPath: filepath.Join(t.TempDir(), "log")}
	c.Proxy = faultproxy.Start(t, drive.Site, drive.HTTP.Transport)
	t.Cleanup(func() { c.stop(os.Kill) })
	var err error
	c.folder, err = drive.Find(t.Context(), name)
	must.OK(t, err)
	return c
}

// wakeUps returns the context switch counters of the client's threads.
func (c *syncClient) wakeUps() string {
	return c.sh(fmt.Sprintf("cat /proc/%d/task/*/status | grep ctxt_switches", c.cmd.Process.Pid))
}

// whileResponseHeld runs a script that saves a file. It calls action after the node has stored the file, but before the
// client receives the response.
func (c *syncClient) whileResponseHeld(script string, action func()) {
	stored, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	c.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
		resp, err := pass()
		// Restore removes this interceptor, so that only the first upload is held.
		if err == nil && r.Method == http.MethodPut && c.Restore() {
			close(stored)
			<-release
		}
		return resp, err
	})

	c.sh(script)
	<-stored
	action()
}

// start starts the client process. For a mount, it waits until the drive is mounted.
func (c *syncClient) start() *syncClient {
	log, err := os.OpenFile(c.logPath, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	must.OK(c.t, err)
	defer log.Close()

	args := append(slices.Clone(c.wrapper), os.Args[0], "client", c.root, c.URL, c.drive.Token, c.store)
	c.cmd = exec.Command(args[0], args[1:]...)
	c.cmd.Stdout = log
	c.cmd.Stderr = log
	c.cmd.Env = append(os.Environ(), "XDG_CACHE_HOME="+filepath.Dir(c.logPath), "GORACE=halt_on_error=1")
	_, err = c.cmd.StdinPipe() // the client exits when this pipe closes
	must.OK(c.t, err)
	must.OK(c.t, c.cmd.Start())

	if c.store != "" {
		// FindRoot returns its argument once the drive is mounted there.
		c.waitUntil(func() string { return cmp.Diff(c.root, foldersync.FindRoot(c.root)) })
	}
	return c
}

// stop signals the client process and waits for it to exit.
func (c *syncClient) stop(sig os.Signal) {
	if c.cmd == nil {
		return
	}
	_ = c.cmd.Process.Signal(sig)
	_ = c.cmd.Wait()
	if c.cmd.ProcessState.ExitCode() > 0 {
		c.t.Errorf("the client crashed:\n%s", c.logTail())
	}
	c.cmd = nil
}

// whileStopped stops the client, calls action, and restarts the client.
func (c *syncClient) whileStopped(action func()) {
	c.stop(os.Interrupt)
	action()
	c.start()
}

func (c *syncClient) logTail() string {
	text, _ := os.ReadFile(c.logPath)
	if start := strings.Index(string(text), "WARNING: DATA RACE"); start >= 0 { // its first lines name the accesses
		return string(text[start:])
	}
	return string(text[max(0, len(text)-6000):])
}

// sh runs a shell script in the client's folder, and returns its output. The script must succeed.
func (c *syncClient) sh(script string) string {
	c.t.Helper()
	// On a new mount, resolving the path needs the proxy. That must not happen between vfork and exec, where it could
	// deadlock with this process's garbage collector.
	_, _ = os.Stat(c.dir)
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = c.dir
	out, err := proctest.Output(cmd)
	must.OK(c.t, err)
	return strings.TrimSpace(out)
}

// waitUntil polls check, which describes what is still wrong, until it returns "".
func (c *syncClient) waitUntil(check func() string) {
	c.t.Helper()
	deadline := time.Now().Add(time.Minute)
	for {
		problem := check()
		if problem == "" {
			return
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("%.3000s\n%s%s", problem, c.status(), c.logTail())
		}
		time.Sleep(40 * time.Millisecond)
	}
}

func (c *syncClient) status() foldersync.Status { return foldersync.StatusOf(c.t.Context(), c.root) }

// waitForMessage waits until the client's status or log contains text.
func (c *syncClient) waitForMessage(text string) {
	c.t.Helper()
	c.waitUntil(func() string {
		if strings.Contains(c.status().String()+c.logTail(), text) {
			return ""
		}
		return "missing from status and log: " + text
	})
}

func (c *syncClient) waitReportsSynced() {
	c.t.Helper()
	c.waitForMessage(" is in sync with ")
}

// filesIn returns the content of each file by path. A folder's path ends with a slash.
func filesIn(tree fs.FS) map[string]string {
	files := map[string]string{}
	_ = fs.WalkDir(tree, ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || name == "." || name == ".valiseignore": // not listed
		case name == ".valise": // the client's own state
			return fs.SkipDir
		case e.IsDir():
			files[name+"/"] = ""
		case e.Type().IsRegular():
			data, _ := fs.ReadFile(tree, name)
			files[name] = string(data)
		}
		return nil
	})
	return files
}

func (c *syncClient) files() map[string]string { return filesIn(os.DirFS(c.dir)) }

// conflictSuffix matches the text that a client adds to the name of a conflict copy. It includes the client's host
// name.
var conflictSuffix = regexp.MustCompile(` \(conflict \d{4}-\d\d-\d\d desk\)`)

// outline formats files in the notation that these tests use for expectations. It lists them in sorted order:
//   - "d/" is a folder d
//   - "d/b=2" is a file d/b that contains 2; an empty file has no "="
//   - "a!=5" is a conflict copy ("!") of the file a, and contains 5
func outline(files map[string]string) string {
	var entries []string
	for name, text := range files {
		name = conflictSuffix.ReplaceAllString(name, "!")
		entry := name + "=" + strings.TrimSpace(text)
		entries = append(entries, strings.TrimSuffix(entry, "="))
	}
	slices.Sort(entries)
	return strings.Join(entries, " ")
}

// waitForFiles waits until the local files match an outline. It does not query the client, which must therefore notice
// changes without being woken up.
func (c *syncClient) waitForFiles(want string) {
	c.t.Helper()
	c.waitUntil(func() string { return cmp.Diff(want, outline(c.files())) })
}

// waitConverged waits until all clients are idle and have the same files.
func waitConverged(clients ...*syncClient) {
	clients[0].t.Helper()
	clients[0].waitUntil(func() (diff string) {
		first := clients[0].files()
		// Ask each client twice, because a later one may have uploaded a change in the meantime.
		for _, c := range slices.Concat(clients, clients) {
			if s := c.status(); !s.Same { // not in sync yet
				return s.String() + c.logTail()
			}
		}
		for _, c := range clients {
			diff += cmp.Diff(first, c.files())
		}
		return diff
	})
}

// expectBoth waits until both clients have these files, and checks that they still do once they are idle.
func expectBoth(client, peer *syncClient, want string) {
	client.t.Helper()
	client.waitForFiles(want)
	peer.waitForFiles(want)
	waitConverged(client, peer)
	client.waitForFiles(want)
}

// entry returns the drive's entry for a path in the synced folder.
func (c *syncClient) entry(name string) api.DriveEntry {
	c.t.Helper()
	e, err := c.drive.Stat(c.t.Context(), c.folder.ID, name)
	must.OK(c.t, err)
	return e
}

// runWithTwoClients runs each case with two clients that sync a new folder, which initially contains startFiles.
func runWithTwoClients(t *testing.T, cases map[string]func(t *testing.T, client, peer *syncClient)) {
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	drive := addUserWithDrive(t, ctx, cluster, "you@example.org")

	var wg sync.WaitGroup
	// At most four cases run at a time.
	running := make(chan struct{}, 4)
	for name, runCase := range cases {
		wg.Go(func() {
			running <- struct{}{}
			defer func() { <-running }()
			t.Run(name, func(t *testing.T) {
				client := newSyncClient(t, drive, name, t.TempDir())
				peer := newSyncClient(t, drive, name, t.TempDir())
				client.sh("mkdir d; echo 1 >a; echo 2 >d/b")
				expectBoth(client.start(), peer.start(), startFiles)
				runCase(t, client, peer)
			})
		})
	}
	wg.Wait()
}

// startFiles is the outline of the files with which each case starts.
const startFiles = "a=1 d/ d/b=2"

// addUserWithDrive adds an account, and returns an API client for its drive at the first node.
func addUserWithDrive(t *testing.T, ctx context.Context, cluster *testnet.Cluster, address string) *driveapi.Client {
	t.Helper()
	user := clustertest.AddUser(t, ctx, cluster, address)
	return clustertest.DriveClients(t, ctx, cluster, user)[0]
}

// restart stops the client cleanly and starts it again.
func (c *syncClient) restart() { c.whileStopped(func() {}) }

// waitFor polls until done returns true.
func (c *syncClient) waitFor(description string, done func() bool) {
	c.t.Helper()
	c.waitUntil(func() string {
		if done() {
			return ""
		}
		return "still waiting for " + description
	})
}

// A clientFactory returns a stopped client for the named drive folder, with its local files below the directory parent.
type clientFactory func(t testing.TB, drive *driveapi.Client, name, parent string) *syncClient

// rewriteJSON returns a new response with the JSON body of resp, as changed by edit.
func rewriteJSON[T any](resp *http.Response, edit func(*T)) (*http.Response, error) {
	defer resp.Body.Close()
	var body T
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil {
		return nil, err
	}
	edit(&body)
	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode(body)
	return w.Result(), err
}
