package search

import (
	"github.com/valise-mail/valise/node/internal/drive/search/extract"
	"github.com/valise-mail/valise/node/internal/drive/search/indexer"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
)

const (
	stateSearchable = "searchable"
	statePending    = "pending"
)

// finalStates has the state of each outcome that this node cannot improve.
var finalStates = [extract.MaxOutcome + 1]string{
	extract.Complete: stateSearchable, extract.Partial: "partial", extract.PartlyScanned: "partial",
	extract.NotRead: "no_converter", extract.AwaitsConverter: "no_converter", extract.NoConverter: "no_converter",
	extract.NoText: "no_text", extract.Scanned: "no_text", extract.Encrypted: "encrypted", extract.Damaged: "damaged",
	extract.TooLarge: "too_large", extract.UnsupportedParts: "unsupported",
}

// StateOf returns the value for apitypes.Searchability.State.
func (s *Service) StateOf(file drivetree.Entry) string {
	if !s.Indexer.IsEnabled() {
		return "disabled"
	}
	key := indexer.KeyOf(file)
	return stateOf(key.Format, s.Indexer.Index.Outcome(key.ID()))
}

func stateOf(format extract.Format, outcome extract.Outcome) string {
	if format == extract.Unsupported {
		return "unsupported"
	}
	if _, canRun := extract.NextPass(format, outcome); canRun {
		return statePending
	}
	return finalStates[outcome]
}
