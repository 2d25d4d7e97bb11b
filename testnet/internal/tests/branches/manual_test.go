//go:build long || external

package branches

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// manualSection returns the text under a heading of docs/admin/branches.md.
func manualSection(t *testing.T, heading string) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(proctest.SourceRoot(), "docs", "admin", "branches.md"))
	must.OK(t, err)
	_, rest, found := strings.Cut(string(page), "\n## "+heading+"\n")
	if !found {
		t.Fatalf("the manual has no section %q", heading)
	}
	section, _, _ := strings.Cut(rest, "\n## ")
	return section
}

// codeBlocks returns the fenced blocks of one language.
func codeBlocks(text, language string) (blocks []string) {
	const fence = "```"
	for _, rest := range strings.Split(text, fence+language+"\n")[1:] {
		block, _, _ := strings.Cut(rest, fence)
		blocks = append(blocks, strings.TrimRight(block, " "))
	}
	return blocks
}
