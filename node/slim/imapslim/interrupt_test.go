package imapslim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/valise-mail/valise/internal/testutil/must"
)

// A scenario disturbs one step of a run. A step is a write to the connection or to the journal.
type scenario struct {
	mode   Mode
	step   int
	fault  string // "none", or "kill" or "cut" with the part of the write that happens: "-before", "-during" or "-after"
	action string // of the user, before the step or while the run is interrupted
}

var (
	faults  = []string{"kill-before", "kill-during", "kill-after", "cut-before", "cut-during", "cut-after"}
	actions = []string{
		"flag-old", "flag-new", "move-old", "move-new", "move-both", "refile-old", "refile-new", "copy-old", "copy-new",
		"delete-old", "delete-new", "delete-both", "mark-old", "mark-new", "trash-old", "trash-new",
		"expunge", "rename", "renumber", "takeover",
	}
	errInjected = errors.New("injected fault")
)

//test:exhaustive
func TestEveryStepCanBeInterrupted(t *testing.T) {
	t.Parallel()
	interruptEveryStep(t, inMemory, len(faults), 8)
}

// interruptEveryStep plays some faults and some actions at each step. VALISE_SLIM_SEED selects them; "all" plays all.
func interruptEveryStep(t *testing.T, open func(*testing.T) *mailbox, faultsPerStep, actionsPerStep int) {
	setting := cmp.Or(os.Getenv("VALISE_SLIM_SEED"), "1")
	seed, _ := strconv.ParseUint(setting, 10, 64)
	random := rand.New(rand.NewPCG(seed, 0))
	for _, mode := range []Mode{Slim, Unslim} {
		for step := range (scenario{mode, -1, "none", "none"}).play(open(t)) {
			var plain, combined []scenario
			for _, fault := range faults {
				plain = append(plain, scenario{mode, step, fault, "none"})
			}
			for _, action := range actions {
				for _, fault := range []string{"none", "kill-after", "cut-before"} {
					combined = append(combined, scenario{mode, step, fault, action})
				}
			}
			sample := func(all []scenario, n int) []scenario {
				if setting == "all" {
					return all
				}
				random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
				return all[:n]
			}
			for _, s := range slices.Concat(sample(plain, faultsPerStep), sample(combined, actionsPerStep)) {
				t.Run(fmt.Sprintf("%s,%d,%s,%s", s.mode, s.step, s.fault, s.action), func(t *testing.T) { s.play(open(t)) })
			}
		}
	}
}

// A trial is a scenario in progress.
type trial struct {
	scenario
	*mailbox
	kill   context.CancelFunc
	steps  []string
	fenced bool // another run has taken the lease
	due    bool // the fault has happened, and the user has not yet acted

	oldText, newText string   // of the message that the user acts on
	want             []stored // that message comes first
	alternative      []stored // another acceptable result, if any
}

// play returns the number of steps of the disturbed run.
func (s scenario) play(m *mailbox) int {
	ctx, kill := context.WithCancel(m.t.Context())
	defer kill()
	if s.action == "renumber" && s.fault == "none" && m.user.Caps().Has(imap.CapCondStore) {
		s.fault = "cut-after" // Dovecot corrupts its index if a folder is recreated under an open session
	}
	tr := &trial{scenario: s, mailbox: m, kill: kill}
	tr.fill()
	m.journal.around = tr.save
	m.wrap = func(conn *net.TCPConn) net.Conn {
		tr.actIfDue()
		return &faultyConn{TCPConn: conn, trial: tr}
	}
	m.config.Folders = []string{"Work"}
	report, err := m.prepare(s.mode, false).execute(ctx)
	m.t.Logf("steps %q\nreport %+v, error %v", tr.steps, report, err)
	if err != nil && ctx.Err() == nil {
		m.t.Errorf("the run did not recover by itself: %v", err)
	}
	tr.actIfDue()

	m.journal.around, m.wrap, m.config.Folders = nil, nil, nil
	m.run(s.mode)
	tr.check()
	return len(tr.steps)
}

func (tr *trial) fill() {
	tr.create("Work", "Other", "Trash")
	add := func(folder, subject string, flags ...imap.Flag) (before, after string) {
		before, after = mail(subject, 3), slimmed(mail(subject, 3))
		if tr.mode == Unslim {
			tr.archive.originals[after] = before
			before, after = after, before
		}
		s := tr.add(folder, before, flags...)
		if !s.deleted() {
			s.text = after
		}
		tr.want = append(tr.want, s)
		return before, after
	}
	tr.oldText, tr.newText = add("Work", "target", imap.FlagSeen, "project")
	add("Other", "target", imap.FlagSeen, "project")
	add("Work", "twin")
	add("Work", "twin")
	add("Work", "bystander", imap.FlagDeleted)

	// A third twin has already been replaced.
	tr.archive.originals[slimmed(mail("twin", 3))] = mail("twin", 3)
	tr.want = append(tr.want, tr.put(tr.want[2]))
}

func (tr *trial) check() {
	verb, _, _ := strings.Cut(tr.action, "-")
	userDeleted := slices.Contains([]string{"delete", "mark", "trash", "refile"}, verb)
	got := slices.DeleteFunc(tr.contents(), func(s stored) bool {
		if strings.Contains(s.text, Header) && tr.archive.originals[s.text] == "" {
			tr.t.Errorf("the original of %v was discarded", s)
		}
		isTarget := s.text == tr.oldText || s.text == tr.newText
		return userDeleted && isTarget && (s.deleted() || s.folder == "Trash")
	})
	if listing(got) != listing(tr.want) && (tr.alternative == nil || listing(got) != listing(tr.alternative)) {
		tr.t.Errorf("the mailbox holds\n%s\nwant\n%s", listing(got), listing(tr.want))
	}
}

// reach counts a step, and reports whether it fails. The steps begin with the selection of the folder.
func (tr *trial) reach(step string) bool {
	if len(tr.steps) == 0 && !strings.Contains(step, "SELECT") {
		return false
	}
	tr.steps = append(tr.steps, step[:min(len(step), 32)])
	if len(tr.steps)-1 != tr.step {
		return false
	}
	tr.due = true
	if tr.fault == "none" {
		tr.actIfDue()
	}
	return tr.due
}

func (tr *trial) save(write func()) error {
	if tr.due && strings.HasPrefix(tr.fault, "kill") {
		return errInjected
	}
	fails := tr.reach("save")
	if tr.fenced {
		tr.kill()
		return errInjected
	}
	if !fails || strings.HasSuffix(tr.fault, "after") {
		write()
	}
	if fails {
		tr.kill()
		return errInjected
	}
	return nil
}

// A faultyConn fails only once the server has finished with what it received, which keeps trials deterministic.
type faultyConn struct {
	*net.TCPConn
	trial   *trial
	failing atomic.Bool
}

func (c *faultyConn) Write(p []byte) (int, error) {
	if c.failing.Load() {
		return 0, errInjected
	}
	if !c.trial.reach(string(p)) {
		return c.TCPConn.Write(p)
	}
	c.failing.Store(true)
	if strings.HasSuffix(c.trial.fault, "after") {
		return c.TCPConn.Write(p)
	}
	if strings.HasSuffix(c.trial.fault, "during") {
		_, _ = c.TCPConn.Write(p[:len(p)/2])
	}
	return len(p), c.CloseWrite()
}

func (c *faultyConn) Read(p []byte) (int, error) {
	n, err := c.TCPConn.Read(p)
	if !c.failing.Load() {
		return n, err
	}
	_ = c.CloseWrite()
	_, _ = io.Copy(io.Discard, c.TCPConn)
	if strings.HasPrefix(c.trial.fault, "kill") {
		c.trial.kill()
	}
	return 0, errInjected
}

// actIfDue plays the user, and updates the expected result.
func (tr *trial) actIfDue() {
	if !tr.due {
		return
	}
	tr.due = false
	messages := tr.read("Work")
	switch tr.action {
	case "none":
	case "takeover":
		tr.takeOver()
	case "expunge":
		must.OK(tr.t, tr.user.Expunge().Close())
		tr.want = slices.DeleteFunc(tr.want, stored.deleted)
	case "rename":
		tr.read("INBOX")
		must.OK(tr.t, tr.user.Rename("Work", "Büro", nil).Wait())
		for i := range tr.want {
			tr.want[i].folder = strings.Replace(tr.want[i].folder, "Work", "Büro", 1)
		}
	case "renumber":
		tr.read("INBOX")
		must.OK(tr.t, tr.user.Delete("Work").Wait())
		tr.user.Close() // Dovecot caches the deleted index
		tr.logIn()
		tr.create("Work")
		for _, s := range slices.Backward(messages) {
			s.flags = slices.DeleteFunc(s.flags, func(f imap.Flag) bool { return f == flagRecent })
			tr.put(s)
		}
	default:
		tr.actOnMessage(messages)
	}
}

// takeOver completes a second run while the first is suspended. The first notices at its next write to the journal.
func (tr *trial) takeOver() {
	tr.fenced = true
	second := tr.prepare(tr.mode, false)
	second.config.Dial = nil
	second.Journal = &memoryJournal{entries: tr.journal.entries}
	must.Value[Report](tr.t)(second.execute(tr.t.Context()))
	if tr.fault == "none" && strings.Contains(tr.steps[tr.step], "APPEND") { // IMAP cannot fence this command
		tr.want = append(tr.want, tr.want[0], tr.want[2], tr.want[3])
	}
}

func (tr *trial) actOnMessage(messages []stored) {
	verb, which, _ := strings.Cut(tr.action, "-")
	var chosen imap.UIDSet
	var otherVisible, otherMarked bool
	for _, s := range messages {
		switch {
		case s.text != tr.oldText && s.text != tr.newText:
		case s.deleted():
			otherMarked = true
		case which == "both" || (which == "old") == (s.text == tr.oldText):
			chosen.AddNum(s.uid)
		default:
			otherVisible = true
		}
	}
	if len(chosen) == 0 {
		return
	}
	store := func(op imap.StoreFlagsOp, flag imap.Flag) {
		must.OK(tr.t, tr.user.Store(chosen, &imap.StoreFlags{Op: op, Flags: []imap.Flag{flag}}, nil).Close())
	}
	if to := map[string]string{"move": "Other", "refile": "Other", "copy": "Other", "trash": "Trash"}[verb]; to != "" {
		must.Value[*imap.CopyData](tr.t)(tr.user.Copy(chosen, to).Wait())
	}
	if verb == "flag" {
		store(imap.StoreFlagsAdd, "urgent")
		store(imap.StoreFlagsDel, imap.FlagSeen)
	} else if verb != "copy" {
		store(imap.StoreFlagsAdd, imap.FlagDeleted)
	}
	if verb == "move" || verb == "delete" || verb == "trash" {
		must.OK(tr.t, tr.user.UIDExpunge(chosen).Close())
	}

	tr.expectAfter(verb, which, otherVisible, otherMarked)
}

// expectAfter updates the expected result. The alternatives are the ambiguous cases that DESIGN.md lists.
func (tr *trial) expectAfter(verb, which string, otherVisible, otherMarked bool) {
	live := tr.fault == "none"
	step := tr.steps[tr.step]
	// The user's \Deleted flag may pass for the run's own.
	racesWithMark := which != "new" && strings.Contains(step, "STORE")
	if !live {
		racesWithMark = verb == "refile" && strings.Contains(string(tr.journal.entries[PendingEntry]), "announced")
	}
	switch {
	case verb == "flag":
		if which == "new" && strings.Contains(tr.steps[max(tr.step-1, 0)], "APPEND") && live {
			tr.alternative = slices.Clone(tr.want)
			tr.alternative[0].flags = []imap.Flag{imap.FlagSeen, "project", "urgent"}
		}
		tr.want[0].flags = []imap.Flag{"project", "urgent"}
	case verb == "copy":
		tr.want = append(tr.want, tr.want[1])
	case verb == "move", verb == "refile":
		if racesWithMark && (!live || !tr.user.Caps().Has(imap.CapCondStore)) {
			tr.alternative = append(slices.Clone(tr.want), tr.want[1]) // as if it had been copied
			if which == "both" {
				tr.alternative[0].folder = "Other"
			}
		}
		tr.want[0].folder = "Other"
	case live && (otherMarked || racesWithMark && otherVisible):
		tr.alternative = tr.want[1:]
	case !otherVisible, live && which == "old":
		tr.want = tr.want[1:]
	}
}
