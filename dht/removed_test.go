package dht

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
)

type noticeBox struct {
	former   peer.ID
	received chan string
}

func (b *noticeBox) NoticeFor(id peer.ID) []byte {
	if id != b.former {
		return nil
	}
	return []byte("notice")
}

func (b *noticeBox) HandleNotice(notice []byte) {
	select {
	case b.received <- string(notice):
	default:
	}
}

// A blocks-only node is not trusted, so it must not be able to stop a member.
func TestOnlyMembersCanReportARemoval(t *testing.T) {
	t.Parallel()
	for class, want := range map[Class]int{Member: 1, BlocksOnly: 0} {
		cluster := newTestCluster(t)
		box := &noticeBox{received: make(chan string, 1)}
		removed := cluster.startNode(func(c *Config) { c.RemovalNotices = box })
		sender := cluster.startNode(func(c *Config) { c.RemovalNotices = &noticeBox{former: removed.Self()} })
		cluster.addPeers(peerOf(removed, Member, "site"), peerOf(sender, class, "site"))
		cluster.publishList(removed)
		cluster.removePeer(removed.Self())
		cluster.publishList(sender)

		if _, err := removed.Bulk().Dial(t.Context(), sender.Self(), membersProtocol); err == nil {
			t.Error("a removed node opened a stream")
		}
		waitFor(t, "the notice", func() bool { return len(box.received) >= want })
		if len(box.received) != want || want > 0 && <-box.received != "notice" {
			t.Errorf("a notice from a %s node had the wrong effect", class)
		}
	}
}
