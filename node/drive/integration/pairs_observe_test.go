package integration

import (
	"fmt"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// An observer describes one snapshot of a scene.
type observer struct {
	state
	tx    *replication.Tx
	now   time.Time
	users map[authz.AccountID]string

	folders map[authz.FileID]string // those that get links
}

func (s *scene) observe() state {
	o := observer{
		state: state{tree: map[string]bool{}, access: map[string]bool{}, contents: map[string]bool{}},
		now:   s.node.Now(), users: map[authz.AccountID]string{},
		folders: map[authz.FileID]string{authz.FileID(s.project): "Project", authz.FileID(s.inner): "Inner"},
	}
	for _, user := range s.users() {
		o.users[user.ID], _, _ = strings.Cut(user.Address, "@")
	}
	o.note(s.node.Cluster.Ledger.View(func(tx *replication.Tx) error {
		o.tx = tx
		o.describeDrives()
		o.describeLinks()
		o.checkRecords()
		return nil
	}))
	return o.state
}

// note records an error as a fault, and reports whether there was one.
func (o *observer) note(err error) bool {
	if err != nil {
		o.faults = append(o.faults, err.Error())
	}
	return err != nil
}

func (o *observer) describeDrives() {
	for account, name := range o.users {
		for _, root := range []authz.FileID{drivetree.Top, drivetree.Attachments, drivetree.Trash} {
			o.describeFolder(account, root, name+":"+string(root))
		}
	}
	for folder, err := range drivetree.SharedFolders(o.tx) {
		if !o.note(err) && folder.Parent == "" {
			o.describeShared(folder, folder.Name)
		}
	}
}

func (o *observer) describeShared(folder drivetree.SharedFolder, path string) {
	o.tree[fmt.Sprintf("%s restricted: %t, held: %t", path, folder.Restricted, filerecords.Held(o.tx, folder.Drive))] = true
	for account, name := range o.users {
		if right := drivetree.RightOf(o.tx, account, folder.Drive); right > 0 {
			o.tree[fmt.Sprintf("%s member: %s %s", path, name, right)] = true
		}
	}
	o.describeFolder(folder.Drive, drivetree.SharedTop(folder.Drive), path)
	o.describeFolder(folder.Drive, drivetree.Trash, path+":trash")
}

func (o *observer) describeFolder(drive authz.AccountID, folder authz.FileID, path string) {
	for e, err := range drivetree.List(o.tx, drive, folder, "") {
		path := path + "/" + e.Name
		switch {
		case o.note(err):
		case e.Shared != "":
			// A member's own entry for a nested folder is corrected only when they next list their drive.
			if nested, isNested := drivetree.Nested(o.tx, e.Shared); !isNested {
				o.tree[path+", shared"] = true
			} else if nested.Entry == e.ID {
				o.describeShared(nested, path)
			}
		case e.Folder:
			o.tree[fmt.Sprintf("%s/ locks: %d", path, len(drivetree.LocksOn(o.tx, e.Resource(), o.now)))] = true
			o.describeFolder(drive, e.ID, path)
		default:
			o.describeFile(e, path)
		}
	}
}

func (o *observer) describeFile(e drivetree.Entry, path string) {
	var versions []filerecords.Version
	description := path + ":"
	for v, err := range filerecords.Versions(o.tx, e.ID) {
		if o.note(err) {
			return
		}
		versions = append(versions, v)
		o.contents[nameOfContent(v.Size)] = true
		description += " " + nameOfContent(v.Size) + v.Name
	}
	if len(versions) == 0 {
		o.note(fmt.Errorf("%s has no version", path))
	}
	if e.Modified == touchedAt.UnixNano() {
		description += ", touched"
	}
	for _, lock := range drivetree.FileLocks(o.tx, e.Resource(), o.now) {
		description += ", locked by " + o.users[lock.Account]
	}
	o.tree[description] = true

	for account, name := range o.users {
		if right, _ := drivetree.SharedFileRight(o.tx, account, e.ID); right > 0 {
			o.tree[fmt.Sprintf("%s member: %s %s", path, name, right)] = true
		}
		if _, err := driveview.CheckReadable(o.tx, authtypes.Caller{Account: account}, string(e.ID)); err != nil {
			continue
		}
		if drivetree.ContentRight(o.tx, account, e.Resource()) >= drivetree.Write {
			o.access[name+" edits "+nameOfContent(e.Size)] = true
		}
		for _, v := range versions {
			if filerecords.IsVisible(o.tx, account, e.ID, v) {
				o.access[name+" reads "+nameOfContent(v.Size)] = true
			}
		}
	}
}

func (o *observer) describeLinks() {
	for account := range o.users {
		for g, err := range authz.ListGrants(o.tx, account) {
			if o.note(err) {
				return
			}
			link, err := linkstate.Of(o.tx, &g, o.now)
			if o.note(err) {
				continue
			}
			name := fmt.Sprint("link ", g.MaxDownloads) // each link to a file has a limit of its own
			if linkstate.HasFolder(&g) {
				name = fmt.Sprintf("link to %s, upload only: %t", o.folders[g.Files[0].File], g.UploadOnly)
			}
			o.tree[fmt.Sprintf("%s of %s: %s, expires: %t", name, o.users[account], link.Name, !g.Expires.IsZero())] = true
			if to, err := linkstate.Addressees(o.tx, g.SentMessage); !o.note(err) && len(to) > 0 {
				o.tree[fmt.Sprintf("%s is for %s", name, to)] = true
			}
			if link.Name == linkstate.Open && !g.UploadOnly {
				o.describeServed(&g, name)
			}
		}
	}
}

func (o *observer) describeServed(g *authz.Grant, name string) {
	for _, granted := range g.Files {
		file, err := linkstate.Served(o.tx, g, granted)
		if err != nil {
			continue
		}
		o.tree[fmt.Sprintf("%s follows: %t", name, file.Follows)] = true
		for content, err := range file.Contents(o.tx) {
			if err != nil {
				continue
			}
			if _, v, err := filerecords.WithRoot(o.tx, content.File, content.Root); !o.note(err) {
				o.access[name+" serves "+nameOfContent(v.Size)] = true
			}
		}
	}
}

func (o *observer) checkRecords() {
	if len(drivetree.Transfers(o.tx, "")) > 0 || len(drivetree.Handovers(o.tx)) > 0 {
		o.note(fmt.Errorf("a move is unfinished"))
	}
	miscounts, err := filerecords.Miscounts(o.tx, 1)
	if !o.note(err) && len(miscounts) > 0 {
		o.note(fmt.Errorf("stored bytes are counted wrongly: %+v", miscounts))
	}
	orphans, err := drivetree.Orphans(o.tx)
	o.note(err)
	for _, e := range orphans {
		o.note(fmt.Errorf("%s is in no folder", e.Name))
	}
}
