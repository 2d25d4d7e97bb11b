package integration

import (
	"net/url"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// In each case, a folder whose name contains "secret" ends up out of Bob's reach while his computer is off.
func TestRecordsOfChangesNameOnlyWhatTheReaderCanOpen(t *testing.T) {
	t.Parallel()
	restrict := func(d *department, parent string) string {
		id := d.ann.Apply(api.DriveStep{Make: "secret", In: parent}).ID
		d.ann.Save(id, "secret.txt", "1")
		nodetest.ShareFolder(d.t, d.ann.Client, api.ShareFolderRequest{Folder: id, Restricted: new(true)})
		return id
	}
	for name, hide := range map[string]func(d *department) (id string){
		"created and restricted": func(d *department) string { return restrict(d, d.hr) },
		"restricted and purged": func(d *department) string {
			id := d.salaries
			d.ann.Save(id, "secret.txt", "1")
			d.share(true)
			d.ann.Apply(api.DriveStep{Move: id, Name: "secret plans"})
			d.ann.Apply(api.DriveStep{Delete: id})
			must.OK(d.t, d.ann.Purge(d.t.Context(), id))
			return id
		},
		"arrived from another shared folder": func(d *department) string {
			offers := d.ann.NewSharedFolder("Offers", d.cat.Address, "write").ID
			bridge := d.ann.Apply(api.DriveStep{Make: "Bridge", In: offers}).ID
			id := restrict(d, bridge)
			d.ann.Apply(api.DriveStep{Move: bridge, In: d.hr})
			return id
		},
		"arrived from a private folder": func(d *department) string {
			bridge := d.ann.Apply(api.DriveStep{Make: "Bridge"}).ID
			id := d.ann.Apply(api.DriveStep{Make: "secret", In: bridge}).ID
			nodetest.ShareFolder(d.t, d.ann.Client, api.ShareFolderRequest{Folder: id})
			d.ann.Apply(api.DriveStep{Move: bridge, In: d.hr})
			return id
		},
		"shared by mistake": func(d *department) string {
			id := d.ann.NewSharedFolder("secret", d.bob.Address, "read").ID
			nodetest.SetMember(d.t, d.ann.Client, id, d.bob.Address, "none")
			return id
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d, ctx := newDepartment(t, nodetest.New(t)), t.Context()
			cursor := must.Value[api.DriveChanges](t)(d.bob.Changes(ctx, "", 0)).Cursor
			id := hide(d)
			d.ann.Save(d.hr, "menu.txt", "2")

			for view, text := range map[string]string{
				"feed":     fetch(d.bob, "changes", url.Values{"since": {cursor}}),
				"history":  fetch(d.bob, "changes", url.Values{"from": {"2000-01-01T00:00:00Z"}}),
				"activity": fetch(d.bob, "drive/"+d.hr+"/activity", nil),
			} {
				if strings.Contains(text, "secret") || !strings.Contains(text, "menu.txt") {
					t.Errorf("Bob's %s: %s", view, text)
				}
			}
			for _, c := range must.Value[api.DriveChanges](t)(d.bob.Changes(ctx, cursor, 0)).Changes {
				if c.ID == id && (c.What != "gone" || !c.Shared) {
					t.Errorf("Bob's client is told to fetch %+v", c)
				}
			}
		})
	}
}

func TestFeedReportsAChangedRight(t *testing.T) {
	t.Parallel()
	d, ctx := newDepartment(t, nodetest.New(t)), t.Context()
	d.share(false)
	for _, step := range []struct{ folder, right string }{{d.hr, "read"}, {d.salaries, "write"}, {d.salaries, "none"}, {d.hr, "write"}} {
		cursor := must.Value[api.DriveChanges](t)(d.bob.Changes(ctx, "", 0)).Cursor
		nodetest.SetMember(t, d.ann.Client, step.folder, d.bob.Address, step.right)
		changes := must.Value[api.DriveChanges](t)(d.bob.Changes(ctx, cursor, 0)).Changes
		if len(changes) == 0 {
			t.Fatalf("%+v caused no change", step)
		}
		if last := changes[len(changes)-1]; last.ID != step.folder || last.What != "changed" {
			t.Errorf("%+v caused %+v", step, changes)
		}
	}
}
