//go:build external

package browser

import (
	"bytes"
	"context"
	"io"
	"mime/quotedprintable"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/apptest"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/faultproxy"
)

// These privileged scripts run inside Thunderbird. The helpers until, compose, items and inPage come from package
// apptest.
const (
	// createMailAccountScript creates a mail account that sends through Valise's SMTP gateway.
	createMailAccountScript = `
		MailServices.accounts.createLocalMailAccount()
		const server = MailServices.outgoingServer.createServer('smtp').QueryInterface(Ci.nsISmtpServer)
		const account = MailServices.accounts.createAccount()
		const [hostname, port] = args[0].split(':')
		Object.assign(server, {
			hostname,
			port,
			username: args[1],
			authMethod: Ci.nsMsgAuthMethod.passwordCleartext,
			socketType: Ci.nsMsgSocketType.plain,
		})
		account.incomingServer = MailServices.accounts.createIncomingServer('you', '127.0.0.1', 'pop3')
		const identity = MailServices.accounts.createIdentity()
		Object.assign(identity, { email: args[1], doFcc: false, smtpServerKey: server.key })
		account.addIdentity(identity)`

	// addFilelinkAccountScript adds a Filelink account for Valise in the preferences.
	addFilelinkAccountScript = `
		const tab = await openPreferencesTab('paneCompose', 'compositionAttachmentsCategory')
		const preferences = () => document.getElementById('tabmail').currentTabInfo.browser.contentDocument
		const add = await until(() => preferences().querySelector('#addCloudFileAccountButtons button[value*=valise]'))
		add.click()`

	// composeScript opens a new message, in HTML if its argument is true.
	composeScript = `
		const params = Cc['@mozilla.org/messengercompose/composeparams;1'].createInstance(Ci.nsIMsgComposeParams)
		const fields = Cc['@mozilla.org/messengercompose/composefields;1'].createInstance(Ci.nsIMsgCompFields)
		params.composeFields = Object.assign(fields, { to: 'anna@example.net', subject: 'Plans', body: 'Hello' })
		params.identity = MailServices.accounts.allIdentities[0]
		params.format = args[0] ? Ci.nsIMsgCompFormat.HTML : Ci.nsIMsgCompFormat.PlainText
		MailServices.compose.OpenComposeWindowWithParams(null, params)
		await until(() => compose().composeEditorReady)`

	// setRecipientsScript replaces To and Bcc of the open message.
	setRecipientsScript = `compose().SetComposeDetails({ to: args[0], bcc: args[1] })`

	// attachScript attaches a file through Filelink, and returns its link or an error message.
	attachScript = `
		const cloudFileAccount = await until(() => cloudFileAccounts.configuredAccounts[0])
		const [item] = await compose().AddAttachments([compose().FileToAttachment(await IOUtils.getFile(args[0]))])
		return compose().UpdateAttachment(item, { cloudFileAccount }).then(() => item.attachment.contentLocation, error => {
			compose().RemoveAttachments([item])
			return error.message
		})`

	// sendScript sends the open message with the given password.
	sendScript = `
		MailServices.outgoingServer.servers[0].password = args[0]
		await compose().SendMessage()
		await until(() => !compose())`

	// logInScript enters a server's URL on the add-on's account page, and starts the login.
	logInScript = `await inPage('account', "if (document.getElementById('out').hidden) return; ` +
		`document.getElementById('site').value = arguments[0]; document.getElementById('login').click(); ` +
		`return true", args[0])`

	// waitForTextScript takes the name of one of the add-on's pages, and waits for a text on it.
	waitForTextScript = `return inPage(args[0], 'return document.body.innerText.includes(arguments[0])', args[1])`

	// pickFileScript clicks the named file or folder in the add-on's file picker.
	pickFileScript = `await inPage('picker', "const row = [...document.querySelectorAll('li button')].find(b => ` +
		`b.textContent.startsWith(arguments[0])); row?.click(); return !!row", args[0])`
)

// These are the arguments of composeScript.
const asHTML, asPlainText = true, false

// metadataOnly is the traffic limit, in bytes, of a step that must not upload any content.
const metadataOnly = 50 << 10

// attachmentName is the name of the local file that the test attaches.
const attachmentName = "Plan 100% ü.pdf"

var (
	anyLink       = regexp.MustCompile(`http://[^\s"<>]+/a/[^\s"<>;]+`)
	expiryPattern = regexp.MustCompile(`Expiry\s+Date|until`) // Thunderbird's wording, or the add-on's
)

// The add-on is set up with one login in the browser, and then sends attachments as links.
func TestThunderbirdFilelink(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Minute)
	defer cancel()

	user := clustertest.AddUser(t, ctx, cluster, "you@example.org")
	appAddr := cluster.Host(0).Config().Listen.App
	browser := clustertest.NewVisitor(cluster)
	invited, err := cluster.Node(0).Admin().InviteAccount(ctx, api.InviteAccountRequest{Account: user.Address})
	must.OK(t, err)
	drive := &driveapi.Client{
		Site:  "http://" + appAddr,
		Token: clustertest.DeviceToken(t, ctx, browser, appAddr, invited.Link),
		HTTP:  &http.Client{Transport: &http.Transport{}},
	}
	proxy := faultproxy.Start(t, drive.Site, drive.HTTP.Transport)

	tb := apptest.StartThunderbird(t)
	tb.Run(createMailAccountScript, cluster.Host(0).Config().Listen.SMTP, user.Address)

	// Set up the add-on. It rejects plain HTTP to a remote host.
	tb.Run(addFilelinkAccountScript)
	tb.Run(logInScript, "http://valise.example.org")
	tb.Run(waitForTextScript, "account", "must start with https://")

	// It accepts a pasted URL of the drive, and logs in with a code that the user approves in the browser.
	tb.Run(logInScript, " "+proxy.URL+"/drive/top ")
	// In place of a browser, Thunderbird runs a script that writes the URL to the file "opened".
	approvalURL, err := url.Parse(tb.WaitForFile("opened"))
	must.OK(t, err)
	code := approvalURL.Query().Get("user_code")
	tb.Run(waitForTextScript, "account", code)
	browser.OpenAt(t, ctx, appAddr, "/device", url.Values{"user_code": {code}, "allow": {"yes"}})
	tb.Run(waitForTextScript, "account", "Logged in as you@example.org")

	// Make links expire after 30 days. The settings must survive a restart.
	tb.Run(`await inPage('account', "const days = document.getElementById('days'); days.value = 30; ` +
		`return days.dispatchEvent(new Event('change'))")`)
	tb.Screenshot("account")
	tb.Restart()

	f := &filelinkTest{
		t:         t,
		ctx:       ctx,
		cluster:   cluster,
		user:      user,
		proxy:     proxy,
		tb:        tb,
		localFile: tb.Home + "/" + attachmentName,
	}
	large := clustertest.RandomBytes(24 << 20)
	f.sendTwoVersions(large)

	// Attach a file that is already in the drive, and rename it in the message.
	existing := clustertest.RandomBytes(9 << 20)
	created, err := drive.BatchUpdate(ctx, api.DriveStep{Make: "Projects"})
	must.OK(t, err)
	_, err = drive.Store(ctx, created.Entries[0].ID, "<b>budget.ods", "", bytes.NewReader(existing), 0)
	must.OK(t, err)
	tb.Run(composeScript, asHTML)
	oldNameLink := f.attach(existing, metadataOnly)
	proxy.TransfersAtMost(metadataOnly, func() {
		tb.Run(`await compose().UpdateAttachment(items()[0], { name: 'budget.ods' })`)
	})
	f.send("budget.ods", existing)
	if f.download(oldNameLink) != nil {
		t.Error("the link with the old name still works")
	}

	f.checkInternalMail(existing)
	f.checkLateRecipients(existing)

	// The remaining steps share one message.
	tb.Run(composeScript, asPlainText)
	f.checkRemovalRevokesLink()
	f.checkUploadErrors(large)

	// Pick a file from a folder of the drive.
	tb.Run(`compose().document.querySelector('[id$=composeAction-toolbarbutton]').click()`)
	tb.Run(pickFileScript, "Projects/")
	tb.Run(waitForTextScript, "picker", "9.4 MB")
	tb.Screenshot("picker")
	tb.Run(pickFileScript, "<b>budget.ods")
	tb.Run(`await until(() => compose().GetCurrentEditor().document.body.textContent.includes('/a/'))`)
	f.send("<b>budget.ods", existing)
}

// A filelinkTest is a Thunderbird whose add-on is logged in to a cluster through a proxy.
type filelinkTest struct {
	t         *testing.T
	ctx       context.Context
	cluster   *testnet.Cluster
	user      testnet.User
	proxy     *faultproxy.Proxy
	tb        *apptest.Thunderbird
	localFile string // path of the file that attach writes
	sent      int    // number of messages sent so far
}

// sendTwoVersions sends a large file, and then sends it again with a small change.
func (f *filelinkTest) sendTwoVersions(original []byte) {
	// The first upload takes more than a minute.
	f.proxy.Before(http.MethodPut, "/files", func() { time.Sleep(65 * time.Second) })
	f.tb.Run(composeScript, asHTML)
	f.attach(original, 25<<20)
	firstLink := f.send(attachmentName, original)

	// The second transfers only part of the file. The first link must still serve the old content.
	changed := slices.Clone(original)
	copy(changed[12<<20:], "another line")
	f.tb.Run(composeScript, asPlainText)
	f.attach(changed, 7<<20)
	f.send(attachmentName, changed)
	if !bytes.Equal(f.download(firstLink), original) {
		f.t.Error("the content behind the first link has changed")
	}
}

// checkInternalMail checks that an upload, its renamed copy and a file from the drive all get links for colleagues.
// Once an outsider is added, new links are open.
func (f *filelinkTest) checkInternalMail(content []byte) {
	f.tb.Run(composeScript, asPlainText)
	f.tb.Run(setRecipientsScript, `"Bob, Sales" <bob@example.org>`, "carol@example.org")
	wantInternal := func(step string, count int) {
		issued, err := f.cluster.Node(0).Admin().Links(f.ctx, api.LinksRequest{Account: f.user.Address})
		must.OK(f.t, err)
		internal := slices.DeleteFunc(issued.Links, func(l api.LinkStatus) bool { return !l.Verification })
		if len(internal) != count {
			f.t.Errorf("after %s: got %d links for colleagues, want %d", step, len(internal), count)
		}
	}

	f.tb.Run(`compose().document.querySelector('[id$=composeAction-toolbarbutton]').click()`)
	f.tb.Run(pickFileScript, "Projects/")
	f.tb.Run(pickFileScript, "<b>budget.ods")
	f.tb.Run(`await until(() => compose().GetCurrentEditor().document.body.textContent.includes('/a/'))`)
	wantInternal("choosing from the drive", 1)

	link := f.attach(content, metadataOnly)
	wantInternal("the upload, which returned "+link, 2)
	if bytes.Equal(f.download(link), content) {
		f.t.Error("anyone can download a file that was attached for colleagues")
	}
	f.tb.Run(`await compose().UpdateAttachment(items()[0], { name: 'margins.ods' })`)
	wantInternal("renaming", 2)

	f.tb.Run(`await compose().RemoveAttachments([...items()])`)
	f.tb.Run(setRecipientsScript, "bob@example.org", "Anna <anna@example.net>")
	if link := f.attach(content, metadataOnly); !bytes.Equal(f.download(link), content) {
		f.t.Errorf("an outsider in Bcc cannot open %s", link)
	}
	f.tb.Run(`compose().close(); await until(() => !compose())`)
}

// checkLateRecipients attaches a file before the message has the recipients with which it is sent.
func (f *filelinkTest) checkLateRecipients(content []byte) {
	for _, c := range []struct {
		first, final string
		isOpen       bool
	}{{"", "bob@example.org", false}, {"bob@example.org", "anna@example.net", true}} {
		f.tb.Run(composeScript, asHTML)
		f.tb.Run(setRecipientsScript, c.first, "")
		link := f.attach(content, metadataOnly)
		f.tb.Run(setRecipientsScript, c.final, "")
		f.tb.Run(sendScript, f.user.Password)
		must.Value[testnet.ReceivedMessage](f.t)(f.cluster.Mail.Next(f.ctx, f.sent))
		f.sent++
		if isOpen := bytes.Equal(f.download(link), content); isOpen != c.isOpen {
			f.t.Errorf("attached for %q and sent to %q: anyone can open the link: %t", c.first, c.final, isOpen)
		}
	}
}

// checkRemovalRevokesLink attaches an empty file, removes it, and waits until its link is denied.
func (f *filelinkTest) checkRemovalRevokesLink() {
	link := f.attach(nil, metadataOnly)
	if f.download(link) == nil {
		f.t.Errorf("the link to an empty file is denied: %s", link)
	}
	f.tb.Run(`await compose().RemoveAttachments([...items()])`)
	for f.download(link) != nil {
		time.Sleep(50 * time.Millisecond)
	}
}

// checkUploadErrors checks the messages that the add-on shows for failed uploads.
func (f *filelinkTest) checkUploadErrors(large []byte) {
	// The file is modified during the upload.
	f.proxy.Before(http.MethodPost, "/chunks", func() {
		must.OK(f.t, os.WriteFile(f.localFile, clustertest.RandomBytes(1<<20), 0o600))
	})
	errorText := f.attach(clustertest.RandomBytes(1<<20), 2<<20)
	if want := "changed during the upload"; !strings.Contains(errorText, want) {
		f.t.Errorf("got %q, want %q", errorText, want)
	}

	// The server is unreachable.
	f.proxy.Disconnect()
	errorText = f.attach(large, metadataOnly)
	if want := "No response from " + f.proxy.URL; !strings.Contains(errorText, want) {
		f.t.Errorf("got %q, want %q", errorText, want)
	}

	// The user cancels an upload that has stalled.
	const cancelSoon = `setTimeout(() => cloudFileAccounts.configuredAccounts[0].cancelFileUpload(compose(), ` +
		`compose().FileUtils.File(args[0])), 3000)`
	f.proxy.Before(http.MethodGet, "/chunks", func() { <-f.t.Context().Done() })
	errorText = f.tb.Run(cancelSoon+attachScript, f.localFile)
	if want := "Upload cancelled."; errorText != want {
		f.t.Errorf("got %q, want %q", errorText, want)
	}
}

// download returns a link's content, or nil if the link is denied.
func (f *filelinkTest) download(link string) []byte {
	f.t.Helper()
	resp, body, err := f.cluster.Fetch(f.ctx, 0, link, nil)
	must.OK(f.t, err)
	if resp.StatusCode != http.StatusOK {
		return nil
	}
	return append([]byte{}, body...) // not nil, even for an empty file
}

// attach attaches content, and checks that at most maxBytes are transferred. It returns the link or an error
// message.
func (f *filelinkTest) attach(content []byte, maxBytes int64) (linkOrError string) {
	f.t.Helper()
	must.OK(f.t, os.WriteFile(f.localFile, content, 0o600))
	f.proxy.TransfersAtMost(maxBytes, func() { linkOrError = f.tb.Run(attachScript, f.localFile) })
	return linkOrError
}

// send sends the open message, and returns its only link after checking the file name, content and expiry.
func (f *filelinkTest) send(name string, content []byte) string {
	t := f.t
	t.Helper()
	f.tb.Run(sendScript, f.user.Password)
	mail, err := f.cluster.Mail.Next(f.ctx, f.sent)
	must.OK(t, err)
	f.sent++
	if bytes.Contains(mail.Data, []byte("quoted-printable")) {
		mail.Data, _ = io.ReadAll(quotedprintable.NewReader(bytes.NewReader(mail.Data)))
	}

	links := slices.Compact(anyLink.FindAllString(string(mail.Data), -1))
	if len(links) != 1 || !strings.HasSuffix(links[0], "/"+url.PathEscape(name)) {
		t.Fatalf("message %d: want one link to %q:\n%.6000s", f.sent, name, mail.Data)
	}
	if !bytes.Equal(f.download(links[0]), content) {
		t.Fatalf("the link of message %d does not serve the attachment:\n%.6000s", f.sent, mail.Data)
	}

	issued, err := f.cluster.Node(0).Admin().Links(f.ctx, api.LinksRequest{Account: f.user.Address, Limit: 1})
	must.OK(t, err)
	expires := issued.Links[0].Expires
	if expires == nil || time.Until(*expires).Round(time.Hour) != 30*24*time.Hour {
		t.Errorf("the link of message %d expires at %v, want in 30 days", f.sent, expires)
	}
	if !expiryPattern.Match(mail.Data) {
		t.Errorf("message %d does not mention the expiry:\n%.6000s", f.sent, mail.Data)
	}
	return links[0]
}
