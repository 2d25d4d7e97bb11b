package integration

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/folders"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/slim/imapslim"
)

func TestMessageStaysSlimmedWhileCopiesMayExist(t *testing.T) {
	t.Parallel()
	ann, ctx := newBox(t, nodetest.New(t), "ann"), t.Context()
	text := mail("plan", "a.bin")
	ids := []string{ann.store(false, text)[0].ID}
	must.OK(t, ann.archive.Release(ctx, ids, nil))
	ann.wantSlimmed("if unused", 0)

	slimmed := ann.slim(text)
	ann.slim(text)
	must.OK(t, ann.archive.Release(ctx, ids, nil))
	must.OK(t, ann.archive.Settle(ctx, imapslim.Report{}))
	ann.wantSlimmed("if a twin uses it", 1)
	must.OK(t, ann.archive.Release(ctx, nil, ids))
	must.OK(t, ann.archive.Settle(ctx, imapslim.Report{Skipped: map[imapslim.Reason]int{imapslim.NoSpace: 1}}))
	must.OK(t, ann.archive.Settle(ctx, imapslim.Report{Folders: []imapslim.FolderReport{{Skip: imapslim.Unreadable}}}))
	ann.wantSlimmed("after an incomplete run", 1)
	ann.original(slimmed + "A note.\r\n")
	ann.unslim(slimmed)
	ann.wantSlimmed("if an edited copy remains", 1)
	boxOf(ann.Employee).unslim(slimmed)
	ann.wantSlimmed("after a complete run", 0)
	ann.wantOriginal(slimmed, text)
}

func TestRetentionSparesSlimmedMail(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	n, ctx := f.Node, t.Context()
	ann := newBox(t, n, "ann")
	server := f.StartMailServer()
	must.OK(t, n.Admin().AddMailbox(ctx, nodetest.MailboxAt(ann.Address, server.Addr)))
	text := mail("plan", "live.bin", "trashed.bin", "edited.bin", "nested.bin")
	slimmed := ann.slim(text)
	ann.unslim(ann.slim(mail("other", "restored.bin")))

	folder := ann.Apply(api.DriveStep{Make: "Folder", In: api.DriveTop})
	ordinary := ann.Save(folder.ID, "ordinary.txt", "text")
	ann.Apply(api.DriveStep{Move: ann.search("nested")[0].ID, In: folder.ID})
	ann.Apply(api.DriveStep{Delete: folder.ID})
	ann.Apply(api.DriveStep{Delete: ann.search("trashed")[0].ID})
	edited := ann.Apply(api.DriveStep{Move: ann.search("edited")[0].ID, In: api.DriveTop})
	nodetest.StoreText(t, ann.Client, api.DriveTop, edited.Name, edited.CID, "newer")
	must.Value[api.RevokeResponse](t)(n.Admin().Revoke(ctx, api.RevokeRequest{Link: linkIn(slimmed)}))
	if err := n.Folders.DeleteVersion(ctx, ann.Caller(), edited.ID, 1); !errors.Is(err, errkind.Blocked) {
		t.Errorf("deleting the version: %v", err)
	}

	const month = 30 * day
	keep := func(r api.RetentionRequest) api.RetentionStatus {
		return must.Value[api.RetentionStatus](t)(n.Admin().Retention(ctx, r))
	}
	keep(api.RetentionRequest{Links: month, Files: month, Originals: month, Versions: month})
	for range 3 { // the warning, the trash and deletion
		f.Advance(month + day)
		must.OK(t, n.Folders.Maintain(ctx))
	}
	if s := keep(api.RetentionRequest{}); s.OldLinks+s.OldVersions > 0 || s.Messages-s.OldMessages != 1 || s.SlimmedMessages != 1 {
		t.Errorf("%+v", s)
	}
	ann.wantOriginal(slimmed, text)
	nodetest.WantEqual(t, "live files", len(ann.search(".bin")), 2)
	must.Value[api.ReceiptResponse](t)(n.Admin().Receipt(ctx, api.ReceiptRequest{File: ordinary.ID}))

	keep(api.RetentionRequest{Slimmed: month})
	must.OK(t, n.Folders.Maintain(ctx))
	nodetest.WantEqual(t, "after the exemption", ann.original(slimmed).Skip, imapslim.OriginalIsGone)
}

func TestDeletionNamesDependentMessages(t *testing.T) {
	t.Parallel()
	ann, ctx := newBox(t, nodetest.New(t), "ann"), t.Context()
	slimmed := ann.slim(mail("Secret plan", "a.bin", "b.bin"))
	file := ann.search("a.bin")[0].ID

	_, err := ann.Node.Admin().Delete(ctx, api.DeleteRequest{Account: ann.Address, File: file})
	if blocked, ok := errors.AsType[*api.OnlyCopyError](err); !ok || blocked.Mail.String() != "1 slimmed message" {
		t.Errorf("the operator got %v", err)
	}
	if err := ann.Node.Folders.Purge(ctx, ann.Caller(), api.DriveTrash); err != nil {
		t.Errorf("emptying a trash without the file: %v", err)
	}
	wantNamed := func(got any) {
		t.Helper()
		if !nodetest.ContainsAll(fmt.Sprint(got), "Secret plan", "jo@example.net", "2019-03-04") {
			t.Errorf("the owner got %v", got)
		}
	}
	wantNamed(ann.Call(ctx, driveapi.Request{Method: "DELETE", Path: "files/" + file}, nil, &struct{}{}))
	wantNamed(must.Value[api.BatchResult](t)(ann.BatchUpdate(ctx, api.DriveStep{Delete: file})).Slimmed)
	wantNamed(ann.Purge(ctx, api.DriveTrash))
	if err := ann.Node.Folders.Purge(ctx, ann.Caller(), file); err == nil || strings.Contains(err.Error(), "Secret") {
		t.Errorf("the node would log %v", err)
	}
	ann.wantOriginal(slimmed, mail("Secret plan", "a.bin", "b.bin"))

	must.OK(t, nodetest.Do(t, ann.Client, api.Action{ID: api.DriveTrash, Purge: true, Force: true}))
	if result := ann.original(slimmed); !strings.Contains(result.Detail, `"a.bin" was permanently deleted`) {
		t.Errorf("%+v", result)
	}
	ann.wantSlimmed("while one file is left", 1)
}

func TestOffboardingKeepsSlimmedMail(t *testing.T) {
	t.Parallel()
	ann, ctx := newBox(t, nodetest.New(t), "ann"), t.Context()
	bob := newBox(t, ann.Node, "bob")
	slimmed := ann.slim(mail("Secret plan", "a.bin"))
	plan, err := ann.Node.Admin().Offboard(ctx, api.OffboardRequest{Account: ann.Address, To: bob.Address, Links: "revoke", DryRun: true})
	if !strings.Contains(fmt.Sprint(plan.Warnings), "1 slimmed message in ann@example.org (2019-03-04)") {
		t.Errorf("%+v, %v", plan, err)
	}
	nodetest.Offboard(t, ann.Employee, bob.Employee, "revoke")
	result := must.Value[api.BatchResult](t)(bob.BatchUpdate(ctx, api.DriveStep{Delete: bob.search("a.bin")[0].ID}))
	nodetest.WantEqual(t, "shown to the colleague", fmt.Sprint(result.Slimmed), "1 slimmed message")
	ann.wantOriginal(slimmed, mail("Secret plan", "a.bin"))
}

func TestRestoreProtectsMailThatWasSlimmedAgain(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	ann, bob := newBox(t, f.Node, "ann"), newBox(t, f.Node, "bob")
	text := mail("plan", "a.bin")
	ann.unslim(ann.slim(text))
	bob.unslim(bob.slim(text))
	f.Backup()
	slimmed := ann.slim(text)

	f.EachRestore(func(n *nodetest.Node) {
		ann := boxOf(ann.On(n))
		ann.wantSlimmed("after the restore", 1)
		boxOf(bob.On(n)).wantSlimmed("in a mailbox that stayed unslimmed", 0)
		ann.wantOriginal(slimmed, text)
		ann.unslim(slimmed)
		ann.wantSlimmed("after unslimming", 0)
	})
}

// The session check runs at the start of the transaction that deletes, so it can slim a message just before the commit.
func TestDeletionNoticesAConcurrentRun(t *testing.T) {
	t.Parallel()
	ann := newBox(t, nodetest.New(t), "ann")
	text := mail("plan", "a.bin")
	slimmed := ann.slim(text)
	ann.unslim(slimmed)

	actor := ann.Node.Operator()
	slimAgain := sync.OnceFunc(func() { ann.slim(text) })
	actor.Session = func(authz.Reader) error {
		slimAgain()
		return nil
	}
	admin := folders.Admin{Operator: actor, Folders: ann.Node.Folders}
	_, err := admin.Delete(t.Context(), api.DeleteRequest{Account: ann.Address, File: ann.search("a.bin")[0].ID})
	if _, ok := errors.AsType[*api.OnlyCopyError](err); !ok {
		t.Errorf("got %v, want a refusal", err)
	}
	ann.wantOriginal(slimmed, text)
}

func TestRestoreFallsBackOnAnEarlierRecordOfTheMessage(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	ann, bob := newBox(t, f.Node, "ann"), newBox(t, f.Node, "bob")
	text := mail("plan", "a.bin", "b.bin")
	first := ann.slim(text)
	ann.unslim(first)
	f.Backup()
	must.Value[api.RevokeResponse](t)(f.Node.Admin().Revoke(t.Context(), api.RevokeRequest{Link: linkIn(first)}))
	second := ann.slim(text) // with a new link, and so a new record

	f.EachRestore(func(n *nodetest.Node) {
		ann := boxOf(ann.On(n))
		ann.wantOriginal(second, text)
		nodetest.WantEqual(t, "edited", ann.original(strings.Replace(second, "Hello.", "Hullo.", 1)).Skip, imapslim.OriginalIsGone)
		nodetest.WantEqual(t, "another account", boxOf(bob.On(n)).original(second).Skip, imapslim.OriginalIsGone)
		lost := must.Value[api.LinksResponse](t)(n.Admin().Links(t.Context(), api.LinksRequest{Account: ann.Address})).Lost
		if len(lost) != 1 || !lost[0].Created.Equal(written) {
			t.Errorf("got %+v, want the date of the message", lost)
		}
	})
}
