package console

import (
	"testing"

	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/mailreport"
)

func TestCausesOfHeldMailMatchThoseOfTheCommands(t *testing.T) {
	t.Parallel()
	for _, cause := range mailreport.Causes() {
		if got := causeText(i18n.English, cause); causeMessages[cause] == "" || got != cause.Sentence() {
			t.Errorf("%s: got %q from key %q, want %q", cause, got, causeMessages[cause], cause.Sentence())
		}
	}
}

func TestMailReasonsMatchThoseOfTheCommands(t *testing.T) {
	t.Parallel()
	for _, reason := range mailreport.Reasons() {
		if got := reasonText(i18n.English, reason); reasonMessages[reason] == "" || got != reason.Sentence() {
			t.Errorf("%s: got %q from key %q, want %q", reason, got, reasonMessages[reason], reason.Sentence())
		}
	}
}
