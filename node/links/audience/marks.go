package audience

import (
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

// A Marker summarises audiences for lists. It reads only the links of the listed entries and of their enclosing folders.
type Marker struct{ reader *Reader }

// NewMarker returns a Marker for one snapshot of the ledger.
func NewMarker(tx authz.Reader, c Conditions) Marker {
	r := NewReader(tx, c)
	r.firstLinkOnly = true
	return Marker{r}
}

// Mark reports what outsiders can do with an entry.
func (m Marker) Mark(e drivetree.Entry) (api.Outsiders, error) {
	a, err := m.reader.Of(e)
	if err != nil {
		return api.Outsiders{}, err
	}
	mark := api.Outsiders{Read: a.outsidersCanRead(), Upload: slices.ContainsFunc(a.requests, (*Link).admitsOutsiders)}
	mark.ColleaguesOnly = len(a.readers) > 0 && !mark.Read
	for _, o := range a.Omissions {
		if !e.Folder || o.Reason != api.OmittedReceived { // a folder that receives files is itself served
			mark.Omitted = o.Reason
		}
	}
	return mark, nil
}

// OmittedFrom returns what existing links, or a new link to a folder, omit of the given entries inside that folder.
func OmittedFrom(tx authz.Reader, c Conditions, folder authz.FileID, entries []drivetree.Entry) ([]Omission, error) {
	r := NewReader(tx, c)
	r.firstLinkOnly = true
	r.assumedLink = folder

	var omissions []Omission
	for _, e := range entries {
		a, err := r.Of(e)
		if err != nil {
			return nil, err
		}
		omissions = append(omissions, a.Omissions...)
	}
	return omissions, nil
}
