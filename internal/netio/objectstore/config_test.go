package objectstore

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]Location{
		"s3://bucket": {"bucket", ""}, "s3://bucket/": {"bucket", ""}, "s3://bucket/a/b/": {"bucket", "a/b"},
		"bucket": {}, "s3://": {}, "s3://bucket/a/../b": {}, "s3://bucket//a": {}, "s3://bucket/.": {},
	} {
		if got, err := Parse(in); got != want || (err != nil) != (want == Location{}) {
			t.Errorf("Parse(%q) = %v, %v", in, got, err)
		}
	}
}

func TestEndpointSelectsTheAddressing(t *testing.T) {
	t.Parallel()
	requested := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requested <- r.Host + r.URL.Path
		w.WriteHeader(http.StatusForbidden)
	}))
	defer server.Close()
	for endpoint, want := range map[string]string{
		"http://localhost":           "localhost/photos/2026/key",
		"http://{bucket}.localhost/": "photos.localhost/2026/key",
	} {
		b, err := Open(Config{URL: "s3://photos/2026", Endpoint: endpoint, Region: "eu", AccessKey: "id", SecretKey: "secret", Attempts: 1})
		if err != nil {
			t.Fatal(err)
		}
		b.transport.Proxy = nil
		b.transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("tcp", server.Listener.Addr().String())
		}
		if _, err := b.Get(t.Context(), "key", 0, -1); !errors.Is(err, ErrDenied) {
			t.Fatal(err)
		}
		if got := <-requested; got != want {
			t.Errorf("%s: requested %s, want %s", endpoint, got, want)
		}
	}
}

func TestErrorsOmitSecrets(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "<Error><Code>InvalidToken</Code><Message>hunter2</Message></Error>", http.StatusBadRequest)
	}))
	defer server.Close()
	malformed := filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(malformed, []byte("[default]\nhunter2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for i, cfg := range []Config{
		{URL: "s3://id:hunter2@bucket", Endpoint: server.URL, AccessKey: "id"},
		{URL: "s3://bucket", Endpoint: strings.Replace(server.URL, "//", "//id:hunter2@", 1), AccessKey: "id"},
		{URL: "s3://bucket", Endpoint: server.URL, CredentialsFile: malformed},
		{URL: "s3://bucket", Endpoint: server.URL, AccessKey: "id", SecretKey: "hunter2"},
	} {
		b, err := Open(cfg)
		if err == nil {
			_, err = b.Get(t.Context(), "key", 0, -1)
		}
		if err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

func TestNotFoundPageOfAProxyIsAnOutage(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	b, err := Open(Config{URL: "s3://bucket", Endpoint: server.URL, Region: "r", AccessKey: "a", SecretKey: "s", Attempts: 1})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.Stat(t.Context(), "key"); !errors.Is(err, ErrUnavailable) {
		t.Error(err)
	}
}

func TestCredentialsFileFormats(t *testing.T) {
	t.Parallel()
	for text, valid := range map[string]bool{
		"\ufeff[default]\r\naws_access_key_id = id\r\naws_secret_access_key = a/b+c \r\n": true,
		"[default]\naws_access_key_id=\"id\"\naws_secret_access_key='a/b+c'":              true,
		"AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a/b+c\n":                             false,
		"Access key ID,Secret access key\nid,a/b+c\n":                                     false,
	} {
		cfg := Config{CredentialsFile: filepath.Join(t.TempDir(), "credentials"), Profile: "default"}
		if err := os.WriteFile(cfg.CredentialsFile, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		creds, err := cfg.credentials(&url.URL{Scheme: "http", Host: "127.0.0.1"})
		if err != nil {
			if valid || !strings.Contains(err.Error(), `"[default]", "aws_access_key_id`) {
				t.Errorf("%q: %v", text, err)
			}
			continue
		}
		if got, _ := creds.GetWithContext(nil); !valid || got.AccessKeyID != "id" || got.SecretAccessKey != "a/b+c" {
			t.Errorf("%q: got %+v", text, got)
		}
	}
}
