// Package usercmd has the commands for users: login, files, sharing, sync and the mount. They reach a node through
// its HTTP API, and run on every operating system.
package usercmd

import (
	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
)

// Commands returns the commands of this package.
func Commands() []cli.Command {
	return cli.Commands(
		func(c *cli.Call) *call { return &call{Call: c} },
		loginCommand,
		logoutCommand,
		whoamiCommand,
		syncCommand,
		unsyncCommand,
		pauseCommand,
		resumeCommand,
		bandwidthCommand,
		excludeCommand,
		includeCommand,
		keepOfflineCommand,
		mountCommand,
		unmountCommand,
		statusCommand,
		accessCommand,
		linkCommand,
		editLinkCommand,
		requestCommand,
		lsCommand,
		cpCommand,
		mvCommand,
		mkdirCommand,
		rmCommand,
		trashRestoreCommand,
		trashEmptyCommand,
		trashCommand,
		versionsCommand,
		rewindCommand,
		lockCommand,
		unlockCommand,
		searchCommand,
		watchCommand,
		sendCommand,
		sentCommand,
		restrictCommand,
		folderShareCommand,
		folderListCommand,
		folderMembersCommand,
		fileMembersCommand,
		folderLinksCommand,
		versionCommand,
		completionCommand,
	)
}

type command = cli.Spec[*call]

// A call is one invocation of a command of this package.
type call struct {
	*cli.Call
	opt    options
	warned []string
}

// options holds the flag values of all commands in this package. Each command binds only the fields that it uses, and
// documents them in its Flags function.
type options struct {
	name               string
	yes                bool
	details            bool
	force              bool
	revokeID           string
	replaceID          string
	updateID           string
	served             driveapi.LinkVersion
	revokeFile         string
	asSent             bool
	noBrowser          bool
	shareTo            string
	note               string
	sync               syncOptions
	restrict           restrictOptions
	mount              mountOptions
	terms              api.Terms
	linkChange         api.LinkChange
	noPassword         bool
	limit              int
	version            uint   // of a file
	since              string // a cursor
	recursive          bool
	at                 string
	nameVersion        string
	search             api.SearchRequest
	message            api.Message
	modifiedSince      string
	until              string
	deleteVersion      uint
	writers            string // of a shared folder
	readers            string // of a shared folder
	restricted         *bool  // likewise
	forbidOutsideLinks *bool  // likewise
}
