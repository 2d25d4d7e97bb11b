package authtypes

import "github.com/valise-mail/valise/internal/base/errkind"

// ErrReauthRequired is returned if an operation requires a more recent login.
var ErrReauthRequired = errkind.Errorf(errkind.Forbidden, "this operation requires a recent login")

// WelcomePath is the page that shows a user how to send files and connect devices.
const WelcomePath = "/get-started"
