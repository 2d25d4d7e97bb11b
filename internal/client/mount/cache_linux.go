package mount

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/bufpool"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/client/connection"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/placeholder"
	"github.com/valise-mail/valise/node/api"
)

// This file downloads file content on demand for the mount. A placeholder.Version identifies a version of a file in the
// drive, and its CID is a digest of its content. A run is a sequence of consecutive pieces that one request downloads.
// config.Cache is the size limit in bytes, and config.Store is the mount's data directory.

const (
	pieceSize         = 1 << 20
	maxReadAhead      = 16 // pieces
	maxPiecesInMemory = 32 // not counting downloads in progress
	maxDemandFetches  = 16 // concurrent requests for which a reader is waiting
	maxPrefetches     = 4  // concurrent read-ahead requests
	stallTimeout      = driveapi.StallTimeout
)

// A cache holds fixed-size pieces of file versions. Each piece is stored as a file with the data followed by its
// CRC-32C. Nothing is fsynced; a piece that a power failure has corrupted is downloaded again.
type cache struct {
	ctx    context.Context
	dir    string
	config Config

	used                       atomic.Int64  // in bytes; may be an overestimate
	full                       chan struct{} // signalled when eviction is needed
	demandSlots, prefetchSlots chan struct{}
	client                     atomic.Pointer[driveapi.Client]
	lastWarning                atomic.Int64 // Unix seconds

	mu       sync.Mutex
	pieces   map[pieceKey]*piece
	complete []pieceKey // complete pieces in memory, oldest first
}

type pieceKey struct {
	content placeholder.Digest
	index   int64
}

// A piece can be read while it is being downloaded. Its fields are guarded by the cache's mutex.
type piece struct {
	users   int    // the readers, and the cache itself until it drops the piece; the last returns data to the pool
	data    []byte // received so far
	err     error
	updated chan struct{} // closed and replaced when data or err changes
}

func newCache(ctx context.Context, dir string, c Config) *cache {
	return &cache{
		ctx:           ctx,
		dir:           dir,
		config:        c,
		pieces:        map[pieceKey]*piece{},
		full:          make(chan struct{}, 1),
		demandSlots:   make(chan struct{}, maxDemandFetches),
		prefetchSlots: make(chan struct{}, maxPrefetches),
	}
}

// piecePath returns the file of a piece. Pieces are spread over 256 subdirectories: the digest's first byte selects
// one, and a large file moves on to the next after every 256 pieces.
func (c *cache) piecePath(key pieceKey) string {
	return filepath.Join(c.dir, fmt.Sprintf("%x/%x-%d", key.content[0]+byte(key.index>>8), key.content, key.index))
}

func pieceLength(v placeholder.Version, index int64) int64 {
	return min(pieceSize, v.Size-index*pieceSize)
}

// read fills dest, which must not extend past the end of the version. It makes up to three attempts if they fail
// quickly.
func (c *cache) read(ctx context.Context, v placeholder.Version, ahead *readAhead, dest []byte, offset int64) error {
	retry := backoff.Policy{First: 100 * time.Millisecond, Factor: 4}
	pause := retry.First
	for len(dest) > 0 {
		started := time.Now()
		n, err := c.readFromPiece(ctx, v, ahead, dest, offset)
		if err == nil {
			dest = dest[n:]
			offset += int64(n)
			continue
		}

		// The pauses are 100 ms and 400 ms, so this is true after the third failure.
		outOfAttempts := pause > time.Second
		mayReconnect := pause == retry.First && errors.Is(err, connection.ErrLost)
		failedSlowly := time.Since(started) > stallTimeout/2 && !mayReconnect
		if driveapi.IsGone(err) || outOfAttempts || failedSlowly {
			return err
		}
		if !lifecycle.Sleep(ctx, pause) {
			return err
		}
		pause = retry.Next(pause)
	}
	return nil
}

// readFromPiece fills as much of dest as the piece at offset covers, and starts reading ahead.
func (c *cache) readFromPiece(
	ctx context.Context, v placeholder.Version, ahead *readAhead, dest []byte, offset int64,
) (int, error) {
	index := offset / pieceSize
	p := c.get(v, index)
	defer c.release(p)
	prefetchFrom, prefetchEnd := ahead.next(index)
	c.prefetch(v, prefetchFrom, prefetchEnd)

	start := int(offset % pieceSize)
	end := min(start+len(dest), pieceSize)
	data, err := c.await(ctx, p, end)
	if err != nil {
		return 0, err
	}
	return copy(dest, data[start:end]), nil
}

// claim returns a piece, and reports whether it is new, in which case the caller must load it. The caller must release it.
func (c *cache) claim(key pieceKey) (*piece, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.pieces[key]; p != nil {
		p.users++
		return p, false
	}
	c.pieces[key] = &piece{users: 2, updated: make(chan struct{})}
	return c.pieces[key], true
}

func (c *cache) release(p *piece) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.release()
}

func (p *piece) release() {
	p.users--
	if p.users == 0 {
		bufpool.Put(p.data)
	}
}

// get returns a piece from memory or disk, or starts downloading it.
func (c *cache) get(v placeholder.Version, index int64) *piece {
	key := pieceKey{v.CID, index}
	p, claimed := c.claim(key)
	if !claimed {
		return p
	}
	if data := c.load(key, pieceLength(v, index)); data != nil {
		c.publish(p, data, nil)
		c.markComplete(key)
		return p
	}

	go func() {
		c.demandSlots <- struct{}{}
		c.fetch(v, index, []*piece{p})
		<-c.demandSlots
	}()
	return p
}

// prefetch starts downloading the missing pieces in [from, end), with one request for each consecutive run.
func (c *cache) prefetch(v placeholder.Version, from, end int64) {
	pieceCount := (v.Size + pieceSize - 1) / pieceSize
	end = min(end, pieceCount)
	for from < end {
		select {
		case c.prefetchSlots <- struct{}{}:
		default:
			return
		}

		first := from
		run := c.claimRun(v, first, end)
		from += int64(len(run)) + 1 // also skip the cached piece that ended the run
		if len(run) == 0 {
			<-c.prefetchSlots
			continue
		}

		go func() {
			c.fetch(v, first, run)
			<-c.prefetchSlots
		}()
	}
}

// claimRun claims the pieces in [first, end), and stops at one that is already on disk or in memory.
func (c *cache) claimRun(v placeholder.Version, first, end int64) (run []*piece) {
	for index := first; index < end; index++ {
		key := pieceKey{v.CID, index}
		if _, err := os.Stat(c.piecePath(key)); err == nil {
			break
		}
		p, claimed := c.claim(key)
		c.release(p)
		if !claimed {
			break
		}
		run = append(run, p)
	}
	return run
}

// await waits until the first length bytes of a piece have arrived.
func (c *cache) await(ctx context.Context, p *piece, length int) ([]byte, error) {
	for {
		c.mu.Lock()
		snapshot := *p
		c.mu.Unlock()
		if len(snapshot.data) >= length {
			return snapshot.data, nil
		}
		if snapshot.err != nil {
			return nil, snapshot.err
		}
		select {
		case <-snapshot.updated:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// publish updates a piece, and wakes its readers.
func (c *cache) publish(p *piece, data []byte, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(p.updated)
	p.data = data
	p.err = err
	p.updated = make(chan struct{})
}

// markComplete records a complete piece, and drops the oldest one from memory if there are too many.
func (c *cache) markComplete(key pieceKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.complete = append(c.complete, key)
	if len(c.complete) > maxPiecesInMemory {
		c.pieces[c.complete[0]].release()
		delete(c.pieces, c.complete[0])
		c.complete = c.complete[1:]
	}
}

// fetch downloads a run of consecutive pieces.
func (c *cache) fetch(v placeholder.Version, first int64, run []*piece) {
	end := first + int64(len(run))
	body, err := c.open(v, first*pieceSize, min(v.Size, end*pieceSize))
	if err != nil {
		c.failRun(v, first, run, err)
		return
	}
	defer body.Close()

	var stores sync.WaitGroup
	defer stores.Wait()
	for i, p := range run {
		key := pieceKey{v.CID, first + int64(i)}
		data, err := c.receive(body, p, int(pieceLength(v, key.index)))
		if err != nil {
			c.failRun(v, key.index, run[i:], err)
			return
		}
		stores.Go(func() {
			c.store(key, data) // before publishing, so that a file that was read is available offline
			c.publish(p, data, nil)
			c.markComplete(key)
		})
	}
}

// failRun passes err to the readers of consecutive pieces, and forgets the pieces so that the next read retries.
func (c *cache) failRun(v placeholder.Version, first int64, run []*piece, err error) {
	for i, p := range run {
		c.mu.Lock()
		delete(c.pieces, pieceKey{v.CID, first + int64(i)})
		c.mu.Unlock()
		c.publish(p, nil, err)
	}
}

var errCIDMismatch = errors.New("the server has different content under that version number")

// open requests the bytes [from, end) of a version. After a logout, the next call creates a client with the new token.
func (c *cache) open(v placeholder.Version, from, end int64) (io.ReadCloser, error) {
	client := c.client.Load()
	if client == nil {
		base, err := c.config.newClient()
		if err != nil {
			return nil, err
		}
		client = base
		client.HTTP = driveapi.WithStallTimeout(base.HTTP, stallTimeout)
		c.client.Store(client)
	}

	body, cid, err := client.OpenPart(c.ctx, v.File, v.Number, from, end)
	if errors.Is(err, driveapi.ErrLoggedOut) {
		c.client.Store(nil)
	}
	if err == nil && placeholder.DigestOf(cid) != v.CID {
		return nil, errors.Join(errCIDMismatch, body.Close())
	}
	return body, err
}

// receive reads one piece from body. It publishes the data in steps that grow from 16 to 256 KiB, so that a reader gets
// the first bytes early. The caller publishes the last step.
func (c *cache) receive(body io.Reader, p *piece, length int) ([]byte, error) {
	data := bufpool.Get(length + crc32.Size)[:length]
	for done := 0; done < length; {
		step := min(max(done, 16<<10), 256<<10)
		n, err := io.ReadFull(body, data[done:min(done+step, length)])
		if err != nil {
			return nil, fmt.Errorf("download interrupted: %w", err)
		}
		done += n
		if done < length {
			c.publish(p, data[:done], nil)
		}
	}

	return data, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// store writes a piece to disk if there is space. Otherwise, the piece is served only from memory.
func (c *cache) store(key pieceKey, data []byte) {
	const diskBlockSize = 4096
	diskBlocks := (len(data) + crc32.Size + diskBlockSize - 1) / diskBlockSize
	c.addUsage(int64(diskBlocks) * diskBlockSize)
	if c.used.Load() > c.config.Cache || !hasFreeSpace(c.config.Store) {
		return
	}
	file := c.piecePath(key)
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return
	}
	withChecksum := binary.BigEndian.AppendUint32(data, crc32.Checksum(data, castagnoli))
	if err := writePiece(file, withChecksum); err != nil {
		_ = os.Remove(file)
	}
}

// writePiece writes a full piece past the page cache, where the kernel already has the same data for the mounted file.
// That is optional: if the file system refuses it, the data is written as usual.
func writePiece(name string, data []byte) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if len(data) > pieceSize {
		_, _ = unix.FcntlInt(f.Fd(), unix.F_SETFL, unix.O_DIRECT)
		n, _ := f.Write(data[:pieceSize])
		data = data[n:]
		_, _ = unix.FcntlInt(f.Fd(), unix.F_SETFL, 0)
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

// load reads a piece from disk. It returns nil if the piece is missing or corrupt.
func (c *cache) load(key pieceKey, length int64) []byte {
	file := c.piecePath(key)
	data, _ := os.ReadFile(file)
	if int64(len(data)) != length+crc32.Size ||
		binary.BigEndian.Uint32(data[length:]) != crc32.Checksum(data[:length], castagnoli) {
		return nil
	}
	_ = os.Chtimes(file, time.Now(), time.Time{}) // mark it as recently used
	return data[:length]
}

// copyTo writes a version's content without asking the server. It returns false if a piece is missing.
func (c *cache) copyTo(w io.Writer, v placeholder.Version) (bool, error) {
	for index := int64(0); index*pieceSize < v.Size; index++ {
		data := c.load(pieceKey{v.CID, index}, pieceLength(v, index))
		if data == nil {
			return false, nil
		}
		if _, err := w.Write(data); err != nil {
			return false, err
		}
	}
	return true, nil
}

// warnf tells the user why an application got an I/O error, at most once every ten seconds.
func (c *cache) warnf(format string, args ...any) {
	now := time.Now().Unix()
	last := c.lastWarning.Load()
	if now-last >= 10 && c.lastWarning.CompareAndSwap(last, now) {
		c.config.Notify(fmt.Sprintf(format, args...))
	}
}

// readAhead tracks one reader's access pattern. The window grows while reads are sequential.
type readAhead struct {
	mu            sync.Mutex
	lastIndex     int64 // the piece that was read last
	window        int64 // how many pieces to read ahead
	prefetchedEnd int64 // the first piece that has not been prefetched
}

// next records a read of the piece index, and returns the range to prefetch. It tolerates slightly reordered kernel
// requests.
func (a *readAhead) next(index int64) (from, end int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch index - a.lastIndex {
	case -1, 0:
		return 0, 0
	case 1:
		a.window = min(2*a.window+2, maxReadAhead)
	default:
		a.window = 0
		a.prefetchedEnd = 0
	}
	a.lastIndex = index

	// Wait until half of the previous window has been read.
	if a.prefetchedEnd > index+a.window/2 {
		return 0, 0
	}
	from = max(a.prefetchedEnd, index+1)
	a.prefetchedEnd = index + 1 + a.window
	return from, a.prefetchedEnd
}

// newClient returns a copy of the configured client, whose reads are audited as those of a mount.
func (c Config) newClient() (*driveapi.Client, error) {
	base, err := c.Client()
	if err != nil {
		return nil, err
	}
	client := *base
	client.Agent = api.MountAgent
	return &client, nil
}
