package store

import (
	"context"
	"errors"
	"fmt"
)

// adopt takes over a prefix: it revokes the previous owner's claim and downloads the catalogs. It records its own claim
// last, so that an interrupted adoption starts again.
func (s *Store) adopt(ctx context.Context) error {
	r, err := s.loadClaim()
	if err != nil || r.held != "" {
		return err
	}
	if err := s.requireNoPacks(); err != nil {
		return err
	}
	claims, err := s.listObjects(ctx, claimsPrefix)
	if err != nil {
		return err
	}
	if len(claims) == 0 {
		return fmt.Errorf("%w: no store has claimed it", ErrNotOwner)
	}

	if err := s.setNeedsBucket(true); err != nil {
		return err
	}
	r = claimRecord{sequence: r.sequence + 1, held: s.newClaimKey(r.sequence + 1)}
	if err := s.putClaim(ctx, r.held); err != nil {
		return err
	}
	if err := s.deleteOtherClaims(ctx, claims, r.held); err != nil {
		return err
	}
	objects, err := s.listObjects(ctx, packsPrefix)
	if err != nil {
		return err
	}
	for key := range objects {
		p, suffix, ok := parseRemotePack(key)
		if !ok || suffix != catalogSuffix || objects[p.key(packSuffix)] != p.size {
			continue
		}
		if err := s.downloadCatalog(ctx, p); err != nil {
			return err
		}
	}
	return s.saveClaim(r)
}

// requireNoPacks ensures that the numbers of the adopted packs are unused.
func (s *Store) requireNoPacks() error {
	for _, k := range []Kind{Kept, Cached} {
		names, listErr := s.fs.List(s.fs.PathJoin(s.dir, packDir(k)))
		last, indexErr := s.index.lastPack(k)
		if err := errors.Join(listErr, indexErr); err != nil {
			return err
		}
		if len(names) > 0 || last > 0 {
			return errors.New("the store already has packs; start with an empty directory")
		}
	}
	return nil
}
