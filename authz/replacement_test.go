package authz

import (
	"encoding/hex"
	"testing"
	"time"
)

// Delivered URLs depend on the hash, so it must never change.
func TestGoldenReplacement(t *testing.T) {
	t.Parallel()
	g := Grant{ID: GrantID{1}}
	encoded, err := GrantFile{File: "f", Replaces: [][16]byte{g.urlHash([]byte{2}, "Größe.pdf")}}.MarshalCBOR()
	const want = "a6016166026003f6040005000c81502a5f5f30188ad7bf13055891231215d7"
	if got := hex.EncodeToString(encoded); err != nil || got != want {
		t.Errorf("encoded as %s, want %s (%v)", got, want, err)
	}
}

func TestGoldenLedgerIndexOfSharedFolder(t *testing.T) {
	t.Parallel()
	encoded, err := GrantFile{File: "f", LedgerIndex: 7}.MarshalCBOR()
	const want = "a6016166026003f6040005000d07"
	if got := hex.EncodeToString(encoded); err != nil || got != want {
		t.Errorf("encoded as %s, want %s (%v)", got, want, err)
	}
}

func TestGoldenPassedOnFolder(t *testing.T) {
	t.Parallel()
	encoded, err := GrantFile{File: "f", PassedOnFrom: "m"}.MarshalCBOR()
	const want = "a6016166026003f60400050012616d"
	if got := hex.EncodeToString(encoded); err != nil || got != want {
		t.Errorf("encoded as %s, want %s (%v)", got, want, err)
	}
}

func TestGoldenDraft(t *testing.T) {
	t.Parallel()
	var m SentMessage
	if err := unmarshalFields([]byte("\xa1\x0e\xf5"), &m); err != nil || !m.IsDraft {
		t.Errorf("read %+v, %v", m, err)
	}
}

func TestGoldenAttachedUse(t *testing.T) {
	t.Parallel()
	encoded, err := Use{AttachedLast: time.Unix(1_800_000_000, 0)}.MarshalCBOR()
	const want = "a10c1a6b49d200"
	if got := hex.EncodeToString(encoded); err != nil || got != want {
		t.Errorf("encoded as %s, want %s (%v)", got, want, err)
	}
}
