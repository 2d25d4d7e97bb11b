package testnet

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

// browsers is a running chromedriver, which steers real browsers (W3C WebDriver).
type browsers struct{ url string }

// toDriver keeps no connection, whose goroutines a village would find left behind.
var toDriver = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// openBrowsers starts chromedriver for one test. Without Chromium the test is skipped, and in CI it fails.
func openBrowsers(t testing.TB) *browsers {
	t.Helper()
	name, err := exec.LookPath("chromedriver")
	if err != nil {
		if os.Getenv("CI") != "" {
			t.Fatal("chromedriver is not installed: Debian's package is chromium-driver")
		}
		t.Skip("chromedriver is not installed")
	}
	for range 2 { // the port it finds on one kind of address may be taken on the other
		if b := startDriver(t, name); b != nil {
			return b
		}
	}
	t.Fatal("chromedriver ended")
	return nil
}

// startDriver is nil where chromedriver ended by itself.
func startDriver(t testing.TB, name string) *browsers {
	t.Helper()
	cmd := exec.Command(name, "--port=0")
	cmd.Env = append(os.Environ(), "HOME="+t.TempDir())   // browsers write there, whatever profile they are given
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // with whatever it starts
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	read := make(chan struct{})
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
		<-read
	})
	port := make(chan string, 1)
	go func() {
		defer close(read)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if m := regexp.MustCompile(`successfully on port (\d+)`).FindStringSubmatch(lines.Text()); m != nil {
				port <- m[1]
			}
		}
	}()
	select {
	case p := <-port:
		return &browsers{"http://127.0.0.1:" + p}
	case <-read:
	case <-time.After(time.Minute):
		t.Fatal("chromedriver does not start")
	}
	return nil
}

// A chromium is one browser window with a profile of its own.
type chromium struct {
	t   testing.TB
	url string
}

// telephone is a window as small as a telephone's.
func (b *browsers) telephone(t testing.TB, lang string) *chromium {
	t.Helper()
	return b.window(t, lang, map[string]any{"mobileEmulation": map[string]any{"deviceMetrics": map[string]any{"width": 390, "height": 844, "pixelRatio": 2}}})
}

func (b *browsers) window(t testing.TB, lang string, options map[string]any) *chromium {
	t.Helper()
	options["args"] = []string{
		"--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
		"--disable-sync", "--window-size=1280,900", "--user-data-dir=" + t.TempDir(), "--accept-lang=" + lang,
		"--host-resolver-rules=MAP *.example.test 127.0.0.1",
	}
	var made struct {
		SessionID string `json:"sessionId"`
	}
	w := &chromium{t, b.url}
	w.ask(http.MethodPost, "/session", map[string]any{"capabilities": map[string]any{"alwaysMatch": map[string]any{"browserName": "chrome", "goog:chromeOptions": options}}}, &made)
	w.url += "/session/" + made.SessionID
	t.Cleanup(func() { // the driver ends the window's processes
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		r, _ := http.NewRequestWithContext(ctx, http.MethodDelete, w.url, nil)
		if resp, err := toDriver.Do(r); err == nil {
			resp.Body.Close()
		}
	})
	return w
}

// try sends one command of the protocol.
func (b *chromium) try(method, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	if in == nil {
		body = nil
	}
	r, err := http.NewRequestWithContext(b.t.Context(), method, b.url+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := toDriver.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	var answer struct{ Value json.RawMessage }
	if err := json.Unmarshal(data, &answer); err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %s: %.500s", method, path, resp.Status, data)
	}
	if out == nil {
		return nil
	}
	return json.Unmarshal(answer.Value, out)
}

func (b *chromium) ask(method, path string, in, out any) {
	b.t.Helper()
	if err := b.try(method, path, in, out); err != nil {
		b.t.Fatal(err)
	}
}

func (b *chromium) open(url string) {
	b.t.Helper()
	b.ask(http.MethodPost, "/url", map[string]string{"url": url}, nil)
}

// run runs a script in the page, as the driver may and the page's policy forbids, and returns what it returns.
func (b *chromium) run(script string) (out any) {
	b.t.Helper()
	b.ask(http.MethodPost, "/execute/sync", map[string]any{"script": script, "args": []any{}}, &out)
	return out
}

// element finds the first element, waiting for it.
func (b *chromium) element(css string) string {
	b.t.Helper()
	for end := time.Now().Add(30 * time.Second); ; {
		var found map[string]string
		err := b.try(http.MethodPost, "/element", map[string]string{"using": "css selector", "value": css}, &found)
		for _, id := range found {
			return id
		}
		if time.Now().After(end) {
			b.t.Fatalf("no %s: %v\n%s", css, err, b.text())
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// act does something with the page. If that posts a form, it waits until the page is left: what a test looks for next may stand
// on the old page as well. A form that is answered with a download leaves nothing, so the wait has an end.
func (b *chromium) act(do func()) {
	b.t.Helper()
	b.run(`window.leaving = false; window.watched ??= !addEventListener('submit', e => { leaving = !e.defaultPrevented && e.target.matches('[method=post]:not([target])') })`)
	do()
	question := map[string]any{"script": "return window.leaving === true", "args": []any{}}
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if leaving := false; b.try(http.MethodPost, "/execute/sync", question, &leaving) != nil || !leaving {
			return
		}
	}
	b.t.Log("a form was posted, and its page stayed")
}

func (b *chromium) press(css string) {
	b.t.Helper()
	element := b.element(css)
	b.act(func() { b.ask(http.MethodPost, "/element/"+element+"/click", map[string]any{}, nil) })
}

// download presses a button that is answered with a file: the page stays.
func (b *chromium) download(css string) {
	b.t.Helper()
	b.ask(http.MethodPost, "/element/"+b.element(css)+"/click", map[string]any{}, nil)
}

func (b *chromium) logOut() {
	b.t.Helper()
	b.press(`form[action="/logout"] button`)
	b.element(`html:not(:has(form[action="/logout"])) main`)
}

// confirm presses a button that asks first, and then Yes. It is found by something in its question.
func (b *chromium) confirm(css string) {
	b.t.Helper()
	b.press("details.sure:has(" + css + ") summary")
	b.press("details.sure:has(" + css + ") button")
}

func (b *chromium) write(css, text string) {
	b.t.Helper()
	element := b.element(css)
	b.act(func() { b.ask(http.MethodPost, "/element/"+element+"/value", map[string]string{"text": text}, nil) })
}

// keys types on the keyboard, whatever has the focus.
func (b *chromium) keys(text string) {
	b.t.Helper()
	for _, key := range text {
		var active map[string]string
		b.ask(http.MethodGet, "/element/active", nil, &active)
		for _, id := range active {
			b.ask(http.MethodPost, "/element/"+id+"/value", map[string]string{"text": string(key)}, nil)
		}
	}
}

func (b *chromium) text() string {
	b.t.Helper()
	s, _ := b.run("return document.body.innerText").(string)
	return s
}

// reads waits until the page says something.
func (b *chromium) reads(text string) {
	b.t.Helper()
	for end := time.Now().Add(30 * time.Second); !strings.Contains(b.text(), text); {
		if time.Now().After(end) {
			b.t.Fatalf("the page does not say %q:\n%s", text, b.text())
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// picture keeps the whole page as NAME.png in the folder that VALISE_PICTURES names, for people to look at.
func (b *chromium) picture(name string) {
	b.t.Helper()
	dir := os.Getenv("VALISE_PICTURES")
	if dir == "" {
		return
	}
	var shot struct{ Data string }
	b.ask(http.MethodPost, "/goog/cdp/execute", map[string]any{"cmd": "Page.captureScreenshot", "params": map[string]any{"captureBeyondViewport": true}}, &shot)
	data, err := base64.StdEncoding.DecodeString(shot.Data)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, name+".png"), data, 0o600)
	}
	if err != nil {
		b.t.Fatal(err)
	}
}
