package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/usercmd"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
)

// countedCommands run in order. A word with # stands for one argument for each number up to the size of the test, NOW for
// the time, and LINK for the last printed link. See newCountedUser for the initial state.
var countedCommands = []string{
	"whoami",
	"mkdir Inbox Copies Sorted New/#",
	"cp -r tree drive:",
	"cp -r tree drive:",
	"cp flat/#.txt drive:Inbox",
	"cp flat/#.txt drive:Inbox",
	"cp -r tree/# drive:New",
	"cp drive:Inbox/#.txt drive:Copies",
	"cp drive:Inbox/#.txt drive:Copies",
	"cp -r drive:tree drive:Sorted",
	"cp -r drive:tree/# drive:Copies",
	"cp -r drive:tree downloaded",
	"cp drive:tree/*/sub/*.txt downloaded",
	"ls",
	"ls -r",
	"ls -r --at NOW tree",
	"ls tree/#",
	"search txt",
	"search --person ann",
	"access tree",
	"versions Inbox/1.txt",
	"members Inbox/1.txt",
	"lock Inbox/1.txt",
	"unlock Inbox/1.txt",
	"request drive:Inbox",
	"link drive:tree",
	"cp -r more/tree drive:", // into linked folders; up to 20 overwritten files would each add a preview
	"edit-link --expires 7d LINK",
	"send --to bob@example.net --subject Files --text Hello drive:Inbox/#.txt",
	"send --to bob@example.net --subject Folders --text Hello drive:New/#",
	"sent bob@example.net",
	"mv Copies/#.txt Team1",
	"mv synced/#.txt drive:Sorted",
	"folder share Sorted",
	"folder list",
	"folder members Sorted",
	"folder links Sorted",
	"rm Team1/#.txt",
	"trash",
	"trash restore #.txt",
	"rm tree/#",
	"rewind --at NOW tree",
	"trash empty --yes Team#",
	"trash empty --yes",
	"sync tree Uploaded",
	"sync downloaded/tree Uploaded", // adopts a copy
	"sync empty Uploaded",
}

// uncountedCommands lists the other commands, by reason.
var uncountedCommands = map[string][]string{
	"touches no files in the drive": {"login", "logout", "version", "completion", "restrict"},
	"only reads or changes the state of a synced folder": {
		"status", "unsync", "unmount", "pause", "resume", "bandwidth", "exclude", "include", "keep-offline",
	},
	"runs until it is stopped": {"mount", "watch"},
}

func TestRequestsOfEveryCommandAreCounted(t *testing.T) {
	t.Parallel()
	for _, command := range usercmd.Commands() {
		isListed := slices.ContainsFunc(countedCommands, func(line string) bool {
			return strings.HasPrefix(line+" ", command.Name+" ")
		})
		for _, names := range uncountedCommands {
			isListed = isListed || slices.Contains(names, command.Name)
		}
		if !isListed {
			t.Errorf("add %q to countedCommands, with arguments that make it touch many files", command.Name)
		}
	}
}

// A command waits for a few round trips, however many files and folders it touches, apart from pages of results and
// batches of content.
func TestRequestsDoNotGrowWithTheNumberOfFiles(t *testing.T) {
	const small, large = 2, 40
	cluster := must.Value[*testnet.Cluster](t)(testnet.Open(t.Context(), testnet.Config{Sites: []string{"berlin"}, Plain: true}))
	defer cluster.Close()

	var few []int64
	user := newCountedUser(t, cluster, "ann", small)
	for _, line := range countedCommands {
		requests, _ := user.run(line)
		few = append(few, requests)
	}
	user = newCountedUser(t, cluster, "anna", large)
	for i, line := range countedCommands {
		requests, transfers := user.run(line)
		t.Logf("%3d, then %3d requests and %3d transfers: %s", few[i], requests, transfers, line)
		if requests > few[i] || transfers > large/2 {
			t.Errorf("valise %s: the requests grow with the number of files", line)
		}
	}
}

// The client falls back to single requests.
func TestCommandsWorkWithoutTheBatchesThatThePreviousReleaseLacks(t *testing.T) {
	cluster := must.Value[*testnet.Cluster](t)(testnet.Open(t.Context(), testnet.Config{Sites: []string{"berlin"}, Plain: true}))
	defer cluster.Close()
	user := newCountedUser(t, cluster, "ann", 5)
	user.run("cp -r tree drive:")
	user.run("ls -r")
	want := user.output

	user.isOldServer.Store(true)
	for _, line := range []string{"cp -r tree/# drive:tree", "cp -r drive:tree downloaded", "trash", "trash empty --yes Team#", "ls -r"} {
		user.run(line)
	}
	if user.output != want {
		t.Errorf("got\n%s\nwant\n%s", user.output, want)
	}
	must.Value[[]byte](t)(os.ReadFile("downloaded/5/sub/5.txt"))
}

// A countedUser runs commands in this process, through a proxy that counts their requests.
type countedUser struct {
	t            *testing.T
	size         int
	output, link string

	requests, transfers atomic.Int64
	isOldServer         atomic.Bool
}

var (
	// The number of these requests depends on timing, because a file joins a batch only while other requests are running.
	transferRequest = regexp.MustCompile(`^(POST .*/(upload|download|chunks)|PUT .*/drive/[^/]+|GET .*/files/[^/]+/versions/\d+)$`)
	newRoute        = regexp.MustCompile(`/batch/(lookup|chunks|actions)$`)
)

// newCountedUser logs in, and changes to a directory with the files tree/#/sub/#.txt, more/tree/#/sub/new.txt and flat/#.txt, and
// with the synced folder "synced" for Inbox. The drive has the shared folders Team#, and 3 links for each number.
func newCountedUser(t *testing.T, cluster *testnet.Cluster, name string, size int) *countedUser {
	u, ctx, admin := &countedUser{t: t, size: size}, t.Context(), cluster.Node(0).Admin()
	account := must.Value[testnet.User](t)(cluster.AddUser(ctx, 0, name+"@example.org"))
	invitation, err := admin.InviteAccount(ctx, api.InviteAccountRequest{Account: account.Address})
	must.OK(t, err)
	login := acceptInvitation(func(err error) { must.OK(t, err) }, invitation.Link)
	client := foldersync.NewClient(login.Site, login.Token)

	node := must.Value[*url.URL](t)(url.Parse(login.Site))
	forward := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(node) }}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if u.isOldServer.Load() && newRoute.MatchString(r.URL.Path) {
			r.URL.Path += "-unknown"
		}
		if transferRequest.MatchString(r.Method + " " + r.URL.Path) {
			// A growing delay lets the batches fill up on a machine of any speed.
			time.Sleep(time.Duration(min(u.transfers.Add(1), 20)) * 10 * time.Millisecond)
		} else if !strings.HasSuffix(r.URL.Path, "/changes") { // sync reads those after each batch and status request
			u.requests.Add(1)
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	login.Site = proxy.URL

	home := t.TempDir()
	t.Chdir(home)
	for _, variable := range []string{"XDG_CONFIG_HOME", "XDG_CACHE_HOME", "XDG_STATE_HOME"} {
		t.Setenv(variable, filepath.Join(home, "state"))
	}
	must.OK(t, saveLogin("state", login))

	files := fstest.MapFS{}
	for i := 1; i <= size; i++ {
		files[fmt.Sprintf("tree/%d/sub/%[1]d.txt", i)] = &fstest.MapFile{Data: fmt.Append(nil, "nested ", i)}
		files[fmt.Sprintf("flat/%d.txt", i)] = &fstest.MapFile{Data: fmt.Append(nil, "flat ", i)}
		files[fmt.Sprintf("more/tree/%d/sub/new.txt", i)] = &fstest.MapFile{Data: fmt.Append(nil, "new ", i)}
		share := driveapi.Request{Method: http.MethodPost, Path: "shared"}
		must.OK(t, client.Call(ctx, share, api.ShareFolderRequest{Name: fmt.Sprint("Team", i)}, new(api.DriveEntry)))
	}
	must.OK(t, os.CopyFS(".", files))
	must.Value[string](t)(foldersync.Init(ctx, client, "synced", "Inbox"))

	linked := must.Value[api.DriveEntry](t)(client.Store(ctx, "", "linked", "", strings.NewReader("linked"), 0))
	for range 3 * size {
		must.Value[api.ShareResponse](t)(admin.Share(ctx, api.ShareRequest{Account: account.Account, File: linked.ID}))
	}
	return u
}

// run runs a line of countedCommands.
func (u *countedUser) run(line string) (requests, transfers int64) {
	u.t.Helper()
	values := strings.NewReplacer("LINK", u.link, "NOW", time.Now().Add(time.Second).Format(time.RFC3339))
	var args []string
	for word := range strings.FieldsSeq(values.Replace(line)) {
		for i := 1; i == 1 || i <= u.size && strings.Contains(word, "#"); i++ {
			args = append(args, strings.ReplaceAll(word, "#", fmt.Sprint(i)))
		}
	}
	ctx, stop := context.WithCancel(u.t.Context())
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer stop()
	if args[0] == "sync" {
		watcher.Go(func() {
			for lifecycle.Sleep(ctx, 20*time.Millisecond) && !foldersync.StatusOf(ctx, args[1]).Same {
			}
			stop()
		})
	}
	var stdout, stderr strings.Builder
	if code := newProgram().Run(ctx, args, strings.NewReader(""), &stdout, &stderr); code != 0 {
		u.t.Fatalf("valise %s: exit status %d: %s", line, code, stderr.String())
	}
	u.output = stdout.String()
	if strings.HasPrefix(u.output, "http") {
		u.link = strings.Fields(u.output)[0]
	}
	return u.requests.Swap(0), u.transfers.Swap(0)
}
