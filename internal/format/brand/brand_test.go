package brand

import (
	"bytes"
	"errors"
	"fmt"
	"image"
	"image/png"
	"math"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestEveryAccentColourIsReadable(t *testing.T) {
	for rgb := range 1 << 12 {
		b := Brand{Accent: fmt.Sprintf("%03x", rgb)}
		for _, p := range []Palette{b.Light(), b.Dark()} {
			for _, background := range []Colour{p.Paper, p.Card, p.Tint, p.OnAccent} {
				if min(contrast(p.Accent, background), contrast(p.Strong, background)) < 4.5 {
					t.Fatalf("#%s gives the palette %v", b.Accent, p)
				}
			}
		}
	}
	if got := contrast(Colour{0x76, 0x76, 0x76}, white); math.Abs(got-4.54) > 0.01 {
		t.Errorf("#767676 on white has the contrast %v, want 4.54", got)
	}
}

func FuzzPrepareLogo(f *testing.F) {
	for _, size := range []image.Point{{1, 1}, {2000, 1}, {3, 500}} {
		var b bytes.Buffer
		must.OK(f, png.Encode(&b, image.NewGray(image.Rectangle{Max: size})))
		f.Add(b.Bytes())
	}
	f.Add([]byte("<svg/>"))
	f.Fuzz(func(t *testing.T, data []byte) {
		logo, err := PrepareLogo(data)
		if errors.Is(err, ErrLogo) {
			return
		}
		size, err := png.DecodeConfig(bytes.NewReader(logo))
		if err != nil || size.Width > maxLogoWidth || size.Height > maxLogoHeight {
			t.Errorf("got a logo of %d by %d pixels, %v", size.Width, size.Height, err)
		}
	})
}
