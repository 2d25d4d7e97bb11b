package integration

import (
	"html"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links"
)

// wantResume requests a link from its third byte on, as "curl -C -" does. header has names and values.
func wantResume(t *testing.T, what, link string, want int, header ...string) {
	t.Helper()
	r := must.Value[*http.Request](t)(http.NewRequestWithContext(t.Context(), http.MethodGet, link, nil))
	r.Header.Set("Range", "bytes=2-")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp := must.Value[*http.Response](t)(http.DefaultClient.Do(r))
	defer resp.Body.Close()
	if body := must.Value[[]byte](t)(io.ReadAll(resp.Body)); resp.StatusCode != want {
		t.Errorf("%s: status %d, want %d: %.80q", what, resp.StatusCode, want, body)
	}
}

const (
	resumed   = http.StatusPartialContent
	restarted = http.StatusOK
	refused   = http.StatusPreconditionFailed
)

func TestResumeMustNameItsVersionOnceFileHasChanged(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	ann.Save("", "offer.txt", "a draft")
	first := ann.Save("", "offer.txt", "the first")
	link, pinned := ann.NewLink(first.ID, api.Terms{}), ann.NewLink(first.ID, api.Terms{Pinned: true})
	claimOfFirst := pressDownload(t, link, "")
	wantResume(t, "one version", link, resumed)

	second := ann.Save("", "offer.txt", "the second")
	claimOfSecond := pressDownload(t, link, "")
	wantResume(t, "no version named", link, refused)
	wantResume(t, "beyond the end, which clients take for a complete file", link, refused, "Range", "bytes=99-")
	wantResume(t, "a suffix", link, refused, "Range", "bytes=-3")
	wantResume(t, "a second range", link, refused, "Range", "bytes=0-1,4-")
	wantResume(t, "any version", link, refused, "If-Match", "*")
	wantResume(t, "the start", link, resumed, "Range", "bytes=0-3", "User-Agent", "Axel/2.17")
	wantResume(t, "the next part", link, resumed, "Range", "bytes=4-7", "User-Agent", "Axel/2.17")
	wantResume(t, "another program", link, refused)
	wantResume(t, "If-Match", link, resumed, "If-Match", `"`+second.CID+`"`)
	wantResume(t, "If-Range", link, resumed, "If-Range", `"`+second.CID+`"`)
	wantResume(t, "an outdated If-Range", link, restarted, "If-Range", `"`+first.CID+`"`)
	wantResume(t, "the version in the URL", link+"?cid="+second.CID, resumed)
	wantResume(t, "the sent version", link+"?v=sent", resumed)
	wantResume(t, "a pinned link", pinned, resumed)
	wantResume(t, "the button's URL", claimOfSecond, resumed)
	wantResume(t, "the button's URL for the first version", claimOfFirst, refused)

	ann.Save("", "offer.txt", "the first")
	wantResume(t, "the first content again", link, refused)
	wantResume(t, "the rest after a save", link, refused, "User-Agent", "Axel/2.17")
	wantResume(t, "the button's URL for the second version", claimOfSecond, refused)
	wantResume(t, "the second version in the URL", link+"?cid="+second.CID, refused)
}

func TestPlayerKeepsItsVersion(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	link := ann.NewLink(ann.Save("", "talk.mp3", "the first").ID, api.Terms{})
	source := func() string {
		_, page, _ := nodetest.HTTPGet(t, link, "text/html")
		return link + html.UnescapeString(string(regexp.MustCompile(`<audio src="([^"]+)"`).FindSubmatch(page)[1]))
	}
	first := source()
	ann.Save("", "talk.mp3", "the second")
	second := source()
	nodetest.WantServed(t, first, "the first")
	wantResume(t, "seeking in the sent version", first, resumed)
	wantResume(t, "seeking in the newest version", second, resumed)
	ann.Save("", "talk.mp3", "the third")
	wantResume(t, "seeking in a version that is no longer served", second, refused)
}

func TestResumeInFolderLinkNoticesOtherContentAtItsPath(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	folder := ann.Apply(api.DriveStep{Make: "Plans"}).ID
	inner := ann.Apply(api.DriveStep{Make: "inner", In: folder}).ID
	ann.Save(folder, "same", "a draft")
	ann.Save(folder, "same", "the first")
	ann.Save(folder, "edited", "the first")
	ann.Save(inner, "file", "the first")
	deleted, renamed := ann.Save(folder, "deleted", "the first"), ann.Save(folder, "renamed", "the first")
	other := ann.Save(folder, "other", "the second")
	link := ann.NewLink(folder, api.Terms{})
	ann.Save("", "outside", "the first")
	wantResume(t, "an unchanged archive, of which wget skips the start", link, restarted)

	ann.Save(folder, "added", "the first")
	wantResume(t, "a changed archive", link, refused)
	wantResume(t, "the archive of an unchanged subfolder", link+"/inner", restarted)
	ann.Save(folder, "edited", "the second")
	ann.Apply(api.DriveStep{Delete: deleted.ID})
	ann.Save(folder, "deleted", "the second")
	ann.Apply(api.DriveStep{Move: renamed.ID, In: folder, Name: "old"})
	ann.Apply(api.DriveStep{Move: other.ID, In: folder, Name: "renamed"})
	ann.Apply(api.DriveStep{Move: inner, In: folder, Name: "former"})
	ann.Save(ann.Apply(api.DriveStep{Make: "inner", In: folder}).ID, "file", "the second")
	for path, want := range map[string]int{
		"same": resumed, "added": resumed, "old": resumed,
		"edited": refused, "edited?v=sent": refused, "deleted": refused, "renamed": refused, "inner/file": refused, "inner": refused,
	} {
		wantResume(t, path, link+"/"+path, want)
	}
	wantResume(t, "the button's URL", pressDownload(t, link+"/edited", ""), resumed)
}

func TestResumeNoticesReplacedAttachment(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"offer.txt", "right.txt"} {
		ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
		sent := must.Value[links.Shared](t)(ann.Node.Links.Share(t.Context(), ann.PrepareMail("offer.txt", "the wrong one")))
		link, archive := sent.Files[0], sent.Landing+"?dl=1"
		wantResume(t, "the file", link, resumed)
		wantResume(t, "the archive", archive, restarted)

		right := api.Replacement{With: ann.Save("", name, "the right one").ID}
		_, err := links.UserService{Core: ann.Node.Links}.ReplaceAttachment(t.Context(), ann.Caller(), link, right)
		must.OK(t, err)
		wantResume(t, "the replaced file", link, refused)
		wantResume(t, "the archive with the replacement", archive, refused)

		listed := strings.Fields(nodetest.FetchLink(t, sent.Landing))
		want := resumed
		if name == "offer.txt" { // "wget -c" would append it to the wrong file
			want = refused
		}
		wantResume(t, "the listed URL of "+name, listed[len(listed)-1], want)
	}
}

func TestAPIAndWebDAVServeNewPartsButDoNotResumeChangedFile(t *testing.T) {
	t.Parallel()
	ann, _ := nodetest.DAVUser(t, nodetest.New(t), "ann")
	const resume = "GET %s\nRange: bytes=2-\nUser-Agent: %s"
	first := nodetest.StoreText(t, ann.Client, "", "plan", "", "the first")
	paths := []string{"plan", "/api/v1/files/" + first.ID}
	for _, path := range paths {
		ann.Do(resumed, resume, path, "curl/8.5.0")
	}
	nodetest.StoreText(t, ann.Client, "", "plan", first.CID, "the second")
	for _, path := range paths {
		ann.Do(refused, resume, path, "curl/8.5.0")
		ann.Do(refused, resume, path, "Wget/1.21.3")
		ann.Do(refused, resume, path, "Python-urllib/3.11")
		ann.Do(http.StatusOK, "GET %s\nUser-Agent: aria2/1.36.0", path)
		ann.Do(refused, "GET %s\nRange: bytes=2-9\nUser-Agent: aria2/1.36.0", path)
		ann.Do(resumed, "GET %s\nRange: bytes=0-3\nUser-Agent: Axel/2.17", path)
		ann.Do(resumed, "GET %s\nRange: bytes=4-9\nUser-Agent: Axel/2.17", path).Has("second")
		ann.Do(resumed, resume+"\nIf-Range: %s", path, "curl/8.5.0", ann.Do(http.StatusOK, "GET %s", path).Get("ETag"))
	}
	ann.Do(resumed, resume, paths[1]+"/versions/2", "curl/8.5.0")

	// Programs that list folders read at any offset.
	ann.Do(resumed, resume, "plan", "rclone/v1.66.0")
	for program, want := range map[string]int{"Kodi/21": resumed, "curl/8.5.0": refused} {
		ann.Do(http.StatusMultiStatus, "PROPFIND plan\nDepth: 0\nUser-Agent: %s", program)
		ann.Do(want, resume, "plan", program)
	}

	nodetest.ApplyStep(t, ann.Client, api.DriveStep{Delete: first.ID})
	nodetest.StoreText(t, ann.Client, "", "plan", "", "another file")
	ann.Do(refused, resume, "plan", "curl/8.5.0")
}
