package dht

import (
	"io"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestLazyStreamCarriesARequestAndItsResponse(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t).startMembers(2)
	nodes[1].Bulk().Handle("echo/1", Member, echo)
	s, err := nodes[0].Bulk().DialLazy(testContext(t), nodes[1].Bulk().Host().ID(), "echo/1")
	must.OK(t, err)
	defer s.Reset()
	must.OK(t, s.SetDeadline(time.Now().Add(testTimeout)))

	_, err = io.WriteString(s, "request")
	must.OK(t, err)
	must.OK(t, s.CloseWrite()) // before the negotiation has finished, as a fetch does
	if got, err := io.ReadAll(s); err != nil || string(got) != "request" {
		t.Errorf("response %q, %v", got, err)
	}
}

func TestLazyStreamFailsIfItsProtocolIsNotServed(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t).startMembers(2)
	nodes[1].Bulk().Handle("other-class/1", BlocksOnly, echo)
	for _, name := range []string{"unknown/1", "other-class/1"} {
		s, err := nodes[0].Bulk().DialLazy(testContext(t), nodes[1].Bulk().Host().ID(), name)
		must.OK(t, err)
		if err := ping(s); err == nil {
			t.Errorf("%s was served", name)
		}
		_ = s.Reset()
	}
}

func TestDialLazyRejectsAnUnlistedPeer(t *testing.T) {
	t.Parallel()
	cluster := newTestCluster(t)
	member, unlisted := cluster.startMembers(1)[0], cluster.startNode()
	if _, err := member.Bulk().DialLazy(testContext(t), unlisted.Bulk().Host().ID(), "echo/1"); err == nil {
		t.Error("a stream was opened")
	}
}
