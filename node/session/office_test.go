package session

import (
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/web"
)

func TestOnlyUnapprovedDevicesCountAgainstTheirAddress(t *testing.T) {
	t.Parallel()
	server := newTestServer(t)
	browser := server.logInAlice("192.0.2.1")
	begin := func() (int, map[string]any) {
		return server.postOAuth("/device/code", url.Values{"client_id": {"valise"}})
	}
	var poll url.Values
	for i := range 2 * deviceRule.free {
		status, response := begin()
		if status != http.StatusOK {
			t.Fatalf("device %d: got %d %v", i, status, response)
		}
		server.visit(browser, http.MethodPost, "/device", url.Values{"user_code": {response["user_code"].(string)}, "allow": {"yes"}})
		poll = url.Values{"grant_type": {deviceGrant}, "device_code": {response["device_code"].(string)}}
		server.postOAuth("/token", poll)
	}
	for range deviceRule.free {
		begin()
		server.postOAuth("/token", poll) // this must not earn another attempt
	}
	if status, _ := begin(); status != http.StatusTooManyRequests {
		t.Errorf("after unapproved requests: got %d, want 429", status)
	}
}

func TestPasswordResetsDoNotDelayLogins(t *testing.T) {
	t.Parallel()
	const office = "192.0.2.1"
	requests := 0
	server := newTestServer(t, func(c *Config) { c.RequestPasswordReset = func(authz.Address, web.Lang) { requests++ } })
	for i := range 2 * sourceRule.free {
		server.visit(&visitor{from: office}, http.MethodPost, "/login/forgot", url.Values{"address": {fmt.Sprintf("user%d@example.org", i)}})
	}
	if requests != int(sourceRule.free) {
		t.Errorf("got %d resets, want %d", requests, sourceRule.free)
	}
	server.logInAlice(office)
}
