package objectstore

import (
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
	DeleteMarker bool      // set by Versions, and by Stat together with ErrNotFound
	RetainUntil  time.Time // the end of an object lock; set by Stat and StatVersion, if the credentials may read it
	LockMode     string    // GOVERNANCE or COMPLIANCE; set with RetainUntil
}

func (b *Bucket) describe(info minio.ObjectInfo) Object {
	until, _ := time.Parse(time.RFC3339, info.Metadata.Get("X-Amz-Object-Lock-Retain-Until-Date"))
	return Object{
		Key: strings.TrimPrefix(info.Key, b.prefix), Size: info.Size, Modified: info.LastModified, ETag: info.ETag,
		VersionID: info.VersionID, Latest: info.IsLatest, DeleteMarker: info.IsDeleteMarker, RetainUntil: until,
		LockMode: info.Metadata.Get("X-Amz-Object-Lock-Mode"),
	}
}

// PutOptions are the options of Put.
type PutOptions struct {
	// IfNoneMatch makes Put fail with ErrExists if the key has other contents. Equal contents count as success,
	// because an attempt whose response was lost may have stored them. It also works on servers that reject the
	// condition, but some servers ignore it.
	IfNoneMatch bool
	// Probe makes IfNoneMatch work on those too. It leaves one small object, write-probe, under the prefix.
	Probe bool

	excludeOthers bool // see exclusive.go
}

func (o PutOptions) forRequest() minio.PutObjectOptions {
	options := minio.PutObjectOptions{DisableContentSha256: true}
	if o.IfNoneMatch {
		options.SetMatchETagExcept("*")
	}
	return options
}

// Put atomically stores the first size bytes of r, in parts if they exceed Config.PartSize. It reads them once for a
// checksum, which the server verifies, and once for each attempt.
func (b *Bucket) Put(ctx context.Context, key string, r io.ReaderAt, size int64, opts PutOptions) error {
	data := io.NewSectionReader(r, 0, size)
	put := b.put
	if opts.IfNoneMatch {
		put = b.create
	}
	err := put(ctx, key, data, opts)
	if !errors.Is(err, ErrExists) && !errors.Is(err, errNoUpload) {
		return err
	}

	// An attempt whose response was lost may have stored the object.
	same, readErr := b.hasContents(ctx, key, data)
	switch {
	case errors.Is(readErr, ErrNotFound):
		return err
	case readErr != nil || same:
		return readErr
	case opts.IfNoneMatch:
		return b.retry("put", key).wrap(ErrExists)
	}
	return err
}

func (b *Bucket) put(ctx context.Context, key string, data *io.SectionReader, opts PutOptions) error {
	if data.Size() > b.partSize {
		return b.putParts(ctx, key, data, opts)
	}
	return b.putWhole(ctx, key, data, opts)
}

func (b *Bucket) putWhole(ctx context.Context, key string, data *io.SectionReader, opts PutOptions) error {
	retry := b.retry("put", key)
	digest, err := checksum(fromStart(data), data.Size())
	if err != nil {
		return retry.wrap(err)
	}
	return retry.do(ctx, func() error {
		_, err := b.client.PutObject(ctx, b.location.Bucket, b.prefix+key, fromStart(data), data.Size(), digest, "",
			opts.forRequest())
		return err
	})
}

// fromStart returns a reader with its own position. The transport may still be reading the body of a failed attempt.
func fromStart(data *io.SectionReader) io.Reader { return io.NewSectionReader(data.Outer()) }

var errSize = errors.New("the data does not have the expected size")

// checksum returns the Content-MD5 header for r, which must have size bytes. MD5 is the only checksum that every server
// supports, and object lock requires one.
func checksum(r io.Reader, size int64) (string, error) {
	sum := md5.New()
	n, err := io.Copy(sum, r)
	if err == nil && n != size {
		err = errSize
	}
	return base64.StdEncoding.EncodeToString(sum.Sum(nil)), err
}

// hasContents downloads the object, because its ETag is not an MD5 sum if it has parts or the server encrypts it.
func (b *Bucket) hasContents(ctx context.Context, key string, data *io.SectionReader) (bool, error) {
	r, err := b.Get(ctx, key, 0, -1)
	if err != nil {
		return false, err
	}
	defer r.Close()
	stored, err := checksum(r, data.Size())
	if errors.Is(err, errSize) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	want, err := checksum(fromStart(data), data.Size())
	return stored == want, err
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
		if minio.ToErrorResponse(err).Code != "NoSuchKey" || info.IsDeleteMarker {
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
