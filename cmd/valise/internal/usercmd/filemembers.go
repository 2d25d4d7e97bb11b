package usercmd

import (
	"context"
	"net/http"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
)

var fileMembersCommand = command{
	Name: "members", Args: "PATH [ADDRESSES PERMISSION]", PathArgs: 1,
	Short: "share a file with colleagues, or list who has access",
	Long: `
Lists the users and groups that a file is shared with. With ADDRESSES (email
addresses or groups, separated by commas) and PERMISSION, it adds or changes them:

  read    view and download the file and its versions from now on
  write   also store new versions
  none    remove the member; any member can remove themselves

Members find the file in the folder "Shared with me". It stays where it is in your
drive, and they cannot rename, move, delete or share it. A file in a shared folder
can be shared by that folder's managers.`,
	Examples: `
valise members Projects/plan.odt bob@example.org,Sales write
valise members Projects/plan.odt

# As a member
valise cp "drive:Shared with me/plan.odt" .`,
	RemovesAccess: true,
	Flags: func(c *call) {
		c.JSONFlag()
		c.Flags.BoolVar(&c.opt.yes, "yes", false, "do not ask before ending a colleague's lock")
	},
	Run: func(ctx context.Context, c *call) error {
		if n := c.Flags.NArg(); n != 1 && n != 3 {
			return c.UsageError("expected a file, optionally followed by addresses and a permission")
		}
		client, err := cli.DriveClient()
		if err != nil {
			return err
		}
		file, err := client.Find(ctx, c.Flags.Arg(0))
		if err != nil {
			return err
		}
		if file.Folder {
			return c.UsageError(`%q is a folder: use "valise folder share" or "valise folder members"`, file.Path)
		}

		request := driveapi.Request{Method: http.MethodGet, Path: "files/" + file.ID + "/members"}
		var change any
		if c.Flags.NArg() == 3 {
			request.Method = http.MethodPost
			members := parseMembers(c.Flags.Arg(1), c.Flags.Arg(2))
			change = api.FileMembersChange{Members: members}
			var actions []api.AccessAction
			for _, member := range members {
				actions = append(actions, api.AccessAction{ID: file.ID, Member: &member})
			}
			if _, err := c.confirmMemberChange(ctx, client, actions...); err != nil {
				return err
			}
		}
		var resp api.FolderMembers
		if err := client.Call(ctx, request, change, &resp); err != nil {
			return err
		}
		c.WarnOfRemainingAccess(resp.Remaining)
		if c.JSON {
			return c.PrintJSON(resp)
		}
		return c.printMembers(resp.Members)
	},
}
