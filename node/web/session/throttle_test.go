package session

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
)

// These tests cover the throttling of failed logins. Each rule (per account, source address, and so on) allows
// rule.free failures before it imposes delays. A visitor is a browser with an IP address and cookies; it is "known"
// once it has logged in. The fixture has a manual clock, fx.now, and counts database commits.

// attemptLogin tries a password and reports whether it was checked, as opposed to throttled.
func (fx *fixture) attemptLogin(browser *visitor, address, password string) (checked bool, err error) {
	err = fx.logIn(browser, address, password)
	_, throttled := errors.AsType[*waitError](err)
	return !throttled, err
}

// Wrong passwords cause no ledger writes. The throttled attacker cannot log in even with the correct password, but the
// owner can.
//
//test:norace
func TestTenThousandWrongPasswordsDoNotLockOutOwner(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	owner := &visitor{from: "192.0.2.1"}
	attacker := &visitor{from: "198.51.100.7"}
	if err := fx.logIn(owner, "alice@example.org", alicesPassword); err != nil {
		t.Fatal(err)
	}
	fx.commits = 0

	checked := 0
	for i := range 10_000 {
		wasChecked, err := fx.attemptLogin(attacker, "alice@example.org", fmt.Sprint("password", i))
		if err == nil {
			t.Fatal("a wrong password was accepted")
		}
		if wasChecked {
			checked++
		}
	}
	if checked < 3 || checked > 10 {
		t.Errorf("%d of 10000 rapid attempts were checked, want 3 to 10", checked)
	}
	if fx.commits != 0 {
		t.Errorf("wrong passwords caused %d ledger commits, want 0", fx.commits)
	}

	if wasChecked, err := fx.attemptLogin(attacker, "alice@example.org", alicesPassword); wasChecked || err == nil {
		t.Errorf("correct password from the attacker: got %v, want it throttled", err)
	}
	attacker.cookies = owner.cookies // the owner's browser, at the attacker's address
	if err := fx.logIn(attacker, "alice@example.org", alicesPassword); err != nil {
		t.Errorf("owner's known browser at the attacker's address: got %v, want a login", err)
	}
	if err := fx.logIn(&visitor{from: "203.0.113.9"}, "alice@example.org", alicesPassword); err != nil {
		t.Errorf("owner's new browser at another address: got %v, want a login", err)
	}

	// A slow attack gets few attempts too.
	slowAttacker := &visitor{from: "2001:db8::1"}
	checked = 0
	for range 24 * 60 {
		fx.now = fx.now.Add(time.Minute)
		if wasChecked, _ := fx.attemptLogin(slowAttacker, "alice@example.org", "wrong"); wasChecked {
			checked++
		}
	}
	if checked > 200 {
		t.Errorf("%d attempts from one source were checked in a day, want at most 200", checked)
	}
}

// Delays double with each failure. Time and a successful login both reset them.
func TestThrottleBacksOffExponentially(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	browser := &visitor{from: "192.0.2.1"}
	// Use up the attempts that are free of delay.
	for range accountRule.free {
		if wasChecked, _ := fx.attemptLogin(browser, "alice@example.org", "wrong"); !wasChecked {
			t.Fatal("throttled too early")
		}
	}

	for want := time.Second; want <= 8*time.Second; want *= 2 {
		_, err := fx.attemptLogin(browser, "alice@example.org", "wrong")
		if w, ok := errors.AsType[*waitError](err); !ok || w.wait != want || !errors.Is(err, errThrottled) {
			t.Errorf("got %v, want a wait of %v", err, want)
		}
		fx.now = fx.now.Add(want)
		if wasChecked, err := fx.attemptLogin(browser, "alice@example.org", "wrong"); !wasChecked {
			t.Errorf("after waiting %v: got %v, want the attempt checked", want, err)
		}
	}

	fx.now = fx.now.Add(2 * time.Hour)
	for range accountRule.free {
		if wasChecked, _ := fx.attemptLogin(browser, "alice@example.org", "wrong"); !wasChecked {
			t.Fatal("failures did not decay")
		}
	}

	fx.now = fx.now.Add(time.Second)
	if err := fx.logIn(browser, "alice@example.org", alicesPassword); err != nil {
		t.Fatal(err)
	}
	browser.cookies = nil // a known browser would use a different counter
	for range accountRule.free {
		if wasChecked, _ := fx.attemptLogin(browser, "alice@example.org", "wrong"); !wasChecked {
			t.Fatal("a successful login did not reset the counter")
		}
	}
}

// Trying one password on many accounts is throttled, without affecting known browsers at the same address.
func TestPasswordSprayingIsThrottled(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	owner := &visitor{from: "192.0.2.1"}
	if err := fx.logIn(owner, "alice@example.org", alicesPassword); err != nil {
		t.Fatal(err)
	}

	attacker := &visitor{from: "192.0.2.1"}
	checked := 0
	for i := range 1000 {
		if wasChecked, _ := fx.attemptLogin(attacker, fmt.Sprintf("user%d@example.org", i), "Summer2026!x"); wasChecked {
			checked++
		}
	}
	if checked != int(sourceRule.free) {
		t.Errorf("%d attempts were checked, want %d", checked, sourceRule.free)
	}

	if err := fx.logIn(owner, "alice@example.org", alicesPassword); err != nil {
		t.Errorf("known browser at the same address: got %v, want a login", err)
	}
}

// Overlapping successful logins from one address are not throttled. Failures still count if their timestamps are out of
// order.
func TestThrottleHandlesConcurrentLogins(t *testing.T) {
	t.Parallel()
	limiter := must(openThrottle(nil))
	now := time.Date(2026, 3, 2, 9, 0, 0, 0, time.UTC)
	countersOf := func(i int) []counter {
		return countersFor(authz.Address(fmt.Sprintf("user%d@example.org", i)), netip.MustParseAddr("192.0.2.1"), nil)
	}

	// Each login succeeds only after the next one has started.
	for i := range 2 * int(sourceRule.free) {
		if wait := must(limiter.try(now.Add(time.Duration(i)*time.Second), countersOf(i))); wait > 0 {
			t.Fatalf("user %d was throttled for %v", i, wait)
		}
		if i > 0 {
			_ = limiter.refund(countersOf(i-1), true)
		}
	}

	// The timestamps of these failures alternate between two adjacent seconds.
	checked := 0
	for i := range 100 {
		at := now.Add(time.Hour - time.Duration(i%2)*time.Second)
		if wait := must(limiter.try(at, countersOf(0))); wait == 0 {
			checked++
		}
	}
	if checked != int(accountRule.free) {
		t.Errorf("%d attempts were checked, want %d", checked, accountRule.free)
	}
}

// The counters persist across a restart, and failures from other sources lock nobody out.
func TestThrottleSurvivesRestart(t *testing.T) {
	t.Parallel()
	restartAndFlood(t, 100)
}

// restartAndFlood restarts an authenticator and then tries a wrong password from the given number of sources.
func restartAndFlood(t *testing.T, sources int) {
	file := &memFile{} // Config.Guesses, which persists the counters
	fx := newFixture(t, func(c *Config) { c.Guesses = file })
	attacker := &visitor{from: "192.0.2.1"}
	for range accountRule.free + 1 {
		_, _ = fx.attemptLogin(attacker, "alice@example.org", "wrong")
	}
	size := len(file.data)

	restarted := newFixture(t, func(c *Config) { c.Guesses = file })
	if wasChecked, err := restarted.attemptLogin(attacker, "alice@example.org", alicesPassword); wasChecked {
		t.Errorf("after a restart: got %v, want the attacker still throttled", err)
	}

	for i := range sources {
		from := fmt.Sprintf("2001:db8:%x:%x::1", i>>8, i&0xff)
		_, _ = restarted.attemptLogin(&visitor{from: from}, fmt.Sprintf("user%d@example.org", i), "wrong")
	}
	if err := restarted.logIn(&visitor{from: "203.0.113.9"}, "alice@example.org", alicesPassword); err != nil {
		t.Errorf("another user, after the flood: %v", err)
	}
	if len(file.data) != size || size != headerSize+buckets*slotsPerBucket*slotSize {
		t.Errorf("the file has %d bytes and had %d, want the table's fixed size", len(file.data), size)
	}

	// A file with another magic string is reinitialised.
	file.data[0]++
	if _, err := openThrottle(file); err != nil || string(file.data[:len(throttleMagic)]) != throttleMagic {
		t.Errorf("corrupt header: got %v, want the file reinitialised", err)
	}
}

func TestThrottleResetsWhenClockIsSetBack(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	browser := &visitor{from: "192.0.2.1"}
	for range 3 * accountRule.free {
		_, _ = fx.attemptLogin(browser, "alice@example.org", "wrong")
		fx.now = fx.now.Add(time.Minute)
	}

	fx.now = fx.now.Add(-day)
	if err := fx.logIn(browser, "alice@example.org", alicesPassword); err != nil {
		t.Error(err)
	}
}

// Varying the +tag gives no extra attempts, and does not reveal whether the address exists.
func TestThrottleIgnoresAddressTags(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"alice", "nobody"} {
		fx, checked := newFixture(t), 0
		for i := range 50 {
			wasChecked, _ := fx.attemptLogin(&visitor{from: "192.0.2.1"},
				fmt.Sprintf("%s+%d@example.org", name, i), "wrong")
			if wasChecked {
				checked++
			}
		}
		if checked != int(accountRule.free) {
			t.Errorf("%s: %d attempts were checked, want %d", name, checked, accountRule.free)
		}
	}
}

// A wrong password costs one hash and gives the same error, whether the account is active, has no password, is disabled
// or does not exist.
func TestLoginDoesNotRevealAccounts(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.mustUpdate(func(tx authz.ReadWriter) error {
		if err := authz.PutAccount(tx, authz.Account{ID: "carol", Status: authz.Disabled}); err != nil {
			return err
		}
		if err := authz.AddMailbox(tx, authz.Mailbox{Account: "carol", Address: "carol@example.org"}); err != nil {
			return err
		}
		hash := must(fx.hashNewPassword(t.Context(), alicesPassword))
		return authz.SetPassword(tx, authz.Password{Account: "carol", PHC: hash})
	})

	browser := &visitor{from: "192.0.2.1"}
	addresses := []string{
		"alice@example.org", "bob@example.org", "carol@example.org", "nobody@example.org", "x@elsewhere.example",
	}
	for _, address := range addresses {
		before := fx.hasher.runs.Load()
		err := fx.logIn(browser, address, "wrong")
		if !errors.Is(err, authz.ErrBadCredentials) || errors.Is(err, authz.ErrDisabled) ||
			err.Error() != "bad credentials: no such password for that address" {
			t.Errorf("%s: got %v, want the generic wrong-password error", address, err)
		}
		if ran := fx.hasher.runs.Load() - before; ran != 1 {
			t.Errorf("%s: computed %d hashes, want 1", address, ran)
		}
	}

	if err := fx.logIn(browser, "carol@example.org", alicesPassword); !errors.Is(err, authz.ErrDisabled) {
		t.Errorf("correct password of a disabled account: got %v, want ErrDisabled", err)
	}
	if _, err := fx.callerOf(browser); !errors.Is(err, authtypes.ErrUnauthenticated) {
		t.Errorf("logged in to a disabled account: %v", err)
	}
}

func TestLoginRequiresValidAddress(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	if err := fx.logIn(&visitor{from: "192.0.2.1"}, "alice", alicesPassword); !errors.Is(err, authz.ErrBadCredentials) {
		t.Errorf("got %v, want ErrBadCredentials", err)
	}

	r := (&visitor{}).request(http.MethodGet, "/", nil)
	r.RemoteAddr = "[::ffff:192.0.2.1]:80"
	if got := peerAddr(r).String(); got != "192.0.2.1" {
		t.Errorf("got peer address %s, want 192.0.2.1", got)
	}
}
