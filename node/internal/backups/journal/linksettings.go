package journal

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/replication"
)

// linkSettings are the settings of a link that its owner has edited. The journal does not have the password's hash, so a
// link whose password was set after the backup stays locked until its owner sets one again.
type linkSettings struct {
	Grant          string    `json:"grant"`
	Revision       uint32    `json:"revision"`
	Expires        time.Time `json:"expires,omitzero"`
	MaxDownloads   uint32    `json:"max_downloads,omitempty"`
	MaxUploadBytes int64     `json:"max_upload_bytes,omitempty"`
	Password       string    `json:"password,omitempty"` // its authz.PasswordID
}

func settingsOf(g *authz.Grant) *linkSettings {
	s := &linkSettings{
		Grant:          g.ID.String(),
		Revision:       g.Revision,
		Expires:        g.Expires,
		MaxDownloads:   g.MaxDownloads,
		MaxUploadBytes: g.MaxUploadBytes,
	}
	if g.Password != "" {
		s.Password = fmt.Sprintf("%x", g.PasswordID())
	}
	return s
}

// restoreLinkSettings repeats the edits that the ledger lacks.
func (r *replay) restoreLinkSettings(ctx context.Context) error {
	for _, e := range r.linkEvents {
		if e.Edited == nil {
			continue
		}
		err := r.updateAndCount(ctx, &r.result.Restricted, func(tx *replication.Tx) (bool, error) {
			g, active, err := activeGrant(tx, e.Edited.Grant)
			if err != nil || !active {
				return false, err
			}
			// After an edit in the restored cluster, revisions cannot be compared, and only restrictions are applied.
			asInBackup := r.isUnchangedSinceRestore(tx, authz.GrantKey(g.ID))
			mayHaveDiverged := !asInBackup && r.newerThanBackup(e) && !e.At.After(r.restored.At)
			if e.Edited.Revision <= g.Revision && !mayHaveDiverged {
				return false, nil
			}
			settings := e.Edited.applyTo(&g)
			if !asInBackup || !r.awaitingJournal {
				settings = onlyRestrictions(g.Settings(), settings)
			}
			return settings != g.Settings(), authz.EditGrant(tx, g.ID, settings, max(g.Revision, e.Edited.Revision))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *linkSettings) applyTo(g *authz.Grant) authz.LinkSettings {
	settings := g.Settings()
	settings.Expires = s.Expires
	settings.MaxDownloads = s.MaxDownloads
	settings.MaxUploadBytes = s.MaxUploadBytes
	if s.Password == "" {
		settings.Password = ""
	} else if s.Password != settingsOf(g).Password {
		settings.Password = authz.LockedPassword
	}
	return settings
}

// onlyRestrictions returns next without the changes that would give more access than current.
func onlyRestrictions(current, next authz.LinkSettings) authz.LinkSettings {
	if next.Expires.IsZero() || !current.Expires.IsZero() && current.Expires.Before(next.Expires) {
		next.Expires = current.Expires
	}
	if next.MaxDownloads == 0 || current.MaxDownloads > 0 && current.MaxDownloads < next.MaxDownloads {
		next.MaxDownloads = current.MaxDownloads
	}
	next.MaxUploadBytes = min(next.MaxUploadBytes, current.MaxUploadBytes)
	next.Password = cmp.Or(next.Password, current.Password)
	return next
}
