package release

import (
	"golang.org/x/mod/semver"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
)

// Previous is the release before Version, and the oldest that runs beside it.
const Previous = "0.6.0"

// IsBefore reports whether version is older than other. It is false if version is empty or invalid.
func IsBefore(version, other string) bool {
	return semver.IsValid("v"+version) && semver.Compare("v"+version, "v"+other) < 0
}

// IsTooOld reports whether a node of a version cannot run beside this release.
func IsTooOld(version string) bool { return IsBefore(version, Previous) }

// TooOldError describes a node for which IsTooOld is true.
func TooOldError(node, version string) error {
	err := errkind.Invalidf("%s runs Valise %s, which is too old to run beside %s", node, version, Version)
	return errhint.Add(err, "install Valise "+Version+" on "+node+", and restart it")
}
