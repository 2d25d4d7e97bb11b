package sharing

import (
	"fmt"
	"net/http"
	"regexp"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

func TestAttachmentIsFoundByItsRecipientsName(t *testing.T) {
	s := start(t)
	rest := regexp.MustCompile(`(?m)^(From|To): .*\n`).ReplaceAll(clustertest.Message("quote.bin", make([]byte, 1<<20)), nil)
	message := fmt.Appendf(nil, "From: %s\r\nTo: =?iso-8859-1?q?Soci=E9t=E9?= <s@example.net>\r\n%s", s.ann.Address, rest)
	must.OK(t, s.Send(s.ctx, 0, s.ann.User, []string{"s@example.net"}, message))
	s.ann.call("GET search?content=1&q=societe", nil).want(http.StatusOK, "quote.bin", "Société")
	s.ann.browser.page(s.app("/drive/search?q=societe")).want(http.StatusOK, "To Société <s@example.net>")
}
