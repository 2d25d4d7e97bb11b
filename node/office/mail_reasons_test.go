package office

import (
	"testing"

	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/node/web"
)

func TestMailReasonsMatchThoseOfTheCommands(t *testing.T) {
	t.Parallel()
	for _, reason := range mailreport.Reasons() {
		if got := reasonText(web.English, reason); reasonMessages[reason] == "" || got != reason.Sentence() {
			t.Errorf("%s: got %q from key %q, want %q", reason, got, reasonMessages[reason], reason.Sentence())
		}
	}
}
