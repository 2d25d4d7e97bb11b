package testnet

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"

	"github.com/valise-mail/valise/node/api"
)

// A DemoLogin opens the drive of the demo's user in a browser.
type DemoLogin struct {
	URL      string
	Email    string
	Password string
}

const demoWelcome = `Welcome to Valise

Some things to try:

- Drag files from your desktop onto the list to upload them.
- Share a file, and open the link in a private browser window.
- Look at the versions of Projects/Budget.csv, and restore the older one.
- Search for "foundation", which is a word in that file.
- Delete a file, and restore it from the trash.

The folder Attachments has the files that you sent by email.
`

// AddSampleFiles gives the demo's user a random password, and uploads sample files to their drive. It
// replaces the app password in d.Person.
func (d *Demo) AddSampleFiles(ctx context.Context) (DemoLogin, error) {
	login, browser, err := d.setPassword(ctx)
	if err != nil {
		return DemoLogin{}, err
	}
	return login, uploadSamples(ctx, browser, d.Host(0).Node().AppOrigin()+"/api/v1/drive")
}

// setPassword gives the demo's user a random password, and returns a browser that is logged in.
func (d *Demo) setPassword(ctx context.Context) (DemoLogin, *http.Client, error) {
	origin := d.Host(0).Node().AppOrigin()
	login := DemoLogin{URL: origin + "/drive", Email: d.Person.Address, Password: strings.ToLower(rand.Text()[:16])}

	jar, err := cookiejar.New(nil)
	if err != nil {
		return DemoLogin{}, nil, err
	}
	browser := &http.Client{Jar: jar, Transport: &http.Transport{DisableKeepAlives: true}}
	if err := d.acceptInvitation(ctx, browser, login.Password); err != nil {
		return DemoLogin{}, nil, fmt.Errorf("set the password of %s: %w", login.Email, err)
	}
	return login, browser, nil
}

// uploadSamples creates the sample folders and files through the API at driveURL. browser must be logged in.
func uploadSamples(ctx context.Context, browser *http.Client, driveURL string) error {
	const folders = `{"steps": [{"make": "/Photos"}, {"make": "/Projects"}]}`
	err := sendBody(ctx, browser, http.MethodPost, driveURL, contentTypeHeader("application/json"), []byte(folders))
	if err != nil {
		return fmt.Errorf("create the sample folders: %w", err)
	}

	files := []struct {
		path    string
		content []byte
	}{
		{"Welcome.txt", []byte(demoWelcome)},
		{"Photos/Colours.png", samplePNG()},
		{"Projects/Site plan.pdf", samplePDF()},
		{"Projects/Budget.csv", []byte("Item,Cost\nSurvey,1200\nFoundation,18000\n")},
		{"Projects/Budget.csv", []byte("Item,Cost\nSurvey,1200\nFoundation,19500\nRoof,9400\n")}, // a second version
	}

	uploaded := map[string]bool{}
	for _, f := range files {
		header := http.Header{}
		if uploaded[f.path] {
			header.Set("If-Match", "*") // replaces the existing file
		}
		uploaded[f.path] = true
		target := driveURL + "?" + url.Values{"path": {f.path}}.Encode()
		if err := sendBody(ctx, browser, http.MethodPut, target, header, f.content); err != nil {
			return fmt.Errorf("upload the sample file %s: %w", f.path, err)
		}
	}
	return nil
}

// acceptInvitation sets the user's password as the invitation page does, which also logs the client in. That revokes
// the user's app password, so it creates a new one.
func (d *Demo) acceptInvitation(ctx context.Context, browser *http.Client, password string) error {
	link, err := d.invitationLink(ctx)
	if err != nil {
		return err
	}
	form := []byte(url.Values{"password": {password}}.Encode())
	err = sendBody(ctx, browser, http.MethodPost, link, contentTypeHeader("application/x-www-form-urlencoded"), form)
	if err != nil {
		return err
	}
	added, err := d.Host(0).Node().Admin().AddPassword(ctx, api.PasswordRequest{Account: d.Person.Address})
	d.Person.Password = added.AppPassword
	return err
}

func contentTypeHeader(contentType string) http.Header {
	return http.Header{"Content-Type": {contentType}}
}

// sendBody sends a request, and returns an error unless the final response has a status of 2xx.
func sendBody(ctx context.Context, client *http.Client, method, target string, header http.Header, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = header
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		detail, _ := io.ReadAll(io.LimitReader(resp.Body, 500)) // the status is reported in any case
		return fmt.Errorf("%s: %s", resp.Status, detail)
	}
	return nil
}
