package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/valise-mail/valise/internal/client/credentials"
	"github.com/valise-mail/valise/node/api"
)

var (
	keepField   = regexp.MustCompile(`name="keep" value="([^"]+)"`)
	secretField = regexp.MustCompile(`<code class="secret">([^<]*)</code>`)
)

// loginDevice implements "logindevice DIR ADDRESS", which has the effect of "valise login" for an account on the node
// in DIR.
func loginDevice(ts *testscript.TestScript, _ bool, args []string) {
	nodeDir, email := ts.MkAbs(args[0]), args[1]
	invitation, err := api.Dial(nodeDir).InviteAccount(context.Background(), api.InviteAccountRequest{Account: email})
	ts.Check(err)
	login := acceptInvitation(ts.Check, invitation.Link)
	login.Email = email
	ts.Check(saveLogin(ts.Getenv("XDG_CONFIG_HOME"), login))
}

// acceptInvitation sets a password, and creates a token on the devices page. check must end the test for an error.
func acceptInvitation(check func(error), link string) credentials.Login {
	jar, err := cookiejar.New(nil)
	check(err)
	browser := &http.Client{Jar: jar}

	readPage := func(resp *http.Response, err error) string {
		check(err)
		defer resp.Body.Close()
		page, err := io.ReadAll(resp.Body)
		check(err)
		return string(page)
	}

	find := func(pattern *regexp.Regexp, page string) string {
		match := pattern.FindStringSubmatch(page)
		if match == nil {
			check(fmt.Errorf("%s is not in\n%s", pattern, page))
		}
		return match[1]
	}

	// Accept the invitation by setting a password. Ticking the "keep" box keeps the existing credential.
	invitationPage := readPage(browser.Get(link))
	readPage(browser.PostForm(link, url.Values{
		"password": {"four words of mine"},
		"keep":     {find(keepField, invitationPage)},
	}))

	// Create a token.
	site, _, _ := strings.Cut(link, "/invitation/")
	devicesPage := readPage(browser.PostForm(site+"/account/devices", url.Values{"label": {"script"}}))
	return credentials.Login{Site: site, Token: find(secretField, devicesPage)}
}

// saveLogin stores a login where the client looks for it. credentials.Save would use the developer's keyring.
func saveLogin(configHome string, login credentials.Login) error {
	data, err := json.Marshal(login)
	file := filepath.Join(configHome, "valise", "login.json")
	return errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, data, 0o600))
}
