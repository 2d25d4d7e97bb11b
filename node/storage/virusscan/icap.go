package virusscan

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/valise-mail/valise/internal/netio/icap"
)

// ICAP is an Engine that uses an ICAP service.
type ICAP struct{ Client icap.Client }

// Scan implements Engine.
func (s *ICAP) Scan(ctx context.Context, r io.Reader) (Verdict, error) {
	f := icap.File{Size: -1, Content: r}
	if sized, ok := r.(interface{ Size() int64 }); ok {
		f.Size = sized.Size()
	}
	v, err := s.Client.Scan(ctx, f)
	if rejection := (Verdict{Signature: v.Unscanned}); rejection.IsEncrypted() {
		return rejection, nil
	}
	return Verdict{Signature: v.Blocked, Unfinished: v.Unscanned}, markUnavailable(err)
}

// Ping implements Engine.
func (s *ICAP) Ping(ctx context.Context) error { return markUnavailable(s.Client.Ping(ctx)) }

func markUnavailable(err error) error {
	if errors.Is(err, icap.ErrNoVerdict) {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return err
}
