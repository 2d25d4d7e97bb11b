// Package apptest controls third-party desktop apps in tests: Chromium, Thunderbird and LibreOffice.
package apptest

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// A ChromeDriver is a running chromedriver, which controls browsers through W3C WebDriver.
type ChromeDriver struct{ url string }

// NoKeepAliveClient keeps no idle connections. A cluster's final check would report their goroutines as leaked.
var NoKeepAliveClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// StartChromeDriver starts chromedriver, and stops it when the test ends.
func StartChromeDriver(t testing.TB) *ChromeDriver {
	t.Helper()
	driverPath, err := exec.LookPath("chromedriver")
	if err != nil {
		t.Fatal("chromedriver is not installed: Debian's package is chromium-driver")
	}
	for range 2 { // the port that it picks for one IP version may be in use for the other
		if driver := startDriver(t, driverPath); driver != nil {
			return driver
		}
	}
	t.Fatal("chromedriver exited")
	return nil
}

// startDriver returns nil if chromedriver exits at once.
func startDriver(t testing.TB, driverPath string) *ChromeDriver {
	t.Helper()
	cmd := exec.Command(driverPath, "--port=0")
	cmd.Env = append(os.Environ(), "HOME="+t.TempDir())   // Chromium writes there regardless of its profile
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that its children can be killed with it
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	outputDone := make(chan struct{})
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
		<-outputDone
	})

	// chromedriver prints the port that it has chosen.
	port := make(chan string, 1)
	go func() {
		defer close(outputDone)
		portPattern := regexp.MustCompile(`successfully on port (\d+)`)
		lines := bufio.NewScanner(out)
		for lines.Scan() {
			if m := portPattern.FindStringSubmatch(lines.Text()); m != nil {
				port <- m[1]
			}
		}
	}()

	select {
	case p := <-port:
		return &ChromeDriver{"http://127.0.0.1:" + p}
	case <-outputDone:
	case <-time.After(time.Minute):
		t.Fatal("timed out waiting for chromedriver to start")
	}
	return nil
}

// A Chromium is one browser window with a profile of its own.
type Chromium struct {
	T   testing.TB
	URL string // base URL of the WebDriver session
}

// Phone opens a window with the screen size of a phone.
func (d *ChromeDriver) Phone(t testing.TB, lang string) *Chromium {
	t.Helper()
	return d.Window(t, lang, map[string]any{
		"mobileEmulation": map[string]any{"deviceMetrics": map[string]any{"width": 390, "height": 844, "pixelRatio": 2}},
	})
}

// Window opens a window with these Chromium options.
func (d *ChromeDriver) Window(t testing.TB, lang string, options map[string]any) *Chromium {
	t.Helper()
	options["args"] = []string{
		"--headless",
		"--no-sandbox",
		"--disable-gpu",
		"--disable-quic",
		"--no-first-run",
		"--disable-background-networking",
		"--disable-component-update",
		"--disable-sync",
		"--window-size=1280,900",
		"--user-data-dir=" + t.TempDir(),
		"--accept-lang=" + lang,
		"--host-resolver-rules=MAP *.example.test 127.0.0.1",
	}

	var session struct {
		SessionID string `json:"sessionId"`
	}
	window := &Chromium{t, d.url}
	window.Do(http.MethodPost, "/session", map[string]any{
		"capabilities": map[string]any{
			"alwaysMatch": map[string]any{"browserName": "chrome", "goog:chromeOptions": options},
		},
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

// Try sends one WebDriver command with in as its JSON body, and decodes the result into out. Either may be nil.
func (c *Chromium) Try(method, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	if in == nil {
		body = nil
	}

	r, err := http.NewRequestWithContext(c.T.Context(), method, c.URL+path, bytes.NewReader(body))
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
func (c *Chromium) Do(method, path string, in, out any) {
	c.T.Helper()
	if err := c.Try(method, path, in, out); err != nil {
		c.T.Fatal(err)
	}
}

// Open navigates to a URL.
func (c *Chromium) Open(url string) {
	c.T.Helper()
	c.Do(http.MethodPost, "/url", map[string]string{"url": url}, nil)
}

// Run runs a script in the page, regardless of its content security policy, and returns the result.
func (c *Chromium) Run(script string) (out any) {
	c.T.Helper()
	c.Do(http.MethodPost, "/execute/sync", map[string]any{"script": script, "args": []any{}}, &out)
	return out
}

// Element waits for the first element that matches, and returns its WebDriver ID.
func (c *Chromium) Element(css string) string {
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
func (c *Chromium) Act(action func()) {
	c.T.Helper()
	// Install a listener, once per page, that sets window.leaving when a form is posted in this window.
	c.Run(`window.leaving = false; window.watched ??= !addEventListener('submit', ` +
		`e => { leaving = !e.defaultPrevented && e.target.matches('[method=post]:not([target])') })`)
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
func (c *Chromium) Click(css string) {
	c.T.Helper()
	element := c.Element(css)
	c.Act(func() { c.Do(http.MethodPost, "/element/"+element+"/click", map[string]any{}, nil) })
}

// Download clicks a button that starts a download and leaves the page in place.
func (c *Chromium) Download(css string) {
	c.T.Helper()
	c.Do(http.MethodPost, "/element/"+c.Element(css)+"/click", map[string]any{}, nil)
}

// LogOut logs the user out.
func (c *Chromium) LogOut() {
	c.T.Helper()
	c.Click(`form[action="/logout"] button`)
	c.Element(`html:not(:has(form[action="/logout"])) main`)
}

// Confirm clicks a button that asks for confirmation, and confirms. The pages show such a question in a <details
// class="sure"> element, and css must match something inside it.
func (c *Chromium) Confirm(css string) {
	c.T.Helper()
	c.Click("details.sure:has(" + css + ") summary")
	c.Click("details.sure:has(" + css + ") button")
}

// Type types text into an element.
func (c *Chromium) Type(css, text string) {
	c.T.Helper()
	element := c.Element(css)
	c.Act(func() { c.Do(http.MethodPost, "/element/"+element+"/value", map[string]string{"text": text}, nil) })
}

// Keys types text into the element that has the focus.
func (c *Chromium) Keys(text string) {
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
func (c *Chromium) Text() string {
	c.T.Helper()
	s, _ := c.Run("return document.body.innerText").(string)
	return s
}

// WaitForText waits until the page contains the text.
func (c *Chromium) WaitForText(text string) {
	c.T.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for !strings.Contains(c.Text(), text) {
		if time.Now().After(deadline) {
			c.T.Fatalf("the page does not contain %q:\n%s", text, c.Text())
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// Screenshot saves the whole page as NAME.png in the folder that VALISE_PICTURES names, if that is set.
func (c *Chromium) Screenshot(name string) {
	c.T.Helper()
	dir := os.Getenv("VALISE_PICTURES")
	if dir == "" {
		return
	}

	var shot struct{ Data string }
	c.Do(http.MethodPost, "/goog/cdp/execute", map[string]any{
		"cmd":    "Page.captureScreenshot",
		"params": map[string]any{"captureBeyondViewport": true},
	}, &shot)
	data, err := base64.StdEncoding.DecodeString(shot.Data)
	if err != nil {
		c.T.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, name+".png"), data, 0o600); err != nil {
		c.T.Fatal(err)
	}
}

// UseDarkMode makes the window prefer a dark colour scheme.
func (c *Chromium) UseDarkMode() {
	c.T.Helper()
	features := []map[string]string{{"name": "prefers-color-scheme", "value": "dark"}}
	c.Do(http.MethodPost, "/goog/cdp/execute", map[string]any{
		"cmd":    "Emulation.setEmulatedMedia",
		"params": map[string]any{"features": features},
	}, nil)
}

// AccessibilityProblems runs axe-core, whose script is source, and returns the violations.
func (c *Chromium) AccessibilityProblems(source []byte) (found []string) {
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
func (c *Chromium) OpenAccount() {
	c.Open(fmt.Sprint(c.Run("return location.origin"), "/account"))
}
