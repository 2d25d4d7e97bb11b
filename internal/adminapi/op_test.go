package adminapi

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/httpapi"
	"github.com/valise-mail/valise/internal/types/apitypes"
)

func TestOperationRunsOnBothTargets(t *testing.T) {
	t.Parallel()
	sites := make(chan string, 1)
	table := Table{SetPrimarySite.Bind(func(_ context.Context, r apitypes.PrimarySiteRequest) error {
		sites <- r.Site
		return nil
	})}
	client := newTestClient(t, table.Handler(httpapi.Responder{Log: slog.New(slog.DiscardHandler)}).ServeHTTP)
	client.timeout = time.Minute

	for _, target := range []Target{table, client} {
		if err := SetPrimarySite.On(target)(t.Context(), apitypes.PrimarySiteRequest{Site: "berlin"}); err != nil {
			t.Fatalf("%T: %v", target, err)
		}
		if site := <-sites; site != "berlin" {
			t.Errorf("%T: the function received %q, want berlin", target, site)
		}
	}
}

func TestBindAllNamesAnUnboundOperation(t *testing.T) {
	t.Parallel()
	var others Table
	for _, pattern := range declared {
		if pattern != Drain.pattern {
			others = append(others, Binding{pattern: pattern})
		}
	}
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, Drain.pattern) {
			t.Errorf("BindAll panicked with %s, want it to name %s", got, Drain.pattern)
		}
	}()
	BindAll(others...)
}
