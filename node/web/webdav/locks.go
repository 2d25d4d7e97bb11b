package webdav

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/folders"
)

// This file implements WebDAV's write locks (RFC 4918, sections 6 and 7). A drivetree.Lock has these fields:
//   - On is the resource that the lock was placed on. A Deep lock also covers everything inside it.
//   - Up counts the levels from the resource that was looked up to On.
//   - CID identifies the version of the file that the lock's holder last saw.
//   - Shared means that the lock is not exclusive. On a resource, Shared instead marks a shared folder.
//
// Package drivetree finds locks in three ways:
//   - LocksOn returns those that were placed on a resource.
//   - LocksOver adds the deep locks of its ancestors.
//   - LocksBelow returns those of its descendants.

const (
	maxLockTimeout = time.Hour // clients renew a lock before it times out
	maxOwner       = 2 << 10   // bytes of XML
)

// locksFor returns the locks that guard writing to res. For a missing resource, those are its parent's.
func locksFor(tx *folders.Tx, res resource) []drivetree.Lock {
	if res.exists {
		return drivetree.LocksOver(tx, res.Resource, tx.Now)
	}
	return parentLocks(tx, res)
}

// parentLocks returns the locks that guard adding res to its parent or removing it.
func parentLocks(tx *folders.Tx, res resource) []drivetree.Lock {
	folder, err := res.parent()
	if err != nil {
		return nil
	}
	locks := drivetree.LocksOver(tx, folder.Resource, tx.Now)
	for i := range locks {
		locks[i].Up++
	}
	return locks
}

// holdsLock reports whether the caller holds a lock. The token alone is not enough, because every member can read it (RFC
// 4918, section 6.4).
func (r *request) holdsLock(l drivetree.Lock) bool {
	return l.Account == r.caller.Account && l.Holder == "" && (r.hasLockToken(l.Token) || r.hasCarried(l))
}

// binding omits the locks that the caller has taken in another interface, because those bind only other people.
func (r *request) binding(locks []drivetree.Lock) []drivetree.Lock {
	return slices.DeleteFunc(slices.Clone(locks), func(l drivetree.Lock) bool { return l.Account == r.caller.Account && l.Holder != "" })
}

// checkLocks fails unless locks is empty or the caller holds one of them. They must all guard the same resource.
func (r *request) checkLocks(tx *folders.Tx, res resource, locks []drivetree.Lock) error {
	locks = r.binding(locks)
	if len(locks) == 0 || slices.ContainsFunc(locks, r.holdsLock) {
		return nil
	}
	return lockedError(tx, res, locks[0], "lock-token-submitted")
}

func lockedError(tx *folders.Tx, res resource, l drivetree.Lock, condition string) error {
	return &statusError{
		status: http.StatusLocked, text: tx.AddressOf(l.Account) + " has locked this resource, or one inside it",
		condition: fmt.Sprintf("<d:%s><d:href>%s</d:href></d:%[1]s>", condition, lockRootHref(res, l)),
	}
}

// lockRootHref returns the escaped URL path of the resource that l was placed on, which is l.Up levels above res.
func lockRootHref(res resource, l drivetree.Lock) string {
	return res.loc.up(l.Up).href(res.Folder || l.Up > 0)
}

// locksInside returns the locks inside a folder that is about to be moved or deleted. Whether another user's lock on a file stops
// a move is left to the drive.
func (r *request) locksInside(tx *folders.Tx, res resource, isMove bool) []drivetree.Lock {
	if !res.Folder {
		return nil
	}
	return slices.DeleteFunc(drivetree.LocksBelow(tx, res.Resource, tx.Now), func(l drivetree.Lock) bool {
		return isMove && l.Account != r.caller.Account && len(drivetree.FileLocks(tx, l.On, tx.Now)) > 0
	})
}

// releaseLocks checks and removes the locks of a resource that is being moved or deleted. Locks do not move with a
// resource (RFC 4918, section 7.6).
func (r *request) releaseLocks(tx *folders.Tx, res resource, isMove bool) error {
	// A member moves only their own entry for a shared folder, so the locks inside it stay.
	if err := r.checkLocks(tx, res, parentLocks(tx, res)); err != nil || res.Shared {
		return err
	}
	// A resource can have several shared locks. Holding one of them is enough to remove them all.
	for _, l := range slices.Concat(drivetree.LocksOn(tx, res.Resource, tx.Now), r.locksInside(tx, res, isMove)) {
		if err := r.checkLocks(tx, res, drivetree.LocksOn(tx, l.On, tx.Now)); err != nil {
			return err
		}
		for _, held := range r.binding(drivetree.LocksOn(tx, l.On, tx.Now)) {
			drivetree.Unlock(tx, held, tx.Now)
		}
	}
	return nil
}

// advanceLock is called after a request has replaced a file, and records its newest version in the caller's lock, if any.
func (r *request) advanceLock(tx *folders.Tx, previous resource) error {
	l, isHolder := r.heldLock(tx, previous)
	if !isHolder {
		return nil
	}
	file, err := tx.Find(previous.ID)
	if err != nil {
		return err
	}
	l.CID = file.CID
	return drivetree.PutLock(tx, l, tx.Now)
}

func (r *request) lockTimeout() time.Duration {
	first, _, _ := strings.Cut(r.Header.Get("Timeout"), ",")
	seconds, err := strconv.ParseUint(strings.TrimPrefix(strings.TrimSpace(first), "Second-"), 10, 32)
	if err != nil {
		return maxLockTimeout
	}
	return min(time.Duration(max(seconds, 1))*time.Second, maxLockTimeout)
}

// lock handles LOCK. A request without a body refreshes a lock, and a request for a missing resource creates an empty
// file.
func (r *request) lock() error {
	info, err := r.readXML("lockinfo")
	if err != nil {
		return err
	}
	if info == nil {
		return r.refreshLock()
	}

	guard := &lockGuard{request: r}
	guard.lock, err = r.parseLockInfo(info)
	if err != nil {
		return err
	}

	status, err := guard.acquireOrCreate()
	if err != nil {
		return err
	}

	r.w.Header().Set("Lock-Token", "<"+guard.lock.Token+">")
	r.sendLock(status, guard.res, guard.lock)
	return nil
}

func (r *request) parseLockInfo(info *element) (l drivetree.Lock, err error) {
	var random [16]byte
	rand.Read(random[:])
	scope := info.davChild("lockscope")
	depth, err := r.depth()
	l = drivetree.Lock{
		Token:   drivetree.LockToken(random),
		Account: r.caller.Account,
		LogIn:   r.caller.LogIn,
		Shared:  scope.davChild("shared") != nil,
		Deep:    depth == infinity,
	}
	if owner := info.davChild("owner"); owner != nil {
		l.Owner = owner.String()
	}

	hasOneScope := l.Shared != (scope.davChild("exclusive") != nil)
	isWriteLock := info.davChild("locktype").davChild("write") != nil
	if depth == "1" || !hasOneScope || !isWriteLock || len(l.Owner) > maxOwner {
		err = httpError(http.StatusBadRequest,
			"a lock must be an exclusive or shared write lock, of depth 0 or infinity, with an owner of at most 2 KiB")
	}
	return l, err
}

// A lockGuard acquires one lock. As a folders.Guard, it does so atomically with creating an empty file.
type lockGuard struct {
	*request
	lock drivetree.Lock
	res  resource

	isBack bool // the name was free, and the document that was set aside from it has returned
}

var (
	errNoFileYet  = errors.New("there is no file to lock yet")
	errFileExists = errors.New("the file was created concurrently")
)

// acquireOrCreate locks the requested resource, or creates it as a locked, empty file (RFC 4918, section 7.3). It
// returns the HTTP status that tells the two apart.
func (g *lockGuard) acquireOrCreate() (status int, err error) {
	err = g.update(g.findAndAcquire)
	if err == nil && g.isBack {
		g.noteSaved(g.res, g.res.ID, given{cid: g.res.CID}) // that version has a conflict copy if it needs one
		return http.StatusCreated, nil
	}
	if !errors.Is(err, errNoFileYet) {
		return http.StatusOK, err
	}
	_, err = g.Folders.StoreGuarded(g.ctx, g.caller, g, http.NoBody)
	if errors.Is(err, errFileExists) {
		return http.StatusOK, g.update(g.acquire)
	}
	return http.StatusCreated, err
}

func (g *lockGuard) findAndAcquire(tx *folders.Tx, res resource) (err error) {
	g.isBack = !res.exists
	if g.isBack {
		res, err = g.findSetAside(tx, res)
		if err != nil {
			return err
		}
	}
	return g.acquire(tx, res)
}

func (g *lockGuard) acquire(tx *folders.Tx, res resource) error {
	if !res.exists {
		return errNoFileYet
	}
	if !res.Writable {
		return errReadOnly
	}

	g.endCarriedLocks(tx, res)
	g.res = res
	g.lock.On = res.Resource
	g.lock.CID = res.CID
	g.lock.Since = tx.Now
	g.lock.Until = tx.Now.Add(g.lockTimeout())
	others := drivetree.LocksOver(tx, res.Resource, tx.Now)
	if g.lock.Deep && res.Folder {
		others = append(others, drivetree.LocksBelow(tx, res.Resource, tx.Now)...)
	}
	if err := g.checkNoConflict(tx, others); err != nil {
		return err
	}
	return drivetree.PutLock(tx, g.lock, tx.Now)
}

func (g *lockGuard) checkNoConflict(tx *folders.Tx, others []drivetree.Lock) error {
	for _, other := range g.binding(others) {
		if !other.Shared || !g.lock.Shared {
			return lockedError(tx, g.res, other, "no-conflicting-lock")
		}
	}
	return nil
}

// Before checks that the file still does not exist, and returns where to create it.
func (g *lockGuard) Before(tx *folders.Tx) (to api.StoreRequest, err error) {
	g.res, err = g.resource(tx)
	if err != nil {
		return to, err
	}
	if g.res.exists {
		return to, errFileExists
	}
	return g.storeRequest(tx, g.res)
}

// After locks the new, empty file.
func (g *lockGuard) After(tx *folders.Tx, file folders.Item) error {
	g.res.Item = file
	g.res.exists = true
	return g.acquire(tx, g.res)
}

func (r *request) refreshLock() error {
	var l drivetree.Lock
	var found resource
	err := r.update(func(tx *folders.Tx, res resource) error {
		locks := locksFor(tx, res)
		i := slices.IndexFunc(locks, r.holdsLock)
		if i < 0 {
			return noSuchLock(http.StatusPreconditionFailed)
		}
		l, found = locks[i], res
		l.Until = tx.Now.Add(r.lockTimeout())
		return drivetree.PutLock(tx, l, tx.Now)
	})
	if err == nil {
		r.sendLock(http.StatusOK, found, l)
	}
	return err
}

func noSuchLock(status int) error {
	return &statusError{
		status:    status,
		text:      "you hold no such lock on this resource",
		condition: "<d:lock-token-matches-request-uri/>",
	}
}

func (r *request) unlock() error {
	token := strings.Trim(r.Header.Get("Lock-Token"), "<> ") // Windows may omit the brackets
	if token == "" {
		return httpError(http.StatusBadRequest, "Lock-Token is missing")
	}
	err := r.update(func(tx *folders.Tx, res resource) error {
		locks := locksFor(tx, res)
		i := slices.IndexFunc(locks, func(l drivetree.Lock) bool { return l.Token == token })
		if i < 0 {
			return noSuchLock(http.StatusConflict)
		}
		if locks[i].Account != r.caller.Account {
			return httpError(http.StatusForbidden, "the lock belongs to another user")
		}
		drivetree.Unlock(tx, locks[i], tx.Now)
		return nil
	})
	if errors.Is(err, drivetree.ErrNotFound) {
		err = r.unlockMoved(token)
	}
	return r.writeStatus(http.StatusNoContent, err)
}

// unlockMoved ends a lock whose resource has left the requested path, as when its holder has renamed a folder in the web app.
// The lock would otherwise keep them from saving at the new path.
func (r *request) unlockMoved(token string) error {
	var lock drivetree.Lock
	err := r.Folders.View(r.ctx, r.caller, func(tx *folders.Tx) error {
		var isFound bool
		lock, isFound = drivetree.LockByToken(tx, r.caller.Account, token, tx.Now)
		if !isFound || lock.LogIn != r.caller.LogIn {
			return notFound(r.loc.name())
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.Folders.Update(r.ctx, r.caller, func(tx *folders.Tx) error {
		drivetree.Unlock(tx, lock, tx.Now)
		return nil
	})
}

func (r *request) sendLock(status int, res resource, l drivetree.Lock) {
	WriteLock(r.w, status, lockRootHref(res, l), l, r.lockTimeout())
}
