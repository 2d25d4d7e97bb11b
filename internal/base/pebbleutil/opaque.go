package pebbleutil

import (
	"io"

	"github.com/cockroachdb/pebble/v2"
)

// Go compiles the methods of a generic type again in each package that can reach the type, even through another
// package's private fields or method signatures. Pebble's types lead to many generic B-trees and maps.
//
// The wrappers below hold their pointer as an "any", which the compiler cannot follow. They do not allocate. Use them
// in the fields and methods of every type that importers can reach. Plain functions and local variables may use
// Pebble's own types, which is why unwrapping is done by functions.
type (
	// A DB is an opaque *pebble.DB. Its methods are Pebble's.
	DB struct{ db any }
	// A Batch is an opaque *pebble.Batch. Its methods are Pebble's.
	Batch struct{ batch any }
	// A Snapshot is an opaque *pebble.Snapshot.
	Snapshot struct{ snapshot any }
	// A Cache is an opaque *pebble.Cache. The zero value stands for nil.
	Cache struct{ cache any }
)

func Wrap(db *pebble.DB) DB           { return DB{db} }
func WrapCache(c *pebble.Cache) Cache { return Cache{c} }

func Unwrap(db DB) *pebble.DB                    { return db.db.(*pebble.DB) }
func UnwrapBatch(b Batch) *pebble.Batch          { return b.batch.(*pebble.Batch) }
func UnwrapSnapshot(s Snapshot) *pebble.Snapshot { return s.snapshot.(*pebble.Snapshot) }

func UnwrapCache(c Cache) *pebble.Cache {
	cache, _ := c.cache.(*pebble.Cache)
	return cache
}

func (db DB) Get(key []byte) ([]byte, io.Closer, error) { return Unwrap(db).Get(key) }
func (db DB) Set(key, value []byte, o *pebble.WriteOptions) error {
	return Unwrap(db).Set(key, value, o)
}
func (db DB) Delete(key []byte, o *pebble.WriteOptions) error   { return Unwrap(db).Delete(key, o) }
func (db DB) LogData(data []byte, o *pebble.WriteOptions) error { return Unwrap(db).LogData(data, o) }
func (db DB) NewBatch() Batch                                   { return Batch{Unwrap(db).NewBatch()} }
func (db DB) NewIndexedBatch() Batch                            { return Batch{Unwrap(db).NewIndexedBatch()} }
func (db DB) NewSnapshot() Snapshot                             { return Snapshot{Unwrap(db).NewSnapshot()} }
func (db DB) Close() error                                      { return Unwrap(db).Close() }

func (b Batch) Set(key, value []byte, o *pebble.WriteOptions) error {
	return UnwrapBatch(b).Set(key, value, o)
}
func (b Batch) Delete(key []byte, o *pebble.WriteOptions) error { return UnwrapBatch(b).Delete(key, o) }
func (b Batch) Commit(o *pebble.WriteOptions) error             { return UnwrapBatch(b).Commit(o) }
func (b Batch) Close() error                                    { return UnwrapBatch(b).Close() }

func (s Snapshot) Close() error { return UnwrapSnapshot(s).Close() }
