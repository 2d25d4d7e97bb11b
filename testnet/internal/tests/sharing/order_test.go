package sharing

import (
	"slices"
	"testing"

	"github.com/valise-mail/valise/node/api"
)

// Creation times are stored in whole seconds, and most of these links share one.
func TestLinksOfOneSecondAreListedNewestFirst(t *testing.T) {
	s := start(t)
	folder := s.ann.sharedFolder("Team", s.addUser("bob@example.org"), "read")
	file := s.ann.put("Team/plan.txt", "plan")
	var want []string
	for range 10 {
		want = slices.Insert(want, 0, s.ann.link(file, api.Terms{}).ID)
	}

	type linkList struct{ Links []struct{ Link string } }
	for _, route := range []string{"drive/" + file + "/access", "files/" + file + "/links", "shared/" + folder + "/links"} {
		var got []string
		for _, l := range decode[linkList](s.ann.call("GET "+route, nil)).Links {
			got = append(got, l.Link)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s lists\n%v, want\n%v", route, got, want)
		}
	}
	if got := s.ann.link(file, api.Terms{Reuse: true}); got.ID != want[0] {
		t.Errorf("link %s was reused, want the newest of %v", got.ID, want)
	}
}
