//go:build external

package browser

import (
	"encoding/base64"
	"fmt"
	"image"
	"image/color"
	"image/jpeg"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// scriptedPDF has one page, and a script that runs on opening.
const scriptedPDF = `%PDF-1.4
1 0 obj <</Type/Catalog/Pages 2 0 R/OpenAction<</S/JavaScript/JS(app.alert\(1\))>>>> endobj
2 0 obj <</Type/Pages/Kids[3 0 R]/Count 1>> endobj
3 0 obj <</Type/Page/Parent 2 0 R/MediaBox[0 0 595 842]/Contents 4 0 R` +
	`/Resources<</Font<</F<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>>>>>>> endobj
4 0 obj <</Length 50>> stream
BT /F 32 Tf 70 740 Td (Offer Harbour Street) Tj ET
endstream endobj
trailer <</Root 1 0 R/Size 5>>
%%EOF`

// samplePhoto returns a JPEG of a colour gradient.
func samplePhoto(t testing.TB) string {
	const width, height = 900, 600
	photo := image.NewRGBA(image.Rect(0, 0, width, height))
	for i := range width * height {
		x, y := i%width, i/width
		photo.Set(x, y, color.RGBA{R: uint8(90 + y/4), G: uint8(150 + x/20), B: uint8(220 - i/6000), A: 255})
	}
	var b strings.Builder
	must.OK(t, jpeg.Encode(&b, photo, nil))
	return b.String()
}

// twoSheets is a flat OpenDocument spreadsheet. LibreOffice detects the format regardless of the file's extension.
const twoSheets = `<?xml version="1.0"?>` +
	`<office:document xmlns:office="urn:oasis:names:tc:opendocument:xmlns:office:1.0"
 xmlns:table="urn:oasis:names:tc:opendocument:xmlns:table:1.0"
 xmlns:text="urn:oasis:names:tc:opendocument:xmlns:text:1.0"
 office:mimetype="application/vnd.oasis.opendocument.spreadsheet"><office:body><office:spreadsheet>
<table:table table:name="Zoo &lt;b>">
<table:table-row><table:table-cell><text:p>1,5</text:p></table:table-cell></table:table-row>
</table:table>
<table:table table:name="Ant">
<table:table-row><table:table-cell><text:p>größe</text:p></table:table-cell></table:table-row>
</table:table>
</office:spreadsheet></office:body></office:document>`

// silentWAV returns one second of silence, as 8,000 samples of 8 bits.
func silentWAV() string {
	const header = "RIFF\x64\x1f\x00\x00WAVEfmt " +
		"\x10\x00\x00\x00\x01\x00\x01\x00\x40\x1f\x00\x00\x40\x1f\x00\x00\x01\x00\x08\x00data\x40\x1f\x00\x00"
	return header + strings.Repeat("\x80", 8000)
}

// recordVideo records a short WebM video of a canvas in the browser.
func (u *pageUser) recordVideo() string {
	encoded := u.waitUntil(`new Promise(done => {
		const canvas = document.createElement('canvas')
		const pen = canvas.getContext('2d')
		const recorder = new MediaRecorder(canvas.captureStream(), {mimeType: 'video/webm'})
		const timer = setInterval(() => pen.fillRect(Math.random() * 300, 0, 9, 99), 30)
		recorder.ondataavailable = async e => done(e.data.size > 500 && btoa(String.fromCharCode(...await e.data.bytes())))
		recorder.start()
		setTimeout(() => { clearInterval(timer); recorder.stop() }, 700)
	})`).(string)
	video, err := base64.StdEncoding.DecodeString(encoded)
	must.OK(u.T, err)
	return string(video)
}

// Each supported file type gets a preview, and scripts embedded in a file never run.
//
// In these tests, u operates the web app in a browser. u.put stores a file through the API, and u.waitUntil waits for a
// JavaScript condition, in which $ stands for document.querySelector.
func TestPreviewsRunNoScripts(t *testing.T) {
	t.Parallel()
	u := newPageUser(t, testnet.Config{})
	// If this script runs, it gives the root element an ID.
	const script = `<script>document.documentElement.id = "ran"</script>`
	// These JavaScript conditions hold once an image, or a page of a document, is displayed.
	const imageShown, pageShown = `$('.stage > img')?.naturalWidth`, `$('.pages img')?.naturalHeight === 1800`
	u.logIn(pageAddress)

	// Each case has one JavaScript condition: for the page itself, or for the sandboxed frame that holds the preview.
	cases := []struct{ name, content, pageCondition, frameCondition string }{
		{name: "photo.JPG", content: samplePhoto(t), pageCondition: imageShown},
		{name: "offer.pdf", content: scriptedPDF, pageCondition: pageShown},
		{
			name:          "minutes.rtf",
			content:       `{\rtf1 Minutes\page Decisions}`,
			pageCondition: pageShown + ` && $('.pages').textContent === '2 pages' && $('.pages img + img')`,
		},
		{name: "film.webm", content: u.recordVideo(), pageCondition: `$('video')?.videoWidth`},
		{name: "sound.wav", content: silentWAV(), pageCondition: `$('audio')?.duration === 1`},
		// These two files are not what their names claim, so the page says that it has no preview.
		{name: "page.png", content: script, pageCondition: `$('.nothing')`},
		{name: "page.pdf", content: script, pageCondition: `$('.nothing')`},
		{
			name:           "<img src=x onerror=alert(1)>.html",
			content:        script,
			frameCondition: `$('pre')?.textContent.startsWith('<script>')`,
		},
		{name: "notes.md", content: "# Title\n\n" + script, frameCondition: `$('h1') && !$('script')`},
		{
			name:           "costs.csv",
			content:        "trade;sum\r\nroof;1,5\r\n",
			frameCondition: `$('td + td')?.textContent === '1,5'`,
		},
		{
			name:           "budget.xls",
			content:        twoSheets,
			frameCondition: `[...document.querySelectorAll('h3, th')].map(e => e.textContent).join('|') === 'Zoo <b>|1,5|Ant|größe'`,
		},
		{
			name:          "drawing.svg",
			content:       `<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9">` + script + `</svg>`,
			pageCondition: imageShown,
		},
	}

	var lastFile api.DriveEntry
	for _, c := range cases {
		lastFile = u.put(u.drive, c.name, c.content)
		u.click(c.name)
		if c.frameCondition == "" {
			u.waitUntil(c.pageCondition)
		} else {
			// Switch to the frame. The long key is WebDriver's fixed name for an element reference.
			u.Do(http.MethodPost, "/frame", map[string]any{
				"id": map[string]string{"element-6066-11e4-a52e-4f735466cecf": u.Element("iframe")},
			}, nil)
			// A sandboxed frame has the origin "null". The missing ID shows that the script did not run.
			u.waitUntil(c.frameCondition + ` && origin === 'null' && !document.documentElement.id`)
			u.Do(http.MethodPost, "/frame/parent", struct{}{}, nil)
		}
		u.click("Close")
	}

	// The grid shows thumbnails of the photo, the PDF and the video.
	u.click("Grid")
	u.waitUntil(`[...document.querySelectorAll('#files img')].filter(i => i.naturalWidth).length === 3`)

	// Opened directly, the SVG comes from the files server, in a sandbox, and its script does not run.
	u.Open(u.site + "/drive/" + lastFile.ID + "/1/raw")
	u.waitUntil(fmt.Sprintf(`location.host === %q && origin === 'null' && $('svg').id === ''`,
		u.cluster.Host(0).Config().Listen.Files))
}

// Every view must pass axe-core and must not overflow horizontally, at phone and desktop widths, in light and dark
// mode, and in three languages. Set VALISE_PICTURES to save screenshots.
func TestLayoutAndAccessibility(t *testing.T) {
	t.Parallel()
	axe, err := os.ReadFile(proctest.InstalledPath(t, "VALISE_AXE"))
	must.OK(t, err)
	for _, lang := range []string{"en", "de", "zh-CN"} {
		t.Run(lang, func(t *testing.T) {
			t.Parallel()
			u := newPageUser(t, testnet.Config{})
			offer := u.addSampleFiles()
			u.logIn(pageAddress)
			u.cdp("Emulation.setUserAgentOverride", `{"userAgent": "Chromium", "acceptLanguage": %q}`, lang)

			for _, width := range []int{390, 1280} {
				u.resize(width)
				u.visitAllViews(offer, func(view string) { u.checkView(axe, view, width, lang) })
			}
			for _, width := range []int{320, 360, 375} {
				u.resize(width)
				u.Screenshot(fmt.Sprintf("navigation-%d-%s", width, lang))
				u.waitUntil(`$('#places').scrollWidth <= $('#places').clientWidth && ` +
					`[...document.querySelectorAll('#places > a:not(.skip)')].every(a => a.scrollHeight <= a.clientHeight)`)
			}
			u.waitUntil(fmt.Sprintf("document.documentElement.lang === %q", lang))
		})
	}
}

// checkView checks the current view in light and dark mode with axe, the source of the accessibility checker
// axe-core. It also checks that nothing overflows horizontally.
func (u *pageUser) checkView(axe []byte, view string, width int, lang string) {
	for _, scheme := range []string{"light", "dark"} {
		name := fmt.Sprintf("drive-%s-%d-%s-%s", view, width, lang, scheme)
		u.cdp("Emulation.setEmulatedMedia", `{"features": [{"name": "prefers-color-scheme", "value": %q}]}`, scheme)
		if scheme == "light" || lang == "en" { // colours are the same in all languages
			for _, problem := range u.AccessibilityProblems(axe) {
				u.T.Errorf("%s: %.600s", name, problem)
			}
		}
		u.Screenshot(name)
	}

	overflowing := u.Run(`return [...document.querySelectorAll('html, main, #list, #bar, #places, #details, dialog')]` +
		`.find(e => e.scrollWidth > e.clientWidth)?.outerHTML`)
	if overflowing != nil {
		u.T.Errorf("%s at %d is too wide: %.80s", view, width, overflowing)
	}
}

// addSampleFiles fills the drive with realistic files, and returns one that has versions and links.
func (u *pageUser) addSampleFiles() api.DriveEntry {
	u.shareFolder(u.addUser("planning@example.org"), "Site plans")
	names := []string{
		"Tender 2026/draft.txt", "Costs by trade.xlsx", "Minutes of 18 December.docx", "Offer.pdf", "照片 🏗️.heic",
		"תוכנית (2).dwg", strings.Repeat("Very long ", 25) + "x.zip",
	}
	for i, name := range names {
		u.put(u.drive, "Harbour Street/"+name, strings.Repeat("x", 31_000*i))
	}
	u.put(u.drive, "Harbour Street/Facade, south.jpg", samplePhoto(u.T))
	offer := u.put(u.drive, "Harbour Street/Offer.pdf", scriptedPDF)
	// The route "letters" sends a message. The option Each gives every recipient a separate link.
	u.post(u.drive, "letters", api.Message{
		To:    []string{"client@example.net", "partner@example.net"},
		Files: []string{offer.ID},
		Terms: api.Terms{Each: true},
	})
	return offer
}

// visitAllViews opens each view and calls check. It finds buttons by their icons, so it works in any language.
func (u *pageUser) visitAllViews(file api.DriveEntry, check func(view string)) {
	rowSelector := fmt.Sprintf(`[id="%s"] `, file.ID)
	iconButton := func(icon string) string { return "css:button:has(.is-" + icon + ")" }

	u.visit(file.ID)
	u.waitUntil(`$('` + rowSelector + `.who').textContent`)
	check("files")

	u.click("css:" + rowSelector + ".more button")
	check("menu")

	u.click(iconButton("link"))
	u.Type("[name=people]", "client@example.net")
	check("share")

	u.click(iconButton("close"), "css:#chosen button:has(.is-mail)")
	check("send")

	// Close both the message and the selection, and open the file.
	u.click(iconButton("close"), iconButton("close"), "css:"+rowSelector+"a")
	u.waitUntil(`$('.pages img')?.naturalWidth`)
	check("viewer")

	u.click(iconButton("clock"))
	u.Element("dialog .textual")
	check("versions")

	u.click(iconButton("close"), iconButton("close"), iconButton("tiles"))
	u.drop("css:#bar h1 a", u.localFile(fmt.Sprintf("Survey %x.e57", clustertest.RandomBytes(2)), nil))
	u.Element("#uploads li")
	check("tiles")

	u.click(iconButton("list"))
	for _, page := range []string{"links", "account"} {
		u.Open(u.site + "/" + page)
		u.Element("#places")
		check(page)
	}
}
