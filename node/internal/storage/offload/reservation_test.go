package offload

import (
	"fmt"
	"os"
	"testing"

	"github.com/valise-mail/valise/replication"
)

func TestGoldenReservation(t *testing.T) {
	t.Parallel()
	want, err := os.ReadFile("testdata/reservation.txt")
	if err != nil {
		t.Fatal(err)
	}
	value, err := replication.Marshal(reservation{Node: []byte("node")})
	if got := fmt.Sprintf("%s %x\n", reservationKey("blocks"), value); got != string(want) || err != nil {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
