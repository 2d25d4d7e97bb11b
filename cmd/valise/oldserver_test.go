package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/valise-mail/valise/internal/client/credentials"
	"github.com/valise-mail/valise/node/api"
)

func TestCommandsSayThatAnOldServerNeedsAnUpgrade(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.ReleaseHeader, "0.5.0")
		http.NotFound(w, r)
	}))
	defer server.Close()

	// credentials.Save would use the developer's keyring.
	config := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", config)
	login, _ := json.Marshal(credentials.Login{Site: server.URL, Token: "token"})
	if err := os.CopyFS(config, fstest.MapFS{"valise/login.json": {Data: login}}); err != nil {
		t.Fatal(err)
	}

	for _, line := range []string{"ls", "search plan"} {
		var stdout, stderr strings.Builder
		code := newProgram().Run(t.Context(), strings.Fields(line), strings.NewReader(""), &stdout, &stderr)
		if code != 1 || !strings.Contains(stderr.String(), "the server needs an upgrade") {
			t.Errorf("valise %s: exit status %d: %s", line, code, stderr.String())
		}
	}
}
