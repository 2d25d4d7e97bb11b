// Package blockcache keeps encrypted blocks in a directory of limited size, and evicts the least recently used ones.
//
// Each block is a file that is named after its CID. Files are not synced, so a crash can truncate them. A reader must
// therefore authenticate each block, and remove it if it is corrupt.
package blockcache

import (
	"errors"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/internal/base/bufpool"
	"github.com/valise-mail/valise/node/store"
)

// minCharge is the least that a block counts towards the size limit, in bytes. It bounds the number of files, and with
// it the memory for the index.
const minCharge = 64 << 10

// Config describes a Cache.
type Config struct {
	FS      vfs.FS
	Dir     string
	MaxSize int64 // bytes; 0 disables the cache
	// LowOnSpace reports whether the disk is needed for more important data. The cache then shrinks.
	LowOnSpace func() bool
}

// A Cache is safe for concurrent use. Its methods return no errors, because a block that is not cached can always be
// fetched again.
type Cache struct {
	config   Config
	loadOnce sync.Once

	mu      sync.Mutex                     // guards the fields below
	sizes   *simplelru.LRU[cid.Cid, int64] // the complete files
	writing map[cid.Cid]bool
	used    int64 // the charges of complete files, and of those being written
}

// New returns a cache. It reads the directory on first use, so that a large cache does not delay a node's start.
func New(config Config) *Cache {
	c := &Cache{config: config, writing: map[cid.Cid]bool{}}
	c.sizes, _ = simplelru.NewLRU(math.MaxInt, c.deleteFile) // it fails only if the capacity is not positive
	return c
}

func (c *Cache) path(id cid.Cid) string { return c.config.FS.PathJoin(c.config.Dir, id.String()) }

func charge(size int64) int64 { return max(size, minCharge) }

// deleteFile is called, with c.mu held, for each block that leaves the index.
func (c *Cache) deleteFile(id cid.Cid, size int64) {
	c.used -= charge(size)
	_ = c.config.FS.Remove(c.path(id))
}

// lock locks c.mu, and loads the index if necessary.
func (c *Cache) lock() {
	c.mu.Lock()
	c.loadOnce.Do(c.load)
}

// load indexes the files from before a restart, oldest first.
func (c *Cache) load() {
	type file struct {
		id      cid.Cid
		size    int64
		written time.Time
	}
	var files []file
	names, _ := c.config.FS.List(c.config.Dir)
	for _, name := range names {
		id, err := cid.Decode(name)
		if err != nil {
			continue
		}
		if info, err := c.config.FS.Stat(c.path(id)); err == nil {
			files = append(files, file{id: id, size: min(info.Size(), store.MaxBlock), written: info.ModTime()})
		}
	}

	slices.SortFunc(files, func(a, b file) int { return a.written.Compare(b.written) })
	for _, f := range files {
		c.sizes.Add(f.id, f.size)
		c.used += charge(f.size)
	}
	c.evictUntil(c.config.MaxSize)
}

// evictUntil evicts blocks until at most limit bytes are used, and reports whether it succeeded.
func (c *Cache) evictUntil(limit int64) bool {
	for c.used > limit && c.sizes.Len() > 0 {
		c.sizes.RemoveOldest()
	}
	return c.used <= limit
}

// Has reports whether a block is cached.
func (c *Cache) Has(id cid.Cid) bool {
	c.lock()
	defer c.mu.Unlock()
	return c.sizes.Contains(id)
}

// Get returns a block's data in a buffer from bufpool.
func (c *Cache) Get(id cid.Cid) (data []byte, ok bool) {
	c.lock()
	size, ok := c.sizes.Get(id)
	c.mu.Unlock()
	if !ok {
		return nil, false
	}

	data = bufpool.Get(int(size))
	if err := c.readFile(id, data); err != nil {
		bufpool.Put(data)
		c.Remove(id)
		return nil, false
	}
	return data, true
}

func (c *Cache) readFile(id cid.Cid, data []byte) error {
	f, err := c.config.FS.Open(c.path(id))
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.ReadFull(f, data)
	return err
}

// Put stores a block if there is space for it. The caller must have verified data against id.
func (c *Cache) Put(id cid.Cid, data []byte) {
	size := int64(len(data))
	if c.config.LowOnSpace() || !c.reserve(id, size) {
		return
	}
	err := c.writeFile(id, data)

	c.lock()
	defer c.mu.Unlock()
	delete(c.writing, id)
	if err != nil {
		c.deleteFile(id, size)
		return
	}
	c.sizes.Add(id, size)
}

// reserve makes space for a block, and reports whether the caller should write it.
func (c *Cache) reserve(id cid.Cid, size int64) bool {
	c.lock()
	defer c.mu.Unlock()
	if c.sizes.Contains(id) || c.writing[id] || charge(size) > c.config.MaxSize {
		return false
	}
	if !c.evictUntil(c.config.MaxSize - charge(size)) {
		return false
	}
	c.writing[id] = true
	c.used += charge(size)
	return true
}

func (c *Cache) writeFile(id cid.Cid, data []byte) error {
	if err := c.config.FS.MkdirAll(c.config.Dir, 0o700); err != nil {
		return err
	}
	f, err := c.config.FS.Create(c.path(id), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0) // vfs allows Write to modify its argument
	return errors.Join(err, f.Close())
}

// Remove deletes a block.
func (c *Cache) Remove(id cid.Cid) {
	c.lock()
	defer c.mu.Unlock()
	c.sizes.Remove(id)
}

// Shrink evicts blocks for as long as the disk is low on space.
func (c *Cache) Shrink() {
	for evicted := true; evicted && c.config.LowOnSpace(); {
		c.lock()
		_, _, evicted = c.sizes.RemoveOldest()
		c.mu.Unlock()
	}
}
