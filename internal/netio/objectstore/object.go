package objectstore

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

// An Object describes an object, or one version of it.
type Object struct {
	Key      string
	Size     int64
	Modified time.Time // by the server's clock
	ETag     string

	VersionID    string
	Latest       bool      // set by Versions
	DeleteMarker bool      // set by Versions
	RetainUntil  time.Time // the end of an object lock; set by Stat and StatVersion, if the credentials may read it
}

func (b *Bucket) describe(info minio.ObjectInfo) Object {
	until, _ := time.Parse(time.RFC3339, info.Metadata.Get("X-Amz-Object-Lock-Retain-Until-Date"))
	return Object{
		Key: strings.TrimPrefix(info.Key, b.prefix), Size: info.Size, Modified: info.LastModified, ETag: info.ETag,
		VersionID: info.VersionID, Latest: info.IsLatest, DeleteMarker: info.IsDeleteMarker, RetainUntil: until,
	}
}

// PutOptions are the options of Put.
type PutOptions struct {
	// IfNoneMatch makes Put fail with ErrExists if the key has other contents. Equal contents count as success,
	// because an attempt whose response was lost may have stored them. Some servers ignore the condition.
	IfNoneMatch bool
}

// Put atomically stores the first size bytes of r, at most 5 GiB. It reads them once for a checksum, which the server
// verifies, and once for each attempt.
func (b *Bucket) Put(ctx context.Context, key string, r io.ReaderAt, size int64, opts PutOptions) error {
	retry := b.retry("put", key)
	sum := md5.New() // the only checksum that every server supports; object lock requires one
	if _, err := io.CopyN(sum, io.NewSectionReader(r, 0, size), size); err != nil {
		return retry.wrap(err)
	}
	digest := base64.StdEncoding.EncodeToString(sum.Sum(nil))
	options := minio.PutObjectOptions{DisableContentSha256: true}
	if opts.IfNoneMatch {
		options.SetMatchETagExcept("*")
	}
	err := retry.do(ctx, func() error {
		body := io.NewSectionReader(r, 0, size)
		_, err := b.client.PutObject(ctx, b.location.Bucket, b.prefix+key, body, size, digest, "", options)
		return err
	})
	if !errors.Is(err, ErrExists) {
		return err
	}
	stored, readErr := b.checksum(ctx, key)
	if readErr != nil || bytes.Equal(stored, sum.Sum(nil)) {
		return readErr
	}
	return err
}

// checksum downloads the object, because its ETag is not an MD5 sum if the server encrypts it.
func (b *Bucket) checksum(ctx context.Context, key string) ([]byte, error) {
	r, err := b.Get(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	sum := md5.New()
	_, err = io.Copy(sum, r)
	return sum.Sum(nil), err
}

// Stat describes the current version of an object.
func (b *Bucket) Stat(ctx context.Context, key string) (Object, error) {
	return b.StatVersion(ctx, key, "")
}

// StatVersion describes one version of an object.
func (b *Bucket) StatVersion(ctx context.Context, key, versionID string) (Object, error) {
	var info minio.ObjectInfo
	options := minio.GetObjectOptions{VersionID: versionID}
	err := b.retry("stat", key).do(ctx, func() (err error) {
		info, err = b.client.StatObject(ctx, b.location.Bucket, b.prefix+key, options)
		if minio.ToErrorResponse(err).Code != "NoSuchKey" {
			return err
		}
		// The response to HEAD has no body, so only GET distinguishes a missing object from a missing bucket.
		var body io.ReadCloser
		body, info, _, err = b.client.GetObject(ctx, b.location.Bucket, b.prefix+key, options)
		if err == nil {
			body.Close()
		}
		return err
	})
	return b.describe(info), err
}

// Delete deletes an object. A missing object is not an error. A bucket with versioning keeps the data: see Versions.
func (b *Bucket) Delete(ctx context.Context, key string) error { return b.DeleteVersion(ctx, key, "") }

// DeleteVersion permanently deletes one version of an object, or a delete marker. It never bypasses an object lock.
func (b *Bucket) DeleteVersion(ctx context.Context, key, versionID string) error {
	err := b.retry("delete", key).do(ctx, func() error {
		return b.client.RemoveObject(ctx, b.location.Bucket, b.prefix+key, minio.RemoveObjectOptions{VersionID: versionID})
	})
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}
