package folders

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/replication"
)

const maxFavourites = 500

// findLive is like view.find, but treats an entry in the trash as missing.
func (v view) findLive(id authz.FileID) (viewEntry, error) {
	e, err := v.find(id)
	if err != nil {
		return e, err
	}
	if live, err := drivetree.IsLive(v.tx, e.ID); !live {
		return e, cmp.Or(err, drivetree.ErrNotFound)
	}
	return e, nil
}

// Favourites lists those of the caller's favourites that they can currently open.
func (f *Folders) Favourites(ctx context.Context, caller authtypes.Caller) (result apitypes.Favourites, err error) {
	err = f.view(ctx, func(tx *replication.Tx) error {
		result.Entries = []apitypes.DriveEntry{}
		ids, err := authz.Favourites(tx, caller.Account)
		v := viewOf(tx, caller)
		for _, id := range ids {
			e, err := v.findLive(id)
			if errors.Is(err, drivetree.ErrNotFound) {
				continue
			}
			if err != nil {
				return err
			}
			entry, err := v.entryWithPath(e.Entry)
			if err != nil {
				return err
			}
			result.Entries = append(result.Entries, entry)
		}
		return err
	})
	return result, err
}

// SetFavourite adds an entry to the caller's favourites, or removes it.
func (f *Folders) SetFavourite(ctx context.Context, caller authtypes.Caller, id string, favourite bool) error {
	return f.Update(ctx, caller, func(tx *Tx) error { return tx.SetFavourite(id, favourite) })
}

// SetFavourite is Folders.SetFavourite within a transaction.
func (tx *Tx) SetFavourite(id string, favourite bool) error {
	caller := tx.caller
	if _, err := tx.view.find(authz.FileID(id)); err != nil {
		return err
	}
	ids, err := authz.Favourites(tx, caller.Account)
	if err != nil {
		return err
	}
	ids = slices.DeleteFunc(ids, func(other authz.FileID) bool { return string(other) == id })
	if favourite {
		ids = append(ids, authz.FileID(id))
	}
	if len(ids) > maxFavourites {
		ids = slices.DeleteFunc(ids, func(other authz.FileID) bool {
			_, err := view{tx: tx, account: caller.Account}.byID(other)
			return errors.Is(err, drivetree.ErrNotFound)
		})
	}
	if len(ids) > maxFavourites {
		return errkind.Invalidf("you can have up to %d favourites, including those in the trash", maxFavourites)
	}
	return authz.SetFavourites(tx, caller.Account, ids)
}
