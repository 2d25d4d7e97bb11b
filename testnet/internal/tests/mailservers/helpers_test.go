//go:build external

package mailservers

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/testutil/smtptest"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

const testTimeout = 5 * time.Minute

// startValise starts an in-process cluster.
func startValise(t testing.TB, c testnet.Config) (*testnet.Cluster, context.Context) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	if c.Logger == nil {
		c.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	cluster, err := testnet.Open(ctx, c)
	check(t, err)
	t.Cleanup(func() {
		if err := cluster.Close(); errors.Is(err, lifecycle.ErrPanic) {
			t.Error(err)
		}
	})
	cluster.Mail.RequireSenderLogin(smtptest.Password)
	return cluster, ctx
}

// addUser creates an account whose mailbox logs in at nextHop.
func addUser(t testing.TB, ctx context.Context, cluster *testnet.Cluster, address, nextHop string) testnet.User {
	t.Helper()
	admin := cluster.Node(0).Admin()
	a, err := admin.AddAccount(ctx, api.AccountRequest{Address: address})
	check(t, err)
	check(t, admin.AddMailbox(ctx, clustertest.Mailbox(address, address, nextHop)))
	return testnet.User{Account: a.Account, Address: address, Password: a.AppPassword}
}

// eventually polls until done returns nil.
func eventually(t testing.TB, ctx context.Context, description string, done func() error) {
	t.Helper()
	for {
		err := done()
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("wait for %s: %v", description, errors.Join(context.Cause(ctx), err))
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
