package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/smtp"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
)

// startDemo runs "valise demo" until the test ends. The returned function reads its output up to the next line that
// contains a text. If VALISE_TEST_BINARY is set, that binary runs.
func startDemo(t *testing.T) func(until string) string {
	ctx, cancel := context.WithCancel(t.Context())
	r, w := io.Pipe()
	go func() {
		defer w.Close()
		binary := os.Getenv("VALISE_TEST_BINARY")
		if binary == "" {
			newProgram().Run(ctx, []string{"demo"}, strings.NewReader(""), w, w)
			return
		}
		cmd := exec.CommandContext(ctx, binary, "demo")
		cmd.Stdout = w
		cmd.Stderr = w
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		if err := cmd.Run(); !errors.Is(err, context.Canceled) { // any other result is not a clean exit after Ctrl-C
			t.Errorf("%s demo: %v", binary, err)
		}
	}()
	t.Cleanup(func() {
		cancel()
		_, _ = io.Copy(io.Discard, r) // returns when the demo has stopped
	})

	lines := bufio.NewScanner(r)
	return func(until string) string {
		text := ""
		for lines.Scan() {
			text += lines.Text() + "\n"
			if strings.Contains(lines.Text(), until) {
				return text
			}
		}
		t.Fatalf("the demo ended before it printed %q:\n%s", until, text)
		return ""
	}
}

// The test follows the instructions that the demo prints.
//
//test:endtoend
func TestDemoInstructionsWork(t *testing.T) {
	t.Parallel()
	readUntil := startDemo(t)
	instructions := readUntil("Ctrl-C")
	t.Log(instructions)
	if strings.Contains(instructions, "Content-Type") || strings.Count(instructions, "\n") > 40 {
		t.Error("the demo prints MIME, or more than one screen")
	}

	valueAfter := func(label string) string {
		m := regexp.MustCompile(label + `\s+(\S+)`).FindStringSubmatch(instructions)
		if m == nil {
			t.Fatalf("the demo does not print %q", label)
		}
		return m[1]
	}

	// Log in with the printed credentials, and look for a sample file.
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	browser := &http.Client{Jar: jar}
	origin := strings.TrimSuffix(valueAfter("sample files:"), "/drive")
	form := url.Values{"address": {valueAfter("Email:")}, "password": {valueAfter("Password:")}, "next": {"/drive"}}
	resp, err := browser.PostForm(origin+"/login", form)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if err != nil || !strings.Contains(string(page), "Welcome.txt") {
		t.Errorf("the drive does not list the sample files: %s, %v\n%s", resp.Status, err, page)
	}

	// The same login opens the console, which lists the links of the mail that the demo has sent.
	for target, want := range map[string]string{valueAfter("in the console:"): "Overview", origin + "/admin/links": "ann@example.org"} {
		resp := must.Value[*http.Response](t)(browser.Get(target))
		page := must.Value[[]byte](t)(io.ReadAll(resp.Body))
		resp.Body.Close()
		if !strings.Contains(string(page), want) {
			t.Errorf("%s does not show %q: %s\n%s", target, want, resp.Status, page)
		}
	}

	// A search finds a sample file by its text.
	for deadline := time.Now().Add(time.Minute); !bytes.Contains(page, []byte(",9400")); <-time.After(100 * time.Millisecond) {
		resp := must.Value[*http.Response](t)(browser.Get(origin + "/drive/search?q=roof"))
		page = must.Value[[]byte](t)(io.ReadAll(resp.Body))
		resp.Body.Close()
		if time.Now().After(deadline) {
			t.Fatalf("the search shows no passage:\n%s", page)
		}
	}

	// Send a message with the printed SMTP settings. The demo reports it in its output.
	user := valueAfter("User name:")
	auth := smtp.PlainAuth("", user, valueAfter("App password:"), "127.0.0.1")
	message := "From: " + user + "\r\nSubject: Lunch\r\n\r\nAt noon?\r\n"
	err = smtp.SendMail(valueAfter("SMTP server:"), auth, user, []string{"bob@example.net"}, []byte(message))
	if err != nil {
		t.Fatal(err)
	}
	if report := readUntil("At noon?"); !strings.Contains(report, "Subject: Lunch") {
		t.Errorf("the report of the message has no subject:\n%s", report)
	}
}
