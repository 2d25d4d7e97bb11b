//go:build reallogin

package testnet

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
)

// downloaded waits for the one file that the browser has finished in a folder.
// Chromium holds the name with an empty file first, and then moves the download there.
func (u *pageUser) downloaded(folder, pattern string) (data []byte) {
	u.t.Helper()
	u.eventually("finished", func() string {
		names, err := filepath.Glob(filepath.Join(folder, pattern))
		if check0(u.t, err); len(names) != 1 {
			return fmt.Sprint("files: ", names)
		}
		if data, err = os.ReadFile(names[0]); err != nil || len(data) == 0 {
			return fmt.Sprint("nothing in it: ", err)
		}
		return "finished"
	})
	return data
}

// A browser keeps no copy of a download, and still goes on where the line broke.
func TestPage_G5_ADownloadGoesOn(t *testing.T) {
	t.Parallel()
	u, content, saved := atPage(t, Config{}), randomBytes(8<<20), t.TempDir()
	link, err := url.Parse(sendFile(t, u.ctx, u.v, 0, person(t, u.ctx, u.v, "sender@example.org"), "film.bin", content))
	check0(t, err)
	var whole, parts atomic.Int32
	line := httptest.NewServer(&httputil.ReverseProxy{
		Transport: toDriver.Transport, ErrorLog: log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: link.Scheme, Host: link.Host}) },
		ModifyResponse: func(r *http.Response) error {
			switch {
			case r.StatusCode == http.StatusPartialContent:
				parts.Add(1)
			case r.ContentLength == int64(len(content)):
				if whole.Add(1); !strings.Contains(r.Header.Get("Cache-Control"), "no-store") {
					t.Errorf("a browser may keep it: %s", r.Header.Get("Cache-Control"))
				}
				r.Body = struct {
					io.Reader
					io.Closer
				}{io.MultiReader(io.LimitReader(r.Body, 3<<20), iotest.ErrReader(io.ErrUnexpectedEOF)), r.Body}
			}
			return nil
		},
	})
	defer line.Close()
	u.cdp("Browser.setDownloadBehavior", `{"behavior": "allow", "downloadPath": %q}`, saved)
	u.open(line.URL + link.EscapedPath())
	u.download(`button[value="get"]`)
	if got := u.downloaded(saved, "film.bin"); !bytes.Equal(got, content) || whole.Load() != 1 || parts.Load() == 0 {
		t.Errorf("%d bytes, after %d beginnings and %d further parts", len(got), whole.Load(), parts.Load())
	}
}

func TestPage_G6_AllFilesOfAMessage(t *testing.T) {
	t.Parallel()
	u, saved := atPage(t, Config{}), t.TempDir()
	files := map[string][]byte{"plan 2.bin": randomBytes(300 << 10), "plan 10.bin": randomBytes(300 << 10)}
	first, _, _ := bytes.Cut(letter("plan 10.bin", files["plan 10.bin"]), []byte("--XX--"))
	_, second, _ := bytes.Cut(letter("plan 2.bin", files["plan 2.bin"]), []byte("Hello.\r\n"))
	check0(t, u.v.Send(u.ctx, 0, person(t, u.ctx, u.v, "sender@example.org"), to, append(first, second...)))
	u.cdp("Browser.setDownloadBehavior", `{"behavior": "allow", "downloadPath": %q}`, saved)
	u.open(Links(u.v.Mail.Messages()[0].Data)[0])
	u.picture("message")
	u.download(`button[value="all"]`)
	data := u.downloaded(saved, "attachments-*.zip")
	archive, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	if check0(t, err); len(archive.File) != 2 || archive.File[0].Name != "plan 2.bin" {
		t.Fatalf("it holds %v", archive.File)
	}
	for _, f := range archive.File {
		if got, err := fs.ReadFile(archive, f.Name); err != nil || !bytes.Equal(got, files[f.Name]) {
			t.Errorf("%s: %d bytes, %v", f.Name, len(got), err)
		}
	}
}
