package apptest

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A Browser is one browser window with a profile of its own, controlled through W3C WebDriver.
type Browser struct {
	T           testing.TB
	URL         string // base URL of the WebDriver session
	HasDevTools bool   // it accepts commands of the Chrome DevTools Protocol
}

// newSession starts a browser, and stops it when the test ends.
func newSession(t testing.TB, driverURL string, capabilities map[string]any) *Browser {
	t.Helper()
	var session struct {
		SessionID string `json:"sessionId"`
	}
	window := &Browser{T: t, URL: driverURL}
	window.Do(http.MethodPost, "/session", map[string]any{
		"capabilities": map[string]any{"alwaysMatch": capabilities},
	}, &session)
	window.URL += "/session/" + session.SessionID

	t.Cleanup(func() { // deleting the session stops the browser's processes
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		r, _ := http.NewRequestWithContext(ctx, http.MethodDelete, window.URL, nil)
		if resp, err := NoKeepAliveClient.Do(r); err == nil {
			resp.Body.Close()
		}
	})
	return window
}

// commandTimeout makes a browser that hangs fail its own test, rather than the whole package.
const commandTimeout = 3 * time.Minute

// Try sends one WebDriver command with in as its JSON body, and decodes the result into out. Either may be nil.
func (c *Browser) Try(method, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	if in == nil {
		body = nil
	}

	ctx, cancel := context.WithTimeout(c.T.Context(), commandTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, c.URL+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := NoKeepAliveClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}

	var response struct{ Value json.RawMessage }
	if err := json.Unmarshal(data, &response); err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %s: %.500s", method, path, resp.Status, data)
	}
	if out == nil {
		return nil
	}
	return json.Unmarshal(response.Value, out)
}

// Do sends one WebDriver command, and ends the test if it fails.
func (c *Browser) Do(method, path string, in, out any) {
	c.T.Helper()
	if err := c.Try(method, path, in, out); err != nil {
		c.T.Fatal(err)
	}
}

// Open navigates to a URL.
func (c *Browser) Open(url string) {
	c.T.Helper()
	c.Do(http.MethodPost, "/url", map[string]string{"url": url}, nil)
}

// Run runs a script in the page, regardless of its content security policy, and returns the result.
func (c *Browser) Run(script string) (out any) {
	c.T.Helper()
	c.Do(http.MethodPost, "/execute/sync", map[string]any{"script": script, "args": []any{}}, &out)
	return out
}

// Element waits for the first element that matches, and returns its WebDriver ID.
func (c *Browser) Element(css string) string {
	c.T.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for {
		var found map[string]string
		err := c.Try(http.MethodPost, "/element", map[string]string{"using": "css selector", "value": css}, &found)
		// WebDriver returns the ID as the only value of an object.
		for _, id := range found {
			return id
		}
		if time.Now().After(deadline) {
			c.T.Fatalf("no %s: %v\n%s", css, err, c.Text())
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// Act calls action. If that submits a form, Act waits until the browser leaves the page, because the text that the test
// expects next may also be on the old page. The wait is limited, since a download leaves the page in place.
func (c *Browser) Act(action func()) {
	c.T.Helper()
	// Install a listener, once per page, that sets window.leaving when a form is posted in this window.
	c.Run(`window.leaving = false; window.watched ??= !addEventListener('submit', ` +
		`e => { window.leaving = !e.defaultPrevented && e.target.matches('[method=post]:not([target])') })`)
	action()

	script := map[string]any{"script": "return window.leaving === true", "args": []any{}}
	deadline := time.Now().Add(10 * time.Second)
	for time.Now().Before(deadline) {
		var leaving bool // unset on the next page
		if err := c.Try(http.MethodPost, "/execute/sync", script, &leaving); err != nil || !leaving {
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
	c.T.Log("the page did not change after a form was submitted")
}

// Click clicks an element.
func (c *Browser) Click(css string) {
	c.T.Helper()
	element := c.Element(css)
	c.Act(func() { c.Do(http.MethodPost, "/element/"+element+"/click", map[string]any{}, nil) })
}

// Download clicks a button that starts a download and leaves the page in place.
func (c *Browser) Download(css string) {
	c.T.Helper()
	c.Do(http.MethodPost, "/element/"+c.Element(css)+"/click", map[string]any{}, nil)
}

// LogOut logs the user out.
func (c *Browser) LogOut() {
	c.T.Helper()
	c.Click(`form[action="/logout"] button`)
	c.Element(`html:not(:has(form[action="/logout"])) main`)
}

// Confirm clicks a button that asks for confirmation, and confirms. The pages show such a question in a <details
// class="sure"> element, and css must match something inside it.
func (c *Browser) Confirm(css string) {
	c.T.Helper()
	c.Click("details.sure:has(" + css + ") summary")
	c.Click("details.sure:has(" + css + ") button")
}

// Type types text into an element.
func (c *Browser) Type(css, text string) {
	c.T.Helper()
	element := c.Element(css)
	c.Act(func() { c.Do(http.MethodPost, "/element/"+element+"/value", map[string]string{"text": text}, nil) })
}

// Keys types text into the element that has the focus.
func (c *Browser) Keys(text string) {
	c.T.Helper()
	for _, key := range text {
		var active map[string]string
		c.Do(http.MethodGet, "/element/active", nil, &active)
		// As in Element, the map has a single value, which is the element's ID.
		for _, id := range active {
			c.Do(http.MethodPost, "/element/"+id+"/value", map[string]string{"text": string(key)}, nil)
		}
	}
}

// Text returns the page's visible text.
func (c *Browser) Text() string {
	c.T.Helper()
	s, _ := c.Run("return document.body.innerText").(string)
	return s
}

// WaitForText waits until the page contains the text.
func (c *Browser) WaitForText(text string) {
	c.T.Helper()
	deadline := time.Now().Add(30 * time.Second)
	shown := func() bool {
		var page string
		script := map[string]any{"script": "return document.body.innerText", "args": []any{}}
		// The script can fail while a page refreshes itself.
		return c.Try(http.MethodPost, "/execute/sync", script, &page) == nil && strings.Contains(page, text)
	}
	for !shown() {
		if time.Now().After(deadline) {
			c.T.Fatalf("the page does not contain %q:\n%s", text, c.Text())
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// Screenshot saves the whole page as NAME.png in the folder that VALISE_PICTURES names, if that is set.
func (c *Browser) Screenshot(name string) {
	c.T.Helper()
	dir := os.Getenv("VALISE_PICTURES")
	if dir == "" {
		return
	}

	var shot struct{ Data string }
	if c.HasDevTools {
		c.Do(http.MethodPost, "/goog/cdp/execute", map[string]any{
			"cmd":    "Page.captureScreenshot",
			"params": map[string]any{"captureBeyondViewport": true},
		}, &shot)
	} else {
		c.Do(http.MethodGet, "/screenshot", nil, &shot.Data)
	}
	data, err := base64.StdEncoding.DecodeString(shot.Data)
	if err != nil {
		c.T.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, name+".png"), data, 0o600); err != nil {
		c.T.Fatal(err)
	}
}

// UseDarkMode makes a Chromium window prefer a dark colour scheme.
func (c *Browser) UseDarkMode() {
	c.T.Helper()
	features := []map[string]string{{"name": "prefers-color-scheme", "value": "dark"}}
	c.Do(http.MethodPost, "/goog/cdp/execute", map[string]any{
		"cmd":    "Emulation.setEmulatedMedia",
		"params": map[string]any{"features": features},
	}, nil)
}

// AccessibilityProblems runs axe-core, whose script is source, and returns the violations.
func (c *Browser) AccessibilityProblems(source []byte) (found []string) {
	c.T.Helper()
	const runAxe = `
axe.run({iframes: false}).then(
	r => done(r.violations.map(v => v.help + ": " + v.nodes.map(n => n.html + " " + n.failureSummary).join("\n"))),
	e => done([String(e)]))`
	script := "const done = arguments[0]\n" + string(source) + runAxe
	c.Do(http.MethodPost, "/execute/async", map[string]any{"args": []any{}, "script": script}, &found)
	return found
}

// OpenAccount opens "My account" on the current server.
func (c *Browser) OpenAccount() {
	c.Open(fmt.Sprint(c.Run("return location.origin"), "/account"))
}
