package integration

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/cluster/acmecert"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// answerOrdersAt makes the CA's new orders pending, and lets a handler answer the requests about them. It serves the paths
// /order, /finalize and, if there is a challenge, /authorization.
func answerOrdersAt(ca *nodetest.FakeCA, hasChallenge bool, handler http.HandlerFunc) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		handler(w, r)
	}))
	ca.T.Cleanup(server.Close)

	authorizations := ""
	if hasChallenge {
		authorizations = fmt.Sprintf("%q", server.URL+"/authorization")
	}
	pendingOrder := fmt.Sprintf(`{"status": "pending", "authorizations": [%s], "finalize": "%s/finalize"}`, authorizations, server.URL)
	ca.WithLock(func() {
		ca.OnOrder = func(w http.ResponseWriter, _ string) bool {
			w.Header().Set("Location", server.URL+"/order")
			w.WriteHeader(http.StatusCreated)
			fmt.Fprint(w, pendingOrder)
			return true
		}
	})
}

func TestACMEWaitsForAnOrderThatIsStillPending(t *testing.T) {
	t.Parallel()
	ca := nodetest.NewFakeCA(t)
	var polls atomic.Int32
	answerOrdersAt(ca, false, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case polls.Load() == 2:
			ca.ServeHTTP(w, r)
		case r.URL.Path == "/finalize":
			nodetest.RefuseACME(w, http.StatusForbidden, "orderNotReady")
		default:
			polls.Add(1)
			fmt.Fprint(w, `{"status": "pending"}`)
		}
	})

	orders, _ := ca.CheckAfter(0)
	nodetest.WantEqual(t, "the error", ca.Manager().LastError(), "")
	nodetest.WantEqual(t, "orders", orders, 1)
	nodetest.WantEqual(t, "certificates", len(ca.Issued), 1)
}

func TestACMEDoesNotTakeARefusalForAPendingOrder(t *testing.T) {
	t.Parallel()
	ca := nodetest.NewFakeCA(t)
	var requests atomic.Int32
	answerOrdersAt(ca, false, func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		nodetest.RefuseACME(w, http.StatusBadRequest, "badCSR")
	})

	ca.CheckAfter(0)
	if failure := ca.Manager().LastError(); !strings.Contains(failure, "badCSR") || requests.Load() != 1 {
		t.Errorf("got %q after %d requests, want the first refusal", failure, requests.Load())
	}
}

func TestACMECleansUpAfterADNSHookThatDidNotSucceed(t *testing.T) {
	t.Parallel()
	for name, ending := range map[string]string{"failure": "exit 1", "interruption": "exec sleep 600"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ca := nodetest.NewFakeCA(t)
			answerOrdersAt(ca, true, func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprint(w, `{"status": "pending", "identifier": {"type": "dns", "value": "files.example.test"},
					"challenges": [{"type": "dns-01", "status": "pending", "token": "dG9rZW50b2tlbnRva2VudG9rZW4"}]}`)
			})
			manager := ca.Manager()
			manager.Config.Challenge = acmecert.DNS
			manager.Config.Hook = writeHook(t, `echo "$@" >>"$0.calls"; if [ "$1" = present ]; then `+ending+`; fi`)
			calls := func() []string {
				text, _ := os.ReadFile(manager.Config.Hook + ".calls") // it does not exist at first
				return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
			}

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			result := make(chan error, 1)
			go func() {
				_, err := manager.Check(ctx)
				result <- err
			}()
			if name == "interruption" {
				nodetest.Eventually(t, "the hook to run", func() bool { return len(calls()) > 0 })
				cancel()
			}
			err := <-result

			got := calls()
			if len(got) != 2 || !strings.HasPrefix(got[0], "present ") || got[1] != strings.Replace(got[0], "present", "cleanup", 1) {
				t.Errorf("the hook got %q, want present and cleanup for the same record; the attempt returned %v", got, err)
			}
		})
	}
}

// writeHook returns the path of a shell script. A child process writes it, because a file that this process has open for
// writing may be inherited by another test's child, and cannot be executed meanwhile.
func writeHook(t *testing.T, script string) string {
	name := filepath.Join(t.TempDir(), "hook")
	must.OK(t, exec.Command("sh", "-c", `printf '#!/bin/sh\n%s\n' "$1" >"$0" && chmod +x "$0"`, name, script).Run())
	return name
}
