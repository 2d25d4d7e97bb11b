package output

import (
	"fmt"
	"io"

	"github.com/valise-mail/valise/node/api"
)

// Sites prints each site's votes, and whether the cluster survives its loss.
func Sites(w io.Writer, status api.Status) {
	heading := "Sites:"
	if len(status.Sites) > 1 && !status.Ledger.Quorum {
		fmt.Fprintf(w, "%-8s as seen from this node, which has no quorum; other sites may still be working\n", heading)
		heading = ""
	}
	for _, site := range status.Sites {
		details := Plural(site.Voters, "vote")
		if site.Name == status.PrimarySite {
			details = "primary, " + details
		}
		if site.SurvivesLoss {
			fmt.Fprintf(w, "%-8s survives the loss of %s (%s)\n", heading, site.Name, details)
		} else {
			fmt.Fprintf(w, "%-8s does not survive the loss of %s (%s): %s\n", heading, site.Name, details, site.Reason)
		}
		heading = ""
	}
}
