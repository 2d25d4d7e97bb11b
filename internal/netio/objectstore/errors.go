package objectstore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/valise-mail/valise/internal/base/errkind"
)

var (
	// ErrNotFound means that the bucket exists and the object does not.
	ErrNotFound = errors.New("no such object")
	// ErrNoBucket means that the server does not know the bucket. It says nothing about any object.
	ErrNoBucket = errors.New("no such bucket")
	// ErrExists means that a conditional Put found an object with other contents.
	ErrExists = errors.New("object already exists")
	// ErrContended means that a conditional Put stored its object, but that another writer may yet replace it.
	ErrContended = errors.New("another upload of the object is in progress or was interrupted")
	// ErrDenied means that the credentials are missing, wrong or insufficient, or that the object is locked.
	ErrDenied = errors.New("access denied")
	// ErrUnsupported means that the server does not implement the operation.
	ErrUnsupported = errors.New("not supported by the object store")
	// ErrRejected means that the server rejected the request for another reason, such as a range beyond the object.
	ErrRejected = errors.New("request rejected")
	// ErrRange is the ErrRejected for a range that starts beyond the end of the object.
	ErrRange = fmt.Errorf("%w: the object is too short", ErrRejected)
	// ErrUnavailable means that every attempt failed. The operation may have happened anyway, and can be retried.
	ErrUnavailable = errkind.Errorf(errkind.Unavailable, "object store unavailable")
)

const maxRetryDelay = 10 * time.Second

// classify wraps an error of the library in one of this package's errors. It keeps the server's error code but not
// its message, which can quote the access key or the session token.
func classify(err error) error {
	response, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok {
		return fmt.Errorf("%w: %v", ErrUnavailable, err)
	}
	kind := ErrRejected
	switch code, status := response.Code, response.StatusCode; {
	case code == "NoSuchKey", code == "NoSuchVersion":
		kind = ErrNotFound
	case code == "NoSuchBucket":
		kind = ErrNoBucket
	case code == "NoSuchUpload":
		kind = errNoUpload
	case status == http.StatusPreconditionFailed, code == "PreconditionFailed":
		kind = ErrExists
	case status == http.StatusForbidden, status == http.StatusUnauthorized, code == "ExpiredToken", code == "InvalidToken":
		kind = ErrDenied
	case status == http.StatusRequestedRangeNotSatisfiable:
		kind = ErrRange
	case status == http.StatusNotImplemented:
		kind = ErrUnsupported
	case status >= 500, status == http.StatusTooManyRequests, status == http.StatusRequestTimeout,
		code == "RequestTimeout", code == "BadDigest", code == "IncompleteBody", code == "ConditionalRequestConflict":
		kind = ErrUnavailable
	case code == "InternalError", code == "SlowDown": // the completion of an upload can fail with status 200
		kind = ErrUnavailable
	}
	return fmt.Errorf("%w (HTTP %d, %s)", kind, response.StatusCode, response.Code)
}

// A retrier counts the consecutive failures of one operation.
type retrier struct {
	bucket   *Bucket
	op, key  string
	failures int
}

// wait returns nil when it is time for the next attempt, or the operation's final error.
func (r *retrier) wait(ctx context.Context, err error) error {
	err = classify(err)
	r.failures++
	if errors.Is(err, ErrUnavailable) && r.failures < r.bucket.attempts && ctx.Err() == nil {
		delay := min(r.bucket.retryDelay<<min(r.failures-1, 16), maxRetryDelay)
		select {
		case <-time.After(delay/2 + rand.N(delay)):
			return nil
		case <-ctx.Done():
		}
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	return r.wrap(err)
}

func (r *retrier) wrap(err error) error {
	return fmt.Errorf("%s %s/%s: %w", r.op, r.bucket.location, r.key, err)
}

func (r *retrier) do(ctx context.Context, attempt func() error) error {
	for {
		err := attempt()
		if err == nil {
			return nil
		}
		if err := r.wait(ctx, err); err != nil {
			return err
		}
	}
}

func (b *Bucket) retry(op, key string) *retrier { return &retrier{bucket: b, op: op, key: key} }
