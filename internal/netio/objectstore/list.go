package objectstore

import (
	"context"
	"iter"

	"github.com/minio/minio-go/v7"
)

// List yields the objects whose keys start with prefix, in the server's order, and holds one page in memory.
// A listing that is incomplete ends with an error.
func (b *Bucket) List(ctx context.Context, prefix string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true}
		retry := b.retry("list", prefix)
		err := retry.do(ctx, func() error {
			for info := range b.client.ListObjectsIter(ctx, b.location.Bucket, options) {
				if info.Err != nil {
					return info.Err
				}
				retry.failures = 0
				options.StartAfter = info.Key
				if !yield(b.describe(info), nil) {
					return nil
				}
			}
			return ctx.Err()
		})
		if err != nil {
			yield(Object{}, err)
		}
	}
}

// Versions returns every version and delete marker of the objects whose keys start with prefix. A bucket without
// versioning has one version of each object. A server without versioning may return ErrUnsupported.
func (b *Bucket) Versions(ctx context.Context, prefix string) ([]Object, error) {
	var versions []Object
	options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true, WithVersions: true}
	err := b.retry("list versions of", prefix).do(ctx, func() error {
		versions = nil
		for info := range b.client.ListObjectsIter(ctx, b.location.Bucket, options) {
			if info.Err != nil {
				return info.Err
			}
			versions = append(versions, b.describe(info))
		}
		return ctx.Err()
	})
	if err != nil {
		return nil, err
	}
	return versions, nil
}
