package api

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/session"
)

// plenty has more of everything than goes through a slow line in two seconds.
type plenty struct {
	Members
	Offices
}

type closing struct{ io.ReadSeeker }

func (closing) Close() error { return nil }

func (plenty) Files(context.Context, FilesRequest) (FilesAnswer, error) {
	return FilesAnswer{Files: []FileStatus{{Name: strings.Repeat("x", 1<<20)}}}, nil
}

func (plenty) Content(context.Context, string, string) (Content, error) {
	return Content{ReadSeekCloser: closing{bytes.NewReader(make([]byte, 1<<20))}}, nil
}

func (plenty) Put(_ context.Context, _ session.Caller, _ PutRequest, content io.Reader) (PutDone, error) {
	_, err := io.Copy(io.Discard, content)
	return PutDone{}, err
}

func (plenty) AuditList(_ context.Context, _ AuditRequest, each func(AuditEvent) error) (done AuditListed, err error) {
	for range 100_000 {
		if err := each(AuditEvent{}); err != nil {
			return done, err
		}
	}
	return done, nil
}

// slowLine takes its time over each piece, both ways.
type slowLine struct {
	*httptest.ResponseRecorder
	io.Reader
}

func (l slowLine) Write(p []byte) (int, error) {
	time.Sleep(100 * time.Millisecond)
	return l.ResponseRecorder.Write(p)
}

func (l slowLine) Read(p []byte) (int, error) {
	time.Sleep(100 * time.Millisecond)
	return l.Reader.Read(p[:1])
}

// However slowly somebody sends or reads: half a second after the log-in or the office has ended nothing comes or goes any more, and no
// answer that was cut off looks whole.
func TestJ6_RequestsEndWithTheirLogIn(t *testing.T) {
	t.Parallel()
	member := session.Caller{Account: "a", Role: authz.Member}
	auditor := member
	auditor.Office = authz.Auditor
	for _, tt := range []struct {
		what  string
		later session.Caller
		err   error
		code  int // 0: cut off
	}{
		{"GET /api/v1/audit", session.Caller{}, session.ErrNobody, 0}, {"GET /api/v1/audit", member, nil, 0},
		{"GET /api/v1/files", session.Caller{}, session.ErrNobody, 0}, {"GET /api/v1/files/x", session.Caller{}, session.ErrNobody, 0},
		{"PUT /api/v1/files/x", session.Caller{}, session.ErrNobody, http.StatusUnauthorized},
	} {
		synctest.Test(t, func(t *testing.T) {
			begun := time.Now()
			h := MembersHandler(plenty{}, plenty{}, func(*http.Request) (session.Caller, error) {
				if time.Since(begun) > time.Second {
					return tt.later, tt.err
				}
				return auditor, nil
			}, func(err error) (string, string) { return err.Error(), "" }, slog.New(slog.DiscardHandler))
			line := slowLine{httptest.NewRecorder(), strings.NewReader(strings.Repeat("x", 100))}
			method, path, _ := strings.Cut(tt.what, " ")
			code := func() (code int) {
				defer func() {
					if p := recover(); p != nil && p != http.ErrAbortHandler {
						panic(p)
					}
				}()
				h.ServeHTTP(line, httptest.NewRequest(method, path, line))
				return line.Code
			}()
			if took := time.Since(begun); took > 1800*time.Millisecond || code != tt.code {
				t.Errorf("%s: %d after %v, want %d", tt.what, code, took, tt.code)
			}
		})
	}
}
