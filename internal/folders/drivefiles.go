package folders

import (
	"context"
	"encoding/hex"
	"fmt"

	"github.com/valise-mail/valise/internal/links"
	"github.com/valise-mail/valise/internal/tree"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/replication"
)

var _ api.DriveFilesAdmin = Admin{}

// driveFilesPage is how many files one answer of DriveFiles lists.
const driveFilesPage = 1000

// DriveFiles implements api.DriveFilesAdmin.
func (a Admin) DriveFiles(ctx context.Context, r api.DriveFilesRequest) (api.DriveFiles, error) {
	id, err := a.Drive(ctx, r.Of)
	if err != nil {
		return api.DriveFiles{}, err
	}
	if err := a.NotMoving(id); err != nil {
		return api.DriveFiles{}, err
	}
	after, err := hex.DecodeString(r.After)
	if err != nil {
		return api.DriveFiles{}, fmt.Errorf("after: %w", err)
	}
	out := api.DriveFiles{Files: []api.DriveFile{}}
	err = a.Cluster.Ledger.View(func(tx *replication.Tx) error {
		page, next, err := tree.FilePage(tx, id, after, driveFilesPage)
		if err != nil {
			return err
		}
		out.Next = hex.EncodeToString(next)
		for _, e := range page {
			path, err := tree.Path(tx, e)
			if err != nil {
				return err
			}
			deleted, err := tree.DeletedAt(tx, e.ID)
			if err != nil {
				return err
			}
			out.Files = append(out.Files, api.DriveFile{
				File: string(e.ID), Path: path, Version: e.Version, Size: e.Size, Changed: e.Changed, Deleted: deleted,
			})
		}
		out.Space, err = links.SpaceOf(tx, id)
		return err
	})
	return out, err
}
