package integration

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/web/officeedit"
)

// attachOffer mails offer.txt as the gateway does, and returns its link.
func attachOffer(e nodetest.Employee, text string) string {
	s := e.PrepareMail("offer.txt", text)
	s.SentMessage.MessageID = authz.NewID()
	return e.Send(s)
}

// mailStored mails a stored file as "valise send" does, and returns its link.
func mailStored(e nodetest.Employee, file string) string { return mailWith(e, file, api.Terms{}) }

func mailWith(e nodetest.Employee, file string, terms api.Terms) string {
	s := authz.SentMessage{
		ID: authz.SentMessageID(authz.NewID()), MessageID: authz.NewID(),
		Account: e.ID, From: authz.Address(e.Address), Created: e.Node.Now(),
	}
	issued, _, err := e.Node.Links.ForMessage(e.T.Context(), s, []string{file}, nil, terms, nil)
	must.OK(e.T, err)
	return issued[0].Files[0]
}

func awaitOffer(e nodetest.Employee) (offer api.DriveEntry) {
	nodetest.Eventually(e.T, "the attachment to be listed", func() bool {
		offer, _ = e.Stat(e.T.Context(), "", "Attachments/offer.txt")
		return offer.ID != ""
	})
	return offer
}

func putVersion(e nodetest.Employee, fileOrLink string, query url.Values, text string) {
	e.T.Helper()
	resp, err := e.Client.Send(e.T.Context(), driveapi.Request{
		Method: http.MethodPut, Path: "files/" + url.PathEscape(fileOrLink), Query: query, Body: strings.NewReader(text),
	})
	must.OK(e.T, err)
	resp.Body.Close()
}

func TestNoWriteReachesUnrelatedMessages(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	bob := nodetest.NewEmployee(t, n, "bob")
	dav := func(e nodetest.Employee) nodetest.DAVClient {
		return nodetest.DAVClient{Client: e.Client, T: t, Address: e.Address}
	}
	var beforeBlank time.Time
	for name, write := range map[string]func(ann nodetest.Employee, file string){
		"drive":  func(ann nodetest.Employee, _ string) { ann.Save("attachments", "offer.txt", "prices") },
		"files":  func(ann nodetest.Employee, file string) { putVersion(ann, file, nil, "prices") },
		"webdav": func(ann nodetest.Employee, _ string) { dav(ann).Do(204, "PUT Attachments/offer.txt\n\nprices") },
		"rename": func(ann nodetest.Employee, _ string) {
			ann.Save("attachments", "tmp", "prices")
			dav(ann).Do(204, "MOVE Attachments/tmp\nDestination: /dav/Attachments/offer.txt")
		},
		"moved": func(ann nodetest.Employee, file string) {
			folder := ann.Apply(api.DriveStep{Make: "First"}).ID
			ann.Apply(api.DriveStep{Move: file, In: folder})
			ann.Save(folder, "offer.txt", "prices")
		},
		"version": func(ann nodetest.Employee, file string) {
			must.Value[api.DriveEntry](t)(ann.Restore(t.Context(), file, 1))
		},
		"rewind": func(ann nodetest.Employee, _ string) {
			_, err := ann.Rewind(t.Context(), "attachments", beforeBlank)
			must.OK(t, err)
		},
		"office": func(ann nodetest.Employee, file string) {
			caller := authtypes.Caller{Account: ann.ID, LogIn: authz.ParseSecret(ann.Client.Token).Hash()}
			editing := officeedit.Handler{Ledger: n.Cluster.Ledger, Log: n.Cluster.Log, Now: n.Cluster.Now, Drive: n.Folders}
			path := must.Value[string](t)(editing.Begin(t.Context(), caller, file))
			save := must.Value[*http.Request](t)(http.NewRequest(http.MethodPut, ann.Client.Site+path, strings.NewReader("prices")))
			must.Value[*http.Response](t)(http.DefaultClient.Do(save)).Body.Close()
		},
		"colleague": func(ann nodetest.Employee, file string) {
			ann.ShareFile(file, bob, "write")
			dav(bob).Do(200, "GET %s/offer.txt", url.PathEscape("Shared with me"))
			dav(bob).Do(204, "PUT %s/offer.txt\n\nprices", url.PathEscape("Shared with me"))
		},
	} {
		t.Log(name)
		ann := nodetest.NewEmployee(t, n, name)
		file := ann.Save("attachments", "offer.txt", "prices").ID
		direct := ann.NewLink(file, api.Terms{})
		beforeBlank = advance(2 * time.Second)
		advance(2 * time.Second)
		ann.Save("attachments", "offer.txt", "blank")
		attached, sent := attachOffer(ann, "blank"), mailStored(ann, file)

		write(ann, file)
		nodetest.WantServed(t, attached, "blank")
		nodetest.WantServed(t, sent, "blank")
		nodetest.WantServed(t, direct, "prices")
	}
}

func TestOwnerChoosesWhichMessagesGetAnEdit(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	mail := []string{attachOffer(ann, "blank"), attachOffer(ann, "blank")}
	want := func(texts ...string) {
		t.Helper()
		for i, link := range mail {
			nodetest.WantServed(t, link, texts[i])
		}
	}
	file := awaitOffer(ann).ID
	putVersion(ann, file, nil, "corrected")
	putVersion(ann, file, url.Values{"everywhere": {"1"}}, "corrected")
	want("corrected", "corrected")

	putVersion(ann, file, nil, "third")
	mail = append(mail, mailStored(ann, file))
	putVersion(ann, file, nil, "draft")
	want("corrected", "corrected", "third")
	putVersion(ann, ann.NewLink(file, api.Terms{}), nil, "direct") // the messages move to a fork
	want("corrected", "corrected", "third")
	putVersion(ann, mail[0], nil, "draft")
	want("draft", "corrected", "third")
}

func TestEditsReachTheOnlyMessageAndChosenFiles(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, bob := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob")
	first := attachOffer(ann, "blank")
	file := awaitOffer(ann).ID
	ann.ShareFile(file, bob, "write")
	second := attachOffer(ann, "blank") // a file with members is not reused
	putVersion(ann, file, nil, "prices")
	nodetest.WantServed(t, first, "prices")
	nodetest.WantServed(t, second, "blank")

	chosen := ann.Save("", "list.txt", "May").ID
	first, second = mailWith(ann, chosen, api.Terms{Newest: true}), mailWith(ann, chosen, api.Terms{Newest: true})
	ann.Save("", "list.txt", "June")
	nodetest.WantServed(t, first, "June")
	nodetest.WantServed(t, second, "June")

	// The add-on uploads an attachment for each message, and the server does not see the messages.
	first, second = ann.Send(ann.PrepareMail("a.txt", "blank")), ann.Send(ann.PrepareMail("a.txt", "blank"))
	putVersion(ann, first, nil, "prices")
	nodetest.WantServed(t, first, "prices")
	nodetest.WantServed(t, second, "blank")
}

// Together, these files have more links than one transaction can scan.
func TestRewindsAttachmentsWithManyLinks(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	var names, mail []string
	for i := range 12 {
		names = append(names, fmt.Sprintf("%d.txt", i))
		ann.Save("attachments", names[i], "old")
		s := ann.PrepareMail(names[i], "old")
		s.Terms.Each = true
		for j := range 90 {
			s.Terms.To = append(s.Terms.To, authz.Address(fmt.Sprintf("r%d@example.net", j)))
		}
		mail = append(mail, ann.Send(s))
	}
	before := advance(2 * time.Second)
	advance(2 * time.Second)
	for i, name := range names {
		ann.Save("attachments", name, "new")
		nodetest.WantServed(t, mail[i], "new")
	}

	_, err := ann.Rewind(t.Context(), "attachments", before)
	must.OK(t, err)
	for _, link := range mail {
		nodetest.WantServed(t, link, "old")
	}
}

// Older releases stored the same grants for the local files of "valise send", which may have left Attachments since.
func TestMessagesFromTheDriveKeepTheirVersion(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, bob := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob")
	file := ann.Save("", "offer.txt", "blank").ID
	var direct string
	for range 40 { // more than a write examines with conflict detection
		direct = ann.NewLink(file, api.Terms{})
	}
	post := func(e nodetest.Employee, route string, result any) error {
		return e.Client.Call(t.Context(), driveapi.Request{Method: http.MethodPost, Path: "files/" + file + route}, nil, result)
	}
	var picked api.ShareResponse // in the add-on
	must.OK(t, post(ann, "/choose", &picked))
	links := []string{picked.Links[0].Link, mailStored(ann, file), mailStored(ann, file), direct}
	want := func(texts ...string) {
		t.Helper()
		for i, link := range links {
			nodetest.WantServed(t, link, texts[i])
		}
	}

	change := must.Value[api.AccessChange](t)(ann.PreviewAccess(t.Context(), api.AccessAction{ID: file, Upload: true}))
	if got := strings.Join(change.Warnings, " "); !strings.Contains(got, "3 sent links keep their version") {
		t.Errorf("got the warnings %q", got)
	}
	ann.Save("", "offer.txt", "draft")
	want("blank", "blank", "blank", "draft")

	update := "/links/" + picked.Links[0].ID + "/newest"
	ann.ShareFile(file, bob, "write")
	if err := post(bob, update, new(api.PutDone)); driveapi.Status(err) != http.StatusNotFound {
		t.Errorf("a colleague updates the message: got %v", err)
	}
	must.OK(t, post(ann, update, new(api.PutDone)))
	want("draft", "blank", "blank", "draft")
	putVersion(ann, direct, nil, "direct")
	want("draft", "blank", "blank", "direct")
	putVersion(ann, links[1], nil, "prices")
	want("draft", "prices", "blank", "direct")

	for _, l := range must.Value[api.Access](t)(ann.Access(t.Context(), "offer.txt")).Links {
		if l.Outdated {
			must.OK(t, post(ann, "/links/"+l.Link+"/newest", new(api.PutDone)))
		}
	}
	want("draft", "prices", "direct", "direct")
}

func TestOneMessageWithManyLinksFollowsEdits(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	s := ann.PrepareMail("offer.txt", "blank")
	s.Terms.Each = true
	for i := range 250 {
		s.Terms.To = append(s.Terms.To, authz.Address(fmt.Sprintf("r%d@example.net", i)))
	}
	link := ann.Send(s)
	file := awaitOffer(ann).ID
	putVersion(ann, file, nil, "corrected")
	nodetest.WantServed(t, link, "corrected")
	mailStored(ann, file)
	putVersion(ann, file, nil, "prices")
	nodetest.WantServed(t, link, "corrected")
}
