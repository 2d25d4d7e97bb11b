package blocksonly

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/contents"
	"github.com/valise-mail/valise/internal/frame"
	"github.com/valise-mail/valise/internal/keys"
	"github.com/valise-mail/valise/replication/copies"
)

// serve does what one stream asks for.
func (n *Node) serve(s network.Stream) {
	ctx, cancel := context.WithCancel(n.Life.Context())
	defer cancel()
	defer context.AfterFunc(ctx, func() { s.Reset() })()
	_ = s.SetDeadline(time.Now().Add(contents.CareSilence))
	var r contents.CareRequest
	if err := frame.Read(s, &r); err != nil {
		s.Reset()
		return
	}
	stop := beat(s, cancel)
	a, err := n.do(ctx, s, r)
	stop()
	if err != nil {
		a = contents.CareAnswer{Error: err.Error(), Later: errors.Is(err, copies.ErrLater)}
		if !a.Later && ctx.Err() == nil {
			n.Cluster.Log.InfoContext(ctx, "a request of the leader's failed", "request", r.Op, "peer", s.Conn().RemotePeer(), "err", err)
		}
	}
	_ = s.SetWriteDeadline(time.Now().Add(contents.CareSilence))
	if err := frame.Write(s, a); err != nil {
		s.Reset()
		return
	}
	_ = s.CloseWrite()
}

// beat says that the node is at work, until stop returns; gone is called when nobody hears it.
func beat(w network.Stream, gone func()) (stop func()) {
	done := make(chan struct{})
	var beating sync.WaitGroup
	beating.Go(func() {
		tick := time.NewTicker(contents.CareBeat)
		defer tick.Stop()
		for {
			select {
			case <-done:
				return
			case <-tick.C:
			}
			_ = w.SetWriteDeadline(time.Now().Add(contents.CareSilence))
			if frame.Write(w, contents.CareAnswer{Working: true}) != nil {
				gone()
				return
			}
		}
	})
	return func() { close(done); beating.Wait() }
}

func (n *Node) do(ctx context.Context, in network.Stream, r contents.CareRequest) (a contents.CareAnswer, err error) {
	if r.Version != contents.CareVersion {
		return a, fmt.Errorf("care version %d is not known here", r.Version)
	}
	switch r.Op {
	case contents.CareLook:
		id := n.Contents.Store.ID()
		a = contents.CareAnswer{Store: id[:], Epoch: n.Contents.Store.Epoch(), Program: n.Cluster.Program}
		health := n.Contents.Store.Health()
		a.Unassessed = n.Contents.Store.Unassessed()
		a.FaultyPacks = len(health.Faults)
		if health.Repaired > 0 {
			a.Repaired, a.RepairedAt = health.Repaired, health.RepairedAt.Unix()
		}
		if a.Bulk, err = n.Cluster.Advertised(n.Cluster.Net.Bulk().Addrs()); err != nil {
			return a, err
		}
		a.Sealed, err = keys.IsSealed(n.Cluster.FS, n.Cluster.Dir)
		return a, err
	case contents.CareHold:
		a.Epoch, err = n.hold(ctx, r)
		return a, err
	case contents.CareVerify:
		return n.verify(ctx, r)
	case contents.CareAssessed:
		return a, n.Contents.Store.Assessed(r.Token)
	case contents.CareEpoch:
		return a, n.Contents.Store.SetEpoch(r.Epoch)
	case contents.CareCollect:
		done, err := n.collect(ctx, in, r)
		return contents.CareAnswer{Epoch: done.Before, Freed: done.Freed, Dead: done.Condemned}, err
	}
	return a, fmt.Errorf("request %q is not known here", r.Op)
}

// verify names the requested roots of which this node lacks a block.
func (n *Node) verify(ctx context.Context, r contents.CareRequest) (contents.CareAnswer, error) {
	roots, err := contents.DecodeRoots(r.Roots)
	if err != nil {
		return contents.CareAnswer{}, err
	}
	n.copies.ForgetPushes()
	incomplete, err := n.Contents.Incomplete(ctx, roots)
	return contents.CareAnswer{Incomplete: contents.EncodeRoots(incomplete)}, err
}

func (n *Node) hold(ctx context.Context, r contents.CareRequest) (since uint32, err error) {
	root, err := cid.Cast(r.Root)
	if err != nil {
		return 0, err
	}
	var from []peer.ID
	for _, raw := range r.From {
		if id := peer.ID(raw); id.Validate() == nil && id != n.Cluster.Identity.ID {
			from = append(from, id)
		}
	}
	return n.copies.Hold(ctx, root, r.Epoch, from)
}

// readLive hands every live root that the leader sends to keep.
func readLive(s network.Stream, keep func(root []byte, held bool) error) error {
	for {
		_ = s.SetReadDeadline(time.Now().Add(contents.LiveSilence))
		var some contents.LiveRoots
		if err := frame.Read(s, &some); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return fmt.Errorf("live roots: %w", err)
		}
		if len(some.Held)+len(some.Wanted) == 0 {
			return nil
		}
		for i, part := range [][][]byte{some.Held, some.Wanted} {
			for _, root := range part {
				if err := keep(root, i == 0); err != nil {
					return err
				}
			}
		}
	}
}
