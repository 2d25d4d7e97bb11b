package authz

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// The fixture in these tests is an in-memory ledger (key-value store) with the accounts alice and bob. t0 is the
// current time.

// A login secret works only for its own kind of client, until it expires, is revoked, or its account is disabled.
func TestLoginLifecycle(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	before := fx.snapshot()
	phone, laptop := NewSecret(), NewSecret()
	want := LogIn{
		Hash:    phone.Hash(),
		Account: "alice",
		Kind:    Browser,
		Label:   "phone",
		How:     "password",
		Created: t0,
		Expires: t0.Add(time.Hour),
	}
	check(t, PutLogIn(fx, want))
	check(t, PutLogIn(fx, LogIn{Hash: laptop.Hash(), Account: "alice", Kind: Device, Created: t0}))

	// Only hashes are stored.
	for key, value := range fx.values {
		if strings.Contains(key+string(value), phone.text) {
			t.Errorf("the ledger holds a secret under %q", key)
		}
	}

	l, a, err := CheckLogIn(fx, ParseSecret(phone.Reveal()), Browser, t0)
	check(t, err)
	if diff := cmp.Diff(l, want); diff != "" {
		t.Errorf("login (-got +want): %s", diff)
	}
	if a.ID != "alice" {
		t.Errorf("got account %s, want alice", a.ID)
	}

	wantRejected := func(name string, s Secret, kind LogInKind, at time.Time, reason error) {
		t.Helper()
		l, a, err := CheckLogIn(fx, s, kind, at)
		if !errors.Is(err, ErrBadCredentials) || !errors.Is(err, reason) {
			t.Errorf("%s: got %v, want ErrBadCredentials and %v", name, err, reason)
		}
		if l.Account != "" || a.ID != "" {
			t.Errorf("%s: got %v and %v, want no login or account", name, l, a)
		}
	}

	wantRejected("session used as a device token", phone, Device, t0, ErrWrongSecret)
	wantRejected("device token used as a session", laptop, Browser, t0, ErrWrongSecret)
	wantRejected("unknown", NewSecret(), Browser, t0, ErrWrongSecret)
	wantRejected("none", Secret{}, Browser, t0, ErrWrongSecret)
	wantRejected("expired", phone, Browser, t0.Add(time.Hour), ErrExpired)

	check(t, SetStatus(fx, "alice", Disabled))
	wantRejected("disabled", phone, Browser, t0, ErrDisabled)
	if err := PutLogIn(fx, LogIn{Hash: [32]byte{9}, Account: "alice", Kind: Browser}); !errors.Is(err, ErrDisabled) {
		t.Errorf("new login while disabled: got %v, want ErrDisabled", err)
	}
	check(t, SetStatus(fx, "alice", Active))

	tests := map[string]struct {
		l    LogIn
		want error
	}{
		"twice":      {LogIn{Hash: phone.Hash(), Account: "bob", Kind: Browser}, ErrExists},
		"no kind":    {LogIn{Hash: [32]byte{1}, Account: "bob"}, ErrInvalid},
		"no hash":    {LogIn{Account: "bob", Kind: Browser}, ErrInvalid},
		"no account": {LogIn{Hash: [32]byte{1}, Account: "nobody", Kind: Browser}, ErrNotFound},
	}
	for name, tt := range tests {
		if err := PutLogIn(fx, tt.l); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", name, err, tt.want)
		}
	}

	// Only the owner can revoke a login, which leaves no records behind.
	if err := RevokeLogIn(fx, "bob", phone.Hash()); !errors.Is(err, ErrNotFound) {
		t.Errorf("revocation by another account: got %v, want ErrNotFound", err)
	}
	check(t, RevokeLogIn(fx, "alice", phone.Hash()))
	check(t, RevokeLogIn(fx, "alice", laptop.Hash()))
	wantRejected("revoked", phone, Browser, t0, ErrWrongSecret)
	fx.Delete(idKey(lastLogInPrefix, "alice")) // it outlasts the logins
	if diff := cmp.Diff(fx.values, before); diff != "" {
		t.Error(diff)
	}
}

// A new login evicts expired logins first, and then the oldest browser sessions.
func TestLoginsArePruned(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	// Logins are identified by their kind and a number.
	hashOf := func(kind LogInKind, i int) [32]byte { return [32]byte{byte(kind), byte(i >> 8), byte(i)} }
	put := func(i int, kind LogInKind, created, expires time.Time) error {
		return PutLogIn(fx, LogIn{
			Hash:    hashOf(kind, i),
			Account: "alice",
			Kind:    kind,
			Created: created,
			Expires: expires,
		})
	}

	// Start with a session that soon expires, then fill the limit with device tokens and one more session.
	check(t, put(0, Browser, t0, t0.Add(time.Minute)))
	for i := range maxLogIns - 1 {
		check(t, put(i+1, Device, t0.Add(time.Hour), time.Time{}))
	}
	check(t, put(1, Browser, t0.Add(time.Hour), time.Time{}))
	if all := must(collect(LogIns(fx, "alice"))); len(all) != maxLogIns {
		t.Errorf("got %d logins: the expired one was not pruned", len(all))
	}

	// At the limit, session 2 evicts session 1.
	check(t, put(2, Browser, t0.Add(2*time.Hour), time.Time{}))
	if _, err := loadLogIn(fx, hashOf(Browser, 1)); !isNotFound(err) {
		t.Errorf("the oldest session was not evicted: %v", err)
	}

	// Device tokens are never evicted.
	check(t, RevokeLogIn(fx, "alice", hashOf(Browser, 2)))
	check(t, put(maxLogIns, Device, t0, time.Time{}))
	if err := put(maxLogIns+1, Device, t0, time.Time{}); !errors.Is(err, ErrTooMany) {
		t.Errorf("got %v, want ErrTooMany", err)
	}
}

// A passkey belongs to one account, which can update and remove it. The number per account is limited.
func TestAddAndRemovePasskeys(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	before := fx.snapshot()
	p := Passkey{
		ID:         []byte("id"),
		Account:    "alice",
		Label:      "phone",
		Public:     []byte("key"),
		Flags:      1,
		Count:      2,
		Transports: []string{"usb"},
		Created:    t0,
	}
	check(t, PutPasskey(fx, p))
	p.Count = 3
	check(t, PutPasskey(fx, p))
	if diff := cmp.Diff(must(collect(Passkeys(fx, "alice"))), []Passkey{p}); diff != "" {
		t.Error(diff)
	}

	// Bob can neither take over nor remove Alice's passkey.
	p.Account = "bob"
	if err := PutPasskey(fx, p); !errors.Is(err, ErrExists) {
		t.Errorf("another account's passkey: got %v, want ErrExists", err)
	}
	for range 2 {
		check(t, RemovePasskey(fx, "bob", p.ID))
	}
	if len(must(collect(Passkeys(fx, "alice")))) != 1 {
		t.Error("bob removed alice's passkey, want it kept")
	}

	check(t, RemovePasskey(fx, "alice", p.ID))
	if diff := cmp.Diff(fx.values, before); diff != "" {
		t.Error(diff)
	}

	// Alice reaches her limit, which does not affect Bob.
	for i := range maxPasskeys {
		check(t, PutPasskey(fx, Passkey{ID: []byte{byte(i), 1}, Account: "alice", Public: []byte("key")}))
	}
	if err := PutPasskey(fx, p); err != nil {
		t.Error(err)
	}
	err := PutPasskey(fx, Passkey{ID: []byte("more"), Account: "alice", Public: []byte("key")})
	if !errors.Is(err, ErrTooMany) {
		t.Errorf("got %v, want ErrTooMany", err)
	}

	tests := map[string]Passkey{
		"no id":  {Account: "bob", Public: []byte{1}},
		"no key": {Account: "bob", ID: []byte{1}},
	}
	for name, p := range tests {
		if err := PutPasskey(fx, p); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
}

// An invitation is only valid for its own account, and only until a password is set.
func TestInvitations(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	first, second := NewSecret(), NewSecret()
	tryInvitation := func(id AccountID, s Secret, at time.Time) error {
		t.Helper()
		a, err := CheckInvitation(fx, id, s, at)
		if err == nil && a.ID != id {
			t.Errorf("got account %q, want %q", a.ID, id)
		}
		if err != nil && a.ID == id {
			t.Errorf("got account %q together with the error %v", a.ID, err)
		}
		return err
	}

	if err := tryInvitation("alice", Secret{}, t0); !errors.Is(err, ErrBadCredentials) {
		t.Errorf("never invited: got %v, want ErrBadCredentials", err)
	}

	check(t, PutInvitation(fx, Invitation{Account: "alice", Hash: first.Hash(), Created: t0, Expires: t0.Add(time.Hour)}))
	check(t, PutInvitation(fx, Invitation{Account: "bob", Hash: [32]byte{1}, Created: t0, Expires: t0.Add(time.Hour)}))
	check(t, tryInvitation("alice", first, t0))
	check(t, tryInvitation("alice", first, t0)) // checking does not consume it

	tests := map[string]error{
		"another account": tryInvitation("bob", first, t0),
		"another secret":  tryInvitation("alice", second, t0),
		"expired":         tryInvitation("alice", first, t0.Add(time.Hour)),
		"no such account": tryInvitation("nobody", first, t0),
	}
	for name, err := range tests {
		if !errors.Is(err, ErrBadCredentials) {
			t.Errorf("%s: got %v, want ErrBadCredentials", name, err)
		}
	}

	check(t, PutInvitation(fx, Invitation{Account: "alice", Hash: second.Hash(), Created: t0, Expires: t0.Add(time.Hour)}))
	if err := tryInvitation("alice", first, t0); !errors.Is(err, ErrBadCredentials) {
		t.Errorf("replaced invitation: got %v, want ErrBadCredentials", err)
	}

	check(t, SetStatus(fx, "alice", Disabled))
	if err := tryInvitation("alice", second, t0); !errors.Is(err, ErrDisabled) {
		t.Errorf("disabled account: got %v, want ErrDisabled", err)
	}
	check(t, SetStatus(fx, "alice", Active))

	// Setting a password consumes the invitation.
	want := Password{Account: "alice", PHC: "$argon2id$", Changed: t0}
	check(t, SetPassword(fx, want))
	if diff := cmp.Diff(must(LoadPassword(fx, "alice")), want); diff != "" {
		t.Error(diff)
	}
	if err := tryInvitation("alice", second, t0); !errors.Is(err, ErrBadCredentials) {
		t.Errorf("used invitation: got %v, want ErrBadCredentials", err)
	}
	if _, err := LoadPassword(fx, "bob"); !isNotFound(err) {
		t.Errorf("account without a password: got %v, want ErrNotFound", err)
	}
}
