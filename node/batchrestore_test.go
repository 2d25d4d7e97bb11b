package node

import (
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
)

// The files of a batch share a push and a transaction, and some here share their content. Each must still have its own
// readers and its own lifetime, through an offboarding, an emptied trash and a restore.
func TestFilesOfABatchStayIndependentThroughARestore(t *testing.T) {
	t.Parallel()
	f, ctx := newRestoreFixture(t), t.Context()
	ann, bob, carol := newEmployee(t, f.n, "ann"), newEmployee(t, f.n, "bob"), newEmployee(t, f.n, "carol")
	ann.newSharedFolder("Team", bob.address, "write")
	drafts := ann.apply(api.DriveStep{Make: "Drafts"})
	ids := uploadBatch(t, ann.Client,
		batchFile{path: "kept", text: "offer", want: "kept"},
		batchFile{path: "withdrawn", text: "offer", want: "withdrawn"},
		batchFile{path: "Drafts/draft", text: "draft", want: "draft"},
		batchFile{path: "Team/plan", text: "draft", want: "plan"})
	ids = append(ids, uploadBatch(t, bob.Client, batchFile{path: "notes", text: "notes", want: "notes"})...)
	keptLink := ann.newLink(ids[0], api.Terms{To: []string{"xavier@example.net"}})
	withdrawnLink := ann.newLink(ids[1], api.Terms{To: []string{"yvonne@example.com"}})
	wantServed(t, withdrawnLink, "offer")
	wantBatchDownload(t, bob.Client, ids, "404", "404", "404", "draft", "notes")
	f.backup()

	// Bob leaves. Carol gets his files, and a successor gets his address.
	offboard(t, bob, carol, api.RevokeLinks)
	added := must[api.AccountAdded](t)(f.n.Admin().AddAccount(ctx, api.AccountRequest{Address: bob.address, Successor: true}))
	wantBatchDownload(t, driveOf(t, f.n, authz.AccountID(added.Account)), ids, "404", "404", "404", "404", "404")

	// Ann can empty her trash only after a legal hold has ended.
	ann.apply(api.DriveStep{Delete: ids[1]})
	ann.apply(api.DriveStep{Delete: drafts.ID})
	requireNoError(t, f.n.admin().Hold(ctx, api.HoldRequest{Of: ann.address, Why: "a lawsuit"}))
	if err := ann.Purge(ctx, api.DriveTrash); err == nil {
		t.Error("the trash was emptied during a legal hold")
	}
	wantBatchDownload(t, ann.Client, ids, "offer", "offer", "draft", "draft", "404")
	requireNoError(t, f.n.admin().Hold(ctx, api.HoldRequest{Of: ann.address, End: true}))
	requireNoError(t, ann.Purge(ctx, api.DriveTrash))

	check := func(n *Node) {
		ann.on(n).wantDrive("kept: offer", "Team/", "Team/plan: draft")
		wantBatchDownload(t, ann.on(n).Client, ids, "offer", "404", "404", "draft", "404")
		wantBatchDownload(t, carol.on(n).Client, ids, "404", "404", "404", "404", "notes")
		wantServed(t, linkOn(n, keptLink), "offer")
		wantServed(t, linkOn(n, withdrawnLink), linkForbidden)
		if _, err := n.Admin().AddPassword(ctx, api.PasswordRequest{Account: string(bob.id)}); err == nil {
			t.Error("the leaver's account is active")
		}
		wantNoMiscounts(t, n)
	}
	check(f.n)
	f.eachRestore(check)
}
