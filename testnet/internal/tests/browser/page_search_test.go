//go:build external

package browser

import (
	"os"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

func TestSearchShowsPassagesAndMessages(t *testing.T) {
	t.Parallel()
	axe, err := os.ReadFile(proctest.InstalledPath(t, "VALISE_AXE"))
	must.OK(t, err)
	u := newPageUser(t, testnet.Config{})
	const terms = "The work starts in June. Terms of payment: 30 days after the invoice, without any deduction. "
	quote := u.put(u.drive, "Quotes/Devis été.txt", strings.Repeat(terms, 5))
	u.put(u.drive, "Notes.txt", "🧾 <img src=x> Payment 本合同自双方签字之日起生效")
	u.put(u.drive, "Payments.docx", "damaged")
	u.post(u.drive, "letters", api.Message{To: []string{"Purchasing <p@example.net>"}, Subject: "Harbour Street", Files: []string{quote.ID}})
	u.logIn(pageAddress)

	u.visit("search?q=payment")
	u.waitUntil(`document.querySelectorAll('#files .match').length === 2`)
	u.waitUntil(`document.querySelector('#files tbody a').textContent === 'Payments.docx'`)
	u.WaitForText("1 file could not be fully indexed")
	u.WaitForText("<img src=x>")
	u.WaitForText("To Purchasing · Harbour Street")
	u.waitUntil(`[...document.querySelectorAll('mark')].every(m => m.textContent.toLowerCase() === 'payment')`)
	for name, width := range map[string]int{"search-wide": 1280, "search-phone": 390} {
		u.resize(width)
		u.checkLayout(axe, name)
	}

	u.resize(1280)
	u.click("Actions for Payments.docx", "Versions and details")
	u.WaitForText("The file may be damaged")

	u.visit("search?q=payment&person=purchasing")
	u.WaitForText("Harbour Street")
	u.waitUntil(`document.querySelectorAll('#files .match').length === 1`)
	u.click("Show these files")
	u.waitUntil(`document.querySelector('#files .match')?.textContent.includes('may be damaged') ?? false`)
	for name, width := range map[string]int{"search-unread-wide": 1280, "search-unread-phone": 390} {
		u.resize(width)
		u.waitUntil(`(m => m.getBoundingClientRect().bottom <= m.parentNode.getBoundingClientRect().bottom)(document.querySelector('#files .match'))`)
		u.checkLayout(axe, name)
	}
}
