package schema

import "testing"

func TestHousekeepingKindsAreDeclaredAndRestored(t *testing.T) {
	t.Parallel()
	for _, prefix := range housekeeping {
		if kind, _ := Lookup([]byte(prefix)); kind.Prefix != prefix || kind.Treatment != Restored && kind.Treatment != Rebuilt {
			t.Errorf("%q is declared as %+v", prefix, kind)
		}
	}
	if IsHousekeeping([]byte("niz")) {
		t.Error("an undeclared kind counts as housekeeping")
	}
}
