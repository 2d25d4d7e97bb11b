package usercmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"strconv"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
)

var folderShareCommand = command{
	Name: "folder share", Args: "PATH", PathArgs: 1, Short: "share a folder with colleagues",
	Long: `
Shares one of your folders, or creates a new shared folder. It appears at the top
level of each member's drive immediately or, if the address has no account yet,
once it gets one within 30 days. Members can move and rename it in their own drives,
and all of them see the same contents. The files' older versions stay private.

You become the folder's manager, which lets you change its members. Its files count
towards the folder's quota instead of yours, and stay in the folder if you leave.
Your existing links keep working. Those to folders show the members' changes, and
those to files do not. Links to the folders above it no longer include it. Shared
folders inside it keep their quota and their own members, and are restricted to them.

A subfolder of a shared folder has the members of the folder above it. A manager can
add people to it, who then see only that subfolder, or use --restrict, which hides it
from everyone but its own members. It shares the quota of the folder above.

With --forbid-outside-links, only the folder's managers can give outsiders links to
its files. Other members' links for outsiders stop working, and their new links open
only for colleagues. Restricting a subfolder turns this on.`,
	Examples: `
# Bob and the group Sales can edit, and Carl can view
valise folder share --with bob@example.org,Sales --read carl@example.org Projects

# Only you and Dana can see this subfolder
valise folder share --restrict --with dana@example.org Projects/Salaries

# All members of Projects can see it again
valise folder share --restrict=false Projects/Salaries`,
	Flags: func(c *call) {
		c.Flags.Func("with", "email `ADDRESSES` or groups that can read and write, separated by commas", cli.JoinedFlag(&c.opt.writers))
		c.Flags.Func("read", "email `ADDRESSES` or groups that can only read, separated by commas", cli.JoinedFlag(&c.opt.readers))
		c.Flags.BoolFunc("restrict", "hide a subfolder of a shared folder from everyone but its own members", func(text string) error {
			restricted, err := strconv.ParseBool(text)
			c.opt.restricted = &restricted
			return err
		})
		c.Flags.BoolFunc("forbid-outside-links", "let only the folder's managers create links for outsiders", func(text string) error {
			forbid, err := strconv.ParseBool(text)
			c.opt.forbidOutsideLinks = &forbid
			return err
		})
		c.Flags.BoolVar(&c.opt.yes, "yes", false, "do not ask before ending a colleague's lock")
		c.JSONFlag()
	},
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() != 1 {
			return c.UsageError("expected one folder")
		}
		client, err := cli.DriveClient()
		if err != nil {
			return err
		}

		r := api.ShareFolderRequest{
			Name: strings.TrimPrefix(c.Flags.Arg(0), driveapi.PathPrefix), Restricted: c.opt.restricted, ForbidOutsideLinks: c.opt.forbidOutsideLinks,
		}
		writers := parseMembers(c.opt.writers, "write")
		readers := parseMembers(c.opt.readers, "read")
		for _, reader := range readers {
			for _, writer := range writers {
				if strings.EqualFold(writer.Address, reader.Address) {
					return c.UsageError("%s is in both --with and --read", reader.Address)
				}
			}
		}
		r.Members = append(writers, readers...)

		// Share the folder if it exists. Otherwise the server creates one with that name.
		var warnings []string
		existing, err := client.Find(ctx, r.Name)
		if parent, name := path.Split(strings.Trim(r.Name, "/")); parent != "" && driveapi.Status(err) == http.StatusNotFound {
			existing, err = makeSubfolder(ctx, client, parent, name)
			if err != nil {
				return err
			}
		}
		if err == nil {
			r.Name = ""
			r.Folder = existing.ID
			warnings, err = c.confirmMemberChange(ctx, client, sharingAction(existing, r))
			if err != nil {
				return err
			}
		} else if driveapi.Status(err) != http.StatusNotFound {
			return err
		}

		var shared api.ShareFolderResponse
		if err := client.Call(ctx, driveapi.Request{Method: http.MethodPost, Path: "shared"}, r, &shared); err != nil {
			return err
		}
		c.warn(warnings)
		c.warnOfOutsiders(ctx, client, r.Members...)
		c.WarnOfRemainingAccess(shared.Remaining)
		if c.JSON {
			return c.PrintJSON(shared)
		}
		if r.Restricted != nil && *r.Restricted {
			c.Noticef(`Only its own members can open it. "valise folder members" lists them.`)
		}
		_, err = fmt.Fprintln(c.Stdout, shared.Path+"/")
		return err
	},
}

// sharingAction returns the part of a request that can take the most access away, for a preview.
func sharingAction(folder api.DriveEntry, r api.ShareFolderRequest) api.AccessAction {
	switch {
	case r.Restricted != nil && folder.Drive != "" && (r.ForbidOutsideLinks == nil || *r.ForbidOutsideLinks):
		return api.AccessAction{ID: folder.ID, Restricted: r.Restricted, Members: r.Members}
	case r.ForbidOutsideLinks != nil && folder.Shared:
		return api.AccessAction{ID: folder.ID, ForbidOutsideLinks: r.ForbidOutsideLinks}
	}
	return api.AccessAction{ID: folder.ID, Share: true}
}

func makeSubfolder(ctx context.Context, client *driveapi.Client, parent, name string) (api.DriveEntry, error) {
	folder, err := client.Find(ctx, parent)
	if err != nil {
		return folder, err
	}
	made, err := client.BatchUpdate(ctx, api.DriveStep{Make: name, In: folder.ID})
	if err != nil {
		return folder, err
	}
	return made.Entries[0], nil
}

var folderMembersCommand = command{
	Name: "folder members", Args: "PATH [ADDRESS PERMISSION]", PathArgs: 1,
	Short: "list or change the members of a shared folder",
	Long: `
Lists the members of a shared folder and their permissions. With ADDRESS and
PERMISSION, it adds or changes a member. PERMISSION is one of:

  read     view and download files
  write    also add, change and delete files
  manage   also change the members, manage links, and delete permanently
  none     remove the member; any member can remove themselves

If a group or the folder above still gives the member more access, the command prints
a warning.

A folder without members is deleted after 30 days, or later if your organisation
keeps deleted files longer. On a terminal, the command asks before it removes the
last member. In a script, it prints a warning and continues.`,
	Examples: `
valise folder members Projects
valise folder members Projects bob@example.org manage

# Remove a member
valise folder members Projects carl@example.org none`,
	RemovesAccess: true,
	Flags: func(c *call) {
		c.JSONFlag()
		c.Flags.BoolVar(&c.opt.yes, "yes", false, "do not ask before removing the last member, or ending a colleague's lock")
	},
	Run: func(ctx context.Context, c *call) error {
		if n := c.Flags.NArg(); n != 1 && n != 3 {
			return c.UsageError("expected a folder, optionally followed by an address and a permission")
		}
		client, folder, err := sharedFolder(ctx, c.Flags.Arg(0))
		if err != nil {
			return err
		}

		request := driveapi.Request{Method: http.MethodGet, Path: "shared/" + folder.ID + "/members"}
		var change any
		var warnings []string
		if c.Flags.NArg() == 3 {
			request.Method = http.MethodPost
			address, permission := c.Flags.Arg(1), c.Flags.Arg(2)
			member := &api.FolderMember{Address: address, Permission: permission}
			change = member
			warnings, err = c.confirmMemberChange(ctx, client, api.AccessAction{ID: folder.ID, Member: member})
			if err != nil {
				return err
			}
		}
		removing := c.Flags.Arg(2) == "none"
		if removing {
			if err := c.confirmLastMember(ctx, client, folder); err != nil {
				return err
			}
		}

		var resp api.FolderMembers
		if err := client.Call(ctx, request, change, &resp); err != nil {
			return err
		}
		c.warn(warnings)
		if change != nil && !removing {
			c.warnOfOutsiders(ctx, client, api.FolderMember{Address: c.Flags.Arg(1), Permission: c.Flags.Arg(2)})
		}
		// Remaining describes access that the member still has despite the change, such as through a group.
		c.WarnOfRemainingAccess(resp.Remaining)
		if removing && !resp.Nested { // a subfolder is kept
			c.warnOfDeletion(ctx, client, folder, resp)
		}
		if c.JSON {
			return c.PrintJSON(resp)
		}

		for _, path := range resp.RemainingFiles {
			command := "valise members"
			if strings.HasSuffix(path, "/") {
				command = "valise folder members"
			}
			fmt.Fprintf(c.Stderr, "warning: %q is still shared with this member; see %q\n", folder.Path+"/"+path, command)
		}
		if removing {
			fmt.Fprintln(c.Stderr,
				"Links to files that this member sent keep working, without later changes. "+
					`Use "valise folder links" to list or revoke them.`)
		}
		if resp.Restricted {
			fmt.Fprintln(c.Stderr, "This folder is restricted to these members.")
		}
		if resp.ForbidsOutsideLinks {
			fmt.Fprintln(c.Stderr, "Only its managers can create links for outsiders.")
		}
		for _, m := range resp.Inherited {
			m.Permission += " (from the folder above)"
			resp.Members = append(resp.Members, m)
		}
		return c.printMembers(resp.Members)
	},
}

func (c *call) printMembers(members []api.FolderMember) error {
	t := c.Table("MEMBER", "PERMISSION")
	for _, m := range members {
		if m.Former {
			m.Address += " (former)"
		}
		if m.Pending {
			fmt.Fprintf(c.Stderr, "%s has no account yet, and gets access only if it gets one within 30 days of the invitation.\n", m.Address)
		}
		fmt.Fprintf(t, "%s\t%s\n", m.Address, m.Permission)
	}
	return t.Flush()
}

// confirmLastMember asks before a folder's only member is removed, if standard input is a terminal.
func (c *call) confirmLastMember(ctx context.Context, client *driveapi.Client, folder api.DriveEntry) error {
	if c.opt.yes || !cli.IsTerminal(c.Stdin) {
		return nil
	}
	var resp api.FolderMembers
	list := driveapi.Request{Method: http.MethodGet, Path: "shared/" + folder.ID + "/members"}
	if err := client.Call(ctx, list, nil, &resp); err != nil || len(resp.Members) != 1 || resp.Nested {
		return err
	}

	fmt.Fprintf(c.Stderr, "%s is the last member of %q. Without members, it will be deleted with all its files %s.\n",
		resp.Members[0].Address, folder.Path, cli.AfterRetention)
	if confirmed, err := c.Confirm(ctx, "Remove the last member?"); confirmed || err != nil {
		return err
	}
	return errhint.Add(errors.New("cancelled: the member was not removed"),
		`to keep the files, first copy them to your own drive with "valise cp -r"`)
}

// warnOfDeletion warns after a removal if the folder has, or may have, no members left. The server does not reveal
// which of the listed members have accounts, so a user who leaves gets a conditional warning.
func (c *call) warnOfDeletion(
	ctx context.Context, client *driveapi.Client, folder api.DriveEntry, remaining api.FolderMembers,
) {
	if len(remaining.Members) == 0 {
		c.WarnOfAbandonedFolder(folder.ID, fmt.Sprintf("%q", folder.Path))
		return
	}
	// If the user can no longer see the folder, the member that they removed was themselves.
	if _, err := client.Stat(ctx, folder.ID, ""); driveapi.IsGone(err) {
		fmt.Fprintf(c.Stderr, "You have left %q. If none of its other members has an account, it will be deleted %s.\n",
			folder.Path, cli.AfterRetention)
	}
}

var folderListCommand = command{
	Name: "folder list", Short: "list your shared folders and storage usage",
	Long: `
Lists your shared folders with your permission, the storage used, and the path.
Folders that you have not seen before are marked as new. The first line shows the
storage used by your own files.`,
	Examples: `
valise folder list`,
	Flags: (*call).JSONFlag,
	Run: func(ctx context.Context, c *call) error {
		client, err := cli.DriveClient()
		if err != nil {
			return err
		}
		resp, err := client.Shared(ctx)
		if err != nil || c.JSON {
			return c.PrintResult(resp, err)
		}

		var seen []api.Action
		t := c.Table("PERMISSION", "USED", "PATH")
		fmt.Fprintf(t, "own\t%s\t/\n", cli.FormatUsage(resp.Stored, resp.Quota))
		for _, f := range resp.Folders {
			marker := ""
			if f.New {
				marker = "  (new)"
				seen = append(seen, api.Action{ID: f.ID, Seen: true})
			}
			usage := cli.FormatUsage(f.Stored, f.Quota)
			if f.Nested && !f.OwnQuota {
				usage = "-" // it is included in that of the folder above
			}
			if f.Restricted {
				marker += "  (restricted)"
			}
			fmt.Fprintf(t, "%s\t%s\t%s/%s\n", f.Permission, usage, f.Path, marker)
		}
		for range client.Do(ctx, seen...) { // after a failure, a folder is just shown as new again
		}
		return t.Flush()
	},
}

// sharedFolder returns a client, and the shared folder whose root is at path.
func sharedFolder(ctx context.Context, path string) (client *driveapi.Client, e api.DriveEntry, err error) {
	client, err = cli.DriveClient()
	if err != nil {
		return nil, e, err
	}
	e, err = client.Find(ctx, path)
	if err != nil {
		return client, e, err
	}
	if !e.Shared {
		return client, e, fmt.Errorf("%q is not the top level of a shared folder", e.Path)
	}
	return client, e, nil
}

var folderLinksCommand = command{
	Name: "folder links", Args: "PATH", PathArgs: 1, Short: "list or revoke links to files in a shared folder",
	Long: `
Lists the links that current and former members have created to the contents of a
shared folder that you manage. Each line shows the link's ID, when and by whom it
was created, and the path that it points to.`,
	Examples: `
valise folder links Projects

# Revoke a link, using its ID from the list
valise folder links --revoke LINK-ID Projects`,
	Flags: func(c *call) {
		c.JSONFlag()
		c.Flags.StringVar(&c.opt.revokeID, "revoke", "", "revoke the link with this `ID`")
	},
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() != 1 {
			return c.UsageError("expected one shared folder")
		}
		client, folder, err := sharedFolder(ctx, c.Flags.Arg(0))
		if err != nil {
			return err
		}
		request := driveapi.Request{Method: http.MethodGet, Path: "shared/" + folder.ID + "/links"}
		if c.opt.revokeID != "" {
			return c.revokeLink(ctx, client, request.Path)
		}

		var resp api.FolderLinks
		if err := client.Call(ctx, request, nil, &resp); err != nil || c.JSON {
			return c.PrintResult(resp, err)
		}
		for _, l := range resp.Links {
			fmt.Fprintf(c.Stdout, "%s  %s  %s  %s/%s\n", l.Link, l.Created.Local().Format("2006-01-02 15:04"), l.Sender,
				folder.Path, l.Path)
		}
		return nil
	},
}

// parseMembers returns the members in a comma-separated list, each with the given permission.
func parseMembers(list, permission string) (members []api.FolderMember) {
	for address := range strings.SplitSeq(list, ",") {
		address = strings.TrimSpace(address)
		if address != "" {
			members = append(members, api.FolderMember{Address: address, Permission: permission})
		}
	}
	return members
}
