package mailgw

import (
	"strings"
	"testing"
)

func TestOldPasswordDelaysOnlyItsDevice(t *testing.T) {
	t.Parallel()
	addr := startGateway(t, newFakeBackend(newFakeHop(t, hopOptions{})), func(c *Config) { c.Limits.SourceTries, c.Limits.UserTries = 2, 2 })
	var replies []string
	for password := range strings.FieldsSeq("old old old old tuesday") {
		c := dial(t, addr)
		c.readReply()
		c.expect("250", "EHLO client.example.org")
		replies = append(replies, c.command("AUTH PLAIN %s", saslPlain("ann@example.org", password))[:3])
	}
	if got := strings.Join(replies, " "); got != "535 535 535 454 235" {
		t.Errorf("got the replies %s", got)
	}
}
