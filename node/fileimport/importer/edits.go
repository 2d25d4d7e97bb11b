package importer

import (
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"slices"
)

// A proposal has the checksums of the rows that Propose derived from the source. A plan stores them, so that any other row is known
// to be the operator's edit, and a missing one their deletion.
type proposal map[string]bool

func (p Plan) proposal() proposal {
	if i := slices.IndexFunc(p, func(r *Row) bool { return r.Type == typeManager }); i >= 0 {
		return p[i].proposal
	}
	return nil
}

// ReusableFor returns the part of the plan that can be carried into a new one for a source. That is only the names if the plan is for
// another source, or has no proposal, because all its rows would then count as edits.
func (p Plan) ReusableFor(root string) Plan {
	if len(p.proposal()) > 0 && slices.ContainsFunc(p, func(r *Row) bool { return r.Type == typeManager && r.Source == root }) {
		return p
	}
	return slices.DeleteFunc(slices.Clone(p), func(r *Row) bool { return r.Type != typeName })
}

// checksum omits the name and the quota of a shared folder, so that its members still follow the source if only those were edited.
func (r *Row) checksum() string {
	destination := r.Destination
	if r.Type == typeShared || r.Type == typeManager {
		destination = ""
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q %t", r.Type, r.Source, destination, r.memberList(), r.Widen))
	return "r" + base32.StdEncoding.EncodeToString(sum[:10])[:11] // the letter keeps a spreadsheet from reading a number
}

// subject returns what a row is about. A plan has one row for each.
func (r *Row) subject() string {
	if r.Type == typeManager {
		return typeManager
	}
	return r.Source
}

// withEditsOf applies the edits of an earlier plan, whose rows have been matched, to a newly proposed one.
func (p Plan) withEditsOf(earlier Plan) (merged Plan) {
	previous, current := earlier.proposal(), proposal{}
	earlierRows := map[string]*Row{}
	for _, row := range earlier {
		earlierRows[row.subject()] = row
	}
	for _, row := range p {
		current[row.checksum()] = true
		old := earlierRows[row.subject()]
		delete(earlierRows, row.subject())
		switch {
		case old != nil && !old.isProposed:
			delete(current, old.checksum()) // it stays an edit, even if it equals the proposal
			old.Files = row.Files
			old.Bytes = row.Bytes
			old.note("your edit")
			if old.Widen && len(previous) > 0 && !previous[row.checksum()] { // the operator has accepted another difference
				old.Widen = false
				old.note(`its permissions in the source have changed, so confirm "widen" again`)
			}
			if old.checksum() != row.checksum() {
				old.note("proposed: %s %s", row.Type, row.memberList())
			}
			merged = append(merged, old)
		case old != nil || !previous[row.checksum()] || row.Type == typeName || row.Type == typeManager:
			merged = append(merged, row)
		}
	}
	for _, row := range earlier {
		if earlierRows[row.subject()] == row && !row.isProposed {
			row.Files = 0
			row.note("your edit")
			merged = append(merged, row)
		}
	}
	merged[0].proposal = current // the manager's row
	return merged
}
