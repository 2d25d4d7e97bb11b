package objectstore

import (
	"context"
	"errors"
	"time"

	"github.com/minio/minio-go/v7"
)

// ExtendLock locks the current version of an object until at least the given time.
// It never shortens a lock, and uses mode only if no lock is in force.
func (b *Bucket) ExtendLock(ctx context.Context, key, mode string, until time.Time) error {
	object, err := b.Stat(ctx, key)
	if err != nil || !object.RetainUntil.Before(until) {
		return err
	}
	if object.RetainUntil.After(time.Now()) {
		mode = object.LockMode
	}
	return b.setLock(ctx, key, object.VersionID, mode, until)
}

// ExtendNewLock is like ExtendLock, and saves a request if the object still has the bucket's default lock. Servers refuse to
// shorten or weaken a lock.
func (b *Bucket) ExtendNewLock(ctx context.Context, key, mode string, until time.Time) error {
	if b.setLock(ctx, key, "", mode, until) == nil {
		return nil
	}
	return b.ExtendLock(ctx, key, mode, until)
}

func (b *Bucket) setLock(ctx context.Context, key, versionID, mode string, until time.Time) error {
	options := minio.PutObjectRetentionOptions{Mode: new(minio.RetentionMode(mode)), RetainUntilDate: &until, VersionID: versionID}
	return b.retry("extend the lock of", key).do(ctx, func() error {
		return b.client.PutObjectRetention(ctx, b.location.Bucket, b.prefix+key, options)
	})
}

// StatLock is like Stat, but returns ErrDenied if the object may have a lock that the credentials cannot read. Servers
// omit such a lock from the response to Stat without an error.
func (b *Bucket) StatLock(ctx context.Context, key string) (Object, error) {
	object, err := b.Stat(ctx, key)
	isVersioned := object.VersionID != "" && object.VersionID != "null" // object lock requires versioning
	if err != nil || !isVersioned || !object.RetainUntil.IsZero() {
		return object, err
	}
	err = b.retry("read the lock of", key).do(ctx, func() error {
		mode, until, err := b.client.GetObjectRetention(ctx, b.location.Bucket, b.prefix+key, object.VersionID)
		if err == nil && mode != nil && until != nil {
			object.LockMode = string(*mode)
			object.RetainUntil = *until
		}
		return err
	})
	if isRefusal(err) || errors.Is(err, ErrNotFound) { // servers report the absence of a lock in various ways
		return object, nil
	}
	return object, err
}
