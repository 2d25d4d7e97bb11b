package drivetree

import (
	"reflect"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/replication"
)

// The bytes of these records must never change.
func TestGoldenTeams(t *testing.T) {
	t.Parallel()
	if keys := string(lastTeamKey("d")) + " " + string(openedKey("d")); keys != "tFd tId" {
		t.Errorf("the keys are %q", keys)
	}
	for _, c := range []struct {
		stored    string
		got, want any
	}{
		{
			"\xa4\x01\x61f\x18\x28\x81\x61t\x18\x29\x81\x61m\x18\x2a\xa2\x61n\x41\x01\x61o\xf6", &record{},
			&record{ID: "f", HadBy: Teams{"t"}, OfferedBy: Messages{"m"}, Withheld: Withheld{"n": {1}, "o": nil}},
		},
		{"\xa1\x09\x82\x61t\x61u", &sharedRecord{}, &sharedRecord{OldTeams: Teams{"t", "u"}}},
		{"\xa2\x01\x81\x61a\x02\x81\x61g", &lastTeam{}, &lastTeam{Accounts: []authz.AccountID{"a"}, Groups: []string{"g"}}},
	} {
		if err := replication.Unmarshal([]byte(c.stored), c.got); err != nil || !reflect.DeepEqual(c.got, c.want) {
			t.Errorf("read %+v, %v; want %+v", c.got, err, c.want)
		}
	}
}
