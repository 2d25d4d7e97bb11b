package office

import (
	"strings"

	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
)

// A findingView is a problem with its remedy. The node words findings in English, as for "valise check".
type findingView struct {
	api.Finding
	Summary, Details string // the first line of What, and the others
	Remedy           remedy // zero if only a shell or another system can fix the problem
}

// A remedy is the page on which an administrator deals with a problem.
type remedy struct {
	Page  string
	Label i18n.Key
}

func remedyFor(check string) remedy {
	switch check {
	case "voters":
		return remedy{addNodePath, i18n.Key("health.add_node.title")}
	case "ready", "node", "copies", "capacity", "disk", "disk health", "kept links":
		return remedy{clusterPath, i18n.Key("console.overview.remedy.cluster")}
	case "backup", "backup history", "backup integrity", "backup journal", "rehearsal", "rollback", "data":
		return remedy{"/admin/backups", i18n.Key("console.overview.remedy.backups")}
	case "next hop", "mail to administrators":
		return remedy{"/admin/mail", i18n.Key("console.overview.remedy.mail")}
	case "cluster mail rules":
		return remedy{"/admin/mail/rules", i18n.Key("console.overview.remedy.rules")}
	case "outbox":
		return remedy{"/admin/mail/outbox", i18n.Key("console.overview.remedy.outbox")}
	case "quota", "quota notice", "suspended accounts":
		return remedy{"/people", i18n.Key("console.overview.remedy.users")}
	case "partner":
		return remedy{partnersPath, i18n.Key("console.overview.remedy.partners")}
	}
	return remedy{}
}

// problemsOf returns the findings that need attention.
func problemsOf(checked api.Checked) (problems []findingView) {
	for _, f := range checked.Findings {
		if f.Level != api.Good {
			summary, details, _ := strings.Cut(f.What, "\n")
			problems = append(problems, findingView{Finding: f, Summary: summary, Details: details, Remedy: remedyFor(f.Check)})
		}
	}
	return problems
}
