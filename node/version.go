package node

import "github.com/valise-mail/valise/internal/base/release"

// Version is the release version of Valise.
const Version = release.Version
