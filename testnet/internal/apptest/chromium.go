// Package apptest controls third-party desktop apps in tests: browsers, Thunderbird and LibreOffice.
package apptest

import (
	"bufio"
	"net/http"
	"os"
	"os/exec"
	"regexp"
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

// Phone opens a window with the screen size of a phone.
func (d *ChromeDriver) Phone(t testing.TB, lang string) *Browser {
	t.Helper()
	return d.Window(t, lang, map[string]any{
		"mobileEmulation": map[string]any{"deviceMetrics": map[string]any{"width": 390, "height": 844, "pixelRatio": 2}},
	})
}

// Window opens a window with these Chromium options.
func (d *ChromeDriver) Window(t testing.TB, lang string, options map[string]any) *Browser {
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

	window := newSession(t, d.url, map[string]any{"browserName": "chrome", "goog:chromeOptions": options})
	window.HasDevTools = true
	return window
}
