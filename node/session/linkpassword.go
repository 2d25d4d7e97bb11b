package session

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/linktypes"
)

// The passwords of links share the hashing slots and the table of failed attempts with logins.

const minLinkPasswordLength = 8 // characters

// linkRule limits the attempts on one link from all sources together, because such a password may be weak. Only a holder
// of the link can make an attempt.
var linkRule = rule{tag: 'l', free: 100, decay: time.Minute}

// HashLinkPassword returns the hash to store for a link's password. White space around a password is ignored, because
// recipients usually paste it.
func (auth *Authenticator) HashLinkPassword(ctx context.Context, password string) (string, error) {
	text, err := normalizePassword(strings.TrimSpace(password))
	if err != nil || utf8.RuneCountInString(text) < minLinkPasswordLength {
		return "", errkind.Invalidf("a link's password must have at least %d characters and at most %d bytes, on one line",
			minLinkPasswordLength, maxPasswordBytes)
	}
	hash, err := auth.hasher.hash(ctx, text, true /* knownBrowser */)
	if errors.Is(err, errBusy) {
		err = errhint.As(err, errkind.ErrUnavailable)
	}
	return hash, err
}

// CheckLinkPassword returns nil if password matches hash. Otherwise, it returns linktypes.ErrWrongPassword, or
// linktypes.ErrTooManyAttempts if the client or the link is rate-limited.
func (auth *Authenticator) CheckLinkPassword(ctx context.Context, link string, client netip.Addr, hash, password string) error {
	if hash == authz.LockedPassword {
		hash = ""
	}
	counters := append(sourceCounters("link "+link, client), counter{linkRule, link})
	correct, err := auth.tryPassword(ctx, counters, hash, strings.TrimSpace(password), false /* knownBrowser */, new(bool))
	switch {
	case errors.Is(err, errThrottled):
		return linktypes.ErrTooManyAttempts
	case errors.Is(err, errBusy):
		return linktypes.ErrBusy
	case err == nil && !correct:
		return linktypes.ErrWrongPassword
	}
	return err
}
