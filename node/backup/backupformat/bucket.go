package backupformat

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/netio/objectstore"
)

// S3Options say how to reach a bucket. Empty fields default to the standard AWS environment variables.
type S3Options struct {
	Endpoint        string // http[s]://HOST[:PORT]
	Region          string
	CredentialsFile string // in the format of ~/.aws/credentials
	InUse           bool   // as in objectstore.Config
}

// OpenTarget returns the target at location, which is s3://BUCKET/PREFIX or a directory in fs. A nil fs means the real
// file system. All requests to a bucket end with ctx.
func OpenTarget(ctx context.Context, fs vfs.FS, location string, s3 S3Options) (*Target, error) {
	if objectstore.IsURL(location) {
		return openBucket(ctx, objectstore.Config{
			URL: location, Endpoint: s3.Endpoint, Region: s3.Region, CredentialsFile: s3.CredentialsFile, InUse: s3.InUse,
		})
	}
	if fs == nil {
		fs = vfs.Default
	}
	return Folder(fs, location), nil
}

func openBucket(ctx context.Context, cfg objectstore.Config) (*Target, error) {
	objects, err := objectstore.Open(cfg)
	if err != nil {
		return nil, err
	}
	return &Target{storage: bucket{ctx: ctx, objects: objects}, name: objects.Location().String(), remote: true}, nil
}

// A bucket implements storage in an object store.
type bucket struct {
	ctx     context.Context
	objects *objectstore.Bucket

	maxListed int // if set, a listing ends after that many files
}

// pageSize is the number of objects that S3 lists or deletes in one request.
const pageSize = 1000

// errProtected means that the credentials or an object lock prevent a deletion.
var errProtected = errors.New("protected from deletion")

// An accessError is a failure to read from a bucket. It is no evidence of damage.
type accessError struct{ error }

func (e accessError) Unwrap() error { return e.error }

func (bucket) makeDir(string) error { return nil }

// lock does nothing, because credentials that cannot delete could not release a lock.
func (bucket) lock() (io.Closer, error) { return io.NopCloser(nil), nil }

func (b bucket) disconnect() { b.objects.Close() }

func (b bucket) list(prefix string) (files []fileInfo, err error) {
	for object, err := range b.objects.List(b.ctx, prefix) {
		if err != nil {
			return nil, err
		}
		files = append(files, fileInfo{name: object.Key, size: object.Size, modified: object.Modified})
		if len(files) == b.maxListed {
			break
		}
	}
	return files, nil
}

func (b bucket) listHidden(prefix string) (names []string, err error) {
	files, err := b.listVersioned(prefix)
	if errors.Is(err, objectstore.ErrDenied) {
		return nil, nil
	}
	for _, f := range files {
		if f.isHidden() {
			names = append(names, f.name)
		}
	}
	return names, err
}

func (b bucket) open(name string) (io.ReadCloser, error) {
	r, err := b.objects.Get(b.ctx, name, 0, -1)
	if errors.Is(err, objectstore.ErrNotFound) && (path.Dir(name) == journalDir || strings.HasPrefix(name, secretsPrefix)) {
		r, err = b.openHidden(name)
	}
	if errors.Is(err, objectstore.ErrNotFound) {
		return nil, fmt.Errorf("%s: %w", name, os.ErrNotExist)
	}
	return r, err
}

func (b bucket) remove(name string) error {
	err := b.removeVersions(name)
	// Some servers report an object lock as an invalid request.
	if errors.Is(err, objectstore.ErrDenied) || errors.Is(err, objectstore.ErrRejected) {
		return fmt.Errorf("%w: %w", errProtected, err)
	}
	return err
}

// hide makes a file invisible, even under an object lock. It does nothing if the credentials cannot delete.
func (b bucket) hide(name string) error {
	if err := b.objects.Delete(b.ctx, name); !errors.Is(err, objectstore.ErrDenied) && !errors.Is(err, objectstore.ErrRejected) {
		return err
	}
	return nil
}

// removeVersions deletes each version by its ID, oldest first. A plain deletion would only hide the data in a
// versioned bucket, even under an object lock, and deletion receipts would then omit a generation that still exists.
func (b bucket) removeVersions(name string) error {
	versions, err := b.objects.Versions(b.ctx, name)
	if errors.Is(err, objectstore.ErrUnsupported) {
		return b.objects.Delete(b.ctx, name)
	}
	if err != nil {
		return err
	}
	for _, v := range slices.Backward(versions) {
		if v.Key != name {
			continue
		}
		if err := b.objects.DeleteVersion(b.ctx, name, v.VersionID); err != nil {
			return err
		}
	}
	return nil
}

// tryRemove removes files with few requests, and returns those for which that has worked.
func (b bucket) tryRemove(files []fileInfo) (removed map[string]bool) {
	prefix := files[0].name
	for _, file := range files {
		for !strings.HasPrefix(file.name, prefix) {
			prefix = prefix[:len(prefix)-1]
		}
	}
	listed, _ := b.objects.Versions(b.ctx, prefix) // remove reports the error
	versions := map[string][]objectstore.Object{}
	for _, v := range listed {
		versions[v.Key] = append(versions[v.Key], v)
	}
	var batch []objectstore.Object
	for _, file := range files {
		if len(versions[file.name]) == 1 { // otherwise their order matters
			batch = append(batch, versions[file.name]...)
		}
	}
	return b.objects.TryDeleteVersions(b.ctx, batch)
}

func (b bucket) create(name string, spool folder) (pendingFile, error) {
	file, err := spool.createTemp(path.Base(name))
	if err != nil {
		return nil, err
	}
	return &upload{tempFile: file, bucket: b, name: name}, nil
}

// An upload is spooled first, because a request needs its size and checksum, and may have to be repeated.
type upload struct {
	*tempFile
	bucket bucket
	name   string
}

func (u *upload) publish() error {
	defer u.discard()
	info, err := u.Stat()
	if err != nil {
		return err
	}
	return u.bucket.put(u.name, u.File, info.Size(), exclusive)
}

var (
	exclusive     = objectstore.PutOptions{IfNoneMatch: true, Probe: true}
	unconditional = objectstore.PutOptions{}
)

func (b bucket) put(name string, data io.ReaderAt, size int64, options objectstore.PutOptions) error {
	err := b.objects.Put(b.ctx, name, data, size, options)
	if errors.Is(err, objectstore.ErrExists) || errors.Is(err, objectstore.ErrContended) {
		return fmt.Errorf("%w: %w", err, ErrConcurrent)
	}
	return err
}

func (b bucket) openRandom(name string) (randomReader, error) {
	return &rangeReader{bucket: b, name: name}, nil
}

// maxSkip is the longest gap between two reads that is cheaper to download than to skip with a new request.
const maxSkip = 1 << 20

// A rangeReader requests exact ranges, and switches to one streaming request while reads are sequential. It is not
// safe for concurrent use.
type rangeReader struct {
	bucket bucket
	name   string
	stream io.ReadCloser
	next   int64 // the end of the previous read

	isSequential bool // the first read starts the stream
}

func (r *rangeReader) ReadAt(p []byte, offset int64) (int, error) {
	err := r.read(p, offset)
	if err == nil {
		r.next = offset + int64(len(p))
		return len(p), nil
	}
	r.Close()
	for _, damage := range []error{io.EOF, io.ErrUnexpectedEOF, objectstore.ErrNotFound, objectstore.ErrRange} {
		if errors.Is(err, damage) {
			return 0, err
		}
	}
	return 0, accessError{err}
}

func (r *rangeReader) read(p []byte, offset int64) (err error) {
	gap := offset - r.next
	length := int64(-1)
	if sequential := (r.next > 0 || r.isSequential) && gap >= 0 && gap <= maxSkip; !sequential {
		r.Close()
		defer r.Close()
		length = int64(len(p))
	}
	if r.stream == nil {
		r.stream, err = r.bucket.objects.Get(r.bucket.ctx, r.name, offset, length)
	} else {
		_, err = io.CopyN(io.Discard, r.stream, gap)
	}
	if err != nil {
		return err
	}
	_, err = io.ReadFull(r.stream, p)
	return err
}

func (r *rangeReader) Close() error {
	if r.stream != nil {
		r.stream.Close()
		r.stream = nil
	}
	return nil
}
