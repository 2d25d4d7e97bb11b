//go:build external

package browser

import (
	"bytes"
	"fmt"
	"image"
	"image/jpeg"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// A phonePage has two conditions in JavaScript: that the page can be used, and that everything on the screen has arrived.
type phonePage struct{ name, url, isUsable, isComplete string }

const imagesOnScreenAreLoaded = `images.length && images.every(i => i.naturalWidth && i.complete || i.getBoundingClientRect().top > innerHeight)`

// timeFirstVisit opens a page with an empty cache, and returns when each of its conditions first held.
func (u *pageUser) timeFirstVisit(page phonePage) (usable, complete float64) {
	watcher := fmt.Sprintf(`if (window === top) window.times = (async () => {
		const $ = css => document.querySelector(css), times = []
		for (const holds of [() => %s, () => { const images = [...($('iframe')?.contentDocument ?? document).images]; return %s }]) {
			do await new Promise(requestAnimationFrame); while (!holds())
			times.push(performance.now())
		}
		return times
	})()`, page.isUsable, page.isComplete)
	script := u.cdp("Page.addScriptToEvaluateOnNewDocument", `{"source": %q}`, watcher)
	defer u.cdp("Page.removeScriptToEvaluateOnNewDocument", `{"identifier": %q}`, script["identifier"])
	u.cdp("Network.clearBrowserCache", `{}`)
	u.Open(page.url)
	times := u.waitUntil(`times`).([]any)
	return times[0].(float64), times[1].(float64)
}

// noisyPhoto returns a JPEG of 3 megapixels whose thumbnail is about as large as that of a real photo.
func noisyPhoto(t testing.TB) []byte {
	const width, height, grain = 2000, 1500, 40
	photo := image.NewGray(image.Rect(0, 0, width, height))
	shades := make([]uint8, width*height/grain/grain+width)
	for i := range shades {
		shades[i] = uint8(rand.IntN(256))
	}
	for i := range photo.Pix {
		photo.Pix[i] = shades[i/width/grain*(width/grain)+i%width/grain]
	}
	var encoded bytes.Buffer
	must.OK(t, jpeg.Encode(&encoded, photo, nil))
	return encoded.Bytes()
}

// BenchmarkPhone measures first visits with a narrow screen, at 2 Mbit/s and with 150 ms of latency.
func BenchmarkPhone(b *testing.B) {
	u := newPageUser(b, testnet.Config{Dir: b.TempDir()})
	photos, photo := u.applyStep(u.drive, api.DriveStep{Make: "Photos"}), noisyPhoto(b)
	clustertest.InParallel(b, 1000, 16, func(i int) error {
		content := fmt.Append(slices.Clip(photo), i) // each has its own thumbnail
		_, err := u.drive.Store(u.ctx, photos.ID, fmt.Sprintf("Site %04d.jpg", i), "", bytes.NewReader(content), int64(len(content)))
		return err
	})
	offer := u.put(u.drive, "Offer.rtf", `{\rtf1 `+strings.Repeat(strings.Repeat("Terms of delivery and payment. ", 12)+`\par\par `, 100)+"}")
	for i := range 100 {
		u.post(u.drive, "letters", api.Message{To: []string{fmt.Sprintf("client%d@example.net", i)}, Files: []string{offer.ID}})
	}
	link := must.Value[api.ShareResponse](b)(u.cluster.Node(0).Admin().Share(u.ctx, api.ShareRequest{Account: pageAddress, File: offer.ID}))
	u.eventually("5", func() string { // the PDF, the page count, the first page in two sizes, and the thumbnail
		prepared, _ := filepath.Glob(filepath.Join(u.cluster.Host(0).Config().Dir, "store", "read-cache", "*"))
		return fmt.Sprint(len(prepared))
	})

	u.resize(390)
	samples := map[string][]float64{}
	measure := func(pages ...phonePage) {
		u.throttle(250_000, 150)
		defer u.throttle(-1, 0)
		for _, page := range pages {
			usable, complete := u.timeFirstVisit(page)
			samples[page.name+"-ms"] = append(samples[page.name+"-ms"], usable)
			samples[page.name+"-complete-ms"] = append(samples[page.name+"-complete-ms"], complete)
		}
	}
	const hasRows = `$('#files .more button')`
	for b.Loop() {
		u.cdp("Network.clearBrowserCookies", `{}`)
		measure(
			phonePage{"recipient", link.Links[0].Link, `$('button[value=get]')`, `images[0]?.naturalWidth && images[0].complete`},
			phonePage{"login", u.site + "/login", `$('[name=password]')`, "true"})
		u.logIn(pageAddress)
		measure(
			phonePage{"photos", u.site + "/drive/" + photos.ID, hasRows, imagesOnScreenAreLoaded},
			phonePage{"sent", u.site + "/links", `$('a.opens')`, `document.readyState === 'complete'`},
			phonePage{"search", u.site + "/drive/search?q=site", hasRows, "true"})
	}
	for unit, values := range samples {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
	}
}
