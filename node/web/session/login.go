package session

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/valise-mail/valise/authz"
)

// logInWithPassword logs a browser in by address and password, and upgrades an outdated hash. See verifyPassword and
// passFirstFactor for the errors.
func (auth *Authenticator) logInWithPassword(w http.ResponseWriter, r *http.Request, address, password string) error {
	verified, err := auth.verifyPassword(r, address, password)
	if err != nil {
		return err
	}

	id := verified.account.ID
	if verified.inDirectory {
		return auth.passFirstFactor(w, r, id, "password", func(authz.ReadWriter) error { return nil })
	}
	newHash := ""
	if verified.rehash {
		newHash, err = auth.rehashPassword(r.Context(), password)
		if err != nil {
			auth.config.Logger.InfoContext(r.Context(), "cannot rehash password; will retry at the next login",
				"account", id, "err", err)
		}
	}

	return auth.passFirstFactor(w, r, id, "password", func(tx authz.ReadWriter) error {
		// Hashing takes time, so check that the stored hash (PHC) is still the one that was verified.
		current, err := authz.LoadPassword(tx, id)
		removed := errors.Is(err, authz.ErrNotFound)
		if err != nil && !removed {
			return err
		}
		if removed || current.PHC != verified.stored.PHC {
			return fmt.Errorf("%w: password changed during the login", authz.ErrBadCredentials)
		}

		if newHash == "" {
			return nil
		}
		current.PHC = newHash
		return authz.SetPassword(tx, current)
	})
}

// rehashPassword hashes an already verified password with the current parameters.
func (auth *Authenticator) rehashPassword(ctx context.Context, password string) (string, error) {
	normalized, err := normalizePassword(password)
	if err != nil {
		return "", err
	}
	const knownBrowser = true // gives priority in the hashing queue
	return auth.hasher.hash(ctx, normalized, knownBrowser)
}
