package dht

import (
	"errors"
	"io"
	"testing"

	"github.com/libp2p/go-libp2p/core/network"
)

func TestPanicInHandlerResetsOnlyItsStream(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t).startMembers(2)
	nodes[1].Bulk().Handle("first-byte/1", Member, func(s network.Stream) {
		request, _ := io.ReadAll(s)
		s.Write([]byte{request[0]})
		s.Close()
	})
	call := func(request string) ([]byte, error) {
		s, err := nodes[0].Bulk().Dial(testContext(t), nodes[1].Self(), "first-byte/1")
		if err != nil {
			t.Fatal(err)
		}
		defer s.Reset()
		io.WriteString(s, request)
		s.CloseWrite()
		return io.ReadAll(s)
	}

	if _, err := call(""); !errors.Is(err, network.ErrReset) {
		t.Errorf("got %v, want a reset", err)
	}
	if response, err := call("abc"); string(response) != "a" {
		t.Errorf("the next response is %q, %v", response, err)
	}
}
