package authz

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// A replacement revokes the wrong file of a grant and adds the right one, so access decisions treat both like any other
// file. The right file has hashes of the wrong one's URL, which therefore keeps working when the wrong file is erased.

func (g *Grant) urlHash(root []byte, name string) [16]byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %x %s", g.ID, root, name))
	return [16]byte(sum[:])
}

// ReplacementOf returns the file that has taken the place of the one with the given CID and name. It authorises nothing.
func (g *Grant) ReplacementOf(root []byte, name string) (GrantFile, bool) {
	hash := g.urlHash(root, name)
	for _, f := range slices.Backward(g.Files) {
		if slices.Contains(f.Replaces, hash) {
			return f, true
		}
	}
	return GrantFile{}, false
}

// ReplaceGrantFile revokes a file in a grant and its forwards, and adds another one to the grant alone. It is idempotent,
// and does nothing if the grant is revoked.
func ReplaceGrantFile(rw ReadWriter, id GrantID, wrong FileID, right GrantFile, at time.Time) error {
	g, err := LoadGrant(rw, id)
	if err != nil || !g.RevokedAt.IsZero() {
		return err
	}
	for _, f := range g.Files {
		if f.File != wrong {
			continue
		}
		own := [][16]byte{g.urlHash(f.Root, f.Name), g.urlHash(f.Root, strings.TrimRight(f.Name, "-"))} // see Opens
		right.Replaces = slices.Concat(right.Replaces, f.Replaces, slices.Compact(own))
	}
	if len(right.Replaces) == 0 {
		return errkind.Errorf(errkind.Conflict, "file %s has just been moved or deleted", wrong)
	}
	if !slices.ContainsFunc(g.Files, func(f GrantFile) bool { return f.File == right.File }) {
		right.Name = CleanName(right.Name)
		g.Files = append(g.Files, right)
		rw.Put(grantByFileKey(right.File, id), []byte{})
	}
	return revokeFile(rw, &g, wrong, at, "replaced")
}
