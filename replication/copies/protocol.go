package copies

import (
	"context"
	"errors"
	"syscall"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/replication/copies/internal/wire"
)

const (
	maxParents = 4096 // blocks with links in one push; each has thousands of leaves
	maxStreams = 256  // streams served to one peer at a time, most of them idle
)

// FetchProtocol names the protocol that serves blocks. Unlike the push protocol, a node without a ledger may open it,
// because it returns only blocks whose CIDs the client already knows.
const FetchProtocol = wire.FetchProtocol

// dial opens a stream within timing.dial. It resets the stream when ctx ends, until stop is called.
func (c *Copies) dial(
	ctx context.Context, id peer.ID, name string, readBufferSize, writeBufferSize int,
) (stream *wire.Stream, stop func() bool, err error) {
	if name == wire.PushProtocol {
		c.pacer.windows.NoteForeground()
	}
	dialCtx, cancel := context.WithTimeout(ctx, c.cfg.timing.dial)
	defer cancel()
	raw, err := c.cfg.Lane.Dial(dialCtx, id, name)
	if err != nil {
		return nil, nil, err
	}
	stream = wire.NewStream(raw, c.cfg.timing.progress, readBufferSize, writeBufferSize)
	stop = context.AfterFunc(ctx, func() { _ = raw.Reset() })
	return stream, stop, nil
}

func isNoSpace(err error) bool {
	return errors.Is(err, ErrNoSpace) || errors.Is(err, syscall.ENOSPC)
}
