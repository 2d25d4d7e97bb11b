package admincmd

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/cmd/valise/internal/progress"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitext"
)

type ldapCall struct {
	call
	request              api.LDAPRequest
	passwordFile, caFile string
	sync                 bool
	decision             string
}

var ldapCommand = cli.Spec[*ldapCall]{
	Name: "ldap", Args: "[ITEM...]", Short: "show or connect Active Directory or another LDAP directory",
	Long: `
Connects a directory, whose users then log in with their email address and their
directory password. Accounts, aliases and groups follow the directory, and users
who are disabled, expired or removed there lose access within five minutes.

Without flags, it shows the state. Otherwise it tests the settings, saves them and
synchronises. Settings that you omit are unchanged. The exit status is 1 if a
change cannot be made or needs confirmation, or if --dry-run cannot log in to one of
the servers.

An account, address or group that Valise cannot assign to one entry is listed as
disputed. With --settle, each ITEM is an address, "group:NAME", or a kind of
dispute for all of its items. The decision is one of:

  same    the entry is the same person or group, and gets the account
  new     the entry is someone else, and gets only the address; its account must
          be offboarded or disabled
  local   Valise keeps the item, and the directory does not manage it`,
	Examples: `
# Preview the changes; repeat without --dry-run to connect
valise ldap --dry-run --url ldaps://dc1.example.org --ca-file ca.pem \
    --bind-dn valise@example.org --password-file secret

valise ldap --sync

# A newcomer has a former user's address
valise ldap --settle new ann@example.org

# Keep all accounts that have no entry
valise ldap --settle local no-entry`,
	RemovesAccess: true,
	Flags: func(c *ldapCall) {
		r := &c.request
		c.DirAndJSONFlags()
		c.Flags.Func("url", "the server's `URL`: ldaps://HOST, or ldap://HOST for StartTLS; repeat it for fallback servers",
			func(s string) error {
				r.URLs = append(r.URLs, s)
				return nil
			})
		c.Flags.StringVar(&r.BindDN, "bind-dn", "", "the `NAME` of a service account that can read users and groups")
		c.Flags.StringVar(&c.passwordFile, "password-file", "", "the `FILE` with the service account's password")
		c.Flags.StringVar(&c.caFile, "ca-file", "", "the `FILE` with the certificate authority, or \"none\" for the system's")
		c.Flags.StringVar(&r.BaseDN, "base-dn", "", "the `DN` that contains the users and groups (default: the whole directory)")
		c.Flags.Func("group", "admit only the members of this `GROUP` and its nested groups, or \"none\" for all users",
			cli.Optional(&r.Group, func(s string) (string, error) {
				if r.Group != nil {
					return "", errors.New("only one group can be given; nest the others in it")
				}
				if s == "none" {
					return "", nil
				}
				return s, nil
			}))
		c.Flags.BoolFunc("keep-links", "keep the links of deactivated users working; add =false to turn that off",
			cli.Optional(&r.KeepLinks, strconv.ParseBool))
		c.Flags.BoolVar(&r.DryRun, "dry-run", false, "test the settings and list the changes, without saving anything")
		c.Flags.BoolVar(&c.sync, "sync", false, "synchronise now")
		c.Flags.IntVar(&r.Confirm, "confirm", 0, "allow up to this `NUMBER` of users and groups to be removed at once")
		c.Flags.StringVar(&c.decision, "settle", "", "apply this `DECISION` to the disputed items: same, new or local")
		c.Flags.BoolVar(&r.Disconnect, "disconnect", false, "stop using the directory, and keep the accounts and groups")
	},
	Run: func(ctx context.Context, c *ldapCall) (err error) {
		if c.passwordFile != "" {
			if c.request.Password, err = textinput.Line(c.passwordFile); err != nil || c.request.Password == "" {
				return cmp.Or(err, fmt.Errorf("the password file %s is empty", c.passwordFile))
			}
		}
		if c.caFile != "" {
			authorities, err := readAuthorities(c.caFile)
			if err != nil {
				return fmt.Errorf("--ca-file: %w", err)
			}
			c.request.CA = &authorities
		}
		status, err := c.send(ctx)
		if err != nil || c.JSON {
			if err := c.PrintResult(status, err); err != nil {
				return err
			}
			if err := ldapProblem(status); err != nil {
				return err
			}
			return c.serverProblem(status)
		}
		c.print(status)
		if err := ldapProblem(status); err != nil {
			return err
		}
		return c.serverProblem(status)
	},
}

// serverProblem fails a preview unless every server works.
func (c *ldapCall) serverProblem(s api.LDAPStatus) error {
	for _, test := range s.Tests {
		if c.request.DryRun && test.Problem != "" {
			return errhint.Add(fmt.Errorf("the server %s cannot be used", test.URL), cmp.Or(test.Hint, "correct its --url, or omit it"))
		}
	}
	return nil
}

func (c *ldapCall) send(ctx context.Context) (api.LDAPStatus, error) {
	hasSettings := !reflect.ValueOf(c.request).IsZero()
	switch {
	case (c.decision == "") != (c.Flags.NArg() == 0):
		return api.LDAPStatus{}, c.UsageError("--settle requires at least one item, and an item requires --settle")
	case c.decision != "" && hasSettings:
		return api.LDAPStatus{}, c.UsageError("--settle cannot be combined with other flags")
	case c.decision == "" && !hasSettings && !c.sync:
		return c.Client().LDAPStatus(ctx)
	}

	bar := progress.New(c.Stderr.Writer, 0)
	defer bar.End()
	show := func(percent int) { bar.Show(fmt.Sprintf("%d %%", percent)) }
	if c.decision != "" {
		return c.Client().SettleLDAP(ctx, api.LDAPSettlement{Decision: c.decision, Items: c.Flags.Args()}, show)
	}
	return c.Client().SyncLDAP(ctx, c.request, show)
}

// readAuthorities returns only a file's certificates, as PEM. Windows exports them as DER by default.
func readAuthorities(name string) (string, error) {
	if name == "none" {
		return "", nil
	}
	data, err := os.ReadFile(name)
	if err != nil {
		return "", err
	}
	if text, err := textinput.Text(data); err == nil && strings.Contains(string(text), "-----BEGIN") {
		data = nil
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			if block.Type == "CERTIFICATE" {
				data = append(data, block.Bytes...)
			}
		}
	}
	certificates, err := x509.ParseCertificates(data)
	if len(certificates) == 0 {
		err = fmt.Errorf("expected a valid certificate in PEM or DER format: %w", cmp.Or(err, errors.New("found none")))
		return "", errhint.Add(err, "export the certificate of the authority that issued the server's; those that Samba generates are not valid")
	}
	var encoded []byte
	for _, c := range certificates {
		encoded = append(encoded, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return string(encoded), nil
}

func (c *ldapCall) print(s api.LDAPStatus) {
	if len(s.URLs) == 0 {
		fmt.Fprintln(c.Stdout, "No directory is connected.")
		return
	}
	for _, change := range s.Changes {
		line := strings.TrimSuffix(change.Name+": "+change.Problem, ": ")
		fmt.Fprintf(c.Advice(), "%-13s %s\n", change.Action, i18n.Printable(line))
	}
	if len(s.Changes) > 0 {
		fmt.Fprintln(c.Stdout)
	}
	synced := "not yet"
	if !s.Synced.IsZero() {
		synced = s.Synced.Local().Format(dateTimeLayout)
	}
	fmt.Fprintf(c.Stdout, "Server:       %s\nBind DN:      %s\nBase DN:      %s\nAdmitted:     %s\n",
		strings.Join(s.URLs, ", "), s.BindDN, s.BaseDN, cmp.Or(s.Group, "all users"))
	fmt.Fprintf(c.Stdout, "Keep links:   %s\nFound:        %s, %s\nSynchronised: %s\n",
		cli.YesOrNo(s.KeepLinks), output.Plural(s.Users, "active user"), output.Plural(s.Groups, "group"), synced)
	for _, test := range s.Tests {
		if test.Problem != "" {
			fmt.Fprintf(c.Stdout, "On this node: %s\n", test.Problem)
		}
	}
	for _, disputes := range s.DisputesByKind() {
		text := apitext.DescribeDisputes(disputes)
		fmt.Fprintf(c.Stdout, "\nDisputed (%s): %s\n", disputes[0].Kind, text.Summary)
		for _, d := range disputes {
			fmt.Fprintf(c.Stdout, "  %s\n", apitext.DisputeItem(d))
		}
		fmt.Fprintf(c.Advice(), "Until you decide, %s.\nTo settle this: %s.\n", text.Effect, text.Remedy)
	}
	if c.decision == api.NewPerson {
		fmt.Fprintln(c.Advice(), `Previous accounts keep their files. "valise account list" shows their IDs for "valise account offboard".`)
	}
	if c.request.DryRun {
		fmt.Fprintln(c.Stdout, "This was a preview. Nothing has been changed.")
	}
}

func ldapProblem(s api.LDAPStatus) error {
	isUnsettled := func(c api.LDAPChange) bool { return c.Action == api.LDAPSettle && c.Problem != "" }
	switch {
	case slices.ContainsFunc(s.Changes, isUnsettled):
		return errors.New("some items were not settled; see the reasons above")
	case s.IsReloaded():
		return errhint.Add(errors.New("the directory seems to have been reloaded"), apitext.DescribeDisputes(s.Disputes[:1]).Remedy)
	case s.Error != "":
		return errhint.Add(errors.New("the last synchronisation failed: "+s.Error), `run "valise ldap --sync" to try again`)
	case s.Waiting > 0:
		return errhint.Add(fmt.Errorf("the removal of %d users or groups needs confirmation", s.Waiting),
			fmt.Sprintf(`review them with --dry-run; if they are intended, run "valise ldap --confirm %d"`, s.Waiting))
	case s.Conflicts > 0 && len(s.Changes) > 0:
		return fmt.Errorf("%s cannot be made; see the reasons above", output.Plural(s.Conflicts, "change"))
	case s.Conflicts > 0:
		return errhint.Add(fmt.Errorf("%s cannot be made", output.Plural(s.Conflicts, "change")), `"valise ldap --sync" lists the reasons`)
	}
	return nil
}
