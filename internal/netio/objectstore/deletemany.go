package objectstore

import (
	"context"
	"strings"

	"github.com/minio/minio-go/v7"
)

// TryDeleteVersions permanently deletes versions of different objects, with one request for each thousand. It returns the keys
// whose deletion the server has confirmed. Some servers lack that request, so the caller must pass the others to DeleteVersion,
// which also returns the reason. It never bypasses an object lock.
func (b *Bucket) TryDeleteVersions(ctx context.Context, versions []Object) (deleted map[string]bool) {
	objects := make(chan minio.ObjectInfo, len(versions))
	for _, v := range versions {
		objects <- minio.ObjectInfo{Key: b.prefix + v.Key, VersionID: v.VersionID}
	}
	close(objects)

	deleted = map[string]bool{}
	for result := range b.client.RemoveObjectsWithResult(ctx, b.location.Bucket, objects, minio.RemoveObjectsOptions{}) {
		if result.Err == nil {
			deleted[strings.TrimPrefix(result.ObjectName, b.prefix)] = true
		}
	}
	return deleted
}
