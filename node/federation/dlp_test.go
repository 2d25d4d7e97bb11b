package federation

import (
	"net/http"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/icaptest"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/federation/protocol"
)

func TestPartnerGetsOnlyFilesThatHavePassedDLP(t *testing.T) {
	t.Parallel()
	a, b := startPartners(t)
	clean, marked := a.share([]byte("clean"), api.Terms{}), a.share([]byte(icaptest.Mark), api.Terms{})
	folder := a.shareFolder(map[string]string{"a.txt": "also " + icaptest.Mark})
	visitor := b.newReader()
	visitor.get(b.relayed(a, marked)).wantContent([]byte(icaptest.Mark)) // the partner now has its blocks

	scanner := icaptest.Start(t)
	must.Value[api.DLP](t)(a.admin().DLP(a.ctx, api.DLPRequest{URL: scanner.URL, MaxSize: icaptest.Limit}, func(api.ScannerTest) error { return nil }))
	release := scanner.Hold(t)
	visitor.page(b.relayed(a, clean)).want(http.StatusServiceUnavailable, "Being checked")
	release()
	visitor.get(b.relayed(a, clean)).wantContent([]byte("clean"))

	for _, link := range []string{marked, folder + "/a.txt", folder + "?dl=1"} {
		visitor.get(b.relayed(a, link)).want(http.StatusForbidden, "data loss prevention")
	}
	request := protocol.OpenRequest{Link: parseLink(t, marked), WantKey: true, ForScan: true}
	wantError(t, "asking for the key", b.clientFor(a).Call(a.ctx, protocol.OpOpen, request, new(protocol.File)), linktypes.ErrBlocked)
}
