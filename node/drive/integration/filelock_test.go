package integration

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// A drawingOffice has Team/Bridge/deck.dwg in two versions. Ann manages Team, Bob is an editor, and Eve is a viewer.
type drawingOffice struct {
	*nodetest.Node
	t                  *testing.T
	advance            func(time.Duration) time.Time
	ann, bob, eve      nodetest.Employee
	team, bridge, deck string
}

var (
	byHand     = api.LockRequest{}
	fromLaptop = api.LockRequest{Holder: "laptop"}
)

func newDrawingOffice(t *testing.T) *drawingOffice {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	o := &drawingOffice{Node: n, t: t, advance: advance}
	o.ann, o.bob, o.eve = nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob"), nodetest.NewEmployee(t, n, "eve")
	o.team = o.ann.NewSharedFolder("Team", o.bob.Address, "write", o.eve.Address, "read").ID
	o.bridge = o.ann.Apply(api.DriveStep{In: o.team, Make: "Bridge"}).ID
	o.ann.Save(o.bridge, "deck.dwg", "1")
	o.deck = o.ann.Save(o.bridge, "deck.dwg", "2").ID
	return o
}

func (o *drawingOffice) lock(user nodetest.Employee, r api.LockRequest) api.FileLock {
	o.t.Helper()
	return must.Value[api.FileLock](o.t)(user.Lock(o.t.Context(), o.deck, r))
}

// wantHolder checks what Ann sees, and whether she can save.
func (o *drawingOffice) wantHolder(when, want string) {
	o.t.Helper()
	activity := must.Value[api.EntryActivity](o.t)(o.ann.Activity(o.t.Context(), o.deck))
	nodetest.WantEqual(o.t, "the holder "+when, activity.Lock.By, want)
	file := must.Value[api.DriveEntry](o.t)(o.ann.Stat(o.t.Context(), o.deck, ""))
	_, err := o.ann.Store(o.t.Context(), o.deck, "", file.CID, strings.NewReader(when), 0)
	nodetest.WantEqual(o.t, "Ann's save is refused "+when, driveapi.Status(err) == http.StatusLocked, want != "" && want != o.ann.Address)
}

func (o *drawingOffice) dav(user nodetest.Employee) nodetest.DAVClient {
	return nodetest.DAVClient{Client: user.Client, T: o.t, Address: user.Address}
}

func TestLockRefusesOthersChangesInEveryInterface(t *testing.T) {
	o, ctx := newDrawingOffice(t), t.Context()
	other := o.ann.Save(o.team, "deck.dwg", "other").ID
	annsDAV, bobsDAV := o.dav(o.ann), o.dav(o.bob)
	var token string
	for name, lock := range map[string]func(){
		"by hand":   func() { o.lock(o.bob, byHand) },
		"by sync":   func() { o.lock(o.bob, fromLaptop) },
		"by WebDAV": func() { token = bobsDAV.Lock(200, "Team/Bridge/deck.dwg", "exclusive") },
	} {
		token = ""
		lock()
		o.wantHolder(name, o.bob.Address)
		for _, step := range []api.DriveStep{
			{Delete: o.deck}, {Delete: o.bridge}, {Move: o.deck, Name: "old.dwg"}, {Move: o.deck, In: api.DriveTop},
			{Touch: o.deck, Modified: o.Now()}, {Delete: o.deck, Successor: other},
		} {
			_, err := o.ann.BatchUpdate(ctx, step)
			wantStatus(t, name+": a step", err, http.StatusLocked)
		}
		_, err := o.ann.Restore(ctx, o.deck, 1)
		wantStatus(t, name+": restoring a version", err, http.StatusLocked)
		for _, move := range []bool{false, true} {
			_, err = o.ann.Copy(ctx, other, api.CopyRequest{In: o.bridge, Replace: true, Move: move})
			wantStatus(t, name+": replacing it with another file", err, http.StatusLocked)
		}
		_, err = o.ann.Lock(ctx, o.deck, fromLaptop)
		wantStatus(t, name+": a second lock", err, http.StatusLocked)
		wantStatus(t, name+": unlocking", o.ann.Unlock(ctx, o.deck, byHand), http.StatusLocked)
		annsDAV.Do(423, "PUT Team/Bridge/deck.dwg\n\nann")
		annsDAV.Do(423, "DELETE Team/Bridge")
		annsDAV.Lock(423, "Team/Bridge/deck.dwg", "exclusive")

		o.bob.Save(o.bridge, "deck.dwg", name)
		if token == "" { // his own lock does not keep him out of another interface
			annsDAV.Propfind("Team/Bridge/deck.dwg", "<lockdiscovery/>").Has("<d:owner>bob@example.org</d:owner>")
			token = bobsDAV.Lock(200, "Team/Bridge/deck.dwg", "exclusive")
			bobsDAV.Do(204, "UNLOCK Team/Bridge/deck.dwg\nLock-Token: %s", token)
			bobsDAV.Do(204, "PUT Team/Bridge/deck.dwg\n\nbob")
			o.wantHolder(name+", after his WebDAV lock", o.bob.Address)
		}
		must.OK(t, o.bob.Unlock(ctx, o.deck, byHand))
		o.wantHolder(name+", after unlocking", "")
	}
}

func TestLockedFileMovesWithItsFolder(t *testing.T) {
	o := newDrawingOffice(t)
	o.lock(o.bob, byHand)
	archive := o.ann.NewSharedFolder("Archive", o.bob.Address, "write").ID
	for _, move := range []struct {
		name string
		do   func()
	}{
		{"a rename", func() { o.dav(o.ann).Do(201, "MOVE Team/Bridge\nDestination: /dav/Team/Viaduct") }},
		{"a move to another shared folder", func() { o.ann.Apply(api.DriveStep{Move: o.bridge, In: archive}) }},
		{"sharing its folder", func() { nodetest.ShareFolder(t, o.ann.Client, api.ShareFolderRequest{Folder: o.bridge}) }},
		{"its own move", func() { o.bob.Apply(api.DriveStep{Move: o.deck, In: o.team}) }},
	} {
		move.do()
		must.OK(t, o.Folders.SweepLocks(t.Context()))
		o.wantHolder("after "+move.name, o.bob.Address)
	}
	locks := must.Value[api.FileLocks](t)(o.eve.Locks(t.Context())).Locks
	if len(locks) != 1 || locks[0].Path != "Team/deck.dwg" || locks[0].Since.IsZero() {
		t.Errorf("the list of locks is %+v", locks)
	}
}

func TestLockEndsWithTheRightToWrite(t *testing.T) {
	o, ctx := newDrawingOffice(t), t.Context()
	_, err := o.eve.Lock(ctx, o.deck, fromLaptop)
	wantStatus(t, "a viewer locks", err, http.StatusForbidden)

	for name, set := range map[string]func(isAllowed bool){
		"as a viewer": func(isAllowed bool) {
			nodetest.SetMember(t, o.ann.Client, o.team, o.bob.Address, map[bool]string{true: "write", false: "read"}[isAllowed])
		},
		"while disabled": func(isAllowed bool) {
			o.bob.ChangeAccount(api.ChangeAccountRequest{Status: map[bool]string{true: "active", false: "disabled"}[isAllowed]})
		},
	} {
		o.lock(o.bob.On(o.Node), byHand)
		o.advance(100 * time.Hour)
		o.wantHolder("days later", o.bob.Address)
		wantStatus(t, "a viewer breaks it", o.eve.Unlock(ctx, o.deck, api.LockRequest{Break: true}), http.StatusForbidden)
		set(false)
		o.wantHolder(name, "")
		must.OK(t, o.Folders.SweepLocks(ctx))
		set(true)
		o.wantHolder("after having been "+name, "")
		o.bob.Client = nodetest.DriveOf(t, o.Node, o.bob.ID)
	}
}

func TestAutomaticLocksEndWithTheirComputersLease(t *testing.T) {
	o, ctx := newDrawingOffice(t), t.Context()
	private := o.bob.Save("", "own.dwg", "own").ID
	nodetest.WantEqual(t, "the holder of a private file", must.Value[api.FileLock](t)(o.bob.Lock(ctx, private, fromLaptop)).By, "")

	lease := o.lock(o.bob, fromLaptop).Holders[0].Lease
	writes := map[uint64]bool{}
	for range 30 {
		o.advance(time.Minute)
		nodetest.WantEqual(t, "the lease", must.Value[api.Lease](t)(o.bob.RenewLease(ctx)).ID, lease)
		must.OK(t, o.Cluster.Ledger.View(func(tx *replication.Tx) error {
			for key := range tx.Scan([]byte("tL"), []byte("tM")) {
				writes[tx.ChangeIndex(key)] = true
			}
			return nil
		}))
	}
	// At ten changes a second, each of 2,000 computers could write nine times in half an hour.
	if len(writes) == 0 || len(writes) > 7 {
		t.Errorf("the lease was written %d times", len(writes))
	}
	o.wantHolder("while it is renewed", o.bob.Address)

	o.advance(11 * time.Minute)
	o.wantHolder("after silence", "")
	if must.Value[api.Lease](t)(o.bob.RenewLease(ctx)).ID == lease {
		t.Error("a lease that had ended was continued")
	}
	o.wantHolder("with a new lease", "")
}

func TestHolderIsToldOfABrokenLockAndOfAConflict(t *testing.T) {
	o, ctx := newDrawingOffice(t), t.Context()
	awaitMail := o.bobsInbox()
	o.lock(o.bob, fromLaptop)
	must.OK(t, o.ann.ReportLockConflict(ctx, o.deck))
	must.OK(t, o.ann.Unlock(ctx, o.deck, api.LockRequest{Break: true}))
	o.wantHolder("after it was broken", "")
	awaitMail(`ann@example.org has broken your lock on "deck.dwg"`)
	awaitMail(`ann@example.org has changed "deck.dwg"`)
	nodetest.Eventually(t, "the audit event", func() (isFound bool) {
		must.Value[api.AuditListed](t)(o.Admin().AuditList(ctx, api.AuditRequest{File: o.deck}, func(e api.AuditEvent) error {
			isFound = isFound || e.Action == "lock.broken" && e.Address == o.bob.Address && e.ByAddress == o.ann.Address
			return nil
		}))
		return isFound
	})
}

func TestFeedReportsChangedLocksToMembersOnly(t *testing.T) {
	o, ctx := newDrawingOffice(t), t.Context()
	outsider := nodetest.NewEmployee(t, o.Node, "dan")
	poll := func(user nodetest.Employee, after api.DriveChanges, wait time.Duration) api.DriveChanges {
		extras := driveapi.Extras{Locks: &after.Locks.Position}
		return must.Value[api.DriveChanges](t)(user.ChangesWith(ctx, after.Cursor, wait, extras))
	}
	nothingKnown := api.DriveChanges{Locks: &api.LockChanges{}}
	start := poll(o.eve, nothingKnown, 0)

	woken := make(chan api.DriveChanges)
	go func() { woken <- poll(o.eve, start, time.Minute) }()
	o.lock(o.bob, fromLaptop)
	locked := <-woken
	if locks := locked.Locks.Locks; len(locks) != 1 || locks[0].By != o.bob.Address || locks[0].Own || locks[0].Holders != nil {
		t.Errorf("Eve got %+v", locks)
	}
	nodetest.WantEqual(t, "unchanged locks", len(poll(o.eve, locked, 0).Locks.Locks), 0)
	nodetest.WantEqual(t, "all locks", len(poll(o.eve, nothingKnown, 0).Locks.Locks), 1)
	nodetest.WantEqual(t, "an outsider's locks", len(poll(outsider, nothingKnown, 0).Locks.Locks), 0)

	o.advance(time.Hour)
	must.OK(t, o.Folders.SweepLocks(ctx))
	if locks := poll(o.eve, locked, time.Minute).Locks.Locks; len(locks) != 1 || locks[0].File != o.deck || locks[0].By != "" {
		t.Errorf("after the lease has ended, Eve got %+v", locks)
	}
	nodetest.WantEqual(t, "all locks afterwards", len(poll(o.eve, nothingKnown, 0).Locks.Locks), 0)
}
