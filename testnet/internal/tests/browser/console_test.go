//go:build external

package browser

import (
	"testing"
	"time"

	"github.com/valise-mail/valise/testnet"
)

// An administrator finds the console on a phone, corrects a rejected form, and later has to log in again.
func TestConsoleNavigationAndForms(t *testing.T) {
	t.Parallel()
	u := newAdministrator(t, testnet.Config{})
	u.setRoles("administrator,auditor")
	u.resize(390)
	u.click("More pages", "Administration", "Menu")
	u.checkLayout(u.axe, "console-menu")
	u.click("Settings")
	u.Type("#name", "Example Ltd")
	u.Type("#colour", "blue\n")
	u.WaitForText("Accent colour: Enter a hexadecimal colour")
	u.waitUntil(`document.activeElement.name === 'colour' && $('#name').value === 'Example Ltd'`)
	u.checkView("settings-error")

	u.checkPage("partners-empty", "/partners")
	u.checkPage("audit", "/audit?account="+pageAddress)

	u.cluster.Host(0).AdvanceClock(2 * time.Hour)
	u.checkPage("settings-old-login", "/settings")
	u.click("Log in again to make changes")
	u.Run(`document.querySelector('[name=address]').value = '` + pageAddress + `'`)
	u.Type("[name=password]", "four words of mine\n")
	u.click("Save policy")
	u.WaitForText("Your changes have been saved")
	u.click("My files")
	u.Element("#files")
}
