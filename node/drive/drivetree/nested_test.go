package drivetree

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestGoldenNestedFolder(t *testing.T) {
	t.Parallel()
	folder := SharedFolder{Drive: "inner", Name: "Pay", Created: time.Unix(1800000000, 0).UTC(), Restricted: true}
	ledger := newMemLedger()
	Nest(ledger, folder, "outer", "entry")
	folder = must.Value[SharedFolder](t)(LoadShared(ledger, "inner"))
	folder.OldTeams = nil // TestGoldenTeams has that field
	PutShared(ledger, folder)

	var got []byte
	for key, value := range ledger.Scan(nil, nil) {
		got = fmt.Appendf(got, "%x %x\n", key, value)
	}
	got = fmt.Appendf(got, "%x\n", encode(record{ID: "entry", Shared: "inner", OnlyAccess: true, Restricted: true}))
	if stored := must.Value[[]byte](t)(os.ReadFile("testdata/nested.hex")); string(got) != string(stored) {
		t.Errorf("got\n%swant\n%s", got, stored)
	}
}

func TestGoldenMovedEntry(t *testing.T) {
	t.Parallel()
	got := fmt.Sprintf("%x\n", encode(record{ID: "entry", Hidden: &struct{}{}, OtherDrive: "team"}))
	if stored, _ := os.ReadFile("testdata/moved.hex"); got != string(stored) {
		t.Errorf("got\n%swant\n%s", got, stored)
	}
}

func TestGoldenFileLock(t *testing.T) {
	t.Parallel()
	at, ledger, login := time.Unix(1800000000, 0).UTC(), newMemLedger(), [32]byte{1}
	lock := Lock{On: Resource{"team", "file"}, Token: "t", Account: "ann", LogIn: login, Since: at, Holder: "laptop"}
	lock.Lease = RenewLease(ledger, login, at)
	if err := PutLock(ledger, lock, at); err != nil {
		t.Fatal(err)
	}
	putLockedFile(ledger, lock.On, true, at)
	putLockedFile(ledger, Resource{"team", "unlocked"}, false, at)

	got := ""
	for key, value := range ledger.Scan(nil, nil) {
		got += fmt.Sprintf("%x %x\n", key, value)
	}
	if stored, _ := os.ReadFile("testdata/filelock.hex"); got != string(stored) {
		t.Errorf("got\n%swant\n%s", got, stored)
	}
}

func TestGoldenAdministration(t *testing.T) {
	t.Parallel()
	at, ledger := time.Unix(1800000000, 0).UTC(), newMemLedger()
	ForbidOutsideLinks(ledger, "team", true, at)
	QueueNotice(ledger, Notice{Drive: "team", To: "ann@example.org", By: "root", At: at, Topic: "manager", About: "bob"})

	got := fmt.Sprintf("%x\n", encode(record{ID: "entry", DeletedBy: "ann"}))
	for key, value := range ledger.Scan(nil, nil) {
		got += fmt.Sprintf("%x %x\n", key, value)
	}
	if stored, _ := os.ReadFile("testdata/administration.hex"); got != string(stored) {
		t.Errorf("got\n%swant\n%s", got, stored)
	}
}
