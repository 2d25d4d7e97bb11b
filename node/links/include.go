package links

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// This file lets the owner of a link to a folder include the files that have come back without the link having offered them.

// WithheldFrom returns the entries below a linked folder whose current state the links of some messages lack. It needs a read-only
// transaction.
func WithheldFrom(tx authz.Reader, folder authz.FileID, messages drivetree.Messages) (ids []authz.FileID, _ error) {
	top, err := linkstate.LiveFolder(tx, folder)
	if err != nil {
		return nil, nil // the link serves nothing
	}
	for e, err := range drivetree.WalkOpen(tx, top.Drive, top.ID) {
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(messages, e.Withheld.Has) {
			ids = append(ids, e.ID)
		}
	}
	return ids, nil
}

// includeRestored gives the current files of a folder to the links of one message, and to those that were passed on from them.
// Repeating an interrupted call completes it.
func (s UserService) includeRestored(ctx context.Context, caller authtypes.Caller, folder authz.FileID, grants []authz.Grant) error {
	ledger, link := s.Core.Cluster.Ledger, grants[0]
	var messages drivetree.Messages
	ids, err := records.Read(ledger, func(tx *replication.Tx) ([]authz.FileID, error) {
		if _, _, err := updatableLink(tx, caller, link.ID, folder); err != nil {
			return nil, err
		}
		for _, g := range grants {
			for _, g := range append(ForwardsOf(tx, &g), g) {
				messages = append(messages, g.SentMessage)
			}
		}
		return WithheldFrom(tx, folder, messages)
	})
	if err != nil {
		return err
	}

	event := s.adminFor(caller).NewEvent(adminlog.LinkChanged).OfGrant(link).WithDetail("restored item included")
	return cmp.Or(ledger.UpdateEach(ctx, len(ids), func(tx *replication.Tx, i int) error {
		if _, _, err := updatableLink(tx, caller, link.ID, folder); err != nil {
			return err
		}
		if err := drivetree.Include(tx, ids[i], messages); errors.Is(err, drivetree.ErrNotFound) {
			return nil
		} else if err != nil {
			return err
		}
		adminlog.Record(tx, event.WithNewKey().Of(link.Account, ids[i]))
		return nil
	})...)
}
