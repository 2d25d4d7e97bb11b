package driveview

import (
	"fmt"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
)

// CheckReadable checks that the caller may read a file, which may be in the trash, and returns the file's drive.
func CheckReadable(tx authz.Reader, caller authtypes.Caller, file string) (owner authz.AccountID, err error) {
	id := authz.FileID(file)
	record, _, err := filerecords.NewestIncludingTrash(tx, id)
	if err != nil {
		return record.Account, err
	}
	if drivetree.ContentRight(tx, caller.Account, drivetree.Resource{Drive: record.Account, ID: id}) == NoRight {
		if e, err := Of(tx, caller).Find(id); err == nil && e.Withheld {
			return record.Account, fmt.Errorf("%q: %w", e.Name, drivetree.ErrWithheld)
		}
		return record.Account, fmt.Errorf("file %s: %w", file, filerecords.ErrNoFile)
	}
	if caller.Folder == "" {
		err = drivetree.CheckNotInTransfer(tx, id) // its versions may not be hidden yet
	} else { // the caller's token is restricted to a folder, which must contain the file
		_, err = Of(tx, caller).Find(id)
	}
	return record.Account, err
}

// AccessCheckInterval is how often a download checks that the user still has access to the file.
const AccessCheckInterval = 250 * time.Millisecond
