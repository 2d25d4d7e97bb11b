package authz

import (
	"encoding/hex"
	"strings"
	"testing"
	"time"
)

// The encodings are stored in ledgers and backups, and must never change.
func TestGoldenDirectoryRecords(t *testing.T) {
	t.Parallel()
	for golden, r := range map[string]record{
		"a4000101f502f503f5": &LoginPolicy{Provider: true, Passkey: true, AdministratorsOnly: true},
		"a2000104f5":         &LoginPolicy{SecondFactor: true},
		"a5000101616602820141620381" + "5820" + strings.Repeat("00", 32) + "0402": &SecondFactor{
			ID: "f", Secret: Sealed{Epoch: 1, Box: []byte("b")}, RecoveryCodes: make([][32]byte, 1), Created: time.Unix(2, 0).UTC(),
		},
		"a4000101070282010203820304": &totpAttempts{LastStep: 7, New: totpFailures{Count: 1, Last: 2}, Known: totpFailures{Count: 3, Last: 4}},
		"a200010102":                 &reassignment{At: time.Unix(2, 0).UTC()},
		"a600010161610302181ff51820f51821f5": &Account{
			ID: "a", Status: Disabled, Provisioned: true, Deactivated: true, AddressUntrusted: true,
		},
		"a5000101616103021822f51823816163": &Account{
			ID: "a", Status: Disabled, LoginLost: true, LostCredentials: []string{"c"},
		},
		"a50001016161030116816361406218248163614062": &Account{
			ID: "a", Status: Active, Former: []Address{"a@b"}, RemovedAliases: []Address{"a@b"},
		},
		"a400010161610301181a63610a62": &Account{
			ID: "a", Status: Active, AttachFor: "a\nb",
		},
		"a600010161610301181b626672181c626465181d02": &Account{
			ID: "a", Status: Active, ChosenLanguage: "fr", BrowserLanguage: "de", BrowserLanguageSince: time.Unix(2, 0).UTC(),
		},
		"a80001016170026003600560068200f60af50ba161636167":           &Provider{Name: "p", LinkByEmail: true, SyncGroups: map[string]string{"c": "g"}},
		"a50001015820" + strings.Repeat("00", 32) + "02616103010cf5": &LogIn{Account: "a", Kind: Browser, ViaProvider: true},
	} {
		data, err := marshal(r)
		if err != nil || hex.EncodeToString(data) != golden {
			t.Errorf("%T: got %x, want %s: %v", r, data, golden, err)
		}
	}
}
