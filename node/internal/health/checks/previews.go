package checks

import (
	"github.com/valise-mail/valise/internal/types/apitypes"
)

// Previews describes the document converters that work on a node.
type Previews struct{ PDF, Office bool }

// finding names the missing converters. They are optional, so their absence is not a warning that would be emailed.
func (p Previews) finding() apitypes.Finding {
	subj := subject{check: "previews"}
	switch {
	case !p.PDF:
		return subj.good("PDF and office previews are off: they need poppler-utils, LibreOffice, " +
			`and bubblewrap with user namespaces; see "Enable document previews" in the manual`)
	case !p.Office:
		return subj.good("office previews are off: they need LibreOffice; PDF previews are on")
	}
	return subj.good("PDF and office previews are on")
}
