package checks

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/types/apitypes"
)

// directory reports the servers that this node cannot use. It calls the synchronisation good only if there are none.
func (s State) directory() (findings []apitypes.Finding) {
	failed := slices.DeleteFunc(slices.Clone(s.LDAP.Tests), func(t apitypes.LDAPServerTest) bool { return t.Problem == "" })
	level, why := apitypes.Warning, "logins on this node depend on the other servers"
	if len(failed) == len(s.LDAP.Tests) {
		level, why = apitypes.Failure, "nobody can log in on this node with a directory password"
	}
	for _, test := range failed {
		findings = append(findings, subject{check: "ldap", target: test.URL}.finding(level, "this node cannot check passwords: "+test.Problem,
			why, cmp.Or(test.Hint, "check that the server is running, and that this node can reach it")))
	}
	if f := s.synchronisation(); len(failed) == 0 || f.Level == apitypes.Warning || f.Level == apitypes.Failure {
		findings = append(findings, f)
	}
	return findings
}

// synchronisation tolerates a short outage.
func (s State) synchronisation() apitypes.Finding {
	const maxAge = 5 * time.Minute
	subj := subject{check: "ldap", clusterWide: true}
	switch ldap := s.LDAP; {
	case ldap.Rejected:
		return subj.finding(apitypes.Failure, "the directory has rejected the service account",
			"nobody can log in with a directory password, and users who have left keep their access",
			`check that the account is enabled, and run "valise ldap --password-file FILE"`)
	case ldap.Waiting > 0:
		return subj.finding(apitypes.Failure, fmt.Sprintf("the removal of %d users or groups needs confirmation", ldap.Waiting),
			"they keep their access, and other changes in the directory are not applied",
			fmt.Sprintf(`review them with "valise ldap --dry-run", and then run "valise ldap --confirm %d"`, ldap.Waiting))
	case ldap.Synced.IsZero() && ldap.Error == "":
		return subj.good("the first synchronisation has not finished yet")
	case s.Now.Sub(ldap.Synced) > maxAge:
		return subj.finding(apitypes.Failure, cmp.Or(ldap.Error, "the directory has not been synchronised for over five minutes"),
			"users may be unable to log in, and those who have left keep their access", `run "valise ldap --sync" for details`)
	case ldap.Conflicts > 0:
		return subj.finding(apitypes.Warning, "some changes in the directory cannot be applied",
			"users or groups are missing or out of date", `run "valise ldap --sync" to list them`)
	case ldap.Error != "":
		return subj.good("synchronised within five minutes, but the latest attempt failed: %s", ldap.Error)
	}
	return subj.good("users and groups follow the directory")
}
