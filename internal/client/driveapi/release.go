package driveapi

import (
	"errors"
	"net/http"

	"github.com/valise-mail/valise/internal/base/release"
	"github.com/valise-mail/valise/node/api"
)

// ErrServerTooOld means that the server runs a release that this client does not support.
var ErrServerTooOld = errors.New("the server needs an upgrade to Valise " + release.Previous + " or later; ask its operator")

// isFromOldServer reports whether a response states a release before the previous one. A proxy's own responses state none.
func isFromOldServer(resp *http.Response) bool {
	stated := resp.Header.Get(api.ReleaseHeader)
	return stated != "" && release.IsTooOld(stated)
}
