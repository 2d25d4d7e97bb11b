//go:build !unix

package backup

import "github.com/cockroachdb/pebble/v2/vfs"

func (folder) giveToOwner(vfs.File, string) {}
