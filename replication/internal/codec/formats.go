package codec

import "errors"

// The log formats. A new operation or entry version gets the next number. Nothing above the ledger's active format is
// proposed.
const (
	FormatFirst   = 1 // entries of version 1 with operations 1 to 3
	FormatBounded = 2 // operation 4: Add with bounds
	FormatAppend  = 3 // operation 5: Append

	// FormatLinkSettings adds no operation. It shows that all servers enforce link passwords and the sharing policy.
	FormatLinkSettings = 4

	FormatLatest = FormatLinkSettings
)

// ErrNewerVersion means that a record, entry or snapshot requires a newer release.
var ErrNewerVersion = errors.New("written by a newer version")
