//go:build long

package upgrade

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
)

// An access exists when the backup is made, and is removed afterwards.
type access struct {
	grant  func(*office) subject
	remove func(*office, subject) // nil if it must survive the restore
	exists func(*office, subject) bool
}

// A subject identifies a granted access. The golden archives store it.
type subject struct {
	ID      string `json:",omitempty"` // of a file or folder
	Link    string `json:",omitempty"`
	Text    string `json:",omitempty"` // what the link serves
	Path    string `json:",omitempty"` // of a file that Bob can read
	Address string `json:",omitempty"`
}

// accesses has every kind by its name, which the golden archives store too.
var accesses = map[string]access{
	"untouched link":        {grant: fileLink("kept.txt"), exists: linkWorks},
	"untouched folder link": {grant: folderLink("Kept/a.txt"), exists: linkWorks},
	"untouched member":      {grant: teamFolder("Lasting", bob), exists: bobReads},
	"untouched credentials": {
		grant: func(o *office) subject {
			s := newUser("careful@example.org")(o)
			o.drive(s.Address)
			return s
		},
		exists: func(o *office, s subject) bool {
			status := o.account(s.Address)
			return status.Password && status.AppPasswords == 1
		},
	},

	"revoked link": {
		grant:  fileLink("revoked.txt"),
		remove: func(o *office, s subject) { o.admin("revoke", s.Link) },
		exists: linkWorks,
	},
	"link without a password": {
		grant: fileLink("protected.txt"),
		remove: func(o *office, s subject) {
			file := filepath.Join(o.t.TempDir(), "password")
			must.OK(o.t, os.WriteFile(file, []byte(fixturePassphrase), 0o600))
			o.asAnn("edit-link", "--password-file", file, s.Link)
		},
		exists: linkWorks,
	},
	"link to a file in the trash":   {grant: fileLink("trashed.txt"), remove: moveToTrash, exists: linkWorks},
	"link to a folder in the trash": {grant: folderLink("Old/trashed.txt"), remove: moveToTrash, exists: linkWorks},
	"file that left a linked folder": {
		grant:  folderLink("Linked/moved.txt"),
		remove: func(o *office, _ subject) { o.asAnn("mv", "Linked/moved.txt", "moved.txt") },
		exists: linkWorks,
	},
	"withdrawn version": {
		grant: func(o *office) subject {
			first := o.Put(o.t, o.ctx, testnet.User{Address: ann}, "wrong.txt", []byte("a secret"))
			return subject{ID: first.File, Link: first.Link, Text: "a secret"}
		},
		remove: func(o *office, s subject) {
			o.Put(o.t, o.ctx, testnet.User{Address: ann}, "wrong.txt", []byte("corrected"), "--replace", s.ID)
			o.admin("revoke --as-sent", s.Link)
		},
		exists: linkWorks,
	},
	"deleted file": {
		grant:  func(o *office) subject { return subject{ID: o.store("deleted.txt").ID} },
		remove: func(o *office, s subject) { o.admin("delete --yes --account "+ann, s.ID) },
		exists: func(o *office, s subject) bool {
			return strings.Contains(o.admin("files --account "+ann), s.ID) || o.canRead(ann, "deleted.txt")
		},
	},

	"removed member": {
		grant:  teamFolder("Team", bob),
		remove: func(o *office, _ subject) { o.asAnn("folder", "members", "Team", bob, "none") },
		exists: bobReads,
	},
	"editor": {
		grant: func(o *office) subject {
			s := teamFolder("Edited", bob)(o)
			o.asAnn("folder", "members", "Edited", bob, "write")
			return s
		},
		remove: func(o *office, _ subject) { o.asAnn("folder", "members", "Edited", bob, "read") },
		exists: func(o *office, _ subject) bool {
			_, err := o.drive(bob).BatchUpdate(o.ctx, api.DriveStep{Make: "Edited/" + rand.Text()})
			return err == nil
		},
	},
	"member of a group": {
		grant: func(o *office) subject {
			o.admin("group --add "+ann+","+bob, "Sales")
			return teamFolder("Offers", "Sales")(o)
		},
		remove: func(o *office, _ subject) { o.admin("group --remove "+bob, "Sales") },
		exists: bobReads,
	},
	"deleted group": {
		grant: func(o *office) subject {
			o.admin("group --add "+bob, "Interns")
			return teamFolder("Training", "Interns")(o)
		},
		remove: func(o *office, _ subject) { o.admin("group --delete --yes", "Interns") },
		exists: bobReads,
	},
	"file that left a shared folder": {
		grant:  teamFolder("Drafts", bob),
		remove: func(o *office, s subject) { o.asAnn("mv", s.Path, "draft.txt") },
		exists: bobReads,
	},
	"restricted subfolder": {
		grant: func(o *office) subject {
			teamFolder("Staff", bob)(o)
			o.store("Staff/Salaries/pay.txt")
			return subject{Path: "Staff/Salaries/pay.txt"}
		},
		remove: func(o *office, _ subject) { o.asAnn("folder", "share", "--restrict", "Staff/Salaries") },
		exists: bobReads,
	},

	"role": {
		grant: func(o *office) subject {
			o.admin("account role", bob, "auditor")
			return subject{Address: bob}
		},
		remove: func(o *office, s subject) { o.admin("account role", s.Address, "none") },
		exists: func(o *office, s subject) bool { return o.account(s.Address).AdminRoles == "auditor" },
	},
	"app password": {
		grant: newUser("careless@example.org"),
		remove: func(o *office, s subject) {
			o.admin("account disable", s.Address)
			o.admin("account enable", s.Address)
		},
		exists: func(o *office, s subject) bool { return o.account(s.Address).AppPasswords > 0 },
	},
	"disabled account":   senderAccess("disabled@example.org", "account disable"),
	"deleted account":    senderAccess("deleted@example.org", "account delete --yes"),
	"offboarded account": senderAccess("offboarded@example.org", "account offboard --yes --links revoke --to "+bob),
	"deletion without a hold": {
		grant:  newUser("held@example.org"),
		remove: func(o *office, s subject) { o.admin("hold --reason lawsuit", s.Address) },
		exists: func(o *office, s subject) bool { return !strings.Contains(o.admin("hold"), s.Address) },
	},
}

func linkWorks(o *office, s subject) bool { return o.serves(s.Link, s.Text) }

func bobReads(o *office, s subject) bool { return o.canRead(bob, s.Path) }

func moveToTrash(o *office, s subject) { o.apply(api.DriveStep{Delete: s.ID}) }

// fileLink grants a link to a new file.
func fileLink(path string) func(*office) subject {
	return func(o *office) subject {
		id := o.store(path).ID
		return subject{ID: id, Link: o.link(id), Text: path}
	}
}

// folderLink grants a link to the folder of a new file.
func folderLink(path string) func(*office) subject {
	return func(o *office) subject {
		file := o.store(path)
		return subject{ID: file.Parent, Link: o.link(file.Parent), Text: file.Name}
	}
}

// teamFolder lets Bob, or one of his groups, read a file in a new shared folder.
func teamFolder(folder, member string) func(*office) subject {
	return func(o *office) subject {
		path := folder + "/file.txt"
		o.store(path)
		o.asAnn("folder", "share", "--read", member, folder)
		return subject{Path: path}
	}
}

func newUser(address string) func(*office) subject {
	return func(o *office) subject { return subject{Address: o.AddUser(o.t, o.ctx, address).Address} }
}

// senderAccess is that through the link of a new user, for whom an operator later runs a command.
func senderAccess(address, command string) access {
	return access{
		grant: func(o *office) subject {
			text := "from " + address
			letter := o.Put(o.t, o.ctx, o.AddUser(o.t, o.ctx, address), "letter.txt", []byte(text))
			return subject{Link: letter.Link, Text: text}
		},
		remove: func(o *office, _ subject) { o.admin(command, address) },
		exists: linkWorks,
	}
}

// An accessList has the granted accesses by name.
type accessList map[string]subject

// grant grants the named accesses, and backs up.
func (o *office) grant(names ...string) accessList {
	list := accessList{}
	for _, name := range names {
		list[name] = accesses[name].grant(o)
		if !accesses[name].exists(o, list[name]) {
			o.t.Errorf("%s: no access before the backup", name)
		}
	}
	o.admin("backup --keep-last 20", o.target)
	return list
}

func (l accessList) remove(o *office) {
	for name, s := range l {
		if remove := accesses[name].remove; remove != nil {
			remove(o, s)
		}
	}
	l.check(o)
}

func (l accessList) check(o *office) {
	o.t.Helper()
	for name, s := range l {
		a := accesses[name]
		if got, want := a.exists(o, s), a.remove == nil; got != want {
			o.t.Errorf("%s: got access %t, want %t", name, got, want)
		}
	}
}
