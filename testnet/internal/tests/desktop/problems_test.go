//go:build external

package desktop

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

func buildApp(t testing.TB) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "valise-desktop")
	build := exec.Command("go", "build", "-o", program, "./cmd/valise-desktop")
	build.Dir = proctest.SourceRoot()
	must.Value[string](t)(proctest.Output(build))
	return program
}

// A process is the app on a desktop that has no tray, no keyring and no clipboard.
type process struct {
	*user
	program string
	cmd     *exec.Cmd
	page    string
}

func (p *process) command(args ...string) *exec.Cmd {
	cmd := exec.Command(p.program, args...)
	cmd.Env = []string{"HOME=" + p.home, "PATH=" + p.home + "/bin", "DBUS_SESSION_BUS_ADDRESS=unix:path=/nonexistent"}
	return cmd
}

func (p *process) start() {
	p.t.Helper()
	p.cmd = p.command()
	must.OK(p.t, p.cmd.Start())
	p.page = p.nextOpened()
	p.Open(p.page)
}

func (p *process) kill() {
	_ = p.cmd.Process.Signal(syscall.SIGKILL)
	_ = p.cmd.Wait()
}

func (p *process) sh(script string) {
	p.t.Helper()
	proctest.RunScript(p.t, p.folder, "\n"+script)
}

// startLoggedIn returns with the browser on the page that sets up the folder.
func startLoggedIn(t *testing.T, program string) *process {
	t.Helper()
	p := &process{user: newUser(t), program: program}
	p.start()
	t.Cleanup(p.kill)
	p.Type("#address", "127.0.0.1:1\n")
	p.look("login", "Could not reach a Valise server at http://127.0.0.1:1.")
	p.Run(`document.querySelector('#address').value = ''`)
	p.Type("#address", " "+p.drive.Site+"/drive ")
	p.logIn(address)
	return p
}

func startSyncing(t *testing.T, program string) *process {
	t.Helper()
	p := startLoggedIn(t, program)
	p.put("plan.txt", "first")
	p.press("Start syncing")
	p.waitOnDisk("plan.txt", "first")
	p.WaitForText(inSync)
	return p
}

const inSync = "Your files are in sync"

func TestDesktopAppNeedsNoCommands(t *testing.T) {
	t.Parallel()
	program := buildApp(t)
	for name, test := range map[string]func(*testing.T, string){
		"folders": chooseFolders, "conflicts": settleConflicts, "deletions": settleDeletions, "logins": renewLogin,
		"state": repairFolder, "files": explainStuckFiles, "links": shareFromTheFileManager,
		"double click": doubleClick, "successor": handOverComputer, "exclusions": keepExclusionsInReach,
		"cold start": copyLinkWithoutRunningApp,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, program)
		})
	}
}

func chooseFolders(t *testing.T, program string) {
	p := startLoggedIn(t, program)
	const odd = `<b>Q&A "1" #2?`
	_, err := p.drive.BatchUpdate(p.ctx, api.DriveStep{Make: odd + "/Raw"}, api.DriveStep{Make: odd + "/Final"})
	must.OK(t, err)
	p.put(odd+"/Raw/a", "raw")
	p.put(odd+"/Final/a", "final")
	p.folder = p.home + "/Data & more/Valise"
	must.OK(t, os.MkdirAll(p.folder, 0o700))
	p.save("old.txt", "old")

	p.press("Change")
	p.press("Data & more")
	p.look("browse", "Your files will be in "+p.folder+" (2).") // a folder with files must be picked itself
	p.press("Valise")
	p.press("Choose this folder")
	p.WaitForText(odd)
	p.Click("summary")
	p.Click(`[type=checkbox][value$="/Raw"]`)
	p.look("setup-with-files", "already contains files")
	p.Click("[type=checkbox][required]")
	p.press("Start syncing")
	p.waitInDrive("old.txt", "old")
	p.waitOnDisk(odd+"/Final/a", "final")
	p.WaitForText(inSync)
	p.waitOnDisk(odd+"/Raw/a", "")

	p.press("Choose folders")
	p.look("folders", "no longer synced")
	p.Click(`[type=checkbox][value$="/Raw"]`)
	p.Click(`[type=checkbox][value$="/Final"]`)
	p.press("Save")
	p.waitOnDisk(odd+"/Raw/a", "raw")
	must.OK(t, os.RemoveAll(filepath.Join(p.folder, odd, "Final")))
	p.save("later.txt", "later")
	p.waitInDrive("later.txt", "later")
	p.WaitForText(inSync)
	p.waitInDrive(odd+"/Final/a", "final")

	// The language is the account's, even without a network.
	p.Open(p.drive.Site + "/account")
	p.Click(`#language [value=fr]`)
	p.Click(`form[action="/account/language"] button`)
	p.Open(p.page)
	p.WaitForText("Vos fichiers sont synchronisés")
	must.OK(t, p.cluster.Stop(0))
	p.kill()
	p.start()
	p.UseDarkMode()
	p.look("offline-french", "Le serveur est injoignable")
}

func keepExclusionsInReach(t *testing.T, program string) {
	p := startLoggedIn(t, program)
	made := must.Value[api.BatchResult](t)(p.drive.BatchUpdate(p.ctx, api.DriveStep{Make: "Videos/Raw"}, api.DriveStep{Make: "Archive"}))
	p.put("Videos/Raw/a", "raw")
	p.put("Videos/b", "final")
	p.Open(p.page)
	p.Click("summary")
	p.Click(`[type=checkbox][value="Videos/Raw"]`)
	p.press("Start syncing")
	p.waitOnDisk("Videos/b", "final")
	p.WaitForText(inSync)

	_, err := p.drive.BatchUpdate(p.ctx, api.DriveStep{Move: made.Entries[0].Parent, In: made.Entries[1].ID})
	must.OK(t, err)
	p.waitOnDisk("Archive/Videos/b", "final")
	p.look("notice", "also apply to its new path")
	rules := must.Value[[]byte](t)(os.ReadFile(p.folder + "/.valiseignore"))
	p.sh("rm .valiseignore")
	p.waitOnDisk(".valiseignore", string(rules))

	p.Click(`[data-live=notices] a`)
	p.look("folders-deep", "Videos/Raw")
	p.Click(`[type=checkbox][value="Archive/Videos/Raw"]`)
	p.press("Save")
	p.waitOnDisk("Archive/Videos/Raw/a", "raw")
}

// The command starts the app, whose folder is still locked by a process that is ending.
func copyLinkWithoutRunningApp(t *testing.T, program string) {
	p := startSyncing(t, program)
	p.kill()
	state := must.Value[*os.File](t)(os.Open(p.folder + "/.valise/state"))
	must.OK(t, syscall.Flock(int(state.Fd()), syscall.LOCK_EX))
	p.cmd = p.command("--copy-link", p.folder+"/plan.txt")
	must.OK(t, p.cmd.Start())
	time.Sleep(900 * time.Millisecond) // the app waits a second for the lock
	state.Close()

	p.Open(p.nextOpened())
	link, _ := p.Run(`return document.querySelector('[data-live=notices] .detail').innerText`).(string)
	p.put("plan.txt", "second")
	if got := clustertest.Get(t, p.ctx, p.cluster, 0, link, nil); string(got.Body) != "second" {
		t.Errorf("the link serves %q, so it is to a copy", got.Body)
	}
}

func settleConflicts(t *testing.T, program string) {
	p := startSyncing(t, program)
	host, _ := os.Hostname()
	p.put("other (conflict 2027-01-04 "+host+").txt", "made by a colleague whose computer has the same name")
	conflict := func(mine, theirs string) {
		p.press("Pause")
		p.look("paused", "until you resume")
		p.save("plan.txt", mine)
		p.put("plan.txt", theirs)
		p.press("Resume")
		p.WaitForText("Keep my version")
	}

	conflict("mine 1", "theirs 1")
	p.WaitForText("The other version " + address + ",")
	p.press("Keep both")
	p.waitInDrive("plan (2).txt", "mine 1")
	p.WaitForText(inSync)
	p.waitOnDisk("plan.txt", "theirs 1")

	// Nothing is discarded while it exists only here, or is open in an editor.
	conflict("mine 2", "theirs 2")
	p.save("~$plan.txt", "lock")
	p.press("Keep my version")
	p.look("conflict-refused", "The file is open in a program")
	p.sh(`rm ./~*`)
	must.OK(t, p.cluster.Stop(0))
	p.WaitForText("Offline")
	p.sh(`for copy in plan*conflict*; do printf 'mine 3' >"$copy"; done`)
	p.press("Keep the other version")
	p.WaitForText("Nothing was changed")
	must.OK(t, p.cluster.Restart(p.ctx, 0))
	p.WaitForText("Needs your attention")
	p.press("Keep the other version")
	p.WaitForText(inSync)
	p.waitOnDisk("plan.txt", "theirs 2")
	for entry, err := range p.drive.Trash(p.ctx, "") {
		if err == nil && strings.Contains(entry.Name, "conflict") && entry.Version == 2 {
			return
		}
	}
	t.Error("the last edit of the discarded version is not in the trash")
}

func doubleClick(t *testing.T, program string) {
	p := startSyncing(t, program)
	p.press("Pause")
	for _, name := range []string{"a", "b"} {
		p.save(name, "mine")
		p.put(name, "theirs")
	}
	p.press("Resume")
	p.waitInDrive("b", "theirs")
	p.WaitForText("Two versions of a")
	p.WaitForText("Two versions of b")

	// The pointer stays in place. Its first click is late enough to count, and its second is on the next page.
	at := p.Run(`const box = document.querySelector('[value=keep-mine]').getBoundingClientRect(); return [box.x, box.y]`).([]any)
	move := map[string]any{"type": "pointerMove", "x": int(at[0].(float64)) + 20, "y": int(at[1].(float64)) + 20}
	pause := func(milliseconds int) any { return map[string]any{"type": "pause", "duration": milliseconds} }
	down, up := map[string]any{"type": "pointerDown", "button": 0}, map[string]any{"type": "pointerUp", "button": 0}
	mouse := map[string]any{"type": "pointer", "id": "mouse", "actions": []any{move, pause(1000), down, up, pause(400), down, up, pause(1000)}}
	p.Do("POST", "/actions", map[string]any{"actions": []any{mouse}}, nil)
	p.waitInDrive("a", "mine")
	p.Open(p.page)
	p.WaitForText("Two versions of b")
}

// The successor's login neither uploads the leaver's files nor changes them.
func handOverComputer(t *testing.T, program string) {
	p := startSyncing(t, program)
	p.press("Log out")
	p.save("unsent.txt", "private")
	const successor = "next@example.org"
	p.drive = clustertest.DriveClients(t, p.ctx, p.cluster, clustertest.AddUser(t, p.ctx, p.cluster, successor))[0]
	p.put("own.txt", "own")
	p.Open(p.drive.Site + "/account")
	p.LogOut()
	p.Open(p.page)
	p.logIn(successor)
	p.look("other-account", "belongs to another account")
	for _, label := range []string{"Stop syncing", "Stop syncing", "Start syncing"} {
		p.press(label)
	}

	p.waitOnDisk("../Valise (2)/own.txt", "own")
	p.WaitForText(inSync)
	p.waitOnDisk("unsent.txt", "private")
	p.waitInDrive("unsent.txt", "")
}

func settleDeletions(t *testing.T, program string) {
	p := startSyncing(t, program)
	for i := range 30 {
		p.save(fmt.Sprint("file", i), "text")
	}
	eventually(t, "the uploads", func() bool { return strings.Count(p.Text(), "uploaded,") == 30 })
	p.sh("rm file*")
	p.look("deletions", "30 files were deleted on this computer")
	p.press("Restore the files")
	p.waitOnDisk("file29", "text")
	p.WaitForText(inSync)

	// A confirmation covers only the files that the page has counted.
	p.sh("rm file*")
	p.WaitForText("30 files were deleted")
	p.Run(`document.querySelector('[name=count]').value = 25`)
	p.press("Delete them everywhere")
	p.WaitForText("nothing was done")
	p.waitInDrive("file0", "text")
	p.press("Delete them everywhere")
	p.waitInDrive("file0", "")
}

func renewLogin(t *testing.T, program string) {
	p := startSyncing(t, program)
	host, _ := os.Hostname()
	p.Open(p.drive.Site + "/account")
	p.Confirm(`[aria-label$=" ` + host + `"]`)
	p.Open(p.page)
	p.save("plan.txt", "while logged out")
	p.look("logged-out", "Please log in")
	p.press("Log in")
	p.Click(`button[value="yes"]`)
	p.waitInDrive("plan.txt", "while logged out")

	p.press("Log out")
	p.WaitForText("Please log in")
	p.put("plan.txt", "not downloaded")
	p.press("Log in")
	p.Click(`button[name="allow"][value=""]`)
	p.WaitForText("The login was not completed")
	p.waitOnDisk("plan.txt", "while logged out")

	p.Open(p.page)
	p.press("Quit Valise")
	p.look("quit", "Valise has quit")
	must.OK(t, p.cmd.Wait())
}

func repairFolder(t *testing.T, program string) {
	p := startSyncing(t, program)
	p.kill()
	p.WaitForText("no longer connected")
	p.sh("head -c 20000 /dev/urandom >.valise/state")
	p.save("new.txt", "new")
	p.start()
	p.look("damaged", "is damaged")
	p.press("Repair")
	p.waitInDrive("new.txt", "new")

	// A folder that was moved is found again, and nothing is deleted.
	moved := p.home + "/Archive/Work"
	p.sh("mkdir ../Archive; mv ../Valise " + moved)
	p.folder = moved
	p.look("missing", "was moved or deleted")
	p.press("Stop syncing")
	p.look("stop", "No files are deleted")
	p.press("Stop syncing")
	for _, label := range []string{"Change", "Archive", "Work", "Choose this folder", "Start syncing"} {
		p.press(label)
	}
	p.save("plan.txt", "second")
	p.waitInDrive("plan.txt", "second")
	p.waitInDrive("new.txt", "new")
}

func explainStuckFiles(t *testing.T, program string) {
	p := startSyncing(t, program)
	_, err := p.cluster.Node(0).Admin().ChangeAccount(p.ctx, api.ChangeAccountRequest{Account: address, Quota: "1MB"})
	must.OK(t, err)
	p.save("large", strings.Repeat("x", 2e6))
	p.save("PLAN.txt", "clash")
	p.save("scan\u202e.txt", "its name has a direction mark")
	p.sh("ln -s /etc shortcut")
	p.WaitForText("differs only in case")
	p.WaitForText("invisible character")
	p.look("stuck", "not enough storage")
	p.WaitForText("Needs your attention")
	p.Download(`button[name=path]`)
	if got := p.nextOpened(); got != p.folder {
		t.Errorf("opened %q", got)
	}
	p.sh("rm large; mv PLAN.txt other.txt; mv scan* scan.txt")
	p.WaitForText(inSync)
	p.WaitForText("Symbolic links")
}

func shareFromTheFileManager(t *testing.T, program string) {
	p := startSyncing(t, program)
	p.save("new.txt", "just saved")

	// Explorer starts one process for each selected file.
	var selection []*exec.Cmd
	for _, name := range []string{"plan.txt", "new.txt"} {
		selection = append(selection, p.command("--send", filepath.Join(p.folder, name)))
		must.OK(t, selection[len(selection)-1].Start())
	}
	for _, cmd := range selection {
		must.OK(t, cmd.Wait())
	}
	p.Open(p.nextOpened())
	eventually(t, "a message with both files", func() bool {
		text, _ := p.Run(`return document.querySelector('dialog[open]')?.innerText`).(string)
		return strings.Contains(text, "plan.txt") && strings.Contains(text, "new.txt")
	})

	must.OK(t, p.command("--copy-link", p.folder+"/plan.txt").Run())
	p.Open(p.nextOpened())
	p.look("no-clipboard", "The clipboard is not available")
	must.OK(t, p.command("--copy-link", p.home+"/bin").Run())
	p.WaitForText("bin is a folder that is not synced")

	p.sh("mkdir Bids")
	must.OK(t, p.command("--copy-link", p.folder+"/Bids").Run())
	p.Open(p.nextOpened())
	p.Element("dialog[open]")

	// A link that was restricted is not silently replaced by an open one.
	entry := must.Value[api.DriveEntry](t)(p.drive.Stat(p.ctx, "", "new.txt"))
	_, err := p.cluster.Node(0).Admin().Share(p.ctx, api.ShareRequest{Account: address, File: entry.ID, Terms: api.Terms{Password: "a long password"}})
	must.OK(t, err)
	must.OK(t, p.command("--copy-link", p.folder+"/new.txt").Run())
	p.Open(p.nextOpened())
	link, _ := p.Run(`return document.querySelector('[data-live=notices] .detail').innerText`).(string)
	p.Open(link)
	p.Element("[type=password]")
}
