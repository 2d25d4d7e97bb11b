package foldersync

import (
	"testing"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// A release without substitutes has left such entries in the remote tree.
func TestWaitingNamesGetSubstitutes(t *testing.T) {
	t.Parallel()
	s := openGolden(t, 2)
	s.diskTraits.NameRules = localfs.NameRules{InvalidChars: ":?"}
	ids := map[string]itemID{}
	for _, name := range []string{"a:b", "c?", "c？"} {
		item := syncItem{ID: s.NewID()}
		item.On[remote].Place = place{Parent: reconcile.Root, Name: name}
		s.Put(item)
		ids[name] = item.ID
	}

	s.substituteWaitingNames()
	for name, want := range map[string]string{"a:b": "a：b", "c?": "c？ (b96f07a6)", "c？": "c？"} {
		item := s.Get(ids[name])
		if got := item.On[remote].Name; got != want {
			t.Errorf("%q: got the name %q, want %q", name, got, want)
		}
		if got := s.nameInDrive(item, want); got != name {
			t.Errorf("%q: a move sends the name %q", name, got)
		}
		if typed := "new：name"; s.nameInDrive(item, typed) != typed {
			t.Errorf("%q: a name that the user has typed was decoded", name)
		}
	}
}
