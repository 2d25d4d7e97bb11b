package apitext

import (
	"cmp"
	"strings"

	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
)

var closedReasons = map[string]i18n.Key{
	"deleted": "closed.why.deleted",
	"missing": "closed.why.missing",
	"readers": "closed.why.readers",
	"content": "closed.why.content",

	"undeleted":  "closed.why.undeleted",
	"unrecorded": "closed.why.unrecorded",
}

// ReopeningEffects says, in separate sentences, who would get what if a file, folder or link were reopened.
func ReopeningEffects(lang i18n.Lang, c api.Closed) (effects []string) {
	names := strings.Join(c.Differences, ", ")
	if c.More > 0 {
		names += ", " + lang.T("drive.common.others", "count", c.More)
	}
	switch {
	case c.Kind == api.ClosedSetting || c.Kind == api.ClosedHold:
	case c.Kind == api.ClosedLink && names != "":
		effects = append(effects, lang.T("closed.effect.files", "names", names))
	case c.Kind == api.ClosedLink:
		effects = append(effects, lang.T("closed.effect.link"))
	case names != "":
		effects = append(effects, lang.T("closed.effect.members", "names", names))
	case len(c.LinkedFolders) == 0:
		effects = append(effects, lang.T("closed.effect.none"))
	}
	if len(c.LinkedFolders) > 0 {
		effects = append(effects, lang.T("closed.effect.links", "names", strings.Join(c.LinkedFolders, ", ")))
	}
	return effects
}

// WhyClosed says how a closed file, folder or link was changed after the backup.
func WhyClosed(lang i18n.Lang, c api.Closed) string {
	return lang.T(cmp.Or(closedReasons[c.Reason], i18n.Key("closed.why.settings")))
}
