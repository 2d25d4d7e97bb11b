package checks

import (
	"cmp"
	"fmt"
	"time"

	"github.com/valise-mail/valise/internal/types/apitypes"
)

// directory tolerates a short outage, and nodes that cannot reach the LDAP server while another one can.
func (s State) directory() apitypes.Finding {
	const maxAge = 5 * time.Minute
	subj := subject{check: "ldap", clusterWide: true}
	switch ldap := s.LDAP; {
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
