// Package apitest combines operations of the admin API for tests.
package apitest

import (
	"context"

	"github.com/valise-mail/valise/node/api"
)

// BackupKeys exports the organisation's keys, and makes them the newest keys file, as "valise backup keys" does.
func BackupKeys(ctx context.Context, admin *api.Admin) (api.KeysResponse, error) {
	resp, err := admin.NewKeysFile(ctx)
	if err != nil {
		return resp, err
	}
	_, err = admin.KeysFileStored(ctx, resp.File)
	return resp, err
}
