package filerecords

import (
	"bytes"
	"errors"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

// This file protects the live links of a file that a WebDAV client saves in several steps.

// PinBeforeReuse pins all live links of a file, because its next version may be another document under the same name.
func PinBeforeReuse(tx authz.ReadWriter, id authz.FileID, actor drivetree.Actor) error {
	f, err := loadFile(tx, id)
	if err != nil {
		return err
	}
	unknown := Content{Attributes: drivetree.Attributes{Recreated: true}}
	return pinLinks(tx, f.file(id), &saving{unknown, actor})
}

// MarkPlaceholder records that a version is the empty file that a client creates before it uploads the content.
func MarkPlaceholder(tx authz.ReadWriter, id authz.FileID, number uint32) error {
	return changeVersion(tx, id, number, func(r *versionRecord) { r.Placeholder = true })
}

// LiveVersion returns the version that a live link serves. That is the newest, unless it is a placeholder that has replaced
// a version which the link served.
func LiveVersion(tx authz.Reader, granted authz.GrantFile, newest Version) (Version, error) {
	if !newest.placeholder || granted.LiveSince == 0 || newest.Number <= granted.LiveSince {
		return newest, nil
	}
	previous, err := loadVersion(tx, granted.File, newest.Number-1)
	if errors.Is(err, ErrNoVersion) {
		return newest, nil
	}
	if err != nil {
		return Version{}, err
	}
	if !granted.Withdrawn.IsZero() && bytes.Equal(previous.Root.Bytes(), granted.Root) {
		return newest, nil
	}
	return previous, nil
}
