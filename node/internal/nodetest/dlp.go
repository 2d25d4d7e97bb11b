package nodetest

import (
	"testing"

	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/internal/testutil/icaptest"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
)

// ChangeDLP changes the settings for data loss prevention.
func ChangeDLP(t testing.TB, n *Node, r api.DLPRequest) error {
	_, err := n.Admin().DLP(t.Context(), r, func(api.ScannerTest) error { return nil })
	return err
}

// TurnOnDLP lets a scanner block the files that contain icaptest.Mark. Files above icap.MinSizeLimit cannot be scanned.
func TurnOnDLP(t testing.TB, n *Node, scanner *icaptest.Server) {
	t.Helper()
	must.OK(t, ChangeDLP(t, n, api.DLPRequest{URL: scanner.URL, MaxSize: icap.MinSizeLimit}))
	scanner.Scans()
}
