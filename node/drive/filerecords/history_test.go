package filerecords

import (
	"reflect"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// The bytes of these records must never change.
func TestGoldenHistory(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		stored    string
		got, want any
	}{
		{"\xa2\x11\x81\x61t\x12\x81\x61m", &versionRecord{}, &versionRecord{HadBy: drivetree.Teams{"t"}, OfferedBy: drivetree.Messages{"m"}}},
		{
			"\xa3\x09\x61a\x0a\x1a\x6b\x49\xd2\x00\x0b\x03", &fileRecord{},
			&fileRecord{BroughtBy: "a", BroughtAt: time.Unix(1_800_000_000, 0), BroughtVersion: 3},
		},
		{"\xa1\x05\xf5", &PinNotice{}, &PinNotice{Withholds: true}},
	} {
		if err := replication.Unmarshal([]byte(c.stored), c.got); err != nil || !cmp.Equal(c.got, c.want, cmp.Exporter(func(reflect.Type) bool { return true })) {
			t.Errorf("read %+v, %v; want %+v", c.got, err, c.want)
		}
	}
}
