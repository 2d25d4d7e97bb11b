//go:build external

package mailservers

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/testnet/internal/proctest"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/testnet"
)

// The output of "valise config postfix" and "valise config dovecot" must work as printed, for outgoing and incoming
// mail.
func TestGeneratedFilterConfigWorks(t *testing.T) {
	t.Parallel()
	submissionAddr := daemon.FreeAddr(t)
	socket := filepath.Join(daemon.TempDir(t), "lmtp")
	// Replace the default addresses in the output with this test's.
	addresses := strings.NewReplacer(append(socketReplacements(t),
		"submission inet", submissionAddr+" inet",
		"127.0.0.1:10026", daemon.FreeAddr(t),
		"/run/dovecot/lmtp", socket,
		"unix_listener lmtp", "unix_listener "+socket)...)

	dir := t.TempDir()
	program := proctest.Binary(t)
	configure := func(extra string) {
		config := "organisation = \"example.org\"\nsite = \"berlin\"\n" + extra
		check(t, os.WriteFile(filepath.Join(dir, node.ConfigName), []byte(config), 0o600))
	}
	printed := func(name string) string {
		return addresses.Replace(run(t, t.Context(), "", program, "config", name, "--dir", dir))
	}

	// Without filters, the commands print what to add to valise.toml. With filters, they print the mail servers'
	// settings.
	configure("")
	snippets := docConfig{"valise.toml": printed("postfix") + printed("dovecot")}
	configure(snippets["valise.toml"])

	// Split the output at the comments that name each configuration file.
	dovecotConf, incomingMain, _ := strings.Cut(printed("dovecot"), "# Postfix's main.cf\n")
	snippets["main.cf"] = incomingMain
	snippets["master.cf"] = printed("postfix")

	dovecot := startDovecot(t, dovecotConf)
	cluster, ctx := snippets.startValise(t)
	mta := startPostfix(t, snippets.postfix(recipientMX(cluster.Mail),
		"smtpd_sasl_type = dovecot", "smtpd_sasl_path = inet:"+dovecot.Auth, "virtual_mailbox_domains = example.org",
		"virtual_mailbox_maps = static:x"))
	waitForSMTP(t, ctx, submissionAddr)

	// Check outgoing mail, then incoming mail.
	ann := addUser(t, ctx, cluster, "ann@example.org", mta.Addr)
	attached := files{"plan.pdf": random(300 << 10)}
	check(t, submit(t, submissionAddr, ann.Address, dovecot.Password, ann.Address, []string{recipient},
		compose(ann.Address, attached)))
	out, err := cluster.Mail.Next(ctx, 0)
	check(t, err)
	if diff := cmp.Diff(attached, downloadLinks(t, ctx, cluster, out.Data)); diff != "" {
		t.Errorf("downloaded files differ from the attachments:\n%.2000s", diff)
	}

	check(t, submit(t, mta.Addr, "", "", "bob@example.net", []string{ann.Address}, compose("bob@example.net", attached)))
	eventually(t, ctx, "a message with a link", func() error {
		if got := dovecot.pop3(t, ctx, ann.Address); len(got) != 1 || len(testnet.Links(got[0])) == 0 {
			return errors.New("not delivered yet")
		}
		return nil
	})
}
