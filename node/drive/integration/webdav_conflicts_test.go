package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// A davTeam has Team/plan, which Ann has saved twice, and Bob's WebDAV client.
type davTeam struct {
	t        *testing.T
	node     *nodetest.Node
	ann, bob nodetest.DAVClient
	annID    authz.AccountID
	folder   string
}

func newDAVTeam(t *testing.T, n *nodetest.Node, number int) davTeam {
	ann, annID := nodetest.DAVUser(t, n, fmt.Sprint("ann", number))
	bob, _ := nodetest.DAVUser(t, n, fmt.Sprint("bob", number))
	team := davTeam{t, n, ann, bob, annID, nodetest.NewTeamFolder(t, ann.Client, bob.Address, "write").ID}
	nodetest.StoreText(t, ann.Client, team.folder, "plan", "", "draft")
	team.annSaves("first")
	return team
}

func (d davTeam) annSaves(text string) {
	nodetest.StoreText(d.t, d.ann.Client, d.folder, "plan", "*", text)
}

// wantFiles checks the content of the plan, and then of each conflict copy.
func (d davTeam) wantFiles(want ...string) {
	d.t.Helper()
	var got []string
	for _, href := range d.ann.List("Team")[1:] {
		if href == "Team/plan" || strings.Contains(href, "conflict") {
			got = append(got, d.ann.Do(200, "GET %s", href).Body)
		}
	}
	if !slices.Equal(got, want) {
		d.t.Errorf("the plan and its conflict copies have %q, want %q", got, want)
	}
}

// wantUnpruned checks which versions of the plan are left in a year. It gives them the same date, because they may have been
// saved on both sides of an interval's boundary.
func (d davTeam) wantUnpruned(want ...uint32) {
	d.t.Helper()
	id := authz.FileID(d.ann.Entry("Team/plan").ID)
	got := nodetest.ReadLedger(d.t, d.node, func(tx *replication.Tx) (kept []uint32, _ error) {
		var versions []filerecords.Version
		for v, err := range filerecords.Versions(tx, id) {
			if err != nil {
				return nil, err
			}
			v.Created = time.Unix(0, 0)
			versions = append(versions, v)
			kept = append(kept, v.Number)
		}
		wasSent, err := filerecords.SentRoots(tx, id)
		pruned, _ := filerecords.SelectPrunable(versions, time.Unix(0, 0).AddDate(1, 0, 0), wasSent)
		return slices.DeleteFunc(kept, func(n uint32) bool { return slices.Contains(pruned, n) }), err
	})
	if !slices.Equal(got, want) {
		d.t.Errorf("versions %v outlast pruning, want %v", got, want)
	}
}

// davSaves are the ways in which clients save Team/plan without a precondition.
var davSaves = map[string]func(c nodetest.DAVClient, text string){
	"PUT": func(c nodetest.DAVClient, text string) { c.Do(204, "PUT Team/plan\n\n%s", text) },
	"an empty file first, under a new lock": func(c nodetest.DAVClient, text string) {
		token := c.Lock(200, "Team/plan", "exclusive")
		c.Do(204, "PUT Team/plan\nIf: (%s)", token)
		c.Do(204, "PUT Team/plan\nIf: (%s)\n\n%s", token, text)
		c.Do(204, "UNLOCK Team/plan\nLock-Token: %s", token)
	},
	"MOVE over it": func(c nodetest.DAVClient, text string) {
		c.Do(201, "PUT Team/new\n\n%s", text)
		c.Do(204, "MOVE Team/new\nDestination: /dav/Team/plan")
	},
	"DELETE and MOVE from another drive": func(c nodetest.DAVClient, text string) {
		c.Do(201, "PUT new\n\n%s", text)
		c.Do(204, "DELETE Team/plan")
		c.Do(201, "MOVE new\nDestination: /dav/Team/plan")
	},
	"DELETE, LOCK and PUT": func(c nodetest.DAVClient, text string) {
		c.Do(204, "DELETE Team/plan")
		token := c.Lock(201, "Team/plan", "exclusive")
		c.Do(204, "PUT Team/plan\nIf: (%s)", token)
		c.Do(204, "PUT Team/plan\nIf: (%s)\n\n%s", token, text)
		c.Do(204, "UNLOCK Team/plan\nLock-Token: %s", token)
	},
	"a backup that is deleted": func(c nodetest.DAVClient, text string) {
		c.Do(201, "PUT Team/new\n\n%s", text)
		c.Do(201, "MOVE Team/plan\nDestination: /dav/Team/old")
		c.Do(201, "MOVE Team/new\nDestination: /dav/Team/plan")
		c.Do(204, "DELETE Team/old")
	},
	"a backup's name": func(c nodetest.DAVClient, text string) {
		c.Do(201, "MOVE Team/plan\nDestination: /dav/Team/plan~")
		c.Do(201, "PUT Team/plan\n\n%s", text)
		c.Do(204, "DELETE Team/plan~")
	},
	"chunks": func(c nodetest.DAVClient, text string) {
		upload := "/remote.php/dav/uploads/anybody/" + text
		c.Do(201, "MKCOL %s", upload)
		c.Do(201, "PUT %s/1\n\n%s", upload, text)
		c.Do(204, "MOVE %s/.file\nDestination: /dav/Team/plan", upload)
	},
	"bulk upload": func(c nodetest.DAVClient, text string) {
		c.Do(200, "POST /remote.php/dav/bulk\nContent-Type: multipart/related; boundary=b\n\n"+
			"--b\r\nX-File-Path: /Team/plan\r\n\r\n%s\r\n--b--\r\n", text).Has(`"error":false`)
	},
}

func TestWebDAVSaveKeepsAColleaguesNewerVersion(t *testing.T) {
	t.Parallel()
	n, teams := nodetest.New(t), 0
	for name, save := range davSaves {
		teams++
		number := teams
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDAVTeam(t, n, number)
			d.bob.WantContent("Team/plan", "first")
			save(d.bob, "bob1")
			d.wantFiles("bob1")

			d.annSaves("ann1")
			save(d.bob, "bob2")
			save(d.bob, "bob3")
			d.wantFiles("bob3", "ann1")

			d.annSaves("ann2")
			d.bob.WantContent("Team/plan", "ann2")
			save(d.bob, "bob4")
			d.wantFiles("bob4", "ann1")

			// Ann's app may replace the file with another one.
			save(d.ann, "ann3")
			save(d.bob, "bob5")
			if copies := len(d.ann.List("Team")) - 2; copies != 2 {
				t.Errorf("%d conflict copies after two conflicts", copies)
			}
		})
	}
}

func TestWebDAVKnowsWhichVersionADeviceHas(t *testing.T) {
	t.Parallel()
	n, teams := nodetest.New(t), 0
	for name, test := range map[string]func(davTeam){
		"a colleague's version that may be unknown": func(d davTeam) {
			d.bob.Do(204, "PUT Team/plan\n\nmine")
			d.bob.Do(204, "PUT Team/plan\n\nmine again")
			d.wantFiles("mine again", "first")
		},
		"the same, in a save that deletes it": func(d davTeam) {
			d.bob.Do(204, "DELETE Team/plan")
			token := d.bob.Lock(201, "Team/plan", "exclusive")
			d.bob.Do(204, "PUT Team/plan\nIf: (%s)\n\nmine", token)
			d.wantFiles("mine", "first")
		},
		"the same, if the deletion names it": func(d davTeam) {
			d.bob.Do(204, "DELETE Team/plan\nIf-Match: %s", d.bob.Do(200, "HEAD Team/plan").Get("ETag"))
			d.bob.Do(201, "PUT Team/plan\n\nmine")
			d.wantFiles("mine")
		},
		"the same, after a rename": func(d davTeam) {
			d.bob.Do(201, "MOVE Team/plan\nDestination: /dav/Team/archived")
			d.bob.Do(201, "PUT Team/plan\n\nmine")
			d.wantFiles("mine")
		},
		"the same, under a lock": func(d davTeam) {
			d.bob.Do(204, "PUT Team/plan\nIf: (%s)\n\nmine", d.bob.Lock(200, "Team/plan", "exclusive"))
			d.wantFiles("mine")
			d.wantUnpruned(1, 2, 3)
		},
		"the same, from a desktop app that has just listed it": func(d davTeam) {
			const app = "User-Agent: Mozilla/5.0 (Linux) mirall/3.16\nX-Request-ID: 1"
			d.bob.Do(207, "PROPFIND \nDepth: 1\n%s\n\n<propfind xmlns='DAV:' xmlns:o='http://owncloud.org/ns'>"+
				"<prop><o:data-fingerprint/></prop></propfind>", app)
			d.bob.Do(204, "PUT Team/plan\n%s\n\nmine", app)
			d.wantFiles("mine")
		},
		"the user's own unknown version is not pruned": func(d davTeam) {
			d.ann.Do(204, "PUT Team/plan\n\nmine")
			d.ann.Do(204, "PUT Team/plan\n\nmine again")
			d.wantFiles("mine again")
			d.wantUnpruned(1, 2, 4)
		},
		"a version that was read is pruned": func(d davTeam) {
			d.bob.Do(206, "GET Team/plan\nRange: bytes=0-1")
			d.bob.Do(206, "GET Team/plan\nRange: bytes=2-\nIf-Range: %s", d.bob.Do(200, "HEAD Team/plan").Get("ETag"))
			d.bob.Do(204, "PUT Team/plan\n\nmine")
			d.wantUnpruned(1, 3)
		},
		"a glance is not a read": func(d davTeam) {
			d.bob.WantContent("Team/plan", "first")
			d.annSaves("theirs")
			d.bob.Do(200, "HEAD Team/plan")
			d.bob.Do(206, "GET Team/plan\nRange: bytes=0-1")
			d.bob.Do(204, "PUT Team/plan\n\nmine")
			d.wantFiles("mine", "theirs")
			d.wantUnpruned(1, 3, 4)
		},
		"a precondition names the version": func(d davTeam) {
			d.bob.WantContent("Team/plan", "first")
			d.annSaves("theirs")
			d.bob.Do(204, "PUT Team/plan\nIf-Match: %s\n\nmine", d.bob.Do(200, "HEAD Team/plan").Get("ETag"))
			d.wantFiles("mine")
		},
		"the user's other device": func(d davTeam) {
			laptop := d.ann
			token := authz.NewSecret()
			nodetest.WriteLedger(d.t, d.node, func(tx *replication.Tx) error {
				login := authz.LogIn{Hash: token.Hash(), Account: d.annID, Kind: authz.Device, Label: "laptop", Created: d.node.Now()}
				return authz.PutLogIn(tx, login)
			})
			laptop.Client = &driveapi.Client{Site: d.ann.Site, Token: token.Reveal()}
			laptop.Do(204, "PUT Team/plan\n\nscript")
			d.annSaves("by hand")
			laptop.Do(204, "PUT Team/plan\n\nscript again")
			d.wantFiles("script again")
			laptop.WantContent("Team/plan", "script again")
			d.annSaves("on the phone")
			laptop.Do(204, "PUT Team/plan\n\non the laptop")
			d.wantFiles("on the laptop", "on the phone")
		},
		"a file manager's own file": func(d davTeam) {
			d.bob.Do(201, "PUT Team/.DS_Store\n\n1")
			d.ann.Do(204, "PUT Team/.DS_Store\n\n2")
			d.bob.Do(204, "PUT Team/.DS_Store\n\n3")
			d.wantFiles("first")
		},
	} {
		teams++
		number := teams
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(newDAVTeam(t, n, number))
		})
	}
}

func TestDAVSaveDoesNotReachAnotherColleaguesFile(t *testing.T) {
	t.Parallel()
	const path = "Shared%20with%20me/plan.txt"
	n := nodetest.New(t)
	ann, bob, cy := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob"), nodetest.NewEmployee(t, n, "cy")
	dav := nodetest.DAVClient{Client: bob.Client, T: t, Address: bob.Address}
	first := ann.Save(api.DriveTop, "plan.txt", "Ann's plan")
	ann.ShareFile(first.ID, bob, "write")
	dav.Do(200, "GET %s", path)
	dav.Do(204, "PUT %s\n\nAnn's plan, edited", path)
	ann.DeleteAndPurge(first.ID)
	cy.ShareFile(cy.Save(api.DriveTop, "plan.txt", "Cy's plan").ID, bob, "write")

	dav.Do(409, "PUT %s\n\nAnn's plan, edited again", path)
	dav.Do(206, "GET %s\nRange: bytes=0-1", path) // as for a thumbnail
	dav.Do(409, "PUT %s\n\nAnn's plan, edited again", path)
	nodetest.WantEqual(t, "content", dav.Do(200, "GET %s", path).Body, "Cy's plan")
	dav.Do(204, "PUT %s\n\nCy's plan, edited", path)
}
